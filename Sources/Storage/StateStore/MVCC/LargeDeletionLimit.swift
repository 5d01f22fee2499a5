import Codec
import MVCC

/// Decides which deletions are left to the flush as a `RangeTombstone`. Members may decide differently; see
/// `LargeDeletion`.
package struct LargeDeletionLimit: Sendable {
    /// A deletion of this size is always large.
    let size: RangeLimit
    let now: @Sendable () -> MonotonicTime

    package init(_ size: RangeLimit, now: @escaping @Sendable () -> MonotonicTime = { .zero }) {
        self.size = size
        self.now = now
    }

    /// A deletion of this size is large if the buffer is crowded, or reading its keys takes `maxReadNanoseconds`.
    var reducedSize: RangeLimit { RangeLimit(keys: size.keys / 64 + 1, bytes: size.bytes / 64 + 1) }

    /// Each value, and each key of a lease, may be on another page of the disk. Other writes wait while they are read.
    static let maxReadNanoseconds: Int64 = 100_000_000

    /// Whether one batch of entries has added too much to the write buffer, which cannot be frozen within a batch.
    func isCrowded(changes: Int, bytes: Int) -> Bool { changes / 8 > size.keys || bytes / 8 > size.bytes }
}
