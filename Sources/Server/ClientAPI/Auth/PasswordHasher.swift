import DequeModule
import NIOCore
import NIOPosix

/// Runs password hashing on a single thread, so that it never blocks the event loop or uses more than one core.
///
/// Wrong passwords get a bounded share of that core: after each one, the thread idles three times as long as the check took. Each
/// client address has its own queue, and the queues are served round-robin, so a flood from one address delays another by at most
/// one job. Confined to the event loop.
final class PasswordHasher {
    private struct Job {
        let work: @Sendable () -> Bool
        let done: (Bool) -> Void
    }

    let format: PasswordHash
    /// Whether every member can verify bcrypt hashes.
    let allowsBcrypt: () -> Bool
    private let loop: any EventLoop
    private let thread = NIOThreadPool(numberOfThreads: 1)
    private var queues: [[UInt8]: Deque<Job>] = [:]
    /// The addresses that have queued jobs, in the order in which they are served.
    private var roundRobin: Deque<[UInt8]> = []
    private var count = 0
    private var isBusy = false
    private var isStarted = false

    private static let maxJobs = 512
    private static let maxJobsPerAddress = 16
    private static let backoffFactor = 3

    init(loop: any EventLoop, format: PasswordHash = PasswordHash(), allowsBcrypt: @escaping () -> Bool = { true }) {
        self.loop = loop
        self.format = format
        self.allowsBcrypt = allowsBcrypt
    }

    deinit { thread.shutdownGracefully { _ in } }

    /// Runs `work` on the thread and passes its result to `done` on the event loop. Returns false, and calls neither, if the
    /// queue is full.
    ///
    /// - Parameter work: Returns true on success, in which case the thread does not idle afterwards.
    func submit(from address: [UInt8], _ work: @escaping @Sendable () -> Bool, done: @escaping (Bool) -> Void) -> Bool {
        let host = PasswordHasher.host(of: address)
        guard count < PasswordHasher.maxJobs, queues[host]?.count ?? 0 < PasswordHasher.maxJobsPerAddress else { return false }
        if queues[host] == nil { roundRobin.append(host) }
        queues[host, default: []].append(Job(work: work, done: done))
        count += 1
        runNextJob()
        return true
    }

    private func runNextJob() {
        guard !isBusy, let host = roundRobin.first, var queue = queues[host] else { return }
        roundRobin.removeFirst()
        let job = queue.removeFirst()
        count -= 1
        queues[host] = queue.isEmpty ? nil : queue
        if !queue.isEmpty { roundRobin.append(host) }
        isBusy = true
        if !isStarted {
            isStarted = true
            thread.start()
        }
        let work = job.work
        let bound = NIOLoopBound((self, job), eventLoop: loop)
        thread.runIfActive(eventLoop: loop) {
            let start = NIODeadline.now()
            let succeeded = work()
            return (succeeded, NIODeadline.now() - start)
        }.whenComplete { result in
            let (hasher, job) = bound.value
            // Fails only if the thread has shut down, at process exit.
            let (succeeded, time) = (try? result.get()) ?? (false, .zero)
            if succeeded {
                hasher.isBusy = false
                hasher.runNextJob()
            } else {
                hasher.loop.scheduleTask(in: .nanoseconds(time.nanoseconds * Int64(PasswordHasher.backoffFactor))) {
                    let hasher = bound.value.0
                    hasher.isBusy = false
                    hasher.runNextJob()
                }
            }
            job.done(succeeded)
        }
    }

    /// Strips the port, because a client can use any number of ports.
    static func host(of address: [UInt8]) -> [UInt8] {
        address.lastIndex(of: UInt8(ascii: ":")).map { Array(address[..<$0]) } ?? address
    }
}
