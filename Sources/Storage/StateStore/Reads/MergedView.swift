import Codec
import MVCC
import StorageFiles

/// The one merge of the write buffers with the state database, for the apply thread and the read pools alike.
///
/// It is valid within one transaction of the file, which may be behind the revision that is read, or ahead of it. A
/// buffered change takes precedence over a row; a row that is too new leads to an older one through its change chain.
final class MergedView: MVCCView {
    typealias Failure = StorageError

    private let buffers: BufferSnapshot
    private let rows: MVCCReader
    private let stored: MVCCCounters
    private let clock: (() -> MonotonicTime)?
    private let deadline: MonotonicTime
    private(set) var counts = BucketCounts()

    /// - Parameters:
    ///   - stored: The counters in the transaction, which has reached `buffers.storedRevision`.
    ///   - deadline: The time of `clock` from which the view yields.
    init(
        _ buffers: BufferSnapshot, _ rows: MVCCReader, stored: MVCCCounters, clock: (() -> MonotonicTime)? = nil,
        deadline: MonotonicTime = .zero
    ) {
        self.buffers = buffers
        self.rows = rows
        self.stored = stored
        self.clock = clock
        self.deadline = deadline
    }

    var shouldYield: Bool { clock.map { $0() >= deadline } ?? false }

    // MARK: Keys

    func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(StorageError) -> KeyValue? {
        try state(of: KeyBytes(key), at: ReadPoint(revision: revision ?? .max), withValue: withValue)
    }

    func state(of key: KeyBytes, at point: ReadPoint, withValue: Bool) throws(StorageError) -> KeyValue? {
        if let buffered = buffers.lookUp(key, at: point) { return buffered.state?.with(value: withValue) }
        let found = try rows.newest(key, withValueUpTo: withValue ? point.revision : 0)
        let row = found ?? CachedKey(state: nil, change: MVCCChange.unknown)
        return try state(
            of: key, row, at: point, buffers.tombstones(after: stored.current, at: point), withValue: withValue)
    }

    /// The state of a key without a visible buffered change, given its latest `row`.
    private func state(
        of key: KeyBytes, _ row: CachedKey, at point: ReadPoint, _ unflushed: [RangeTombstone], withValue: Bool
    )
        throws(StorageError) -> KeyValue?
    {
        if let state = row.state, state.modified <= point.revision {
            return unflushed.hide(state, writtenBy: row.change) ? nil : state.with(value: withValue)
        }
        guard stored.current > point.revision else { return nil }
        let newest = row.change == MVCCChange.unknown ? try rows.deletion(of: key) ?? 0 : row.change
        guard newest != 0 else { return nil }
        let change = try rows.change(
            from: newest, upTo: try rows.lastChange(upTo: point.revision, among: stored.change))
        return try rows.state(after: change, key: key.bytes, withValue: withValue)
    }

    // MARK: Ranges

    func scan(
        _ range: KeyRange, at revision: Int64?, isDescending: Bool, withValues: Bool, _ body: (BorrowedKeyValue) -> Bool
    )
        throws(StorageError) -> KeyRange?
    {
        try merge(
            range, at: ReadPoint(revision: revision ?? .max), isDescending: isDescending, withValues: withValues, body)
    }

