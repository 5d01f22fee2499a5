import MVCC
import SQLite
import StorageFiles

/// Writes the MVCC tables within the transactions of `StateWriter`. Confined to its thread.
final class MVCCWriter {
    private let connection: Connection
    private let stored: MVCCReader
    private let insert: RowInserter
    private let selectPointers: Statement
    private let insertNewest: RowInserter
    private let upsert: RowInserter
    private let delete: Statement
    private let selectAnyDeleted: Statement
    private let insertDeleted: Statement
    private let deleteTombstone: Statement
    private let putLease: Statement
    private let deleteLease: Statement
    private let putDeadline: Statement
    private let deleteDeadline: Statement
    private let saveClock: Statement

    /// The pointers of the buffer being flushed, from its first change on, because their rows are not inserted yet.
    private var bufferPointers: [(depth: Int64, jump: Int64)] = []
    private var bufferStart: Int64 = 0
    /// Whether the `deleted` table had any row when this flush began.
    private var hasDeleted = true

    init(_ connection: Connection, hasLiterals: Bool) throws(StorageError) {
        self.connection = connection
        insert = try RowInserter(connection, into: "revisions", columns: 12, hasLiterals: hasLiterals)
        selectPointers = try connection.prepare("SELECT depth, jump FROM revisions WHERE change = ?")
        insertNewest = try RowInserter(connection, into: "newest", columns: 8, hasLiterals: hasLiterals)
        upsert = try RowInserter(
            connection, into: "newest", columns: 8, hasLiterals: hasLiterals,
            onConflict: """
                ON CONFLICT(key) DO UPDATE SET change = excluded.change, revision = excluded.revision, created = excluded.created,
                    version = excluded.version, lease = excluded.lease, sum = excluded.sum, value = excluded.value
                    \(hasLiterals ? ", literals = excluded.literals" : "")
                """)
        selectAnyDeleted = try connection.prepare("SELECT 1 FROM deleted LIMIT 1")
        delete = try connection.prepare("DELETE FROM newest WHERE key = ?")
        insertDeleted = try connection.prepare("INSERT OR REPLACE INTO deleted VALUES (?, ?)")
        deleteTombstone = try connection.prepare("DELETE FROM deleted WHERE key = ?")
        putLease = try connection.prepare("INSERT OR REPLACE INTO leases VALUES (?, ?)")
        deleteLease = try connection.prepare("DELETE FROM leases WHERE id = ?")
        putDeadline = try connection.prepare("INSERT OR REPLACE INTO lease_checkpoints VALUES (?, ?)")
        deleteDeadline = try connection.prepare("DELETE FROM lease_checkpoints WHERE lease = ?")
        saveClock = try connection.prepare("UPDATE state SET lease_clock = ?1 WHERE lease_clock < ?1")
        stored = try MVCCReader(connection)
    }

    // MARK: Flushing

    func write(_ buffer: MVCCWriteBuffer) throws(StorageError) {
        var offset = 0
        var number = buffer.first
        for tombstone in buffer.tombstones {
            try write(Array(buffer.changes[offset..<tombstone.offset]), from: number)
            try write(tombstone)
            offset = tombstone.offset
            number = tombstone.end
        }
        try write(offset == 0 ? buffer.changes : Array(buffer.changes[offset...]), from: number)
        for (id, seconds) in buffer.leases {
            let statement = seconds == nil ? deleteLease : putLease
            try statement.bind(1, id)
            if let seconds { try statement.bind(2, seconds) }
            try statement.run()
        }
        try write(buffer.leaseCheckpoint)
    }

