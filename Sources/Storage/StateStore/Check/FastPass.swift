import Platform
import SQLite
import StorageFiles
import V2Store

/// Reads the tables of keys once, each in its own order, and proves that `RevisionScan` would find nothing in them.
///
/// It can only accept. If it is in doubt, that join decides and names the rows. It accepts all that a member writes.
/// The result counts only if the file passes SQLite's integrity check, which verifies the types of the columns and the
/// order of `revisions`.
package struct FastPass: Sendable {
    package let summary: StateSummary
    let order: ChangeOrder

    /// Returns nil in doubt.
    package init?(_ reader: StateReader) throws(StorageError) {
        var sums = try RowSums(reader, compacted: try reader.state().revisions.compacted)
        guard try sums.addKeys(), let order = try sums.subtractRevisions(), sums.difference == 0 else { return nil }
        self.order = order
        summary = try StateSummary(reader, keys: sums.keys, hashOfKeys: sums.hash)
    }
}

/// Compares the MVCC tables by a sum of digests, in place of a lookup for each row.
///
/// Each row of `revisions` needs one of these reasons to exist, or the sum is not zero:
///
/// - It is the latest of its key. That key's row in `newest` or `deleted` adds a digest, and it subtracts the same.
/// - It is superseded. It adds a digest of its number and its key, and the row whose `previous` names it subtracts that.
///   So each chain ends at a known key.
/// - Compaction has passed it, and a row that compaction has not reached names it as `previous`.
///
/// The digests have a random seed, so no file can be crafted to make them cancel.
private struct RowSums {
    private(set) var difference = 0
    /// The number of live keys, and their part of the state hash.
    private(set) var keys = 0
    private(set) var hash = StateHash()

    private let reader: StateReader
    private let compacted: Int64
    /// The last change that compaction has passed.
    private let purged: Int64
    private var seeded = Hasher()
    /// Changes after `purged`. Their numbers have hardly any gaps, so these sets take a few bits for each row.
    private var latest = SparseBitSet()
    private var superseded = SparseBitSet()
    /// The changes up to `purged` that a later one has superseded. All other rows there must be live, so the live ones,
    /// whose numbers lie far apart in an old store, need no set.
    private var retained = SparseBitSet()

    /// A longer value is read only if it is live, because it has pages of its own.
    private static let maxEagerBytes = 4096

    private enum Kind: UInt8 { case link, deletion, shortValue, longValue }

    init(_ reader: StateReader, compacted: Int64) throws(StorageError) {
        self.reader = reader
        self.compacted = compacted
        purged = try reader.connection.integer("SELECT purged_change FROM state") ?? 0
        seeded.combine(UInt64.random(in: .min ... .max))
    }

    /// Reads `newest` and `deleted`. Returns false in doubt.
    mutating func addKeys() throws(StorageError) -> Bool {
        let rows = try reader.connection.prepare(
            """
            SELECT key, change, revision, created, version, lease, \(RevisionScan.isInvalidKey), value, sum FROM newest
            UNION ALL SELECT key, change, 0, 0, 0, 0, 0, NULL, NULL FROM deleted ORDER BY 1
            """)
        defer { rows.reset() }
        var previous: [UInt8]?
        while try rows.step() {
            let key = rows.bytes(0)
            // SQLite merges the two tables. So this finds a key that is in both, and one that a lookup would miss.
            guard previous?.lexicographicallyPrecedes(key) != false, rows.integer(6) == 0 else { return false }
            previous = key
            let change = rows.integer(1)
            if change > purged { latest.insert(change) }
            guard rows.integer(4) != 0 else {
                difference &+= digest(.deletion, of: rows, change: change).finalize()
                continue
            }
            let value = rows.borrowedBytes(7)
            let sum = rows.optionalInteger(8).map { UInt64(bitPattern: $0) }
            difference &+= digest(ofLiveKey: rows, value: value, sum: sum)
            keys += 1
            hash.add(
                key: key, created: rows.integer(3), modified: rows.integer(2), version: rows.integer(4),
                lease: rows.integer(5), valueSum: sum ?? StateHash.sum(of: value))
        }
        return true
    }

    /// Reads `revisions`. Returns nil in doubt.
    mutating func subtractRevisions() throws(StorageError) -> ChangeOrder? {
        var recent = ChangeOrder(compacted: compacted)
        let lastPurged = "SELECT change, revision FROM revisions WHERE change <= \(purged) ORDER BY change DESC LIMIT 1"
        try reader.connection.forEachRow(lastPurged) { recent.add(change: $0.integer(0), revision: $0.integer(1)) }
        var earlier = ChangeOrder(compacted: compacted)
        // The recent rows come first, because they tell which of the earlier ones are retained.
        guard try subtract("change > \(purged)", &recent), try subtract("change <= \(purged)", &earlier) else {
            return nil
        }
        return recent
    }

