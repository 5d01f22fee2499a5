import Background
import Codec
import DequeModule
import Glibc
import NIOConcurrencyHelpers
import Platform
import ReplicaCore
import StateStore
import StorageFiles
import Workers

/// A queue of reads of `tree.db`, and the threads that run them, each on its own read-only connection.
///
/// While pages are in the kernel's cache, one thread runs a whole batch and posts its results together. After a slow
/// read, each read gets a thread of its own, so that the disk has many requests in flight. One thread is resident, so
/// that reads never depend on a free descriptor or thread. The others start on demand, and end with their connections
/// when idle.
final class ReadPool: Sendable {
    /// A read, and its result if it has one.
    struct Job: Sendable {
        let run: @Sendable (RevisionReader) throws(StorageError) -> ReadResults.Element?
    }

    /// The settings and state that all pools of a member share.
    struct Environment: Sendable {
        let path: String
        let pins: RevisionPins
        let mailbox: LoopMailbox
        let fail: @Sendable (StorageError) -> Never
        var startThread: @Sendable (String, @escaping @Sendable () -> Void) -> Bool = WorkerThread.startDetached
    }

    private struct State {
        var jobs = Deque<Job>()
        /// The jobs of clients that take turns.
        var turns = ClientQueue<Job>()
        var count: Int { jobs.count + turns.count }
        /// The wake-up signals of the idle threads. The last one has the warmest cache, and is woken first.
        var idle: [Inbox<Void>] = []
        var threads = 0
        /// The threads that were woken, and are not running yet.
        var waking = 0
        /// The threads that are opening their connections. No job relies on them, because that blocks on a frozen file
        /// system.
        var starting = 0
        /// How many more jobs must be fast before the pool stops waking a thread for each.
        var fastJobsNeeded = ReadPool.fastJobsAfterSlow
        /// When a thread last took a job.
        var lastJobStart = MonotonicTime.zero
        /// Nil while the pool is suspended.
        var source: Source?

        /// The threads that are neither idle nor on their way.
        var running: Int { threads - idle.count - waking - starting }

        mutating func takeJob(at now: MonotonicTime) -> Job? {
            guard source != nil, let job = jobs.popFirst() ?? turns.popFirst() else { return nil }
            lastJobStart = now
            return job
        }
    }

    private struct Source {
        /// The files that the member has open.
        let files: FilePresence
        let buffers: PublishedBuffers
    }

    private let name: String
    private let maxThreads: Int
    private let hasLowPriority: Bool
    private let environment: Environment
    /// Not a `Mutex`; see docs/architecture/threads.md.
    private let state = NIOLockedValueBox(State())
    private let threadEnded = Condition()
    /// Shared, so that a thread which waits for the disk does not hold back the results of its earlier jobs.
    private let results: NIOLockedValueBox<ReadResults> = NIOLockedValueBox(ReadResults())
    let parked: ParkedReaders = ParkedReaders()

    /// Longer than a read from the kernel's cache, and shorter than one from a disk.
    private static let slowNanoseconds: Int64 = 80_000
    private static let fastJobsAfterSlow = 4
    private static let jobsPerThread = 32
    /// A thread that has been on one job for this long is probably waiting for the disk.
    private static let blockedNanoseconds: Int64 = 1_000_000
    private static let idleMilliseconds = 5000

    /// The pool is suspended at first.
    init(name: String, maxThreads: Int, hasLowPriority: Bool = false, _ environment: Environment) {
        self.name = name
        self.hasLowPriority = hasLowPriority
        self.environment = environment
        // A connection takes two file descriptors, which count against the few that are reserved for files.
        self.maxThreads = min(maxThreads, max(1, sysconf(Int32(_SC_OPEN_MAX)) / 64))
    }

    /// The jobs that wait for a thread.
    var count: Int { state.withLockedValue { $0.count } }
    /// The number of jobs that may be submitted although no one waits for them.
    var roomForHints: Int { max(0, 512 - count) }

    func submit(_ jobs: [Job]) {
        guard !jobs.isEmpty else { return }
        state.withLockedValue { $0.jobs += jobs }
        wakeThreads()
    }

