import Algorithms
import MVCC

/// A buffered row of the `revisions` table.
struct MVCCChange: Sendable {
    let key: KeyBytes
    let revision: Int64
    let created: Int64
    /// 0 for a deletion.
    let version: Int64
    let lease: Int64
    /// The number of the key's previous change, or `unknown`.
    let previous: Int64
    let time: Int64
    let client: [UInt8]
    let value: [UInt8]
    /// `StateHash.sum(of: value)`.
    let valueSum: UInt64
    /// Whether the key did not exist before this change.
    var isNew = false

    /// The key did not exist, and only the database can tell whether it still has the key's deletion.
    static let unknown: Int64 = -1

    var state: KeyValue {
        KeyValue(key: key.bytes, value: value, created: created, modified: revision, version: version, lease: lease)
    }
}

/// The revision and change counters of the MVCC store.
package struct MVCCCounters: Equatable, Sendable {
    package var current: Int64 = 1
    package var compacted: Int64 = 0
    /// The number of the last change to any key.
    package var change: Int64 = 0
    /// `MVCCStore.skipped`.
    package var skipped: Range<Int64> = 0..<0

    package init() {}

    package init(current: Int64, compacted: Int64, change: Int64) {
        self.current = current
        self.compacted = compacted
        self.change = change
    }

    /// Raises the revision without changing a key.
    package mutating func skip(_ count: Int64) {
        guard count > 0 else { return }
        // Only one range is stored, so the history up to the end of an earlier one is given up.
        compacted = max(compacted, skipped.upperBound)
        skipped = count > 1 ? current + 1..<current + count : 0..<0
        current += count
    }

    /// Whether the store has never been used.
    var isInitial: Bool { self == MVCCCounters() }
}

/// MVCC changes that are applied but not yet flushed to the state database.
struct MVCCWriteBuffer: Sendable {
    /// The number of the first change. Numbers are consecutive over `changes` and the changes that `tombstones` stand
    /// for.
    let first: Int64
    private(set) var changes: [MVCCChange] = []
    private(set) var tombstones: [RangeTombstone] = []
    /// Lease TTLs by id; nil for a revoked lease.
    private(set) var leases: [Int64: Int64?] = [:]
    /// The changes to lease checkpoints, merged into one.
    private(set) var leaseCheckpoint = LeaseCheckpoint()
    /// `StoredLeases.checksum` after these changes; set when the buffer is frozen.
    var leasesChecksum: UInt64 = 0
    /// The changed keys that had a lease after a change. They may have been detached since.
    private(set) var leased: [Int64: [KeyBytes]] = [:]
    /// The approximate size in memory.
    private(set) var bytes = 0
    /// The size at the start of the current batch of entries.
    var batchStart = (changes: 0, bytes: 0)
    /// The cache generation that was evicted when this buffer was frozen. It is carried along to be freed off the apply
    /// thread.
    var retiredCache = KeyCache()

    /// The first `sharedCount` of `changes`, which include all before the last tombstone.
    let shared = SharedChanges()
    private var sharedCount = 0

    /// - Parameter expected: The number of changes to reserve capacity for.
    init(first: Int64, expected: Int = 0) {
        self.first = first
        changes.reserveCapacity(expected)
    }

    var isEmpty: Bool {
        changes.isEmpty && tombstones.isEmpty && leases.isEmpty && leaseCheckpoint == LeaseCheckpoint()
    }

    /// The number of the next change.
    var end: Int64 { number(at: changes.count, after: tombstones.last) }

    /// The number of the element of `changes` at `offset`.
    ///
    /// - Parameter tombstone: The last one before it.
    func number(at offset: Int, after tombstone: RangeTombstone?) -> Int64 {
        tombstone.map { $0.end + Int64(offset - $0.offset) } ?? first + Int64(offset)
    }

    /// Nil also for a change that a tombstone stands for.
    subscript(number: Int64) -> MVCCChange? {
        guard number >= first, number < end else { return nil }
        guard let tombstone = tombstones.last(where: { $0.first <= number }) else {
            return changes[Int(number - first)]
        }
        return number < tombstone.end ? nil : changes[tombstone.offset + Int(number - tombstone.end)]
    }

    /// The last change at or before `revision`; nil if that precedes this buffer.
    func lastChange(upTo revision: Int64) -> Int64? {
        let count = changes.partitioningIndex { $0.revision > revision }
        let next = number(at: count, after: tombstones.last { $0.deletion.revision <= revision })
        return next == first ? nil : next - 1
    }

    mutating func append(_ tombstone: RangeTombstone) {
        let bounds = tombstone.deletion.range
        bytes +=
            Self.tombstoneBytes + 48 * tombstone.bufferedKeys.count + bounds.start.count
            + (bounds.upperBound?.count ?? 0)
        share()
        tombstones.append(tombstone)
    }

    /// Far more than its memory, so that a buffer is full before it has many: each lookup in the database checks all of
    /// them.
    private static let tombstoneBytes = 64 << 10

    mutating func append(_ change: consuming MVCCChange) {
        bytes += 240 + change.key.bytes.count + change.value.count
        if change.lease != 0, change.version != 0 { leased[change.lease, default: []].append(change.key) }
        changes.append(change)
    }

    mutating func set(lease id: Int64, seconds: Int64?) {
        leases[id] = .some(seconds)
        bytes += 64
    }

    mutating func record(_ change: LeaseCheckpoint) {
        leaseCheckpoint.clock = max(leaseCheckpoint.clock, change.clock)
        leaseCheckpoint.deadlines.merge(change.deadlines) { _, newer in newer }
        bytes += 64 * change.deadlines.count
    }

    /// Adds the new changes to `shared`.
    mutating func share() {
        guard sharedCount < changes.count else { return }
        shared.append(changes[sharedCount...], from: number(at: sharedCount, after: tombstones.last))
        sharedCount = changes.count
    }
}

/// The latest state of a key in the cache.
struct CachedKey: Sendable {
    /// Nil if the key does not exist.
    var state: KeyValue?
    /// False if the value is long and was not loaded into `state`.
    var hasValue = true
    var valueSum: UInt64 = 0
    /// The key's last change, which may be a deletion; `MVCCChange.unknown` if the key does not exist and only the
    /// database can tell.
    var change: Int64
    /// The number of the write buffer that last changed the key; 0 if it was only read.
    var bufferNumber: UInt64 = 0

    /// Comparing `state` with nil would copy it.
    var exists: Bool { if case .some = state { true } else { false } }
}
