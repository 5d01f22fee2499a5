import APICommon
import MVCC

/// The keys that a range deletion covers, and the disk space that it needs.
///
/// A deletion is written in one transaction. If that does not fit on the disk after the entry is committed, the member
/// can write nothing else, not even a compaction, until the disk is enlarged.
struct DeletionSize {
    private var keys: Int64 = 0
    /// 0 if the keys were only counted.
    private var keyBytes = 0

    /// Smaller deletions always pass, since they are how to make space.
    private static let minCheckedKeys: Int64 = 10_000
    /// Enough for keys of 116 bytes.
    private static let assumedBytesPerKey: UInt64 = 512

    /// Adds a page of a read of the keys, or of their count.
    mutating func add(_ page: ReadPage) {
        for piece in page.pieces {
            switch piece {
            case .range(let result, let isLast):
                result.keyValues.forEachBorrowed { keyBytes += $0.key.count }
                if isLast { keys = result.count }
            case .restart: self = DeletionSize()
            case .beginTxn, .endTxn: break
            }
        }
    }

    /// The error for a deletion that does not fit, if any.
    ///
    /// - Parameter freeBytes: Nil if it is unknown.
    func rejection(freeBytes: UInt64?) -> V3Error? {
        guard keys >= Self.minCheckedKeys, let freeBytes else { return nil }
        // The WAL and the growth of the file were measured at 149 and 431 bytes for keys of 16 and 100.
        let bytesPerKey = keyBytes > 0 ? 104 + UInt64(keyBytes) * 7 / 2 / UInt64(keys) : Self.assumedBytesPerKey
        let maxKeys = max(Int64(clamping: freeBytes / bytesPerKey), Self.minCheckedKeys - 1)
        return keys > maxKeys ? .deletionTooLarge(keys: keys, maxKeys: maxKeys) : nil
    }
}
