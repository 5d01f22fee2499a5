import MVCC
import ReplicaCore
import Synchronization

/// A request that may wait long for its turn. Cancelling frees it at once, wherever it is queued, because the memory budget of its
/// client no longer counts it.
final class CancellableRead: Cancellable, Sendable {
    private let pending: Mutex<V3Reads.Request?>

    init(_ request: V3Reads.Request) { pending = Mutex(request) }

    /// Nil once it is cancelled.
    var request: V3Reads.Request? { pending.withLock { $0 } }

    func cancel() { pending.withLock { $0 = nil } }
}
