import Codec
import MVCC
import SQLite
import StorageFiles
import V2Store

/// Reads the MVCC tables on a connection of its own, in short transactions, because a checkpoint waits only briefly for
/// readers.
///
/// One thread uses it at a time.
package final class RevisionReader {
    private struct Transaction {
        let stored: MVCCCounters
        let start: MonotonicTime
    }

    private let reader: StateReader
    private let rows: MVCCReader
    private let now: () -> MonotonicTime
    private let isRetained: (Int64) -> Bool
    private var transaction: Transaction?
    private let published: PublishedBuffers
    /// The write buffers from before the start of `transaction`, or from within it. Consecutive reads share them too.
    private var buffers: BufferSnapshot?

    private static let maxTransactionNanoseconds: Int64 = 5_000_000

    /// - Parameters:
    ///   - published: The write buffers of the state machine that writes the file.
    ///   - isRetained: Whether the writer has so far deleted no row that a compacted revision needs.
    package init(
        _ reader: StateReader, _ published: PublishedBuffers, now: @escaping () -> MonotonicTime,
        isRetained: @escaping (Int64) -> Bool
    ) {
        self.reader = reader
        rows = reader.mvcc
        self.published = published
        self.now = now
        self.isRetained = isRetained
    }

    /// Ends the open transaction. Call it before the thread waits for long.
    package func endRead() throws(StorageError) {
        transaction = nil
        buffers = nil
        try reader.endRead()
    }

    package func close() { reader.close() }

    /// For the simulator, whose files fit in SQLite's cache.
    package func releaseCache() { reader.connection.releaseCacheMemory() }

    // MARK: Transactions

    private var isTransactionOld: Bool {
        transaction.map { now() - $0.start >= Self.maxTransactionNanoseconds } ?? true
    }

    /// Returns the counters in a young transaction that has reached `revision`. Consecutive reads share one.
    private func begin(reaching revision: Int64) throws(StorageError) -> MVCCCounters {
        if let transaction, transaction.stored.current >= revision, !isTransactionOld { return transaction.stored }
        try endRead()
        try reader.beginRead()
        let stored = try rows.counters()
        guard stored.current >= revision else {
            throw .corrupted(
                file: reader.connection.path, location: "table state",
                reason: "its revision is \(stored.current), but revision \(revision) was written to it")
        }
        transaction = Transaction(stored: stored, start: now())
        return stored
    }

    // MARK: Keys

    package typealias Step = (page: Result<ReadPage, MVCCError>, counts: BucketCounts)

    /// Runs one step of a cursor in one transaction.
    ///
    /// - Precondition: The cursor has begun at a revision that the state machine has published.
    package func step(_ cursor: ReadCursor) throws(StorageError) -> Step {
        let revision = cursor.revisions?.current ?? 0
        let buffers =
            buffers.flatMap { $0.latestRevision >= revision && !isTransactionOld ? $0 : nil } ?? published.snapshot()
        return try step(cursor, buffers, stored: begin(with: buffers))
    }

    private func begin(with buffers: BufferSnapshot) throws(StorageError) -> MVCCCounters {
        let stored: MVCCCounters = try begin(reaching: buffers.storedRevision)
        self.buffers = buffers
        return stored
    }

    private func step(_ cursor: ReadCursor, _ buffers: BufferSnapshot, stored: MVCCCounters) throws(StorageError)
        -> Step
    {
        let oldest = cursor.oldestRevision
        // A snapshot may have replaced a state that had diverged, and had more revisions.
        guard buffers.latestRevision >= cursor.revisions?.current ?? 0 else {
            return (.success(cursor.restart()), BucketCounts())
        }
        // Asked after the transaction has begun, so that a deletion that it sees has been announced.
        guard stored.compacted <= oldest || isRetained(oldest) else {
            return (.success(cursor.restart()), BucketCounts())
        }
        let deadline = now() + Self.maxTransactionNanoseconds
        let view = MergedView(buffers, rows, stored: stored, clock: now, deadline: deadline)
        return (try cursor.step(view), view.counts)
    }

    // MARK: Keys, without waiting

    /// Whether a transaction is open, and fit for further steps.
    package var isReading: Bool { transaction != nil }

    /// Does all that `stepWithoutWaiting` may not: it leaves a young transaction open, and the write buffers sorted.
    package func beginRead() throws(StorageError) { _ = try begin(with: published.snapshot()) }

    /// Runs the first step of a cursor, if that needs no wait for the disk or for another thread, and reads at most
    /// `maxPages` from the kernel's cache.
    ///
    /// - Returns: Nil if the cursor is left to `step`, on a thread that may wait.
    package func stepWithoutWaiting(_ cursor: ReadCursor, maxPages: Int32) -> Step? {
        guard let stored = transaction?.stored, var buffers else { return nil }
        if buffers.latestRevision < cursor.revisions?.current ?? 0 {
            // After a flush the transaction may be too old, and freeing the flushed buffer takes long.
            guard let latest = published.snapshotWithoutWaiting(), latest.storedRevision == buffers.storedRevision
            else {
                return nil
            }
            buffers = latest
            self.buffers = latest
        }
        let result: Step? = CachedReads.attempt(maxPages: maxPages) { () throws(StorageError) in
            try step(cursor, buffers, stored: stored)
        }
        if result == nil {
            // The cursor would skip the key that it has missed, and an error may have ended SQLite's transaction.
            cursor.rewind()
            transaction = nil
        }
        return result
    }

    // MARK: Leases

    /// The keys of a lease as last flushed, in order; nil if it has ended. Their index has no history, so this takes
    /// one transaction. They are incomplete if they exhaust `remaining`.
    package func flushedKeys(ofLease id: Int64, remaining: inout RangeLimit) throws(StorageError) -> [[UInt8]]? {
        try endRead()
        _ = try begin(reaching: 0)
        return try rows.keys(ofLease: id, remaining: &remaining)
    }

    // MARK: History

    /// Reads flushed changes in one short transaction. Returns none if a compaction has overtaken the request.
    func changes(_ request: BufferedMVCCTable.RevisionRequest) throws(StorageError) -> RevisionChunk {
        let stored = try begin(reaching: request.last)
        guard let request = request.limited(by: stored.compacted, isRetained) else { return ([], request.first, nil) }
        var scan = BufferedMVCCTable.RevisionCollector(request)
        let first =
            if let cursor = request.cursor { cursor.change } else {
                try rows.lastChange(upTo: request.first - 1, among: stored.change) + 1
            }
        try scan.read(rows, from: first, upTo: stored.change) { isTransactionOld }
        return (scan.events, scan.next ?? request.last + 1, scan.rest)
    }
}

