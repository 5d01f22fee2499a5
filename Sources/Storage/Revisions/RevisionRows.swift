import Keyspace
import Revisions
import SQLite

/// Reads the tables of the store with revisions as they were last committed.
final class RevisionRows {
    /// Number of the migration that makes them.
    static let schema = 9

    private let connection: Connection
    private let newestAt: Statement
    private let keysBehind: Statement
    private let deletedAt: Statement
    private let valueOf: Statement
    private let pointersOf: Statement
    private let changeAt: Statement
    private let lastUpTo: Statement
    private let keysOfLease: Statement
    private let changesFrom: Statement
    private let lastChangeOfAll: Statement

    init(_ connection: Connection) throws(SQLiteError) {
        self.connection = connection
        newestAt = try connection.prepare("SELECT change, revision, created, version, lease, sum, value FROM newest WHERE key = ?")
        keysBehind = try connection.prepare("SELECT key FROM newest WHERE key > ? ORDER BY key LIMIT ?")
        deletedAt = try connection.prepare("SELECT change FROM deleted WHERE key = ?")
        valueOf = try connection.prepare("SELECT value FROM revisions WHERE change = ?")
        pointersOf = try connection.prepare("SELECT previous, jump FROM revisions WHERE change = ?")
        changeAt = try connection.prepare("SELECT revision, created, version, lease, value FROM revisions WHERE change = ?")
        lastUpTo = try connection.prepare("SELECT change, revision FROM revisions WHERE change <= ? ORDER BY change DESC LIMIT 1")
        keysOfLease = try connection.prepare("SELECT key FROM newest WHERE lease = ? AND lease <> 0 ORDER BY key")
        lastChangeOfAll = try connection.prepare("SELECT change FROM state")
        changesFrom = try connection.prepare(
            "SELECT change, revision, key, created, version, lease, previous, length(value), value FROM revisions WHERE change >= ? ORDER BY change")
    }

    /// The newest state of a key that is there, without a longer value.
    func newest(_ key: KeyBytes) throws(SQLiteError) -> KnownKey? {
        try newestAt.bind(1, blob: key.bytes)
        defer { newestAt.reset() }
        return try newestAt.step() ? RevisionRows.known(newestAt, 0, key: key.bytes) : nil
    }

    /// Of the columns change, revision, created, version, lease, sum, value from `first` on.
    private static func known(_ row: Statement, _ first: Int32, key: [UInt8]) -> KnownKey {
        let value = row.bytes(first + 6)
        let sum = row.optionalInteger(first + 5)
        let state = KeyValue(
            key: key, value: value, created: row.integer(first + 2), modified: row.integer(first + 1), version: row.integer(first + 3),
            lease: row.integer(first + 4))
        return KnownKey(
            state: state, hasValue: sum == nil, valueSum: sum.map { UInt64(bitPattern: $0) } ?? StateHash.sum(of: value), change: row.integer(first))
    }

    /// The next keys that are there behind one, in their order.
    func keys(behind key: [UInt8], count: Int) throws(SQLiteError) -> [[UInt8]] {
        try keysBehind.bind(1, blob: key)
        try keysBehind.bind(2, Int64(count))
        defer { keysBehind.reset() }
        var keys: [[UInt8]] = []
        while try keysBehind.step() { keys.append(keysBehind.bytes(0)) }
        return keys
    }

    /// The change that deleted a key; nil when it is there, never was, or when that was compacted.
    func deletion(of key: KeyBytes) throws(SQLiteError) -> Int64? {
        try deletedAt.bind(1, blob: key.bytes)
        defer { deletedAt.reset() }
        return try deletedAt.step() ? deletedAt.integer(0) : nil
    }

    func value(of change: Int64) throws(SQLiteError) -> [UInt8] {
        try valueOf.bind(1, change)
        defer { valueOf.reset() }
        guard try valueOf.step() else {
            throw SQLiteError(extendedCode: 11, message: "change \(change) is missing", file: connection.path, sql: "table revisions")
        }
        return valueOf.bytes(0)
    }

