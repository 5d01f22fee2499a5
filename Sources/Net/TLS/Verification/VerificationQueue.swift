import Dispatch
import Synchronization

/// Runs the chain verifications of one `TLSPolicy` one at a time, off the event loop.
///
/// It has a thread of its own, so a flood of handshakes on the client port delays neither the peer port nor other Swift tasks.
/// Anybody can send a chain that costs a hundred times as much as a real one, so remote addresses take turns.
final class VerificationQueue: TaskExecutor {
    private struct Job {
        let work: @Sendable () async -> Void
        let reject: @Sendable () -> Void
    }

    private struct Waiting {
        /// The addresses that have jobs, in the order of their turns.
        private var turns: [(address: String, jobs: [Job])] = []
        private var count = 0
        var isRunning = false

        /// - Returns: If there are too many jobs now, the last one of the address that has the most.
        mutating func add(_ job: Job, from address: String) -> Job? {
            if let index = turns.firstIndex(where: { $0.address == address }) {
                turns[index].jobs.append(job)
            } else {
                turns.append((address, [job]))
            }
            guard count == maxWaiting, let index = turns.indices.max(by: { turns[$0].jobs.count < turns[$1].jobs.count }) else {
                count += 1
                return nil
            }
            return turns[index].jobs.count > 1 ? turns[index].jobs.removeLast() : turns.remove(at: index).jobs.first
        }

        mutating func next() -> Job? {
            isRunning = !turns.isEmpty
            guard isRunning else { return nil }
            var turn = turns.removeFirst()
            let job = turn.jobs.removeFirst()
            if !turn.jobs.isEmpty { turns.append(turn) }
            count -= 1
            return job
        }
    }

    /// As many as a listener has handshakes in progress. A verification outlives a connection that is closed while it waits.
    static let maxWaiting = 1024

    private let queue = DispatchQueue(label: "etclite.certificates")
    private let waiting = Mutex(Waiting())

    /// Calls either `work` or, if the queue overflows, `reject`.
    func submit(from address: String, _ work: @escaping @Sendable () async -> Void, reject: @escaping @Sendable () -> Void) {
        let (dropped, wasRunning) = waiting.withLock { waiting in
            defer { waiting.isRunning = true }
            return (waiting.add(Job(work: work, reject: reject), from: address), waiting.isRunning)
        }
        dropped?.reject()
        if wasRunning { return }
        Task(executorPreference: self) {
            while let job = self.waiting.withLock({ $0.next() }) { await job.work() }
        }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
