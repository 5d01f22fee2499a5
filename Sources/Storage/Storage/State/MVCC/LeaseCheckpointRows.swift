import Codec
import MVCC
import SQLite

/// Writes the table `lease_checkpoints` and the column `state.lease_clock`, and keeps their part of the state checksum.
final class LeaseCheckpointRows {
    /// The number of the migration that adds them.
    static let schema = 14

    private let putDeadline: Statement
    private let deleteDeadline: Statement
    private let saveClock: Statement
    /// As last committed.
    private var stored: LeaseCheckpoint

    init(_ connection: Connection) throws(SQLiteError) {
        putDeadline = try connection.prepare("INSERT OR REPLACE INTO lease_checkpoints VALUES (?, ?)")
        deleteDeadline = try connection.prepare("DELETE FROM lease_checkpoints WHERE lease = ?")
        saveClock = try connection.prepare("UPDATE state SET lease_clock = ?")
        stored = try Self.read(connection)
    }

    /// The stored state; empty for a file of an older schema.
    static func read(_ connection: Connection) throws(SQLiteError) -> LeaseCheckpoint {
        guard try Migrator.version(of: connection) >= schema else { return LeaseCheckpoint() }
        var state = LeaseCheckpoint(clock: try connection.integer("SELECT lease_clock FROM state") ?? 0)
        let rows = try connection.prepare("SELECT lease, deadline FROM lease_checkpoints")
        while try rows.step() { state.deadlines[rows.integer(0)] = rows.integer(1) }
        return state
    }

    func write(_ change: LeaseCheckpoint) throws(SQLiteError) {
        for (lease, deadline) in change.deadlines.sorted(by: { $0.key < $1.key }) {
            let isReset = deadline == LeaseCheckpoint.reset
            let statement = isReset ? deleteDeadline : putDeadline
            try statement.bind(1, lease)
            if !isReset { try statement.bind(2, deadline) }
            try statement.run()
        }
        guard change.clock > stored.clock else { return }
        try saveClock.bind(1, change.clock)
        try saveClock.run()
    }

    /// Records that the transaction with `change` is committed.
    func didCommit(_ change: LeaseCheckpoint) { stored.apply(change) }

    /// `sum(of:)` of the stored state.
    var sum: UInt64 { Self.sum(of: stored) }

    /// The amount, with wrap-around, that writing `change` adds to `sum`.
    func sumDifference(of change: LeaseCheckpoint) -> UInt64 {
        var before = LeaseCheckpoint(clock: stored.clock)
        for lease in change.deadlines.keys { before.deadlines[lease] = stored.deadlines[lease] }
        var after = before
        after.apply(change)
        return Self.sum(of: after) &- Self.sum(of: before)
    }

    /// An order-independent checksum. It is zero for the empty state, so files from before the migration keep their checksum.
    static func sum(of state: LeaseCheckpoint) -> UInt64 {
        state.deadlines.reduce(UInt64(bitPattern: state.clock)) { total, row in
            var crc = CRC32C()
            crc.update(UInt64(bitPattern: row.key))
            crc.update(UInt64(bitPattern: row.value))
            return total &+ (UInt64(crc.value) << 32)
        }
    }
}
