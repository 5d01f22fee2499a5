import Raft
import SQLite

extension LogStore {
    /// The rows deleted per compaction step, which bounds how long a commit waits.
    package static let compactionStepRows: UInt64 = 2000

    /// Runs one step of log compaction towards `target`, which must be durable in the state database. Returns true when done.
    ///
    /// Each step records the new start of the checksum chain in the same transaction, so a crash between steps leaves a shorter
    /// log and nothing to repair.
    package func compactStep(upTo target: Index) throws(StorageError) -> Bool {
        let last = min(target, tail.position.index)
        guard last > compactionPoint.position.index else { return true }
        let step = min(last, Index(compactionPoint.position.index.value + LogStore.compactionStepRows))
        let link = try LogContents(connection).link(at: step)
        Failpoint.hit("log.cut.begin")
        do {
            try connection.transaction { () throws(SQLiteError) in
                try LogStore.recordCompactionPoint(link, connection)
                try deletePrefix.bind(1, Int64(bitPattern: step.value))
                try deletePrefix.run()
                try connection.execute(
                    "DELETE FROM snapshots WHERE \"index\" NOT IN (SELECT \"index\" FROM snapshots ORDER BY \"index\" DESC LIMIT 5)"
                )
                Failpoint.hit("log.cut.before-commit")
            }
        } catch {
            connection.rollBack()
            throw StorageError(error)
        }
        compactionPoint = link
        Failpoint.hit("log.cut.after-commit")
        return step == last
    }
}