    /// Queues a job behind those of the same client.
    ///
    /// - Returns: A ticket for `withdraw`.
    func submit(_ job: Job, from client: [UInt8]) -> UInt64 {
        defer { wakeThreads() }
        return state.withLockedValue { $0.turns.append(job, from: client) }
    }

    /// Frees a job that has not started, because the memory budget no longer counts the request of a client that has
    /// left.
    func withdraw(_ ticket: UInt64) { _ = state.withLockedValue { $0.turns.remove(ticket) } }

    /// Blocks until all connections are closed. Queued jobs wait for `resume`.
    func suspend() {
        let idle = state.withLockedValue { state in
            defer {
                state.idle = []
                state.source = nil
            }
            state.waking += state.idle.count
            return state.idle
        }
        for signal in idle { signal.wake() }
        threadEnded.wait { state.withLockedValue { $0.threads == 0 } }
    }

    /// Continues with the file that is now at the path.
    func resume(_ buffers: PublishedBuffers) throws(StorageError) {
        let source = Source(files: FilePresence(database: environment.path), buffers: buffers)
        // This thread does not use it again.
        nonisolated(unsafe) let file = try open(source)
        state.withLockedValue {
            $0.source = source
            $0.threads = 1
            $0.starting = 1
        }
        WorkerThread(name: name) { [self] in run(file, isResident: true) }.detach()
        wakeThreads()
    }

    /// Passes on the jobs and the results that were left to a thread whose read has not returned. Call it now and then,
    /// until it returns false because the pool is idle.
    func relieveBlockedThreads() -> Bool {
        let isBusy: Bool = state.withLockedValue { $0.count > 0 || $0.running > 0 }
        var taken: ReadResults = takeResults()
        taken.post(to: environment.mailbox)
        wakeThreads()
        return isBusy
    }

    /// Wakes or starts the threads that the queued jobs need. Running threads count only while single keys are read
    /// quickly. Each further thread has a page cache of its own to fill.
    func wakeThreads() {
        let now = WallClock.monotonic
        let (signals, started, source) = state.withLockedValue { state -> ([Inbox<Void>], Int, Source?) in
            let share = state.fastJobsNeeded > 0 ? 1 : Self.jobsPerThread
            let isQuick =
                !hasLowPriority && state.fastJobsNeeded == 0 && now - state.lastJobStart < Self.blockedNanoseconds
            let available = state.waking + (isQuick ? state.running : 0)
            let wanted = state.source == nil ? 0 : max(0, (state.count + share - 1) / share - available)
            let signals = (0..<min(wanted, state.idle.count)).compactMap { _ in state.idle.popLast() }
            let started = min(max(0, wanted - signals.count - state.starting), maxThreads - state.threads)
            state.threads += started
            state.starting += started
            state.waking += signals.count
            return (signals, started, state.source)
        }
        for signal in signals { signal.wake() }
        guard let source else { return }
        for _ in 0..<started where !environment.startThread(name, { [self] in openAndRun(source) }) {
            handleFailedStart()
        }
    }

    /// Leaves the queued jobs to the other threads. No thread becomes idle while jobs are queued.
    private func handleFailedStart() {
        state.withLockedValue { state in
            state.threads -= 1
            state.starting -= 1
        }
        threadEnded.notifyAll()
    }

    // MARK: One thread

    private func open(_ source: Source) throws(StorageError) -> RevisionReader {
        let reader: StateReader = try StateReader(path: environment.path, as: .pooledReader)
        if hasLowPriority { try reader.enlargeCacheForScans() }
        return RevisionReader(
            reader, source.buffers, now: { WallClock.monotonic }, isRetained: environment.pins.isAvailable)
    }

    /// Gives up without a free file descriptor, or if the path no longer leads to the member's files.
    private func openAndRun(_ source: Source) {
        let file = source.files.isIntact ? try? open(source) : nil
        if let file, source.files.isIntact { return run(file, isResident: false) }
        file?.close()
        handleFailedStart()
    }

    private func run(_ file: RevisionReader, isResident: Bool) {
        if hasLowPriority { WorkerThread.lowerPriority() }
        state.withLockedValue { $0.starting -= 1 }
        let signal = Inbox<Void>()
        do {
            repeat {
                try runJobs(file)
            } while try lend(file, untilWokenBy: signal)
                || waitForJobs(signal, milliseconds: isResident ? nil : Self.idleMilliseconds)
        } catch {
            environment.fail(error)
        }
        file.close()
        let others = state.withLockedValue { state in
            state.threads -= 1
            return state.threads
        }
        threadEnded.notifyAll()
        // A job may have been left to this thread while it closed its connection.
        wakeThreads()
        if others == 1 { Allocator.returnFreePages() }
    }