    /// Writes the table `lease_checkpoints` and the column `state.lease_clock`.
    private func write(_ change: LeaseCheckpoint) throws(StorageError) {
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

    /// Writes a tombstone as ordinary deletions, a bounded number at a time. All earlier changes are written, so its
    /// keys are exactly the rows of `newest` that it covers.
    ///
    /// Continuing a key's jump pointers would read its last change, a random page for each key. They start again
    /// instead, so a search passes such a deletion by its `previous` pointer.
    private func write(_ tombstone: RangeTombstone) throws(StorageError) {
        var rest = tombstone.target.range
        var number = tombstone.first
        while true {
            var changes = [MVCCChange]()
            var remaining = RangeLimit(keys: 4096, bytes: 1 << 20)
            let rows = try stored.makeLiveKeyCursor(rest, lease: tombstone.target.lease)
            while !remaining.isExhausted, let cached = try rows.next(), let state = cached.state {
                remaining.subtract(state)
                changes.append(tombstone.change(of: KeyBytes(state.key), previous: cached.change))
            }
            rows.stop()
            guard let last = changes.last else {
                return try tombstone.require(count: number - tombstone.first, in: connection)
            }
            try write(changes, from: number, restartsJumps: true)
            Failpoint.hit("tree.write.large-deletion")
            rest.start = last.key.bytes + [0]
            number = number + Int64(changes.count)
        }
    }

    /// Writes consecutive changes, and leaves no row bound but not inserted.
    private func write(_ changes: [MVCCChange], from first: Int64, restartsJumps: Bool = false) throws(StorageError) {
        hasDeleted = try selectAnyDeleted.firstInteger() != nil
        bufferPointers = []
        bufferStart = first
        // All lookups come first. The history has just read the same pages, and new rows would evict them from the
        // cache.
        let previous = try changes.map { change throws(StorageError) in try link(change, restartsJumps: restartsJumps) }
        insert.expect(changes.count)
        for index in changes.indices {
            try write(changes[index], first + Int64(index), previous: previous[index], bufferPointers[index])
        }
        bufferPointers = []
        // As in `StateWriter.putNodes`.
        let newest = LastChanges(count: changes.count) { changes[$0].key.bytes }.indexes
        insertNewest.expect(newest.count { changes[$0.last].version != 0 && changes[$0.first].isNew })
        upsert.expect(newest.count { changes[$0.last].version != 0 && !changes[$0.first].isNew })
        for indexes in newest {
            let number = first + Int64(indexes.last)
            if changes[indexes.last].version == 0 {
                try putDeletion(of: changes[indexes.last].key, number)
            } else {
                try put(changes[indexes.last], number, by: changes[indexes.first].isNew ? insertNewest : upsert)
            }
        }
        precondition(insert.isDone && insertNewest.isDone && upsert.isDone, "revisions: all changes must be written")
    }

    /// Continues the chain of the change's key in `bufferPointers`. Returns the number of the key's previous change.
    private func link(_ change: MVCCChange, restartsJumps: Bool) throws(StorageError) -> Int64 {
        guard (0...maxCounter).contains(change.version) else { throw outOfRange("version", in: "newest") }
        var previous = change.previous
        // The key is created; if it existed earlier, its chain continues from its deletion. An imported key
        // (`StateImport`) may start at any version.
        if change.version == 1 || previous == MVCCChange.unknown {
            if previous == MVCCChange.unknown { previous = hasDeleted ? try stored.deletion(of: change.key) ?? 0 : 0 }
            if previous != 0 {
                try deleteTombstone.bind(1, blob: change.key.bytes)
                try deleteTombstone.run()
            }
        }
        bufferPointers.append(try pointers(after: restartsJumps ? 0 : previous))
        return previous
    }

    private func write(_ change: MVCCChange, _ number: Int64, previous: Int64, _ pointers: (depth: Int64, jump: Int64))
        throws(StorageError)
    {
        let (row, before) = insert.next()
        try row.bind(before + 1, number)
        try row.bind(before + 2, change.revision)
        try row.bind(before + 3, blob: change.key.bytes)
        try row.bind(before + 4, change.created)
        try row.bind(before + 5, change.version)
        try row.bind(before + 6, change.lease)
        try row.bind(before + 7, previous)
        try row.bind(before + 8, pointers.depth)
        try row.bind(before + 9, pointers.jump)
        try row.bind(before + 10, change.time)
        try row.bind(before + 11, text: change.client)
        try row.bind(before + 12, blob: change.value)
        if insert.hasLiterals {
            try row.bind(
                before + 13, Literals(key: change.key.bytes, value: change.value, client: change.client).rawValue)
        }
        try insert.insert()
    }

    private func put(_ change: MVCCChange, _ number: Int64, by inserter: RowInserter) throws(StorageError) {
        let isLong = ValueLog.isLong(change.value)
        let (row, before) = inserter.next()
        try row.bind(before + 1, blob: change.key.bytes)
        try row.bind(before + 2, number)
        try row.bind(before + 3, change.revision)
        try row.bind(before + 4, change.created)
        try row.bind(before + 5, change.version)
        try row.bind(before + 6, change.lease)
        try row.bind(before + 7, isLong ? Int64(bitPattern: change.valueSum) : nil)
        try row.bind(before + 8, blob: isLong ? [] : change.value)
        if inserter.hasLiterals { try row.bind(before + 9, Literals(key: change.key.bytes).rawValue) }
        try inserter.insert()
    }

    private func putDeletion(of key: KeyBytes, _ number: Int64) throws(StorageError) {
        try delete.bind(1, blob: key.bytes)
        try delete.run()
        try insertDeleted.bind(1, blob: key.bytes)
        try insertDeleted.bind(2, number)
        try insertDeleted.run()
    }

    /// The depth and jump pointer of the change that follows `previous`. If the two preceding jumps are equally long,
    /// the new one spans both (Myers, An applicative random-access stack, 1983). The chain ends where it was compacted.
    private func pointers(after previous: Int64) throws(StorageError) -> (depth: Int64, jump: Int64) {
        guard previous != 0, let before = try pointers(of: previous) else { return (1, 0) }
        guard before.depth < maxCounter else { throw outOfRange("depth", in: "revisions") }
        let depth = before.depth + 1
        if MVCCWriter.jumpDepth(depth) == before.depth { return (depth, previous) }
        return (depth, before.jump == 0 ? 0 : try pointers(of: before.jump)?.jump ?? 0)
    }

    private func pointers(of change: Int64) throws(StorageError) -> (depth: Int64, jump: Int64)? {
        if change >= bufferStart, change - bufferStart < bufferPointers.count {
            return bufferPointers[Int(change - bufferStart)]
        }
        try selectPointers.bind(1, change)
        defer { selectPointers.reset() }
        return try selectPointers.step() ? (selectPointers.integer(0), selectPointers.integer(1)) : nil
    }

    private func outOfRange(_ column: String, in table: String) -> StorageError {
        .corrupted(file: connection.path, location: "table \(table)", reason: "the \(column) of a key is out of range")
    }

    /// The depth that a change at `depth` jumps to. Written as a sum of numbers 2ⁿ-1, largest first, the depth's last
    /// term is the jump length.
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
}
