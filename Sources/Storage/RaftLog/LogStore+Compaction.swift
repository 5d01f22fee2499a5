import Raft
import SQLite
import StorageFiles

extension LogStore {
    /// The most rows that one compaction step deletes.
    package static let compactionStepRows: UInt64 = 2000
    private static let maxBatchRows: UInt64 = 32

    /// Runs one step of log compaction towards `target`, which must be durable in the state database. Returns true when done.
    ///
    /// Each step records the new start of the checksum chain in the same transaction, so a crash between steps leaves a shorter
    /// log and nothing to repair.
    ///
    /// - Parameter shouldStop: Ends the step early. Deleting a row reads all of it, which
    ///   takes milliseconds if it has left the kernel's cache.
    package func compactStep(upTo target: Index, shouldStop: (_ freedBytes: Int) -> Bool = { _ in false }) throws(StorageError)
        -> Bool
    {
        let (start, last) = (compactionPoint.position.index.value, min(target, tail.position.index).value)
        guard last > start else { return true }
        let contents = try LogContents(connection)
        Failpoint.hit("log.cut.begin")
        try mapErrors { () throws(SQLiteError) in try connection.execute("BEGIN IMMEDIATE") }
        defer { connection.rollBack() }
        let end = try mapErrors { () throws(SQLiteError) in
            try deleteRows(after: start, before: min(last, start + Self.compactionStepRows), shouldStop)
        }
        let link = try contents.link(at: Index(end))
        try mapErrors { () throws(SQLiteError) in
            try LogStore.recordCompactionPoint(link, connection)
            try deleteRows(upTo: end)
            try connection.execute(
                "DELETE FROM snapshots WHERE \"index\" NOT IN (SELECT \"index\" FROM snapshots ORDER BY \"index\" DESC LIMIT 5)")
            Failpoint.hit("log.cut.before-commit")
            try connection.execute("COMMIT")
        }
        compactionPoint = link
        Failpoint.hit("log.cut.after-commit")
        return end == last
    }

    /// Deletes in growing batches, because rows may be of any size. Returns the first row that is left.
    private func deleteRows(after start: UInt64, before limit: UInt64, _ shouldStop: (Int) -> Bool)
        throws(SQLiteError) -> UInt64
    {
        func freePages() throws(SQLiteError) -> Int { Int(try connection.integer("PRAGMA freelist_count") ?? 0) }
        let (freeBefore, pageBytes) = (try freePages(), try connection.pageBytes())
        var next = start + 1
        while next < limit {
            next = min(limit, next + min(next - start, Self.maxBatchRows))
            try deleteRows(upTo: next - 1)
            if shouldStop(try (freePages() - freeBefore) * pageBytes) { break }
        }
        return next
    }

    private func deleteRows(upTo index: UInt64) throws(SQLiteError) {
        try deletePrefix.bind(1, Int64(bitPattern: index))
        try deletePrefix.run()
    }
}
