import Background
import DequeModule
import Glibc
import NIOConcurrencyHelpers
import ReplicaCore
import StateStore
import StorageFiles

/// A queue of reads of `tree.db`, and the threads that run them, each on its own read-only connection.
///
/// While pages are in the kernel's cache, one thread runs a whole batch and posts its results together. After a slow read, each
/// read gets a thread of its own, so that the disk has many requests in flight. One thread is resident, so that reads
/// never depend on a free descriptor or thread. The others start on demand, and end with their connections when idle.
final class ReadPool: Sendable {
    /// A read, and its result for the event loop.
    struct Job: Sendable {
        let run: @Sendable (RevisionReader) throws(StorageError) -> LoopMessage?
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
        /// The wake-up signals of the idle threads. The last one has the warmest cache, and is woken first.
        var idle: [Inbox<Void>] = []
        var threads = 0
        /// The threads that were woken, and are not running yet.
        var waking = 0
        /// The threads that are opening their connections. No job relies on them, because that blocks on a frozen file system.
        var starting = 0
        /// How many more jobs must be fast before the pool stops waking a thread for each.
        var fastJobsNeeded = ReadPool.fastJobsAfterSlow
        /// The files that the member has open; nil while the pool is suspended.
        var files: FilePresence?
    }

    private let name: String
    private let maxThreads: Int
    private let hasLowPriority: Bool
    private let environment: Environment
    /// Not a `Mutex`; see docs/architecture/threads.md.
    private let state = NIOLockedValueBox(State())
    private let threadEnded = Condition()

    /// Longer than a read from the kernel's cache, and shorter than one from a disk.
    private static let slowNanoseconds: Int64 = 80_000
    private static let fastJobsAfterSlow = 4
    private static let jobsPerThread = 64
    /// Results up to this size are bounded by the number of pending requests.
    private static let smallResultBytes = 1024
    private static let listPageBytes = 128 << 10
    private static let idleMilliseconds = 5000

    /// The pool is suspended at first.
    init(name: String, maxThreads: Int, hasLowPriority: Bool = false, _ environment: Environment) {
        (self.name, self.hasLowPriority, self.environment) = (name, hasLowPriority, environment)
        // A connection takes two file descriptors, which count against the few that are reserved for files.
        self.maxThreads = min(maxThreads, max(1, sysconf(Int32(_SC_OPEN_MAX)) / 64))
    }

    /// The jobs that wait for a thread.
    var count: Int { state.withLockedValue { $0.jobs.count } }
    /// The number of jobs that may be submitted although no one waits for them.
    var roomForHints: Int { max(0, 512 - count) }

    func submit(_ jobs: [Job]) {
        guard !jobs.isEmpty else { return }
        state.withLockedValue { $0.jobs += jobs }
        wakeThreads()
    }

    /// Blocks until all connections are closed. Queued jobs wait for `resume`.
    func suspend() {
        let idle = state.withLockedValue { state in
            defer { (state.idle, state.files) = ([], nil) }
            state.waking += state.idle.count
            return state.idle
        }
        for signal in idle { signal.wake() }
        threadEnded.wait { state.withLockedValue { $0.threads == 0 } }
    }

    /// Continues with the file that is now at the path.
    func resume() throws(StorageError) {
        let files = FilePresence(database: environment.path)
        // This thread does not use it again.
        nonisolated(unsafe) let file = try open()
        state.withLockedValue { ($0.files, $0.threads, $0.starting) = (files, 1, 1) }
        WorkerThread(name: name) { [self] in run(file, isResident: true) }.detach()
        wakeThreads()
    }

    /// Wakes or starts the threads that the queued jobs need. Running threads do not count, because they may be waiting for the disk.
    private func wakeThreads() {
        let (signals, started, files) = state.withLockedValue { state -> ([Inbox<Void>], Int, FilePresence?) in
            let share = state.fastJobsNeeded > 0 ? 1 : Self.jobsPerThread
            let wanted = state.files == nil ? 0 : max(0, (state.jobs.count + share - 1) / share - state.waking)
            let signals = (0..<min(wanted, state.idle.count)).compactMap { _ in state.idle.popLast() }
            let started = min(max(0, wanted - signals.count - state.starting), maxThreads - state.threads)
            state.threads += started
            state.starting += started
            state.waking += signals.count
            return (signals, started, state.files)
        }
        for signal in signals { signal.wake() }
        guard let files else { return }
        for _ in 0..<started where !environment.startThread(name, { [self] in openAndRun(files) }) { handleFailedStart() }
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

    private func open() throws(StorageError) -> RevisionReader {
        try RevisionReader(
            StateReader(path: environment.path, as: .pooledReader), now: { WallClock.monotonic },
            isRetained: environment.pins.isAvailable)
    }

    /// Gives up without a free file descriptor, or if the path no longer leads to the member's files.
    private func openAndRun(_ files: FilePresence) {
        let file = files.isIntact ? try? open() : nil
        if let file, files.isIntact { return run(file, isResident: false) }
        file?.close()
        handleFailedStart()
    }

    private func run(_ file: RevisionReader, isResident: Bool) {
        if hasLowPriority { WorkerThread.lowerPriority() }
        state.withLockedValue { $0.starting -= 1 }
        let signal = Inbox<Void>()
        do {
            repeat { try runJobs(file) } while waitForJobs(signal, milliseconds: isResident ? nil : Self.idleMilliseconds)
        } catch {
            environment.fail(error)
        }
        file.close()
        let others = state.withLockedValue { state in
            state.threads -= 1
            return state.threads
        }
        threadEnded.notifyAll()
        if others == 1 { Allocator.returnFreePages() }
    }

    private func runJobs(_ file: RevisionReader) throws(StorageError) {
        var (messages, bytes) = ([LoopMessage](), 0)
        func post() throws(StorageError) {
            try file.endRead()
            if bytes > Self.listPageBytes { Allocator.keepSparePages() }
            if bytes > messages.count * Self.smallResultBytes {
                environment.mailbox.postWithBackpressure(messages, bytes: bytes)
            } else {
                environment.mailbox.post(messages)
            }
            (messages, bytes) = ([], 0)
        }
        while let job = state.withLockedValue({ $0.files == nil ? nil : $0.jobs.popFirst() }) {
            let start = WallClock.monotonic
            if let message = try job.run(file) {
                bytes += message.resultBytes
                messages.append(message)
            }
            let isSlow = WallClock.monotonic - start > Self.slowNanoseconds
            state.withLockedValue { $0.fastJobsNeeded = isSlow ? Self.fastJobsAfterSlow : max(0, $0.fastJobsNeeded - 1) }
            if isSlow { wakeThreads() }
            if isSlow || bytes > ApplyWorker.largeResultBytes || messages.count == Self.jobsPerThread { try post() }
        }
        try post()
    }

    /// Returns false if the thread must end.
    private func waitForJobs(_ signal: Inbox<Void>, milliseconds: Int?) -> Bool {
        let answer = state.withLockedValue { state -> Bool? in
            guard state.files != nil else { return false }
            guard state.jobs.isEmpty else { return true }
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
