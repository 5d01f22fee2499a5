import Codec
import Synchronization

/// The requests that wait for the flush thread to reclaim space: defragmentations and physical compactions.
///
/// They bypass that thread's inbox, where they would wait behind a write that a full disk has stalled. Callable from
/// any thread.
package final class VacuumWaiters: Sendable {
    struct Waiter: Sendable {
        /// Applies once the compaction at `compacted` is complete.
        let deadline: MonotonicTime
        let compacted: Int64
        let done: @Sendable () -> Void
    }

    private let waiters = Mutex<[Waiter]>([])

    /// Under load a vacuum may never finish.
    private static let maxWaitNanoseconds: Int64 = 2_000_000_000

    package var isEmpty: Bool { waiters.withLock { $0.isEmpty } }

    func add(compacted: Int64, at now: MonotonicTime, done: @escaping @Sendable () -> Void) {
        let waiter = Waiter(deadline: now + Self.maxWaitNanoseconds, compacted: compacted, done: done)
        waiters.withLock { $0.append(waiter) }
    }

    /// Removes and completes the selected waiters.
    func complete(where isDue: (Waiter) -> Bool) {
        let due = waiters.withLock { waiters in
            let first = waiters.partition(by: isDue)
            defer { waiters.removeSubrange(first...) }
            return Array(waiters[first...])
        }
        for waiter in due { waiter.done() }
    }

    func completeAll() { complete { _ in true } }
}
