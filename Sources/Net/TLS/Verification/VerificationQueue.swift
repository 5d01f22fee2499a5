import Dispatch
import Synchronization

/// Runs the chain verifications of one `TLSPolicy` one at a time, off the event loop.
///
/// It has a thread of its own, so a flood of handshakes on the client port delays neither the peer port nor other Swift tasks.
final class VerificationQueue: TaskExecutor {
    /// As many as a listener has handshakes in progress. A verification outlives a connection that is closed while it waits.
    private static let maxPending = 1024

    private let queue = DispatchQueue(label: "etclite.certificates")
    private let pending = Atomic(0)

    /// - Returns: False, without running `work`, if the queue is full.
    func submit(_ work: @escaping @Sendable () async -> Void) -> Bool {
        guard pending.add(1, ordering: .relaxed).newValue <= Self.maxPending else {
            pending.subtract(1, ordering: .relaxed)
            return false
        }
        Task(executorPreference: self) {
            await work()
            self.pending.subtract(1, ordering: .relaxed)
        }
        return true
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
