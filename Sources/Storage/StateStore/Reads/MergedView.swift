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
        let row = try rows.newest(key, withValueUpTo: withValue ? point.revision : 0)
        if let row, let state = row.state, state.modified <= point.revision {
            let unflushed = buffers.tombstones(after: stored.current, at: point)
            return unflushed.hide(state, writtenBy: row.change) ? nil : state.with(value: withValue)
        }
        guard stored.current > point.revision else { return nil }
        let newest: Int64? = if let row { row.change } else { try rows.deletion(of: key) }
        guard let newest else { return nil }
        return try key.bytes.withUnsafeBufferPointer { (key) throws(StorageError) in
            try withOldState(
                of: UnsafeRawBufferPointer(key), from: newest, at: point, withValue: withValue, KeyValue.init(copying:))
        }
    }

    /// Passes the state of a key whose `newest` stored change is too new, or a deletion, to `body`. Returns nil if the
    /// key did not exist.
    private func withOldState<Value>(
        of key: UnsafeRawBufferPointer, from newest: Int64, at point: ReadPoint, withValue: Bool,
        _ body: (BorrowedKeyValue) throws(StorageError) -> Value
    ) throws(StorageError) -> Value? {
        try rows.withState(of: key, from: newest, upTo: lastChange(at: point), withValue: withValue, body)
    }

    private func withOldState<Value>(
        of row: MVCCReader.RowCursor.Row, at point: ReadPoint, withValue: Bool,
        _ body: (BorrowedKeyValue) throws(StorageError) -> Value
    ) throws(StorageError) -> Value? {
        if row.state.version == 0, try row.change <= lastChange(at: point) { return nil }
        return try withOldState(of: row.state.key, from: row.change, at: point, withValue: withValue, body)
    }

    private func lastChange(at point: ReadPoint) throws(StorageError) -> Int64 {
        try rows.lastChange(upTo: point.revision, among: stored.change)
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
        /// Passes `key`, which is `buffered`. Returns whether `body` wants more, or nil if no change is visible.
        func visitChange(of key: KeyBytes) throws(StorageError) -> Bool? {
            var change: SortedChanges.Element?
            for index in changed.indices.reversed() where changed[index].key == key {
                change = changed[index].next(at: point) ?? change
            }
            buffered = firstChanged()
            guard let change else { return nil }
            return try buffers.state(after: change, at: point)?.with(value: withValues).withBorrowed(body) ?? true
        }
        /// Passes a changed key without a row. Returns false if the scan must end.
        func visit(_ key: KeyBytes) throws(StorageError) -> Bool {
            let wantsMore = try visitChange(of: key) ?? true
            return key.bytes.withUnsafeBytes { goesOn(after: $0, wantsMore) }
        }
        /// Returns whether `body` wants more.
        func visit(_ row: MVCCReader.RowCursor.Row) throws(StorageError) -> Bool {
            let state = row.state
            guard state.version != 0, state.modified <= point.revision else {
                return try withOldState(of: row, at: point, withValue: withValues, body) ?? true
            }
            if !unflushed.isEmpty, unflushed.hide(KeyValue(copying: state), writtenBy: row.change) { return true }
            return try body(state)
        }
        // The rows of deleted ranges are not scanned.
        let parts = unflushed.remainder(of: range)
        for part in isDescending ? parts.reversed() : parts {
            let cursor = try rows.makeCursor(
                part, withValues: withValues, upTo: point.revision, withDeleted: stored.current > point.revision,
                isDescending: isDescending)
            defer { cursor.stop() }
            while let row = try cursor.next() {
                while orderOfChange(to: row.state.key) < 0, let key = buffered {
                    guard try visit(key) else { return rest }
                }
                var wantsMore: Bool?
                if orderOfChange(to: row.state.key) == 0, let key = buffered { wantsMore = try visitChange(of: key) }
                if wantsMore == nil { wantsMore = try visit(row) }
                guard goesOn(after: row.state.key, wantsMore == true) else { return rest }
            }
        }
        while let key = buffered, try visit(key) {}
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
        let counted = try countStored(bucket, at: point)
        return (counted.count, counted.rest + rest)
    }

    /// Counts at a revision that the file has passed. A live key has existed ever since its creation, so only those that
    /// were created later, and the deleted ones, need their old states.
    private func countStored(_ range: KeyRange, at point: ReadPoint) throws(StorageError) -> (
        count: Int64, rest: [KeyRange]
    ) {
        let cursor = try rows.makeCursor(range, withValues: false, createdAfter: point.revision, withDeleted: true)
        defer { cursor.stop() }
        var count: Int64 = 0
        var counted: KeyRange = range
        var rest: [KeyRange] = []
        while let row = try cursor.next() {
            count += try withOldState(of: row, at: point, withValue: false) { _ in 1 } ?? 0
            guard shouldYield else { continue }
            let next: KeyRange = range.rest(after: Array(row.state.key), isDescending: false)
            counted.end = .before(next.start)
            if !next.isEmpty { rest = [next] }
            break
        }
        return (count + (try rows.count(counted, createdUpTo: point.revision)), rest)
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
