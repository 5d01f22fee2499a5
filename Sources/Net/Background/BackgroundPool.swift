import NIOCore
import Platform

/// Threads for work that must not run on an event loop. They start on demand and end when idle, and clients take turns.
///
/// No job is rejected. If the system allows no further thread, a pool makes do with those that it has, or borrows the
/// spare one. Work that may hang, or of which clients can cause any amount, does not share a limited pool with the
/// cluster's own work.
///
/// `@unchecked Sendable`: the variables are accessed only while the mutex of `changed` is held.
package final class BackgroundPool: TaskExecutor, @unchecked Sendable {
    /// The member's own jobs, whose owners bound their number. Each gets a thread, because it may hang on a file
    /// system.
    package static let member = BackgroundPool(name: "background", maxThreads: .max)
    /// The same for long copies of the state.
    package static let copies = BackgroundPool(name: "copy", maxThreads: .max, isLowPriority: true)
    /// Short steps of client requests.
    package static let requests = BackgroundPool(name: "request", maxThreads: max(4, System.coreCount))

    private static let spare = {
        let pool = BackgroundPool(name: "spare", maxThreads: 1)
        pool.threadCount = 1
        WorkerThread(name: pool.name) { pool.runJobs(untilIdleFor: nil) }.detach()
        return pool
    }()

    private final class Job: Sendable {
        let interrupt: @Sendable () -> Void
        let run: @Sendable () -> Void

        init(interrupt: @escaping @Sendable () -> Void, run: @escaping @Sendable () -> Void) {
            self.interrupt = interrupt
            self.run = run
        }
    }

    private let name: String
    private let maxThreads: Int
    private let isLowPriority: Bool
    private let changed = Condition()
    private var waiting = ClientQueue<Job>()
    private var running: [Job] = []
    private var threadCount = 0
    private var isStopped = false

    package init(name: String, maxThreads: Int, isLowPriority: Bool = false) {
        self.name = name
        self.maxThreads = maxThreads
        self.isLowPriority = isLowPriority
    }

    /// Call it when the process starts, while threads can be had.
    package static func startSpareThread() { _ = spare }

    /// - Parameters:
    ///   - address: The client's `host:port`; empty for the member itself.
    ///   - interrupt: Called if the pool is stopped while the job runs.
    /// - Returns: A function that withdraws the job, and returns false if it is too late for that.
    @discardableResult
    package func submit(
        from address: [UInt8] = [], run: @escaping @Sendable () -> Void, interrupt: @escaping @Sendable () -> Void = {}
    ) -> @Sendable () -> Bool {
        let number = changed.withLock {
            if waiting.count + running.count >= threadCount, threadCount < maxThreads { addThread() }
            return waiting.append(Job(interrupt: interrupt, run: run), from: address)
        }
        changed.notifyAll()
        return { [self] in changed.withLock { waiting.remove(number) } != nil }
    }

    /// Runs `work`, and then `completion` in a later tick of `loop`, which must be the calling thread's.
    ///
    /// - Returns: A function that withdraws work that has not begun. Call it on `loop`.
    @discardableResult
    package func run<Value: Sendable, Failure>(
        from address: [UInt8] = [], on loop: any EventLoop, _ work: @escaping @Sendable () throws(Failure) -> Value,
        completion: @escaping (Result<Value, Failure>) -> Void
    ) -> () -> Void {
        // A box, because `completion` must be released on the loop and the thread may hold the last reference.
        let box = NIOLoopBoundBox(Optional(completion), eventLoop: loop)
        let withdraw = submit(from: address) {
            let result = Result(catching: work)
            loop.execute { box.value.take()?(result) }
        }
        return { _ = withdraw() }
    }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        submit { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Interrupts the running jobs, and starts no further ones.
    package func stop() {
        changed.notifyAll { isStopped = true }
        for job in changed.withLock({ running }) { job.interrupt() }
    }

    /// Blocks until no job runs. Call `stop` first.
    package func waitUntilIdle() { changed.wait { running.isEmpty } }

    private func addThread() {
        let isStarted = WorkerThread.startDetached(name: name) { [self] in
            if isLowPriority { WorkerThread.lowerPriority() }
            runJobs(untilIdleFor: .seconds(2))
        }
        guard isStarted || threadCount == 0 else { return }
        if !isStarted { Self.spare.submit { self.runJobs(untilIdleFor: .zero) } }
        threadCount += 1
    }

    private func runJobs(untilIdleFor idleTime: TimeAmount?) {
        while let job = takeJob(within: idleTime) {
            job.run()
            changed.notifyAll { running.removeAll { $0 === job } }
        }
    }

    /// Returns nil if the calling thread no longer counts as one of the pool.
    private func takeJob(within time: TimeAmount?) -> Job? {
        var job: Job?
        func take() -> Bool {
            if job == nil, !isStopped, let next = waiting.popFirst() {
                running.append(next)
                job = next
            }
            return job != nil
        }
        changed.wait(deadline: time.map { Condition.now + $0.nanoseconds }) { take() || isStopped }
        // A job may have been submitted for this thread since the wait timed out.
        changed.withLock { if !take() { threadCount -= 1 } }
        return job
    }
}
