import Dispatch
import Synchronization

/// Runs the chain verifications of one `TLSPolicy` one at a time, off the event loop.
///
/// It has a thread of its own, so a flood of handshakes on the client port delays neither the peer port nor other Swift tasks.
/// Anybody can send a chain that costs a hundred times as much as a real one, so remote addresses take turns.
final class VerificationQueue: TaskExecutor {
    private struct Job {
        /// The number of places that the job takes in the queue.
        let weight: Int
        let work: @Sendable () async -> Void
        let reject: @Sendable () -> Void
    }

    private struct Waiting {
        /// The addresses that have jobs, in the order of their turns.
        private var turns: [(address: String, jobs: [Job], weight: Int)] = []
        private var weight = 0
        var isRunning = false

        /// - Returns: The jobs that no longer fit: the last ones of the addresses that take the most places.
        mutating func add(_ job: Job, from address: String) -> [Job] {
            if let index = turns.firstIndex(where: { $0.address == address }) {
                turns[index].jobs.append(job)
                turns[index].weight += job.weight
            } else {
                turns.append((address, [job], job.weight))
            }
            weight += job.weight
            var dropped: [Job] = []
            while weight > maxWaiting, let index = turns.indices.max(by: { turns[$0].weight < turns[$1].weight }) {
                let last = turns[index].jobs.removeLast()
                turns[index].weight -= last.weight
                weight -= last.weight
                if turns[index].jobs.isEmpty { turns.remove(at: index) }
                dropped.append(last)
            }
            return dropped
        }

        mutating func next() -> Job? {
            isRunning = !turns.isEmpty
            guard isRunning else { return nil }
            var turn = turns.removeFirst()
            let job = turn.jobs.removeFirst()
            turn.weight -= job.weight
            weight -= job.weight
            if !turn.jobs.isEmpty { turns.append(turn) }
            return job
        }
    }

    /// As many as a listener has handshakes in progress. A verification outlives a connection that is closed while it waits.
    static let maxWaiting = 1024
    /// A longer chain takes several places. BoringSSL's form of a certificate can be many times as large as its encoding.
    static let bytesPerPlace = 8 << 10

    private let queue = DispatchQueue(label: "etclite.certificates")
    private let waiting = Mutex(Waiting())

    /// Calls either `work` or, if the queue overflows, `reject`.
    ///
    /// - Parameter bytes: The size of the encoded chain.
    func submit(
        from address: String, bytes: Int, _ work: @escaping @Sendable () async -> Void, reject: @escaping @Sendable () -> Void
    ) {
        let job = Job(weight: 1 + bytes / Self.bytesPerPlace, work: work, reject: reject)
        let (dropped, wasRunning) = waiting.withLock { waiting in
            defer { waiting.isRunning = true }
            return (waiting.add(job, from: address), waiting.isRunning)
        }
        for job in dropped { job.reject() }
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