    /// As `scan`.
    @discardableResult
    func merge(
        _ range: KeyRange, at point: ReadPoint, isDescending: Bool = false, withValues: Bool,
        _ body: (BorrowedKeyValue) throws(StorageError) -> Bool
    ) throws(StorageError) -> KeyRange? {
        let unflushed = buffers.tombstones(after: stored.current, at: point)
        var changed = buffers.buffers.map { SortedChanges.Cursor($0, range, isDescending: isDescending) }
        var rest: KeyRange?
        func order(_ one: KeyBytes, _ other: KeyBytes) -> Int {
            isDescending ? other.order(against: one) : one.order(against: other)
        }
        func firstChanged() -> KeyBytes? { changed.lazy.compactMap { $0.key }.min { order($0, $1) < 0 } }
        var buffered = firstChanged()
        func goesOn(after key: UnsafeRawBufferPointer, _ wantsMore: Bool) -> Bool {
            if wantsMore, !shouldYield { return true }
            rest = range.rest(after: Array(key), isDescending: isDescending)
            return false
        }
        /// The order of the first changed key and a row's key; positive if there is no changed key.
        func orderOfChange(to row: UnsafeRawBufferPointer) -> Int {
            buffered?.bytes.withUnsafeBytes { isDescending ? row.compareBytes(to: $0) : $0.compareBytes(to: row) } ?? 1
        }
        /// Returns false if the scan must end.
        func visit(_ key: KeyBytes, _ row: CachedKey?) throws(StorageError) -> Bool {
            var (change, found): (SortedChanges.Element?, KeyValue?)
            if key == buffered {
                for index in changed.indices.reversed() where changed[index].key == key {
                    change = changed[index].next(at: point) ?? change
                }
                buffered = firstChanged()
            }
            if let change {
                found = buffers.state(after: change, at: point)?.with(value: withValues)
            } else if let row {
                found = try state(of: key, row, at: point, unflushed, withValue: withValues)
            }
            let wantsMore = try found?.withBorrowed(body) ?? true
            return key.bytes.withUnsafeBytes { goesOn(after: $0, wantsMore) }
        }
        // The rows of deleted ranges are not scanned.
        let parts = unflushed.remainder(of: range)
        for part in isDescending ? parts.reversed() : parts {
            let cursor = try rows.makeCursor(
                part, withValues: withValues, withDeleted: stored.current > point.revision, isDescending: isDescending)
            defer { cursor.stop() }
            while let row = try cursor.next() {
                let state = row.state
                while orderOfChange(to: state.key) < 0, let key = buffered {
                    guard try visit(key, nil) else { return rest }
                }
                // Most rows are the state themselves, and need no copy.
                if state.version != 0, state.modified <= point.revision, unflushed.isEmpty,
                    orderOfChange(to: state.key) > 0
                {
                    guard goesOn(after: state.key, try body(state)) else { return rest }
                } else {
                    guard try visit(KeyBytes(Array(state.key)), row.known) else { return rest }
                }
            }
        }
        while let key = buffered, try visit(key, nil) {}
        return rest
    }

    // MARK: Counts

    func countSome(in range: KeyRange, at revision: Int64?) throws(StorageError) -> (count: Int64, rest: [KeyRange]) {
        if let revision, let count = buffers.pageCounts.count(of: range, at: revision) { return (count, []) }
        let point = ReadPoint(revision: revision ?? .max)
        if let known = buffers.indexedCount(of: range, at: point.revision) { return known }
        if buffers.hasTombstone(in: range, after: stored.current, at: point) {
            return try countByMerging(range, at: point)
        }
        let next = try rows.key(atOffset: RangeCountIndex.keysPerBucket, in: range)
        let (bucket, rest) = next.map { (KeyRange(range.start, .before($0)), [KeyRange($0, range.end)]) } ?? (range, [])
        let keys = next != nil ? RangeCountIndex.keysPerBucket : try rows.count(range)
        counts.add(BucketCounts.Bucket(range: bucket, keys: keys, storedRevision: stored.current))
        guard stored.current > point.revision else {
            return (keys + buffers.addedKeys(in: bucket, after: stored.current, at: point), rest)
        }
        let counted = try countByMerging(bucket, at: point)
        return (counted.count, counted.rest + rest)
    }

    private func countByMerging(_ range: KeyRange, at point: ReadPoint) throws(StorageError) -> (
        count: Int64, rest: [KeyRange]
    ) {
        var count: Int64 = 0
        let rest = try merge(range, at: point, withValues: false) { _ in
            count += 1
            return true
        }
        return (count, rest.map { $0.isEmpty ? [] : [$0] } ?? [])
    }

    func remember(count: Int64, of range: KeyRange, at revision: Int64) {
        buffers.pageCounts.record(count, of: range, at: revision)
    }
}
