import MVCC
import SQLite

/// The reason why a read of the file ends without a result.
enum ReadInterruption: Error {
    case storage(StorageError)
    /// The rows of the revision may have been deleted.
    case compacted
    /// The read exceeds its `ReadLimits`.
    case tooLarge
    /// The read counts this range, which is large and not in `RangeCountIndex`.
    case unindexed(KeyRange)
}

/// Reads the MVCC tables at the revision of an `Overlay`, on a connection that knows nothing of the write buffers.
///
/// The file may be behind that revision or ahead of it, and may advance between two transactions of one read. Transactions are
/// renewed after a few milliseconds, because a checkpoint waits only briefly for readers. Confined to one thread.
package final class RevisionReader {
    private struct Transaction {
        let revision: Int64
        let compacted: Int64
        let change: Int64
        let start: Int64
    }

    let reader: StateReader
    let rows: MVCCReader
    private let now: () -> Int64
    private let isRetained: (Int64) -> Bool
    private var transaction: Transaction?
    /// The last result of `lastChange(upTo:)`.
    private var lastBound: (revision: Int64, change: Int64)?

    private static let maxTransactionNanoseconds: Int64 = 5_000_000

    /// - Parameters:
    ///   - now: A monotonic clock in nanoseconds.
    ///   - isRetained: Whether the writer has so far deleted no row that a compacted revision needs.
    package init(_ reader: StateReader, now: @escaping () -> Int64, isRetained: @escaping (Int64) -> Bool) throws(StorageError) {
        let rows = reader.mvcc
        (self.reader, self.rows, self.now, self.isRetained) = (reader, rows, now, isRetained)
    }

    /// Ends the open transaction. Call it before the thread waits for anything.
    package func endRead() throws(StorageError) {
        transaction = nil
        try reader.endRead()
    }

    package func close() { reader.close() }

    // MARK: Transactions

    private var isTransactionOld: Bool { transaction.map { now() - $0.start >= Self.maxTransactionNanoseconds } ?? true }

    /// Returns a young transaction that has reached `revision`. Consecutive reads share one.
    private func begin(reaching revision: Int64) throws(StorageError) -> Transaction {
        if let transaction, transaction.revision >= revision, !isTransactionOld { return transaction }
        try endRead()
        try reader.beginRead()
        let stored = try mapErrors { () throws(SQLiteError) in try rows.counters() }
        guard stored.current >= revision else {
            throw .corrupted(
                file: reader.connection.path, location: "table state",
                reason: "its revision is \(stored.current), but revision \(revision) was written to it")
        }
        let begun = Transaction(revision: stored.current, compacted: stored.compacted, change: stored.change, start: now())
        transaction = begun
        return begun
    }

    /// Returns a transaction that has every row that the overlay lacks.
    private func begin(for overlay: Overlay) throws(ReadInterruption) -> Transaction {
        let transaction: Transaction
        do { transaction = try begin(reaching: overlay.storedRevision) } catch { throw .storage(error) }
        // Asked after the transaction has begun, so that a deletion that it sees has been announced.
        guard transaction.compacted <= overlay.revision || isRetained(overlay.revision) else { throw .compacted }
        return transaction
    }

    private func sql<Value>(_ body: () throws(SQLiteError) -> Value) throws(ReadInterruption) -> Value {
        do { return try body() } catch { throw .storage(StorageError(error)) }
    }

    // MARK: Keys

    func state(of key: KeyBytes, _ overlay: Overlay, withValue: Bool, _ findings: inout ReadFindings) throws(ReadInterruption)
        -> KeyValue?
    {
        if let entry = overlay.entries(in: KeyRange(key.bytes)).first { return entry.state?.with(value: withValue) }
        let transaction = try begin(for: overlay)
        return try sql { () throws(SQLiteError) -> KeyValue? in
            var latest = try rows.newest(key) ?? CachedKey(state: nil, change: MVCCChange.unknown)
            if overlay.deletions(after: transaction.revision).hide(latest) { return nil }
            if withValue, !latest.hasValue, let state = latest.state, state.modified <= overlay.revision {
                latest.state?.value = try rows.value(of: latest.change)
                latest.hasValue = true
            }
            findings.add(key, latest, storedRevision: transaction.revision)
            return try state(of: key, latest, at: overlay.revision, in: transaction, withValue: withValue)
        }
    }

    /// The stored state of a key at `revision`, given its `latest` one. It follows the change chain if the file is ahead.
    private func state(of key: KeyBytes, _ latest: CachedKey, at revision: Int64, in transaction: Transaction, withValue: Bool)
        throws(SQLiteError) -> KeyValue?
    {
        if let state = latest.state, state.modified <= revision { return state.with(value: withValue) }
        guard transaction.revision > revision else { return nil }
        let newest = latest.change == MVCCChange.unknown ? try rows.deletion(of: key) ?? 0 : latest.change
        guard newest != 0 else { return nil }
        let change = try rows.change(from: newest, upTo: try lastChange(upTo: revision, in: transaction))
        return try rows.state(after: change, key: key.bytes, withValue: withValue)
    }

    /// - Precondition: The transaction has reached `revision`.
    private func lastChange(upTo revision: Int64, in transaction: Transaction) throws(SQLiteError) -> Int64 {
        if let lastBound, lastBound.revision == revision { return lastBound.change }
        let change = try rows.findLastChange(upTo: revision, from: 0, to: transaction.change)
        lastBound = (revision, change)
        return change
    }

    // MARK: Ranges

    /// Visits the live keys of a range in order, until `body` returns false.
    ///
    /// - Precondition: The overlay covers the range, which is not a single key.
    func scan(_ range: KeyRange, _ overlay: Overlay, withValues: Bool, _ body: (KeyValue) -> Bool) throws(ReadInterruption) {
        var buffered = overlay.entries(in: range)
        /// Visits the buffered keys before `end`. Returns false if the scan is over.
        func visitBuffered(before end: KeyBytes?) -> Bool {
            while let entry = buffered.first, end.map({ entry.key < $0 }) ?? true {
                buffered = buffered.dropFirst()
                if let state = entry.state, !body(state.with(value: withValues)) { return false }
            }
            return true
        }
        var next: [UInt8]? = range.start
        while let start = next {
            let transaction = try begin(for: overlay)
            next = try sql { () throws(SQLiteError) -> [UInt8]? in
                let (isAhead, deletions) = (
                    transaction.revision > overlay.revision, overlay.deletions(after: transaction.revision)
                )
                for part in deletions.remainder(of: KeyRange(start, range.end)) {
                    let cursor = try rows.makeCursor(part, withValues: withValues, withDeleted: isAhead)
                    defer { cursor.stop() }
                    while let (key, latest) = try cursor.next() {
                        guard visitBuffered(before: key) else { return nil }
                        var found: KeyValue?
                        if buffered.first?.key == key {
                            found = buffered.popFirst()?.state?.with(value: withValues)
                        } else if !deletions.hide(latest) {
                            found = try state(of: key, latest, at: overlay.revision, in: transaction, withValue: withValues)
                        }
                        if let found, !body(found) { return nil }
                        // The successor of a key is that key plus a zero byte.
                        if isTransactionOld { return key.bytes + [0] }
                    }
                }
                _ = visitBuffered(before: nil)
                return nil
            }
        }
    }

    /// Counts about `maxKeys` keys at the start of a range.
    ///
    /// - Returns: The count, and the key to resume from; nil at the end.
    /// - Precondition: As for `scan`.
    func count(_ range: KeyRange, _ overlay: Overlay, maxKeys: Int64) throws(ReadInterruption) -> (count: Int64, next: [UInt8]?) {
        let stored = try begin(for: overlay).revision
        guard stored <= overlay.revision, overlay.deletions(after: stored).isEmpty else {
            var (count, next): (Int64, [UInt8]?) = (0, nil)
            try scan(range, overlay, withValues: false) { state in
                if count == maxKeys { next = state.key } else { count += 1 }
                return next == nil
            }
            return (count, next)
        }
        // All in one transaction: a flush in between would change which of the buffered keys are stored.
        return try sql { () throws(SQLiteError) in
            var count = try rows.count(range, upTo: maxKeys + 1)
            let next = count > maxKeys ? try rows.key(atOffset: maxKeys, in: range) : nil
            count = min(count, maxKeys)
            for entry in overlay.entries(in: next.map { KeyRange(range.start, .before($0)) } ?? range) {
                count += (entry.state == nil ? 0 : 1) - (try rows.newest(entry.key) == nil ? 0 : 1)
            }
            return (count, next)
        }
    }

    // MARK: Leases

    /// The keys of a lease as last flushed, in order; nil if it has ended. Their index has no history, so this takes one transaction.
    package func flushedKeys(ofLease id: Int64) throws(StorageError) -> [[UInt8]]? {
        try endRead()
        _ = try begin(reaching: 0)
        return try mapErrors { () throws(SQLiteError) in try rows.keys(ofLease: id) }
    }

    // MARK: History

    /// Reads flushed changes in one short transaction. Returns none if a compaction has overtaken the request.
    func changes(_ request: BufferedMVCCTable.HistoryRequest) throws(StorageError) -> HistoryChunk {
        let transaction = try begin(reaching: request.last)
        guard let request = request.limited(by: transaction.compacted, isRetained) else { return ([], request.first, nil) }
        var scan = BufferedMVCCTable.HistoryCollector(request)
        try mapErrors { () throws(SQLiteError) in
            let first =
                if let cursor = request.cursor { cursor.change } else {
                    try lastChange(upTo: request.first - 1, in: transaction) + 1
                }
            try scan.read(rows, from: first, upTo: transaction.change) { isTransactionOld }
        }
        return (scan.events, scan.next ?? request.last + 1, scan.rest)
    }

    // MARK: Prefetching

    /// Reads and discards rows, so that the kernel has their pages when another thread needs them.
    func prefetch(_ body: (MVCCReader) throws(SQLiteError) -> Void) throws(StorageError) {
        _ = try begin(reaching: 0)
        try mapErrors { () throws(SQLiteError) in try body(rows) }
    }
}

extension [LargeDeletion.Target] {
    fileprivate func hide(_ row: CachedKey) -> Bool {
        contains { target in row.state.map { target.covers($0.key, lease: $0.lease) } ?? false }
    }
}

extension KeyValue {
    fileprivate func with(value keepsValue: Bool) -> KeyValue {
        var state = self
        if !keepsValue { state.value = [] }
        return state
    }
}
