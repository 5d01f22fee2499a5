import MVCC
import SQLite
import V2Store

/// Reads the committed MVCC tables.
final class MVCCReader {
    private let connection: Connection
    private let selectNewest: Statement
    private let selectState: Statement
    private let selectKeysAfter: Statement
    private let selectDeletion: Statement
    private let selectValue: Statement
    private let selectPointers: Statement
    private let selectChange: Statement
    private let selectChangeWithoutValue: Statement
    private let selectLastUpTo: Statement
    private let selectChangesFrom: Statement
    private let selectCounters: Statement
    /// The last result of `lastChange(upTo:among:)`, which a scan needs for many of its keys.
    private var lastBound: (revision: Int64, change: Int64)?

    init(_ connection: Connection) throws(StorageError) {
        self.connection = connection
        selectNewest = try connection.prepare(
            "SELECT change, revision, created, version, lease, sum, value FROM newest WHERE key = ?")
        selectState = try connection.prepare(
            "SELECT NULL, \(Self.stateColumns), \(Self.valueColumn) FROM \(Self.newestWithValues) WHERE newest.key = ?1"
        )
        selectKeysAfter = try connection.prepare("SELECT key FROM newest WHERE key > ? ORDER BY key LIMIT ?")
        selectDeletion = try connection.prepare("SELECT change FROM deleted WHERE key = ?")
        selectValue = try connection.prepare("SELECT value FROM revisions WHERE change = ?")
        selectPointers = try connection.prepare("SELECT previous, jump, version FROM revisions WHERE change = ?")
        selectChange = try connection.prepare(
            "SELECT revision, created, version, lease, value FROM revisions WHERE change = ?")
        selectChangeWithoutValue = try connection.prepare(
            "SELECT revision, created, version, lease, NULL FROM revisions WHERE change = ?")
        selectLastUpTo = try connection.prepare(
            "SELECT change, revision FROM revisions WHERE change <= ? ORDER BY change DESC LIMIT 1")
        selectCounters = try connection.prepare("SELECT revision, compacted, change FROM state")
        selectChangesFrom = try connection.prepare(
            "SELECT change, revision, key, created, version, lease, previous, length(value), value FROM revisions WHERE change >= ? ORDER BY change"
        )
    }

    /// The latest state of a live key, without its value if that is long.
    func newest(_ key: KeyBytes) throws(StorageError) -> CachedKey? {
        try selectNewest.bind(1, blob: key.bytes)
        defer { selectNewest.reset() }
        return try selectNewest.step() ? MVCCReader.cachedKey(selectNewest, 0, key: key.bytes) : nil
    }

    private static let stateColumns = "newest.change, newest.revision, newest.created, newest.version, newest.lease"
    /// Needs the row of `revisions` as `long`. A join opens its cursor once, and a subquery for each row.
    private static let valueColumn = "CASE WHEN sum IS NULL THEN newest.value ELSE long.value END"
    /// Joins that row unless the state is later than the revision `?3`.
    private static let newestWithValues: String = """
        newest LEFT JOIN revisions AS long
        ON long.change = CASE WHEN sum IS NOT NULL AND newest.revision <= ?3 THEN newest.change END
        """

    /// As `newest`, without the value's sum, but with the value if the state is not later than `revision`.
    func newest(_ key: KeyBytes, withValueUpTo revision: Int64) throws(StorageError) -> CachedKey? {
        let row = selectState
        try row.bind(1, blob: key.bytes)
        try row.bind(3, revision)
        defer { row.reset() }
        guard try row.step() else { return nil }
        let change = row.integer(1)
        let modified = row.integer(2)
        if modified <= revision, row.isNull(6) { throw missing(change) }
        let state = KeyValue(
            key: key.bytes, value: row.bytes(6), created: row.integer(3), modified: modified, version: row.integer(4),
            lease: row.integer(5))
        return CachedKey(state: state, hasValue: modified <= revision, change: change)
    }