    private mutating func subtract(_ condition: String, _ order: inout ChangeOrder) throws(StorageError) -> Bool {
        let rows = try reader.connection.prepare(
            """
            SELECT key, change, revision, created, version, lease, \(RevisionScan.hasInvalidLink),
                CASE WHEN length(value) <= \(Self.maxEagerBytes) THEN value END, previous
            FROM revisions AS row WHERE \(condition) ORDER BY change
            """)
        defer { rows.reset() }
        while try rows.step() {
            let change = rows.integer(1)
            order.add(change: change, revision: rows.integer(2))
            guard order.isValid, rows.integer(6) == 0 else { return false }
            if change > purged {
                try subtractRecent(rows, change: change)
            } else if !retained.contains(change) {
                try subtractLiveKey(rows)
            }
        }
        return true
    }

    private mutating func subtractRecent(_ row: Statement, change: Int64) throws(StorageError) {
        if !latest.contains(change) {
            superseded.insert(change)
            difference &+= digest(.link, of: row, change: change).finalize()
        } else if row.integer(4) == 0 {
            difference &-= digest(.deletion, of: row, change: change).finalize()
        } else {
            try subtractLiveKey(row)
        }
        // An unfinished compaction may have deleted the previous row already.
        let previous = row.integer(8)
        if previous <= purged {
            retained.insert(previous)
        } else if superseded.contains(previous) {
            difference &-= digest(.link, of: row, change: previous).finalize()
        }
    }

    private mutating func subtractLiveKey(_ row: Statement) throws(StorageError) {
        func digest(_ value: UnsafeRawBufferPointer) -> Int {
            self.digest(ofLiveKey: row, value: value, sum: ValueLog.isLong(value) ? StateHash.sum(of: value) : nil)
        }
        let subtrahend =
            row.isNull(7)
            ? try reader.mvcc.value(of: row.integer(1)).withUnsafeBytes(digest) : digest(row.borrowedBytes(7))
        difference &-= subtrahend
    }

    /// Both queries begin with the columns key, change, revision, created, version and lease.
    private func digest(_ kind: Kind, of row: Statement, change: Int64) -> Hasher {
        let key = row.borrowedBytes(0)
        var hasher = seeded
        hasher.combine(change)
        hasher.combine(key.count << 8 | Int(kind.rawValue))
        hasher.combine(bytes: key)
        return hasher
    }

    /// - Parameter sum: Stands for a long value.
    private func digest(ofLiveKey row: Statement, value: UnsafeRawBufferPointer, sum: UInt64?) -> Int {
        var hasher = digest(sum == nil ? .shortValue : .longValue, of: row, change: row.integer(1))
        for column: Int32 in 2...5 { hasher.combine(row.integer(column)) }
        if let sum { hasher.combine(sum) } else { hasher.combine(bytes: value) }
        return hasher.finalize()
    }
}

/// Runs the `FastPass` on a second connection, while the caller runs SQLite's integrity check.
package final class FastPassThread {
    /// `@unchecked Sendable`: only the thread uses the variables until it has been joined.
    private final class Work: @unchecked Sendable {
        let connection: Connection
        let cancellation = CancellationToken()
        var result: Result<FastPass?, StorageError> = .success(nil)

        let reading: ByteProgress.Reading

        init(_ connection: Connection) {
            self.connection = connection
            reading = ByteProgress.Reading("checking the keys and values", of: connection.path)
        }

        func run() {
            connection.interrupt { [cancellation] in cancellation.isCancelled }
            result = Result { () throws(StorageError) in
                try ProgressLog("checking \(connection.path)").countingReads(
                    of: connection, stage: "keys and values", reading: reading
                ) {
                    () throws(StorageError) in try FastPass(StateReader(connection))
                }
            }
            connection.close()
        }
    }

    private let work: Work
    /// Nil once it has been joined.
    private var thread: WorkerThread?

    /// Returns nil if the file can change, or if no thread can be had. The caller then runs the pass itself.
    ///
    /// - Parameter connection: Must stay open, and in its transaction, until `wait` or `cancel` has returned.
    package init?(beside connection: Connection) {
        guard FileSystem.simulated == nil, let twin = connection.openTwin() else { return nil }
        let work = Work(twin)
        guard let thread = WorkerThread(optionalNamed: "check", work.run) else { return nil }
        self.work = work
        self.thread = thread
    }

    /// Returns nil if the pass is in doubt.
    package func wait() throws(StorageError) -> FastPass? {
        work.reading.show()
        thread.take()?.join()
        return try work.result.get()
    }

    /// Ends the pass, and waits for its thread. It does nothing after `wait`.
    package func cancel() {
        work.cancellation.cancel()
        thread.take()?.join()
    }
}
