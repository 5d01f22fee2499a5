import Revisions
import SQLite

/// Writes the tables of the store with revisions, within the transactions of `TreeStore`; confined to its thread.
final class RevisionWriter {
    private let connection: Connection
    private let insert: RowInserter
    private let pointersOf: Statement
    private let insertNewest: RowInserter
    private let upsert: RowInserter
    private let delete: Statement
    private let deletionOf: Statement
    private let anyDeleted: Statement
    private let insertDeleted: Statement
    private let forgetDeleted: Statement
    private let putLease: Statement
    private let endLease: Statement
    private let checkpoints: LeaseCheckpointRows
    private let rowsFrom: Statement
    private let deleteChange: Statement
    private let forgetDeletion: Statement
    private let saveSwept: Statement

    /// Of the changes of this layer, from its first one on: their rows may be bound and not yet inserted.
    private var pointersHere: [(depth: Int64, jump: Int64)] = []
    private var firstHere: Int64 = 0
    /// When this layer was begun, there was a key that is deleted.
    private var hasDeleted = true

    private var swept: Swept
    /// As last committed.
    private var leases: [Int64: Int64]
    /// What `StateChecksum` takes of them.
    private(set) var leasesSum: UInt64

    init(_ connection: Connection) throws(SQLiteError) {
        self.connection = connection
        insert = try RowInserter(connection, into: "revisions", columns: 12)
        pointersOf = try connection.prepare("SELECT depth, jump FROM revisions WHERE change = ?")
        insertNewest = try RowInserter(connection, into: "newest", columns: 8)
        upsert = try RowInserter(
            connection, into: "newest", columns: 8,
            onConflict: """
                ON CONFLICT(key) DO UPDATE SET change = excluded.change, revision = excluded.revision, created = excluded.created,
                    version = excluded.version, lease = excluded.lease, sum = excluded.sum, value = excluded.value
                """)
        anyDeleted = try connection.prepare("SELECT 1 FROM deleted LIMIT 1")
        delete = try connection.prepare("DELETE FROM newest WHERE key = ?")
        deletionOf = try connection.prepare("SELECT change FROM deleted WHERE key = ?")
        insertDeleted = try connection.prepare("INSERT OR REPLACE INTO deleted VALUES (?, ?)")
        forgetDeleted = try connection.prepare("DELETE FROM deleted WHERE key = ?")
        putLease = try connection.prepare("INSERT OR REPLACE INTO leases VALUES (?, ?)")
        endLease = try connection.prepare("DELETE FROM leases WHERE id = ?")
        rowsFrom = try connection.prepare(
            "SELECT change, revision, version, previous, CASE version WHEN 0 THEN key END FROM revisions WHERE change > ? ORDER BY change LIMIT ?")
        deleteChange = try connection.prepare("DELETE FROM revisions WHERE change = ?")
        forgetDeletion = try connection.prepare("DELETE FROM deleted WHERE key = ? AND change = ?")
        saveSwept = try connection.prepare("UPDATE state SET swept_revision = ?, swept_change = ?")
        let row = try connection.prepare("SELECT swept_revision, swept_change FROM state")
        swept = try row.step() ? Swept(revision: row.integer(0), change: row.integer(1)) : Swept(revision: 0, change: 0)
        row.reset()
        leases = try RevisionRows(connection).leases()
        checkpoints = try LeaseCheckpointRows(connection)
        leasesSum = StateChecksum.sum(of: leases) &+ checkpoints.sum
    }

    // MARK: Layers