    /// Decodes the columns change, revision, created, version, lease, sum and value, starting at column `first`.
    private static func cachedKey(_ row: Statement, _ first: Int32, key: [UInt8]) -> CachedKey {
        let value = row.bytes(first + 6)
        let sum = row.optionalInteger(first + 5)
        let state = KeyValue(
            key: key, value: value, created: row.integer(first + 2), modified: row.integer(first + 1),
            version: row.integer(first + 3),
            lease: row.integer(first + 4))
        return CachedKey(
            state: state, hasValue: sum == nil,
            valueSum: sum.map { UInt64(bitPattern: $0) } ?? StateHash.sum(of: value),
            change: row.integer(first))
    }

    /// Up to `count` live keys after `key`, in order. The key with which they reach `maxBytes` is the last.
    func keys(after key: [UInt8], count: Int, maxBytes: Int) throws(StorageError) -> [[UInt8]] {
        try selectKeysAfter.bind(1, blob: key)
        try selectKeysAfter.bind(2, Int64(count))
        defer { selectKeysAfter.reset() }
        var keys: [[UInt8]] = []
        var bytes = 0
        while bytes < maxBytes, try selectKeysAfter.step() {
            let next = selectKeysAfter.bytes(0)
            bytes += next.count
            keys.append(next)
        }
        return keys
    }

    /// The change that deleted a key; nil if the key is live, never existed, or its deletion was compacted.
    func deletion(of key: KeyBytes) throws(StorageError) -> Int64? {
        try selectDeletion.bind(1, blob: key.bytes)
        return try selectDeletion.firstInteger()
    }

    func value(of change: Int64) throws(StorageError) -> [UInt8] {
        try selectValue.bind(1, change)
        defer { selectValue.reset() }
        guard try selectValue.step() else { throw missing(change) }
        return selectValue.bytes(0)
    }

    /// The corruption of a row that refers to a change that is not stored.
    private func missing(_ change: Int64) -> StorageError { Self.missing(change, in: connection.path) }

    private static func missing(_ change: Int64, in file: String) -> StorageError {
        .corrupted(file: file, location: "table revisions", reason: "change \(change) is missing")
    }

    /// Reports corruption unless a link leads to a stored change, or is 0.
    private func require(_ change: Int64) throws(StorageError) {
        if change > 0, try pointers(of: change) == nil { throw missing(change) }
    }

    /// Nil if the change is not stored: not flushed yet, or compacted.
    func pointers(of change: Int64) throws(StorageError) -> (previous: Int64, jump: Int64, version: Int64)? {
        try selectPointers.bind(1, change)
        defer { selectPointers.reset() }
        return try selectPointers.step()
            ? (selectPointers.integer(0), selectPointers.integer(1), selectPointers.integer(2)) : nil
    }

    /// Follows a key's change chain from `newest` back to the last change at or before `bound`, and passes its state to
    /// `body`. Returns nil if the key did not exist then.
    ///
    /// - Precondition: No row that is visible at `bound` has been swept.
    func withState<Value>(
        of key: UnsafeRawBufferPointer, from newest: Int64, upTo bound: Int64, withValue: Bool,
        _ body: (BorrowedKeyValue) throws(StorageError) -> Value
    ) throws(StorageError) -> Value? {
        var change: Int64 = newest
        var mustBeStored: Bool = false
        while change > bound {
            guard let pointers = try pointers(of: change) else { throw missing(change) }
            change = pointers.jump > bound ? pointers.jump : pointers.previous
            // Only a creation may lack its predecessor, a compacted deletion.
            mustBeStored = pointers.version != 1
        }
        guard change > 0 else { return nil }
        let result: Value? = try withState(after: change, key: key, withValue: withValue, body)
        if result == nil, mustBeStored { try require(change) }
        return result
    }

    /// The key's state after a change; nil for a deletion or a change that is not stored.
    func state(after change: Int64, key: [UInt8], withValue: Bool) throws(StorageError) -> KeyValue? {
        try key.withUnsafeBufferPointer { (key) throws(StorageError) in
            try withState(
                after: change, key: UnsafeRawBufferPointer(key), withValue: withValue, KeyValue.init(copying:))
        }
    }

