import MVCC
import SQLite
import StorageFiles

/// Reads the MVCC tables on a connection of its own, in short transactions, because a checkpoint waits only briefly for readers.
///
/// Confined to one thread.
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
    private let published: PublishedBuffers
    /// The write buffers from before the start of `transaction`, or from within it. Consecutive reads share them too.
    private var buffers: BufferSnapshot?

    private static let maxTransactionNanoseconds: Int64 = 5_000_000

    /// - Parameters:
    ///   - published: The write buffers of the state machine that writes the file.
    ///   - now: A monotonic clock in nanoseconds.
    ///   - isRetained: Whether the writer has so far deleted no row that a compacted revision needs.
    package init(
        _ reader: StateReader, _ published: PublishedBuffers, now: @escaping () -> Int64, isRetained: @escaping (Int64) -> Bool
    ) {
        self.reader = reader
        rows = reader.mvcc
        self.published = published
        self.now = now
        self.isRetained = isRetained
    }

    /// Ends the open transaction. Call it before the thread waits for anything.
    package func endRead() throws(StorageError) {
        transaction = nil
        buffers = nil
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
        let stored = try rows.counters()
        guard stored.current >= revision else {
            throw .corrupted(
                file: reader.connection.path, location: "table state",
                reason: "its revision is \(stored.current), but revision \(revision) was written to it")
        }
        let begun = Transaction(revision: stored.current, compacted: stored.compacted, change: stored.change, start: now())
        transaction = begun
        return begun
    }

    // MARK: Keys

    /// Runs one step of a cursor in one transaction.
    ///
    /// - Precondition: The cursor has begun at a revision that the state machine has published.
    package func step(_ cursor: ReadCursor) throws(StorageError) -> (page: Result<ReadPage, MVCCError>, counts: BucketCounts) {
        let (revision, oldest) = (cursor.revisions?.current ?? 0, cursor.oldestRevision)
        let buffers = buffers.flatMap { $0.latestRevision >= revision && !isTransactionOld ? $0 : nil } ?? published.snapshot()
        // A snapshot may have replaced a state that had diverged, and had more revisions.
        guard buffers.latestRevision >= revision else { return (.success(cursor.restart()), BucketCounts()) }
        let transaction = try begin(reaching: buffers.storedRevision)
        self.buffers = buffers
        // Asked after the transaction has begun, so that a deletion that it sees has been announced.
        guard transaction.compacted <= oldest || isRetained(oldest) else { return (.success(cursor.restart()), BucketCounts()) }
        let stored = MVCCCounters(current: transaction.revision, compacted: transaction.compacted, change: transaction.change)
        let deadline = now() + Self.maxTransactionNanoseconds
        let view = MergedView(buffers, rows, stored: stored, clock: now, deadline: deadline)
        return (try cursor.step(view), view.counts)
    }

    // MARK: Leases

    /// The keys of a lease as last flushed, in order; nil if it has ended. Their index has no history, so this takes one transaction.
    package func flushedKeys(ofLease id: Int64) throws(StorageError) -> [[UInt8]]? {
        try endRead()
        _ = try begin(reaching: 0)
        return try rows.keys(ofLease: id)
    }

    // MARK: History

    /// Reads flushed changes in one short transaction. Returns none if a compaction has overtaken the request.
    func changes(_ request: BufferedMVCCTable.RevisionRequest) throws(StorageError) -> RevisionChunk {
        let transaction = try begin(reaching: request.last)
        guard let request = request.limited(by: transaction.compacted, isRetained) else { return ([], request.first, nil) }
        var scan = BufferedMVCCTable.RevisionCollector(request)
        let first =
            if let cursor = request.cursor { cursor.change } else {
                try rows.lastChange(upTo: request.first - 1, among: transaction.change) + 1
            }
        try scan.read(rows, from: first, upTo: transaction.change) { isTransactionOld }
        return (scan.events, scan.next ?? request.last + 1, scan.rest)
    }

    // MARK: Prefetching

    /// Reads and discards rows, so that the kernel has their pages when another thread needs them.
    func prefetch(_ body: (MVCCReader) throws(StorageError) -> Void) throws(StorageError) {
        _ = try begin(reaching: 0)
        try body(rows)
    }
}