    func write(_ layer: RevisionLayer) throws(SQLiteError) {
        hasDeleted = try anyDeleted.step()
        anyDeleted.reset()
        pointersHere = []
        firstHere = layer.first
        insert.expect(layer.changes.count)
        let changes = layer.changes
        for place in changes.indices { try write(changes[place], layer.first + Int64(place)) }
        pointersHere = []
        // As in `TreeStore.putNodes`.
        let newest = layer.lastChanges.places
        insertNewest.expect(newest.count { changes[$0.last].version != 0 && changes[$0.first].isNew })
        upsert.expect(newest.count { changes[$0.last].version != 0 && !changes[$0.first].isNew })
        for places in newest {
            let number = layer.first + Int64(places.last)
            if changes[places.last].version == 0 {
                try putDeletion(of: changes[places.last].key, number)
            } else {
                try put(changes[places.last], number, by: changes[places.first].isNew ? insertNewest : upsert)
            }
        }
        precondition(insert.isDone && insertNewest.isDone && upsert.isDone, "revisions: every change is written")
        for (id, seconds) in layer.leases {
            let statement = seconds == nil ? endLease : putLease
            try statement.bind(1, id)
            if let seconds { try statement.bind(2, seconds) }
            try statement.run()
        }
        try checkpoints.write(layer.leaseCheckpoint)
    }

    /// `leasesSum` when the layer is written.
    func leasesSum(with layer: RevisionLayer) -> UInt64 {
        var sum = leasesSum &+ checkpoints.sumDifference(of: layer.leaseCheckpoint)
        for (id, seconds) in layer.leases {
            if let old = leases[id] { sum &-= StateChecksum.sum(of: [id: old]) }
            if let seconds { sum &+= StateChecksum.sum(of: [id: seconds]) }
        }
        return sum
    }

    /// The layer is committed.
    func noteWritten(_ layer: RevisionLayer) {
        leasesSum = leasesSum(with: layer)
        checkpoints.noteWritten(layer.leaseCheckpoint)
        for (id, seconds) in layer.leases { leases[id] = seconds }
    }

    private func write(_ change: RevisionChange, _ number: Int64) throws(SQLiteError) {
        var previous = change.previous
        // It comes to be, perhaps again: then it goes on from its deletion. One that comes from another store (`TreeImport`) may have any version.
        if change.version == 1 || previous == RevisionChange.unknown {
            if previous == RevisionChange.unknown { previous = try deletion(of: change.key) }
            if previous != 0 {
                try forgetDeleted.bind(1, blob: change.key.bytes)
                try forgetDeleted.run()
            }
        }
        let (depth, jump) = try pointers(behind: previous)
        pointersHere.append((depth, jump))
        let (row, before) = insert.next()
        try row.bind(before + 1, number)
        try row.bind(before + 2, change.revision)
        try row.bind(before + 3, blob: change.key.bytes)
        try row.bind(before + 4, change.created)
        try row.bind(before + 5, change.version)
        try row.bind(before + 6, change.lease)
        try row.bind(before + 7, previous)
        try row.bind(before + 8, depth)
        try row.bind(before + 9, jump)
        try row.bind(before + 10, change.time)
        try row.bind(before + 11, text: change.client)
        try row.bind(before + 12, blob: change.value)
        try insert.insert()
    }

    private func put(_ change: RevisionChange, _ number: Int64, by inserter: RowInserter) throws(SQLiteError) {
        let isLong = ChangeValues.isLong(change.value)
        let (row, before) = inserter.next()
        try row.bind(before + 1, blob: change.key.bytes)
        try row.bind(before + 2, number)
        try row.bind(before + 3, change.revision)
        try row.bind(before + 4, change.created)
        try row.bind(before + 5, change.version)
        try row.bind(before + 6, change.lease)
        try row.bind(before + 7, isLong ? Int64(bitPattern: change.valueSum) : nil)
        try row.bind(before + 8, blob: isLong ? [] : change.value)
        try inserter.insert()
    }

    private func putDeletion(of key: KeyBytes, _ number: Int64) throws(SQLiteError) {
        try delete.bind(1, blob: key.bytes)
        try delete.run()
        try insertDeleted.bind(1, blob: key.bytes)
        try insertDeleted.bind(2, number)
        try insertDeleted.run()
    }

    private func deletion(of key: KeyBytes) throws(SQLiteError) -> Int64 {
        guard hasDeleted else { return 0 }
        try deletionOf.bind(1, blob: key.bytes)
        defer { deletionOf.reset() }
        return try deletionOf.step() ? deletionOf.integer(0) : 0
    }