    private func withState<Value>(
        after change: Int64, key: UnsafeRawBufferPointer, withValue: Bool,
        _ body: (BorrowedKeyValue) throws(StorageError) -> Value
    ) throws(StorageError) -> Value? {
        let row: Statement = withValue ? selectChange : selectChangeWithoutValue
        try row.bind(1, change)
        defer { row.reset() }
        guard try row.step(), row.integer(2) != 0 else { return nil }
        return try body(
            BorrowedKeyValue(
                key: key, value: row.borrowedBytes(4), created: row.integer(1), modified: row.integer(0),
                version: row.integer(2), lease: row.integer(3)))
    }

    /// The state that an update or a deletion after the compaction revision replaced. Compaction keeps it, so its
    /// absence is corruption.
    func replacedState(_ change: Int64, key: [UInt8]) throws(StorageError) -> KeyValue? {
        let state = try state(after: change, key: key, withValue: true)
        if state == nil { try require(change) }
        return state
    }

    /// Binary search for a change number that separates the changes up to `revision` from the later ones.
    ///
    /// Not `partitioningIndex`: compaction leaves gaps in the numbers, and each probe skips the gap that it lands in.
    ///
    /// - Parameter changes: The number of a stored change that ends `revision` or a later one.
    func lastChange(upTo revision: Int64, among changes: Int64) throws(StorageError) -> Int64 {
        if let lastBound, lastBound.revision == revision { return lastBound.change }
        // The revision is no lower bound: a store imported from etcd has fewer changes than revisions.
        var low = Int64(0)
        var high = changes
        defer { selectLastUpTo.reset() }
        while low < high {
            let middle = low + (high - low + 1) / 2
            try selectLastUpTo.bind(1, middle)
            let hasRow = try selectLastUpTo.step()
            if hasRow, selectLastUpTo.integer(1) > revision {
                high = selectLastUpTo.integer(0) - 1
            } else {
                low = middle
            }
            selectLastUpTo.reset()
        }
        lastBound = (revision, low)
        return low
    }

    /// The number of the last flushed change.
    func lastChange() throws(StorageError) -> Int64 { try counters().change }

    /// Without the skipped revisions.
    func counters() throws(StorageError) -> MVCCCounters {
        defer { selectCounters.reset() }
        guard try selectCounters.step() else { return MVCCCounters() }
        return MVCCCounters(
            current: selectCounters.integer(0), compacted: selectCounters.integer(1), change: selectCounters.integer(2))
    }

    private var leaseKeyStatements: [Bool: Statement] = [:]

    /// A statement whose rows are the keys of a lease, in order. The caller resets it.
    func selectKeys(ofLease id: Int64, in range: KeyRange) throws(StorageError) -> Statement {
        let statement = try statement(&leaseKeyStatements, range) {
            "SELECT key FROM \(MVCCReader.rowsOfLease) AND \($0) ORDER BY key"
        }
        try statement.bind(3, id)
        return statement
    }

    /// The keys of a lease in order, until they exhaust `remaining`; nil if there is no such lease.
    func keys(ofLease id: Int64, remaining: inout RangeLimit) throws(StorageError) -> [[UInt8]]? {
        let lease = try connection.prepare("SELECT 1 FROM leases WHERE id = ?")
        try lease.bind(1, id)
        guard try lease.firstInteger() != nil else { return nil }
        let rows = try selectKeys(ofLease: id, in: KeyRange([], .open))
        defer { rows.reset() }
        var keys: [[UInt8]] = []
        while !remaining.isExhausted, try rows.step() {
            let key = rows.bytes(0)
            keys.append(key)
            remaining.subtract(KeyValue(key: key))
        }
        return keys
    }

    private static let rowsOfLease = "newest INDEXED BY newest_lease WHERE lease = ?3 AND lease <> 0"

    /// The first and the last key of a lease, if it has any.
    func outermostKeys(ofLease id: Int64) throws(StorageError) -> [KeyBytes] {
        var keys: [KeyBytes] = []
        for order in ["ASC", "DESC"] {
            let row = try connection.prepare("SELECT key FROM \(MVCCReader.rowsOfLease) ORDER BY key \(order) LIMIT 1")
            try row.bind(3, id)
            keys += try row.mapRows { KeyBytes($0.bytes(0)) }
        }
        return keys
    }

    // MARK: Cursors