    private func runJobs(_ file: RevisionReader) throws(StorageError) {
        var usage = ThreadUsage()
        var start = WallClock.monotonic
        while let job = state.withLockedValue({ $0.takeJob(at: start) }) {
            let result: ReadResults.Element? = try job.run(file)
            let isFull: Bool = results.withLockedValue { results in
                if let result { results.append(result) }
                return results.bytes > ApplyOutbox.largeResultBytes || results.count >= Self.jobsPerThread
            }
            let nanoseconds = WallClock.monotonic - start
            let isSlow = nanoseconds > Self.slowNanoseconds
            let needsThreads = isSlow && (hasLowPriority || hasWaitedForDisk(since: &usage, nanoseconds))
            state.withLockedValue {
                $0.fastJobsNeeded = needsThreads ? Self.fastJobsAfterSlow : max(0, $0.fastJobsNeeded - 1)
            }
            if needsThreads { wakeThreads() }
            if needsThreads || isFull {
                try file.endRead()
                try postResults(file)
            }
            start = WallClock.monotonic
        }
        try postResults(file)
    }

    /// Blocks while the loops have a backlog of large results.
    private func postResults(_ file: RevisionReader) throws(StorageError) {
        var taken: ReadResults = takeResults()
        if taken.isLarge {
            try file.endRead()
            environment.mailbox.waitForRoom()
        }
        taken.post(to: environment.mailbox)
    }

    private func takeResults() -> ReadResults { results.withLockedValue { exchange(&$0, with: ReadResults()) } }

    /// Parks the reader for as long as the loops use it.
    ///
    /// - Returns: True if there are jobs. Otherwise the transaction has ended.
    private func lend(_ file: RevisionReader, untilWokenBy signal: Inbox<Void>) throws(StorageError) -> Bool {
        var isUsed: Bool = true
        while isUsed, parked.isWanted, state.withLockedValue({ $0.source != nil }) {
            try file.beginRead()
            var hasJobs: Bool = false
            isUsed = parked.park(file, signal: signal) {
                hasJobs = waitForJobs(signal, milliseconds: ParkedReaders.milliseconds)
            }
            if hasJobs { return true }
        }
        try file.endRead()
        return false
    }

    /// More threads do not help a job that was slow because it waited for a core or a lock.
    private func hasWaitedForDisk(since usage: inout ThreadUsage, _ nanoseconds: Int64) -> Bool {
        let before = exchange(&usage, with: ThreadUsage())
        return usage.blocksRead > before.blocksRead
            || usage.sleeps > before.sleeps && nanoseconds >= Self.blockedNanoseconds
    }

    /// Returns false after the timeout, and if the pool is suspended.
    private func waitForJobs(_ signal: Inbox<Void>, milliseconds: Int?) -> Bool {
        let answer = state.withLockedValue { state -> Bool? in
            guard state.source != nil else { return false }
            guard state.count == 0 else { return true }
            state.idle.append(signal)
            return nil
        }
        if let answer { return answer }
        _ = signal.takeAll(timeoutMilliseconds: milliseconds)
        // A signal is removed from the list before it wakes its thread.
        return state.withLockedValue { state in
            guard let position = state.idle.firstIndex(where: { $0 === signal }) else {
                state.waking -= 1
                return true
            }
            state.idle.remove(at: position)
            return milliseconds == nil
        }
    }
}

/// The kernel's counters of the calling thread (getrusage(2)). Unlike a clock, they tell a wait for the disk from a
/// wait for a core.
struct ThreadUsage {
    /// In units of 512 bytes.
    let blocksRead: Int
    /// How often the thread has given up its core to wait for something.
    let sleeps: Int

    /// RUSAGE_THREAD, which Swift does not import.
    private static let thread: __rusage_who_t = 1

    init() {
        var usage = rusage()
        getrusage(Self.thread, &usage)
        blocksRead = usage.ru_inblock
        sleeps = usage.ru_nvcsw
    }
}
