import MVCC
import SQLite

/// Writes the table `lease_checkpoints` and the column `state.lease_clock`.
final class LeaseCheckpointRows {
    private let putDeadline: Statement
    private let deleteDeadline: Statement
    private let saveClock: Statement

    init(_ connection: Connection) throws(StorageError) {
        putDeadline = try connection.prepare("INSERT OR REPLACE INTO lease_checkpoints VALUES (?, ?)")
        deleteDeadline = try connection.prepare("DELETE FROM lease_checkpoints WHERE lease = ?")
        saveClock = try connection.prepare("UPDATE state SET lease_clock = ?1 WHERE lease_clock < ?1")
    }

    func write(_ change: LeaseCheckpoint) throws(StorageError) {
        for (lease, deadline) in change.deadlines.sorted(by: { $0.key < $1.key }) {
            let isReset = deadline == LeaseCheckpoint.reset
            let statement = isReset ? deleteDeadline : putDeadline
            try statement.bind(1, lease)
            if !isReset { try statement.bind(2, deadline) }
            try statement.run()
        }
        guard change.clock > 0 else { return }
        try saveClock.bind(1, change.clock)
        try saveClock.run()
    }
}