    /// Iterates over the keys of a range in order. Call `next` until it returns nil, or call `stop`.
    struct RowCursor {
        fileprivate let rows: Statement
        fileprivate let file: String
        /// Later states come without their values.
        fileprivate let lastValueRevision: Int64?

        /// Valid until the next call of `next` or `stop`.
        struct Row {
            /// Its version is 0 for a deleted key.
            let state: BorrowedKeyValue
            let change: Int64

            /// A copy that stays valid.
            var known: CachedKey {
                CachedKey(state: state.version == 0 ? nil : KeyValue(copying: state), change: change)
            }
        }

        /// The next key, with its value if requested.
        func next() throws(StorageError) -> Row? {
            guard try rows.step() else { return nil }
            let change = rows.integer(1)
            let version = rows.integer(4)
            let modified = rows.integer(2)
            let value = rows.borrowedBytes(6)
            if let lastValueRevision, modified <= lastValueRevision, version != 0, value.isEmpty, rows.isNull(6) {
                throw MVCCReader.missing(change, in: file)
            }
            let state = BorrowedKeyValue(
                key: rows.borrowedBytes(0), value: value, created: rows.integer(3), modified: modified,
                version: version, lease: rows.integer(5))
            return Row(state: state, change: change)
        }

        func stop() { rows.reset() }
    }

    /// Iterates over rows of `newest` in key order. Call `next` until it returns nil, or call `stop`.
    struct LiveKeyCursor {
        fileprivate let rows: Statement

        /// The next key, without its value if that is long.
        func next() throws(StorageError) -> CachedKey? {
            try rows.step() ? MVCCReader.cachedKey(rows, 1, key: rows.bytes(0)) : nil
        }

        func stop() { rows.reset() }
    }

    /// - Parameter lease: Selects only its keys.
    func makeLiveKeyCursor(_ range: KeyRange, lease: Int64?) throws(StorageError) -> LiveKeyCursor {
        var uncached: [Bool: Statement] = [:]
        let source = lease == nil ? "newest WHERE" : MVCCReader.rowsOfLease + " AND"
        let rows = try statement(&uncached, range) {
            "SELECT key, change, revision, created, version, lease, sum, value FROM \(source) \($0) ORDER BY key"
        }
        if let lease { try rows.bind(3, lease) }
        return LiveKeyCursor(rows: rows)
    }

    private struct CursorKind: Hashable {
        let end: UInt8
        let withValues: Bool
        let isFiltered: Bool
        let withDeleted: Bool
        let isDescending: Bool
    }

    private var cursorStatements: [CursorKind: Statement] = [:]

    /// - Parameters:
    ///   - revision: The long values of later states are not read.
    ///   - createdAfter: Leaves out the live keys that were created by this revision.
    ///   - withDeleted: Whether to include keys whose deletion is not compacted yet.
    func makeCursor(
        _ range: KeyRange, withValues: Bool, upTo revision: Int64 = .max, createdAfter: Int64? = nil, withDeleted: Bool,
        isDescending: Bool = false
    ) throws(StorageError) -> RowCursor {
        let end = range.upperBound
        let kind = CursorKind(
            end: end == nil ? 0 : 1, withValues: withValues, isFiltered: createdAfter != nil, withDeleted: withDeleted,
            isDescending: isDescending)
        let statement: Statement
        if let cached = cursorStatements[kind] {
            statement = cached
        } else {
            let source = withValues ? "\(Self.valueColumn) FROM \(Self.newestWithValues)" : "NULL FROM newest"
            let newest =
                "SELECT newest.key, \(Self.stateColumns), \(source) WHERE \(Self.condition(range, on: "newest.key").sql)"
                + (kind.isFiltered ? " AND newest.created > ?4" : "")
            let deleted =
                " UNION ALL SELECT key, change, 0, 0, 0, 0, NULL FROM deleted WHERE \(Self.condition(range).sql)"
            statement = try connection.prepare(
                newest + (withDeleted ? deleted : "") + " ORDER BY 1" + (isDescending ? " DESC" : ""))
            cursorStatements[kind] = statement
        }
        try statement.bind(1, blob: range.start)
        if let end { try statement.bind(2, blob: end) }
        if withValues { try statement.bind(3, revision) }
        if let createdAfter { try statement.bind(4, createdAfter) }
        return RowCursor(rows: statement, file: connection.path, lastValueRevision: withValues ? revision : nil)
    }