    /// Depth and jump of a change that follows `previous`: as deep as the jumps of both before it are long, it jumps over them together
    /// (Myers, An applicative random-access stack, 1983). Where the way back was compacted, it ends.
    private func pointers(behind previous: Int64) throws(SQLiteError) -> (depth: Int64, jump: Int64) {
        guard previous != 0, let before = try pointers(of: previous) else { return (1, 0) }
        let depth = before.depth + 1
        if RevisionWriter.jumpDepth(depth) == before.depth { return (depth, previous) }
        return (depth, before.jump == 0 ? 0 : try pointers(of: before.jump)?.jump ?? 0)
    }

    private func pointers(of change: Int64) throws(SQLiteError) -> (depth: Int64, jump: Int64)? {
        if change >= firstHere, change - firstHere < pointersHere.count { return pointersHere[Int(change - firstHere)] }
        try pointersOf.bind(1, change)
        defer { pointersOf.reset() }
        return try pointersOf.step() ? (pointersOf.integer(0), pointersOf.integer(1)) : nil
    }

    /// How deep the change lies that one at `depth` jumps to: the depth is a sum of numbers 2ⁿ-1, largest first, and the jump is the last one.
    static func jumpDepth(_ depth: Int64) -> Int64 {
        var rest = depth
        while rest > 0 {
            // The largest 2ⁿ-1 that is not above `rest`.
            let part = (Int64(1) << (63 - (rest + 1).leadingZeroBitCount)) - 1
            if rest == part { return depth - part }
            rest -= part
        }
        return 0
    }

    // MARK: Compaction

    /// How far the rows that nobody may see any more are gone.
    struct Swept {
        /// All that was to go after this compaction.
        fileprivate(set) var revision: Int64
        /// Of later ones, up to this change.
        fileprivate(set) var change: Int64
        /// How far the walk has come beyond that, through the changes of the compacted revision itself. That compaction, and the change.
        fileprivate var reached: (compacted: Int64, change: Int64) = (0, 0)

        fileprivate init(revision: Int64, change: Int64) {
            self.revision = revision
            self.change = change
        }
    }

    func isSwept(_ compacted: Int64) -> Bool { swept.revision >= compacted }

    /// Takes out what nobody may see any more after the compaction of `compacted`: states that were followed by others up to there, and deletions
    /// before it. One at that revision stays for watches that begin there, until the next compaction.
    ///
    /// - Parameter changesMax: how many changes are looked at.
    /// - Returns: what `noteSwept` is to be told when that is committed.
    func sweep(_ compacted: Int64, changesMax: Int) throws(SQLiteError) -> Swept {
        var rows: [(change: Int64, revision: Int64, version: Int64, previous: Int64, key: [UInt8])] = []
        try rowsFrom.bind(1, swept.reached.compacted == compacted ? max(swept.reached.change, swept.change) : swept.change)
        try rowsFrom.bind(2, Int64(changesMax))
        while try rowsFrom.step() {
            rows.append((rowsFrom.integer(0), rowsFrom.integer(1), rowsFrom.integer(2), rowsFrom.integer(3), rowsFrom.bytes(4)))
        }
        var next = swept
        for row in rows where row.revision <= compacted {
            if row.previous != 0 { try remove(row.previous) }
            next.reached = (compacted, row.change)
            guard row.revision < compacted else { continue }
            next.change = row.change
            guard row.version == 0 else { continue }
            try remove(row.change)
            try forgetDeletion.bind(1, blob: row.key)
            try forgetDeletion.bind(2, row.change)
            try forgetDeletion.run()
        }
        if rows.count < changesMax || (rows.last?.revision ?? 0) > compacted { next.revision = compacted }
        try saveSwept.bind(1, next.revision)
        try saveSwept.bind(2, next.change)
        try saveSwept.run()
        return next
    }

    func noteSwept(_ swept: Swept) { self.swept = swept }

    private func remove(_ change: Int64) throws(SQLiteError) {
        try deleteChange.bind(1, change)
        try deleteChange.run()
    }
}
