import DequeModule
import NIOCore
import NIOPosix
import Synchronization

/// One event loop's access to the thread that hashes passwords. Confined to that loop.
final class PasswordHasher {
    let format: PasswordHash
    let shared: SharedClientState
    private let loop: any EventLoop

    init(
        loop: any EventLoop, shared: SharedClientState = SharedClientState(), format: PasswordHash = PasswordHash()
    ) {
        self.loop = loop
        self.shared = shared
        self.format = format
    }

    /// Runs `work` on the thread and passes its result to `done` on the event loop. Returns false, and calls neither, if the
    /// queue is full.
    ///
    /// - Parameter work: Returns true on success, in which case the thread does not idle afterwards.
    func submit(from address: [UInt8], _ work: @escaping @Sendable () -> Bool, done: @escaping (Bool) -> Void) -> Bool {
        // A box, because `done` must be released on the event loop and another thread may hold the last reference.
        let box = NIOLoopBoundBox<((Bool) -> Void)?>(done, eventLoop: loop)
        return shared.passwords.submit(.init(loop: loop, work: work) { box.value.take()?($0) }, from: Self.host(of: address))
    }

    /// Strips the port, because a client can use any number of ports.
    static func host(of address: [UInt8]) -> [UInt8] {
        address.lastIndex(of: UInt8(ascii: ":")).map { Array(address[..<$0]) } ?? address
    }
}

/// Runs password hashing on a single thread, so that it never blocks an event loop or uses more than one core.
///
/// Wrong passwords get a bounded share of that core: after each one, the thread idles three times as long as the check took. Each
/// client address has its own queue, and the queues are served round-robin, so a flood from one address delays another by at most
/// one job.
final class PasswordQueue: Sendable {
    struct Job: Sendable {
        /// The loop on which `done` is called.
        let loop: any EventLoop
        let work: @Sendable () -> Bool
        let done: @Sendable (Bool) -> Void
    }

    private struct State {
        var queues: [[UInt8]: Deque<Job>] = [:]
        /// The addresses that have queued jobs, in the order in which they are served.
        var roundRobin: Deque<[UInt8]> = []
        var count = 0
        var isBusy = false
        var isStarted = false

        mutating func takeNext() -> Job? {
            guard !isBusy, let host = roundRobin.popFirst(), var queue = queues[host] else { return nil }
            let job = queue.removeFirst()
            count -= 1
            queues[host] = queue.isEmpty ? nil : queue
            if !queue.isEmpty { roundRobin.append(host) }
            isBusy = true
            return job
        }
    }

    private let state = Mutex(State())
    private let thread = NIOThreadPool(numberOfThreads: 1)

    private static let maxJobs = 512
    private static let maxJobsPerAddress = 16
    private static let backoffFactor: Int64 = 3

    deinit { thread.shutdownGracefully { _ in } }

    func submit(_ job: Job, from host: [UInt8]) -> Bool {
        let isQueued = state.withLock { state in
            guard state.count < Self.maxJobs, state.queues[host]?.count ?? 0 < Self.maxJobsPerAddress else { return false }
            if !state.isStarted { thread.start() }
            state.isStarted = true
            if state.queues[host] == nil { state.roundRobin.append(host) }
            state.queues[host, default: []].append(job)
            state.count += 1
            return true
        }
        runNextJob()
        return isQueued
    }

    private func runNextJob() {
        guard let job = state.withLock({ $0.takeNext() }) else { return }
        // The callback is added first, so that it runs in a task of its own on the job's loop, never within `submit`.
        let result = job.loop.makePromise(of: (succeeded: Bool, time: TimeAmount).self)
        result.futureResult.whenSuccess { [self] succeeded, time in
            if succeeded {
                finishJob()
            } else {
                job.loop.scheduleTask(in: .nanoseconds(time.nanoseconds * Self.backoffFactor)) { [self] in finishJob() }
            }
            job.done(succeeded)
        }
        thread.submit { state in
            let start = NIODeadline.now()
            // The thread is shut down only at process exit.
            let succeeded = state == .active && job.work()
            result.succeed((succeeded, NIODeadline.now() - start))
        }
    }

    private func finishJob() {
        state.withLock { $0.isBusy = false }
        runNextJob()
    }
}