    static func condition(_ range: KeyRange, on key: String = "key") -> (sql: String, end: [UInt8]?) {
        (range.end == .open ? "\(key) >= ?1" : "\(key) >= ?1 AND \(key) < ?2", range.upperBound)
    }

    private var countStatements: [Bool: Statement] = [:]
    private var olderCountStatements: [Bool: Statement] = [:]
    private var offsetStatements: [Bool: Statement] = [:]

    /// The number of live keys in a range.
    func count(_ range: KeyRange) throws(StorageError) -> Int64 {
        let row = try statement(&countStatements, range) { "SELECT count(*) FROM newest WHERE \($0)" }
        return try row.firstInteger() ?? 0
    }

    /// The number of live keys in a range that were created by a revision.
    func count(_ range: KeyRange, createdUpTo revision: Int64) throws(StorageError) -> Int64 {
        let row = try statement(&olderCountStatements, range) {
            "SELECT count(*) FROM newest WHERE \($0) AND created <= ?3"
        }
        try row.bind(3, revision)
        return try row.firstInteger() ?? 0
    }

    /// The key at a zero-based offset in the range; nil if the range has fewer keys.
    func key(atOffset count: Int64, in range: KeyRange) throws(StorageError) -> [UInt8]? {
        let statement = try statement(&offsetStatements, range) {
            "SELECT key FROM newest WHERE \($0) ORDER BY key LIMIT 1 OFFSET ?3"
        }
        try statement.bind(3, count)
        defer { statement.reset() }
        return try statement.step() ? statement.bytes(0) : nil
    }

    /// A statement bound to `range`. It is prepared once for bounded ranges and once for open-ended ones.
    private func statement(_ cache: inout [Bool: Statement], _ range: KeyRange, _ sql: (String) -> String)
        throws(StorageError)
        -> Statement
    {
        let (condition, end) = MVCCReader.condition(range)
        let statement: Statement
        if let cached = cache[end == nil] {
            statement = cached
        } else {
            statement = try connection.prepare(sql(condition))
            cache[end == nil] = statement
        }
        try statement.bind(1, blob: range.start)
        if let end { try statement.bind(2, blob: end) }
        return statement
    }

    /// A change in the history, without its value.
    struct Row {
        let change: Int64
        let revision: Int64
        let version: Int64
        let previous: Int64
        let key: [UInt8]
        let valueBytes: Int
    }

    /// Visits the changes from `first` on, in order, until `body` returns false. Its second argument loads the full
    /// state, and is valid only during the call.
    ///
    /// - Parameter compacted: Only compaction leaves gaps in the numbers, so a gap after a later revision is
    ///   corruption.
    func changes(
        from first: Int64, compacted: Int64 = .max, _ body: (Row, () -> KeyValue) throws(StorageError) -> Bool
    ) throws(StorageError) {
        func successor(_ row: Statement) -> Int64? { row.integer(1) > compacted ? row.integer(0) &+ 1 : nil }
        try selectLastUpTo.bind(1, first - 1)
        var expected = try selectLastUpTo.step() ? successor(selectLastUpTo) : nil
        selectLastUpTo.reset()
        let rows = selectChangesFrom
        try rows.bind(1, first)
        defer { rows.reset() }
        while try rows.step() {
            if let expected, expected != rows.integer(0) { throw missing(expected) }
            expected = successor(rows)
            let key = rows.bytes(2)
            let row = Row(
                change: rows.integer(0), revision: rows.integer(1), version: rows.integer(4), previous: rows.integer(6),
                key: key,
                valueBytes: Int(clamping: rows.integer(7)))
            let shouldContinue = try body(row) {
                KeyValue(
                    key: key, value: rows.bytes(8), created: rows.integer(3), modified: rows.integer(1),
                    version: rows.integer(4),
                    lease: rows.integer(5))
            }
            if !shouldContinue { return }
        }
        if let expected, expected <= (try lastChange()) { throw missing(expected) }
    }
}
