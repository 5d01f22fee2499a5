import MVCC

/// The keys that reads have counted in the file, for the apply thread's `RangeCountIndex`. `StateMachine.learn` drops
/// what is stale.
package struct BucketCounts: Sendable {
    struct Bucket {
        let range: KeyRange
        let keys: Int64
        /// The revision of the transaction that counted them.
        let storedRevision: Int64
    }

    private(set) var all: [Bucket] = []
    /// The approximate size in memory.
    private var bytes = 0

    /// A transaction may count thousands of ranges.
    private static let maxBytes = 2 << 20

    package init() {}

    package var isEmpty: Bool { all.isEmpty }
    /// Whether the next count of the same keys would be costly without the index.
    package var hasFullBucket: Bool { all.contains { $0.keys >= RangeCountIndex.keysPerBucket } }

    package mutating func append(_ other: BucketCounts) { for bucket in other.all { add(bucket) } }

    mutating func add(_ bucket: Bucket) {
        guard bytes <= Self.maxBytes else { return }
        all.append(bucket)
        bytes += 200 + bucket.range.start.count + bucket.range.rangeEnd.count
    }
}
