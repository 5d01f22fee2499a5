import SQLite
import StorageFiles

/// Deletes the rows that a compaction has made invisible: states superseded at or before its revision, and earlier
/// deletions. A deletion at that revision stays until the next compaction, for watches that start there.
///
/// A round first collects such rows from many changes, and then deletes them in row order, so that each page is written
/// once. Progress is stored only at its end. A round can be repeated after a crash, because a row is deleted before the
/// change that leads to it.
///
/// A value, so that the owner can go back to its copy when a transaction fails.
struct RevisionSweep {
    private struct Round {
        let compacted: Int64
        /// The last change that it has scanned, and the last one before the compaction revision.
        var scanned: Int64
        var passed: Int64
        /// While `isDeleting`, the next one is the last.
        var rows: ArraySlice<Int64> = []
        var isDeleting = false
        var isLast = false
    }

    /// The latest compaction revision whose rows are all deleted.
    private(set) var revision: Int64
    /// The rows deleted since the file was opened.
    private(set) var deletedRows = 0
    /// The last change that a later compaction need not scan.
    private var change: Int64
    private var round: Round?

    private let connection: Connection
    private let selectChanges: Statement
    private let deleteChange: Statement
    private let deleteTombstone: Statement

    private static var rowsPerRound: Int { FileSystem.simulated == nil ? 1 << 18 : 24 }
    private static let rowsPerBatch = 16

    init(_ connection: Connection) throws(StorageError) {
        self.connection = connection
        selectChanges = try connection.prepare(
            "SELECT change, revision, version, previous FROM revisions WHERE change > ? ORDER BY change")
        deleteChange = try connection.prepare("DELETE FROM revisions WHERE change = ?")
        deleteTombstone = try connection.prepare(
            "DELETE FROM deleted WHERE change = ?1 AND key = (SELECT key FROM revisions WHERE change = ?1 AND version = 0)"
        )
        revision = try connection.integer("SELECT purged_revision FROM state") ?? 0
        change = try connection.integer("SELECT purged_change FROM state") ?? 0
    }

    /// Scans and deletes up to `maxRows` each, within the caller's transaction.
    ///
    /// - Parameter shouldStop: Is asked after every few rows.
    mutating func step(upTo compacted: Int64, maxRows: Int, shouldStop: () -> Bool) throws(StorageError) {
        var round =
            round.take().flatMap { $0.compacted <= compacted ? $0 : nil }
            ?? Round(compacted: compacted, scanned: change, passed: change)
        if !round.isDeleting { try scan(&round, maxRows: maxRows, shouldStop) }
        if round.isDeleting { try delete(&round.rows, maxRows: maxRows, shouldStop) }
        if round.isDeleting, round.rows.isEmpty {
            revision = round.isLast ? round.compacted : revision
            change = round.passed
            round.isDeleting = false
            try connection.execute("UPDATE state SET purged_revision = \(revision), purged_change = \(change)")
            if round.isLast { return }
        }
        self.round = round
    }

    private func scan(_ round: inout Round, maxRows: Int, _ shouldStop: () -> Bool) throws(StorageError) {
        try selectChanges.bind(1, round.scanned)
        defer { selectChanges.reset() }
        var count = 0
        while round.rows.count < Self.rowsPerRound {
            round.isLast = try !selectChanges.step() || selectChanges.integer(1) > round.compacted
            if round.isLast { break }
            round.scanned = selectChanges.integer(0)
            if selectChanges.integer(3) != 0 { round.rows.append(selectChanges.integer(3)) }
            if selectChanges.integer(1) < round.compacted {
                round.passed = round.scanned
                if selectChanges.integer(2) == 0 { round.rows.append(round.scanned) }
            }
            count += 1
            if count == maxRows || count.isMultiple(of: Self.rowsPerBatch) && shouldStop() { return }
        }
        round.rows.sort(by: >)
        round.isDeleting = true
    }

    private mutating func delete(_ rows: inout ArraySlice<Int64>, maxRows: Int, _ shouldStop: () -> Bool)
        throws(StorageError)
    {
        for count in 1...maxRows {
            guard let row = rows.popLast() else { return }
            for statement in [deleteTombstone, deleteChange] {
                try statement.bind(1, row)
                try statement.run()
            }
            deletedRows += connection.changes
            if count.isMultiple(of: Self.rowsPerBatch), shouldStop() { return }
        }
    }
}