    /// Nil when it is not there: never was, not yet, or compacted.
    func pointers(of change: Int64) throws(SQLiteError) -> (previous: Int64, jump: Int64)? {
        try pointersOf.bind(1, change)
        defer { pointersOf.reset() }
        return try pointersOf.step() ? (pointersOf.integer(0), pointersOf.integer(1)) : nil
    }

    /// The state that a change has left; nil for a deletion, or when it is not there.
    func state(after change: Int64, key: [UInt8], withValue: Bool) throws(SQLiteError) -> KeyValue? {
        try changeAt.bind(1, change)
        defer { changeAt.reset() }
        guard try changeAt.step(), changeAt.integer(2) != 0 else { return nil }
        return KeyValue(
            key: key, value: withValue ? changeAt.bytes(4) : [], created: changeAt.integer(1), modified: changeAt.integer(0),
            version: changeAt.integer(2), lease: changeAt.integer(3))
    }

    /// A number that all changes up to `revision` are up to, and no later ones.
    ///
    /// - Parameters:
    ///   - low: one that is not above it.
    ///   - high: one that is not below it.
    func last(upTo revision: Int64, from low: Int64, to high: Int64) throws(SQLiteError) -> Int64 {
        var (low, high) = (low, high)
        defer { lastUpTo.reset() }
        while low < high {
            let middle = low + (high - low + 1) / 2
            try lastUpTo.bind(1, middle)
            let isThere = try lastUpTo.step()
            if isThere, lastUpTo.integer(1) > revision { high = lastUpTo.integer(0) - 1 } else { low = middle }
            lastUpTo.reset()
        }
        return low
    }

    /// Up to which change the file has them.
    func lastChange() throws(SQLiteError) -> Int64 {
        defer { lastChangeOfAll.reset() }
        return try lastChangeOfAll.step() ? lastChangeOfAll.integer(0) : 0
    }

    func keys(ofLease id: Int64) throws(SQLiteError) -> [KeyBytes] {
        try keysOfLease.bind(1, id)
        var keys: [KeyBytes] = []
        while try keysOfLease.step() { keys.append(KeyBytes(keysOfLease.bytes(0))) }
        return keys
    }

    func leases() throws(SQLiteError) -> [Int64: Int64] {
        let rows = try connection.prepare("SELECT id, seconds FROM leases")
        var leases: [Int64: Int64] = [:]
        while try rows.step() { leases[rows.integer(0)] = rows.integer(1) }
        return leases
    }

    func leaseCheckpoint() throws(SQLiteError) -> LeaseCheckpoint { try LeaseCheckpointRows.read(connection) }

    // MARK: Walks

    /// Keys of a range in order, one at a time. Read on until `next` gives nil, or end it with `stop`.
    final class Walk {
        private let rows: Statement
        private let withValues: Bool

        fileprivate init(_ rows: Statement, withValues: Bool) {
            self.rows = rows
            self.withValues = withValues
        }

        /// With its value if asked for; a deleted key, in a walk that has them, without a state.
        func next() throws(SQLiteError) -> (key: KeyBytes, known: KnownKey)? {
            guard try rows.step() else { return nil }
            let key = KeyBytes(rows.bytes(0))
            if rows.integer(4) == 0 { return (key, KnownKey(state: nil, change: rows.integer(1))) }
            let state = KeyValue(
                key: key.bytes, value: withValues ? rows.bytes(6) : [], created: rows.integer(3), modified: rows.integer(2),
                version: rows.integer(4), lease: rows.integer(5))
            return (key, KnownKey(state: state, hasValue: withValues, change: rows.integer(1)))
        }

        func stop() { rows.reset() }
    }

    private struct WalkKind: Hashable {
        let end: UInt8
        let withValues: Bool
        let withDeleted: Bool
    }

    private var walks: [WalkKind: Statement] = [:]

