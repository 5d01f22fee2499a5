import Algorithms
import MVCC

/// The buffered keys of a range with their states at one revision: what a reader of the state database lacks.
///
/// Invariant: a key of `range` that is not in `entries` has no change after `storedRevision` and up to `revision`, except
/// by `deletions`. Any transaction of the file that has reached `storedRevision` therefore has its state at `revision`,
/// until a compaction.
struct Overlay: Sendable {
    struct Entry: Sendable {
        let key: KeyBytes
        /// Nil if the key is deleted. The value is shared with the write buffer, not copied.
        let state: KeyValue?
    }

    /// A `RangeTombstone` up to `revision`. It hides all rows that it covers in a file that has not reached it.
    struct Deletion: Sendable {
        let target: LargeDeletion.Target
        let revision: Int64
    }

    /// May end before the range that was asked for.
    var range: KeyRange
    let revision: Int64
    /// The revision that was flushed when the overlay was made.
    let storedRevision: Int64
    /// In key order.
    var entries: [Entry] = []
    var deletions: [Deletion] = []

    /// The deletions that hide rows in a file at `storedRevision`.
    func deletions(after storedRevision: Int64) -> [LargeDeletion.Target] {
        deletions.filter { $0.revision > storedRevision }.map(\.target)
    }

    func entries(in part: KeyRange) -> ArraySlice<Entry> {
        let start = KeyBytes(part.start)
        let rest = entries[entries.partitioningIndex { !($0.key < start) }...]
        return rest[..<rest.partitioningIndex { !part.contains($0.key.bytes) }]
    }

    /// The part of `other` that the overlay covers, and the key at which the remainder starts.
    ///
    /// - Precondition: `range` contains the start of `other`. It is a single key only if `other` is.
    func clamp(_ other: KeyRange) -> (part: KeyRange, next: [UInt8]?) {
        guard case .before(let end) = range.end, other.contains(end) else { return (other, nil) }
        return (KeyRange(other.start, range.end), end)
    }
}

/// How to count the keys of a range: a number that is known without the file, plus the keys of some parts.
struct CountPlan: Sendable {
    struct Part: Sendable {
        let range: KeyRange
        /// Whether the part lies in counted buckets of `RangeCountIndex`, which bounds its size.
        let isIndexed: Bool
    }

    let range: KeyRange
    let revision: Int64
    var known: Int64 = 0
    var parts: [Part] = []
    /// Whether a large part should be added to `RangeCountIndex` instead of being counted for this read alone.
    var mayIndex = false
}

/// The findings of reads that the apply thread can reuse. `StateMachine.learn` drops what has become stale.
package struct ReadFindings: Sendable {
    /// The latest states of keys in a transaction of the file that had reached `storedRevision`.
    var keys: [(key: KeyBytes, latest: CachedKey, storedRevision: Int64)] = []
    /// The number of keys that remain after a page.
    var counts: [(range: KeyRange, revision: Int64, count: Int64)] = []
    /// The approximate size in memory.
    package private(set) var bytes = 0

    /// A transaction may read one large value thousands of times.
    package static let maxBytes = 2 << 20

    package init() {}

    package mutating func append(_ other: ReadFindings) {
        keys += other.keys
        counts += other.counts
        bytes += other.bytes
    }

    mutating func add(_ key: KeyBytes, _ latest: CachedKey, storedRevision: Int64) {
        guard bytes <= Self.maxBytes else { return }
        keys.append((key, latest, storedRevision))
        bytes += 200 + key.bytes.count + (latest.state?.value.count ?? 0)
    }

    mutating func add(count: Int64, of range: KeyRange, at revision: Int64) {
        guard bytes <= Self.maxBytes else { return }
        counts.append((range, revision, count))
        bytes += 200 + range.start.count + range.rangeEnd.count
    }
}