/// Loads pages into the kernel's cache before the apply thread or the flush thread needs them. No result depends on it.
extension RevisionReader {
    /// Loads what applying and flushing an entry will read. The entry need not be committed, or even valid.
    package func prefetch(for payload: EntryPayload) throws(StorageError) {
        if payload.kind == EntryKind.keys.rawValue { return try prefetch(TreePath(clean: payload.path)) }
        guard case .operation(let operation) = MVCCCodec.decode(payload) else { return }
        var keys: [[UInt8]] = []
        operation.visitRanges { range, _ in
            if keys.count < Self.maxKeysPerEntry, keys.last != range.start { keys.append(range.start) }
        }
        for key in keys { try prefetch(KeyBytes(key)) }
    }

    private static let maxKeysPerEntry = 256

    package func prefetch(_ path: TreePath) throws(StorageError) {
        _ = try begin(reaching: 0)
        try reader.prefetchNode(at: path)
    }

    /// Loads the first keys of a range, without their long values.
    package func prefetch(_ count: Int, keysOf range: KeyRange) throws(StorageError) {
        _ = try begin(reaching: 0)
        _ = try rows.key(atOffset: Int64(count), in: range)
    }

    private func prefetch(_ key: KeyBytes) throws(StorageError) {
        _ = try begin(reaching: 0)
        guard let latest = try rows.newest(key), let state = latest.state else {
            _ = try rows.deletion(of: key)
            return
        }
        // Watchers need the previous value, and the flush needs the pointers in the same row.
        _ = try rows.value(of: latest.change)
        // As in `MVCCWriter.pointers(after:)`. The version is the depth unless the key was deleted once.
        guard state.version < .max / 2, MVCCWriter.jumpDepth(state.version + 1) != state.version,
            let jump = try rows.pointers(of: latest.change)?.jump, jump != 0
        else { return }
        _ = try rows.pointers(of: jump)
    }
}

/// `@unchecked Sendable`: a cursor has one owner at a time. The caller of a step uses only its constants until the page
/// arrives.
extension ReadCursor: @unchecked Sendable {}

/// A catch-up query of unsynced watchers, as far as its changes are flushed.
package struct DetachedCatchUp: Sendable {
    let request: BufferedMVCCTable.RevisionRequest

    package func run(on file: RevisionReader) throws(StorageError) -> RevisionChunk { try file.changes(request) }
}