    /// - Parameter withDeleted: also keys whose deletion is not compacted.
    func walk(_ range: KeyRange, withValues: Bool, withDeleted: Bool) throws(SQLiteError) -> Walk {
        let (condition, end) = RevisionRows.condition(range)
        let kind = WalkKind(end: end == nil ? 0 : 1, withValues: withValues, withDeleted: withDeleted)
        let statement: Statement
        if let kept = walks[kind] {
            statement = kept
        } else {
            let value =
                withValues
                ? "CASE WHEN sum IS NULL THEN value ELSE (SELECT long.value FROM revisions AS long WHERE long.change = newest.change) END" : "NULL"
            let newest = "SELECT key, change, revision, created, version, lease, \(value) FROM newest WHERE \(condition)"
            let deleted = " UNION ALL SELECT key, change, 0, 0, 0, 0, NULL FROM deleted WHERE \(condition)"
            statement = try connection.prepare(newest + (withDeleted ? deleted : "") + " ORDER BY key")
            walks[kind] = statement
        }
        try statement.bind(1, blob: range.start)
        if let end { try statement.bind(2, blob: end) }
        return Walk(statement, withValues: withValues)
    }

    private static func condition(_ range: KeyRange) -> (sql: String, end: [UInt8]?) {
        switch range.end {
        case .open: ("key >= ?1", nil)
        case .before(let end): ("key >= ?1 AND key < ?2", end)
        // The next key after a key is the one with a zero byte more.
        case .single: ("key >= ?1 AND key < ?2", range.start + [0])
        }
    }

    private var counts: [Bool: Statement] = [:]
    private var keysAtOffsets: [Bool: Statement] = [:]

    /// How many keys of a range are there; not more than `max` are looked at.
    func count(_ range: KeyRange, upTo max: Int64 = .max) throws(SQLiteError) -> Int64 {
        let statement = try statement(&counts, range) { "SELECT count(*) FROM (SELECT 1 FROM newest WHERE \($0) LIMIT ?3)" }
        try statement.bind(3, max)
        defer { statement.reset() }
        return try statement.step() ? statement.integer(0) : 0
    }

    /// The key that has `count` others of the range before it; nil when there are no more.
    func key(behind count: Int64, in range: KeyRange) throws(SQLiteError) -> [UInt8]? {
        let statement = try statement(&keysAtOffsets, range) { "SELECT key FROM newest WHERE \($0) ORDER BY key LIMIT 1 OFFSET ?3" }
        try statement.bind(3, count)
        defer { statement.reset() }
        return try statement.step() ? statement.bytes(0) : nil
    }

    /// Prepared once for ranges with an end, and once for those without, and bound to this one.
    private func statement(_ kept: inout [Bool: Statement], _ range: KeyRange, _ sql: (String) -> String) throws(SQLiteError) -> Statement {
        let (condition, end) = RevisionRows.condition(range)
        let statement: Statement
        if let known = kept[end == nil] {
            statement = known
        } else {
            statement = try connection.prepare(sql(condition))
            kept[end == nil] = statement
        }
        try statement.bind(1, blob: range.start)
        if let end { try statement.bind(2, blob: end) }
        return statement
    }

    /// A change in the history. Its value is read when it is asked for.
    struct Row {
        let change: Int64
        let revision: Int64
        let version: Int64
        let previous: Int64
        let key: [UInt8]
        let valueBytes: Int
    }

    /// Visits changes from `first` on, in order, until `body` returns false. `body` gets a way to the state as well, that counts during the call.
    func changes(
        from first: Int64, _ body: (Row, () -> KeyValue) throws(SQLiteError) -> Bool
    ) throws(SQLiteError) {
        let rows = changesFrom
        try rows.bind(1, first)
        defer { rows.reset() }
        while try rows.step() {
            let key = rows.bytes(2)
            let row = Row(
                change: rows.integer(0), revision: rows.integer(1), version: rows.integer(4), previous: rows.integer(6), key: key,
                valueBytes: Int(clamping: rows.integer(7)))
            let goesOn = try body(row) {
                KeyValue(
                    key: key, value: rows.bytes(8), created: rows.integer(3), modified: rows.integer(1), version: rows.integer(4), lease: rows.integer(5))
            }
            if !goesOn { return }
        }
    }
}
