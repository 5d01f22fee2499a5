import Auth
import History
import MVCC
import Members
import Raft
import SQLite
import StorageFiles
import V2Store

/// Reads the committed contents of the state database. Confined to one thread. A server's reader never writes or
/// checkpoints.
package final class StateReader {
    package let connection: Connection
    private let selectNode: Statement
    private let seekNode: Statement
    private let selectPathsAfter: Statement
    private let selectChildren: Statement
    private let selectChildNames: Statement
    private let selectDue: Statement
    private let selectNextDue: Statement
    private let selectNthDue: Statement
    private let selectEventsFrom: Statement
    private let selectEventsWithoutValues: Statement
    private let begin: Statement
    private let end: Statement
    private var isInTransaction = false
    /// The number of the file's last migration when it was opened.
    package let schema: Int
    /// The columns that `node(_:)` decodes.
    let nodeColumns = "dir, \(ValueLog.expression("value")), created, modified, expiration"
    let mvcc: MVCCReader

    package init(_ connection: Connection) throws(StorageError) {
        self.connection = connection
        schema = try Migrator.version(of: connection)
        selectNode = try connection.prepare("SELECT \(nodeColumns) FROM nodes WHERE parent = ? AND name = ?")
        seekNode = try connection.prepare(
            "SELECT (SELECT 1 FROM change_values WHERE \"index\" = value_index) FROM nodes WHERE parent = ? AND name = ?"
        )
        selectPathsAfter = try connection.prepare(
            "SELECT parent, name FROM nodes WHERE (parent, name) > (?, ?) ORDER BY parent, name LIMIT ?")
        selectChildren = try connection.prepare("SELECT \(nodeColumns), name FROM nodes WHERE parent = ? ORDER BY name")
        selectChildNames = try connection.prepare("SELECT name FROM nodes WHERE parent = ?")
        selectDue = try connection.prepare(
            "SELECT expiration, parent, name FROM nodes WHERE expiration BETWEEN ? AND ?")
        selectNextDue = try connection.prepare("SELECT min(expiration) FROM nodes WHERE expiration >= ?")
        selectNthDue = try connection.prepare(
            "SELECT expiration FROM nodes WHERE expiration >= ? ORDER BY expiration LIMIT 1 OFFSET ?")
        selectEventsFrom = try connection.prepare(Self.eventQuery(value: ValueLog.expression))
        selectEventsWithoutValues = try connection.prepare(Self.eventQuery { _ in "''" })
        mvcc = try MVCCReader(connection)
        begin = try connection.prepare("BEGIN")
        end = try connection.prepare("COMMIT")
    }

    package convenience init(path: String, as profile: ConnectionProfile) throws(StorageError) {
        let connection = try Connection(path, as: profile)
        try Migrator.requireKnown(connection, Schema.state)
        // The checksum has verified each page that a pool reads. Checking its cells too would add a seventh to the cost
        // of a list.
        if profile == .pooledReader, connection.hasPageChecksums {
            try connection.execute("PRAGMA cell_size_check=OFF")
        }
        try self.init(connection)
    }

    package func close() { connection.close() }

    package func enlargeCacheForScans() throws(StorageError) {
        try connection.execute(ConnectionProfile.scanCachePragma)
    }

    /// Call after the writer has committed: the next read would invalidate the cached pages anyway.
    package func releaseCacheMemory() { connection.releaseCacheMemory() }

    /// Starts a read transaction. Until `endRead`, all reads see one snapshot and are cheaper, because the file is
    /// locked only once.
    package func beginRead() throws(StorageError) {
        guard !isInTransaction else { return }
        try begin.run()
        isInTransaction = true
    }

    /// Ends the read transaction, so that the WAL can restart.
    package func endRead() throws(StorageError) {
        guard isInTransaction else { return }
        // After a corrupt page, the commit fails but ends the transaction.
        defer { isInTransaction = connection.isInTransaction }
        try end.run()
    }

    /// Runs `body` in one read transaction.
    func withSnapshot<Value>(_ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        // An offline tool's connection may hold a transaction from the start.
        if connection.isInTransaction { return try body() }
        try beginRead()
        let value: Value
        do throws(StorageError) { value = try body() } catch {
            try? endRead()
            throw error
        }
        try endRead()
        return value
    }

    package func node(at path: TreePath) throws(StorageError) -> TreeNode? {
        guard try step(selectNode, to: path) else { return nil }
        defer { selectNode.reset() }
        return try node(selectNode)
    }

    /// Reads the page of a node and the first page of its value. Whole values, loaded by many threads, would take too
    /// much memory.
    func prefetchNode(at path: TreePath) throws(StorageError) {
        if try step(seekNode, to: path) { seekNode.reset() }
    }

    private func step(_ query: Statement, to path: TreePath) throws(StorageError) -> Bool {
        guard let slash = path.bytes.lastIndex(of: UInt8(ascii: "/")) else { return false }
        try query.bind(1, text: path.bytes[..<slash])
        try query.bind(2, text: path.bytes[(slash + 1)...])
        return try query.step()
    }

    /// Up to `count` paths after `path`, ordered by parent and name. An empty path starts at the beginning.
    func paths(after path: [UInt8], count: Int) throws(StorageError) -> [[UInt8]] {
        let slash = path.lastIndex(of: UInt8(ascii: "/")) ?? path.startIndex
        try selectPathsAfter.bind(1, text: path[..<slash])
        try selectPathsAfter.bind(2, text: path[slash...].dropFirst())
        try selectPathsAfter.bind(3, Int64(count))
        return try selectPathsAfter.mapRows { $0.bytes(0) + [UInt8(ascii: "/")] + $0.bytes(1) }
    }

    /// The children ordered by name; nil if they exceed the budget.
    package func children(
        of path: TreePath, within budget: inout ListingBudget
    ) throws(StorageError) -> [(path: TreePath, node: TreeNode)]? {
        var children: [(path: TreePath, node: TreeNode)] = []
        var isWithin = true
        try visitChildren(of: path) { child, node in
            isWithin = budget.charge(child, node)
            if isWithin { children.append((child, node)) }
            return isWithin
        }
        return isWithin ? children : nil
    }

    /// Visits the children in name order until `body` returns false.
    func visitChildren(of path: TreePath, _ body: (TreePath, TreeNode) -> Bool) throws(StorageError) {
        try selectChildren.bind(1, text: path.bytes)
        defer { selectChildren.reset() }
        while try selectChildren.step() {
            guard body(path.child(selectChildren.bytes(5)), try node(selectChildren)) else { return }
        }
    }

    /// Visits the stored node and its descendants.
    func visitSubtree(_ path: TreePath, _ body: (TreePath, TreeNode) throws(StorageError) -> Void) throws(StorageError)
    {
        if let node = try node(at: path) { try body(path, node) }
        let rows = try connection.prepare(
            """
            SELECT \(nodeColumns), parent, name FROM nodes WHERE parent = ?1
            UNION ALL SELECT \(nodeColumns), parent, name FROM nodes WHERE parent >= ?2 AND parent < ?3
            """)
        defer { rows.reset() }
        try rows.bind(subtree: path)
        while try rows.step() { try body(TreePath(clean: rows.bytes(5)).child(rows.bytes(6)), try node(rows)) }
    }

    /// Whether any direct child satisfies `exists`. Stops at the first match.
    func hasChild(of path: TreePath, _ exists: (TreePath) throws(StorageError) -> Bool) throws(StorageError) -> Bool {
        try selectChildNames.bind(1, text: path.bytes)
        defer { selectChildNames.reset() }
        while try selectChildNames.step() {
            if try exists(path.child(selectChildNames.bytes(0))) { return true }
        }
        return false
    }

    /// The nodes that expire in the closed interval, in no particular order.
    package func due(from start: Int64, to end: Int64) throws(StorageError) -> [(path: TreePath, expiration: Int64)] {
        try selectDue.bind(1, start)
        try selectDue.bind(2, end)
        return try selectDue.mapRows { (TreePath(clean: $0.bytes(1)).child($0.bytes(2)), $0.integer(0)) }
    }

    /// The TTL in seconds that a node was last given; nil if the event of that change is gone.
    package func grantedTTL(of path: TreePath) throws(StorageError) -> Int64? {
        guard let node = try node(at: path) else { return nil }
        return try connection.integer(
            "SELECT round((expiration - time) / 1e9) FROM events WHERE \"index\" = \(node.modified) AND expiration NOT NULL"
        )
    }

    package func earliestExpiration(from start: Int64 = .min) throws(StorageError) -> Int64? {
        try selectNextDue.bind(1, start)
        return try selectNextDue.firstInteger()
    }

    /// The `number`th expiration at or after `start`, counting from 1; nil if there are fewer.
    func expiration(number: Int, from start: Int64) throws(StorageError) -> Int64? {
        try selectNthDue.bind(1, start)
        try selectNthDue.bind(2, Int64(number - 1))
        return try selectNthDue.firstInteger()
    }

    /// The columns that `event(_:)` decodes.
    private static func eventQuery(value: (_ column: String) -> String) -> String {
        """
        SELECT "index", action, path, dir, \(value("value")), created, expiration, previous_dir, \(value("previous_value")),
               previous_created, previous_modified, previous_expiration, time, refresh
        FROM events WHERE "index" >= ? ORDER BY "index"
        """
    }

    /// Visits stored events from `index` on, in order, until `body` returns false.
    ///
    /// - Parameter withValues: If false, all values are empty.
    package func events(from index: UInt64, withValues: Bool = true, _ body: (Event) -> Bool) throws(StorageError) {
        let rows: Statement = withValues ? selectEventsFrom : selectEventsWithoutValues
        try rows.bind(1, Int64(clamping: index))
        defer { rows.reset() }
        while try rows.step() {
            // `event` would decode missing values as empty.
            if rows.isNull(4) || !rows.isNull(7) && rows.isNull(8) {
                throw ValueLog.missingValueError(connection.path)
            }
            guard let event = StateReader.event(rows) else {
                throw .corrupted(
                    file: connection.path, location: "table events",
                    reason: "unknown action in event \(rows.integer(0))")
            }
            if !body(event) { return }
        }
    }

    /// The first stored event from `index` on that a watch finds. No other event's values are read.
    ///
    /// - Parameter shouldExamine: Gets the index of each event, and ends the search by returning false.
    package func firstEvent(
        of path: TreePath, recursive: Bool, from index: UInt64, while shouldExamine: (UInt64) -> Bool
    ) throws(StorageError) -> Event? {
        try withSnapshot { () throws(StorageError) in
            var found: Event?
            try events(from: index, withValues: false) { event in
                guard shouldExamine(event.index) else { return false }
                if event.matchesSearch(path: path, recursive: recursive) { found = event }
                return found == nil
            }
            guard let match = found?.index else { return nil }
            try events(from: match) { event in
                found = event
                return false
            }
            return found
        }
    }

    /// Visits each event's `windowBytes`, newest first, until `body` returns false.
    func eventSizes(_ body: (Int) -> Bool) throws(StorageError) {
        let rows = try connection.prepare(
            """
            SELECT length(CAST(path AS BLOB)) + ifnull(length(CAST(\(ValueLog.expression("value")) AS BLOB)), 0)
                + ifnull(length(CAST(\(ValueLog.expression("previous_value")) AS BLOB)), 0)
            FROM events ORDER BY "index" DESC
            """)
        defer { rows.reset() }
        while try rows.step() { if !body(Int(clamping: rows.integer(0)) + Event.windowOverheadBytes) { return } }
    }

    /// The index of the oldest stored event; nil if there is none.
    package func oldestEvent() throws(StorageError) -> UInt64? {
        try connection.integer("SELECT min(\"index\") FROM events").map { UInt64(clamping: $0) }
    }

    /// Visits every node, ordered by parent and name, until `body` returns false.
    package func visitAllNodes(_ body: (TreePath, TreeNode) throws(StorageError) -> Bool) throws(StorageError) {
        let rows = try connection.prepare("SELECT \(nodeColumns), parent, name FROM nodes ORDER BY parent, name")
        defer { rows.reset() }
        while try rows.step() {
            let path = TreePath(clean: rows.bytes(5)).child(rows.bytes(6))
            let node = try self.node(rows)
            guard try body(path, node) else { return }
        }
    }

    /// Selects the first and last index in `events`, or zeros if it is empty. Costs two B-tree descents.
    static let eventRangeSQL =
        #"SELECT ifnull((SELECT min("index") FROM events), 0), ifnull((SELECT max("index") FROM events), 0)"#

    /// Reads the `state` row. Throws if the state checksum does not match; see `StateChecksum`.
    package func state() throws(StorageError) -> StateMetadata {
        try withStateRow { (state, row) throws(StorageError) in
            if !row.isNull(6) { try requireChecksum(of: state, row, leases: try StoredLeases(connection)) }
            return state
        }
    }

    /// Like `state`, and returns the leases that the checksum covers.
    ///
    /// - Parameter known: Saves reading the leases. They are still compared with the checksum.
    func stateAndLeases(_ known: StoredLeases? = nil) throws(StorageError) -> (
        state: StateMetadata, leases: StoredLeases
    ) {
        try withStateRow { (state, row) throws(StorageError) in
            let leases = if let known { known } else { try StoredLeases(connection) }
            if !row.isNull(6) { try requireChecksum(of: state, row, leases: leases) }
            return (state, leases)
        }
    }

    /// Reads the `state` row of a running server's file, whose checksum was verified at start-up. Unlike `state`, this
    /// does not read every lease.
    package func runningState() throws(StorageError) -> StateMetadata { try withStateRow { state, _ in state } }

    /// The granted seconds by lease ID.
    package func leaseTTLs() throws(StorageError) -> [Int64: Int64] {
        var leases: [Int64: Int64] = [:]
        try connection.forEachRow("SELECT id, ttl FROM leases") { leases[$0.integer(0)] = $0.integer(1) }
        return leases
    }

    /// A digest of the leases, users and roles, which the state hash leaves out.
    package func leasesAndAccessDigest() throws(StorageError) -> String {
        "\(try StoredLeases(connection).checksum)/\(StateChecksum([], try access()).cachedPart)"
    }

    private func withStateRow<Value>(_ body: (StateMetadata, Statement) throws(StorageError) -> Value)
        throws(StorageError)
        -> Value
    {
        let row = try connection.prepare(
            """
            SELECT applied_index, applied_term, applied_time, keys_index, state_hash, cluster_version, checksum,
                ends.*, revision, compacted, change, skipped_from, skipped_until, ttl_clock_offset,
                forget_entry, forget_up_to, clock_steps, (SELECT max(number) FROM schema_migrations)
            FROM state, (\(StateReader.eventRangeSQL)) AS ends
            """)
        guard try row.step(), row.integer(0) >= 0, row.integer(1) >= 0,
            row.integer(3) >= 0, let hash = StateHash(hex: row.text(4)), row.integer(12) >= 0,
            row.integer(12) <= row.integer(13),
            row.integer(13) <= max(0, row.integer(9)), row.integer(16) <= row.integer(15),
            row.integer(15) <= row.integer(0)
        else {
            throw .corrupted(
                file: connection.path, location: "table state", reason: "it is empty, or a value is out of range")
        }
        // Reset only at the end: the open statement keeps the following reads in the same snapshot.
        defer { row.reset() }
        var state = StateMetadata(
            applied: LogPosition(index: Index(UInt64(row.integer(0))), term: Term(UInt64(row.integer(1)))),
            time: row.integer(2), keysIndex: UInt64(row.integer(3)), hash: hash, clusterVersion: row.text(5))
        state.revisions = MVCCCounters(current: row.integer(9), compacted: row.integer(10), change: row.integer(11))
        state.revisions.skipped = row.integer(12)..<row.integer(13)
        state.ttlClockOffset = row.integer(14)
        state.clockSteps = row.integer(17)
        state.forgetting = Forgetting(entry: UInt64(clamping: row.integer(15)), upTo: UInt64(clamping: row.integer(16)))
        guard let format = Schema.format(ofState: Int(row.integer(18))) else {
            throw .rejected(
                "\(connection.path) has the unknown schema number \(row.integer(18)); use the release that wrote it")
        }
        state.format = format
        return try body(state, row)
    }

    private func requireChecksum(of state: StateMetadata, _ row: Statement, leases: StoredLeases) throws(StorageError) {
        let stored = row.integer(6)
        let found = StateChecksum(try members(), try access()).value(
            state, events: (row.integer(7), row.integer(8)), leases: leases.checksum)
        guard stored == Int64(found) else {
            throw .corrupted(
                file: connection.path, location: "table state, checksum",
                reason:
                    "the stored checksum is \(stored), but tables state, members and events give \(found), so they are from different transactions; "
                    + StorageError.corruptionRemedy)
        }
    }

    /// `Timeline.number`.
    package func timeline() throws(StorageError) -> UInt32 {
        UInt32(clamping: try connection.integer("SELECT timeline FROM state") ?? 0)
    }

    /// Ordered by id.
    package func members() throws(StorageError) -> [Member] {
        let operatorAlarm: String = try Schema.format(of: connection) >= FormatVersion.second ? "operator_alarm" : "0"
        let rows = try connection.prepare(
            "SELECT id, name, peer_urls, client_urls, learner, removed, alarms, \(operatorAlarm) FROM members")
        defer { rows.reset() }
        var members: [Member] = []
        while try rows.step() {
            guard let id = MemberID(hex: rows.text(0)) else {
                throw .corrupted(
                    file: connection.path, location: "table members", reason: "id \(rows.text(0)) is not hexadecimal")
            }
            var member = Member(
                id: id, name: rows.text(1), peerURLs: rows.text(2).split(separator: ",").map(String.init),
                clientURLs: rows.text(3).split(separator: ",").map(String.init), isLearner: rows.integer(4) != 0,
                isRemoved: rows.integer(5) != 0)
            member.alarms = rows.text(6).split(separator: ",").compactMap { Member.Alarm(rawValue: String($0)) }
            member.hasOperatorAlarm = rows.integer(7) != 0
            members.append(member)
        }
        return members.sorted { $0.id < $1.id }
    }

    /// The v2 and v3 auth state.
    package func access() throws(StorageError) -> AuthStores {
        try AuthTables.read(from: connection)
    }

    /// The voters and learners at the applied position.
    package func configuration() throws(StorageError) -> Configuration {
        MembershipRules.configuration(of: try members())
    }

    /// The first row of a query as integers; empty if there is no row.
    package func integers(_ sql: String, columns: Int32) throws(StorageError) -> [Int64] {
        let row = try connection.prepare(sql)
        defer { row.reset() }
        return try row.step() ? (0..<columns).map { row.integer($0) } : []
    }

    /// Decodes a row that begins with `nodeColumns`.
    func node(_ row: Statement) throws(StorageError) -> TreeNode {
        if row.isNull(1) {
            throw ValueLog.missingValueError(connection.path)
        }
        return TreeNode(
            isDirectory: row.integer(0) != 0, value: row.bytes(1), created: UInt64(bitPattern: row.integer(2)),
            modified: UInt64(bitPattern: row.integer(3)), expiration: row.optionalInteger(4))
    }

    private static func event(_ row: Statement) -> Event? {
        guard let raw = UInt8(exactly: row.integer(1)), let action = Event.Action(rawValue: raw) else { return nil }
        let index = UInt64(bitPattern: row.integer(0))
        let node = TreeNode(
            isDirectory: row.integer(3) != 0, value: row.bytes(4), created: UInt64(bitPattern: row.integer(5)),
            modified: index, expiration: row.optionalInteger(6))
        let previous =
            row.isNull(7)
            ? nil
            : TreeNode(
                isDirectory: row.integer(7) != 0, value: row.bytes(8), created: UInt64(bitPattern: row.integer(9)),
                modified: UInt64(bitPattern: row.integer(10)), expiration: row.optionalInteger(11))
        return Event(
            action, index: index, path: TreePath(clean: row.bytes(2)), node: node, previous: previous,
            time: row.integer(12), isRefresh: row.integer(13) != 0)
    }

    /// The v2 index of the oldest retained event that is about a key; 0 if there is none.
    package func oldestKeyEvent() throws(StorageError) -> UInt64 {
        UInt64(clamping: try connection.integer("SELECT min(\"index\") FROM events WHERE action <> 8") ?? 0)
    }

    /// The number of events to retain if the directory does not record one.
    package static let defaultMaxV2Events = 1000
    /// Larger stored values are clamped to this.
    private static let v2EventLimit: Int64 = 1_000_000_000

    /// The event history size of the server that wrote the database.
    package func maxV2Events() throws(StorageError) -> Int {
        // A database that was never flushed to has no value yet.
        let row = try integers("SELECT history_events, applied_index FROM state", columns: 2)
        guard let retained = row.first, row.count == 2, row[1] > 0 else { return StateReader.defaultMaxV2Events }
        return Int(max(0, min(retained, StateReader.v2EventLimit)))
    }

    /// The count and the first and last index of the stored events.
    package func eventRange() throws(StorageError) -> (count: Int64, first: Int64, last: Int64) {
        let row = try integers(
            "SELECT count(*), ifnull(min(\"index\"), 0), ifnull(max(\"index\"), 0) FROM events", columns: 3)
        return row.count == 3 ? (row[0], row[1], row[2]) : (0, 0, 0)
    }

    /// Describes a gap in the stored events or a mismatch with the v2 index; nil if there is none.
    ///
    /// Every change consumes one index and records one event, so the events are consecutive and end at the v2 index.
    package func findEventProblem(_ state: StateMetadata) throws(StorageError) -> String? {
        let range = try eventRange()
        guard range.count > 0 else { return nil }
        if range.first <= 0 || UInt64(range.last) != state.keysIndex {
            return "the events end at index \(range.last), but the v2 index is \(state.keysIndex)"
        }
        return range.last - range.first + 1 == range.count
            ? nil : "only \(range.count) events are stored for indexes \(range.first) to \(range.last)"
    }

    /// The number of nodes and of directories, counted by SQLite.
    package func counts() throws(StorageError) -> (nodes: UInt64, directories: UInt64) {
        let row = try integers("SELECT count(*), count(*) FILTER (WHERE dir <> 0) FROM nodes", columns: 2)
        return row.count == 2 ? (UInt64(max(row[0], 0)), UInt64(max(row[1], 0))) : (0, 0)
    }
}

extension Statement {
    /// Binds the path to `?1`, and the half-open range of strings that start with it and a slash to `?2` and `?3`.
    func bind(subtree path: TreePath) throws(StorageError) {
        try bind(1, text: path.bytes)
        try bind(2, text: path.bytes + [UInt8(ascii: "/")])
        // '0' follows '/' in ASCII.
        try bind(3, text: path.bytes + [UInt8(ascii: "0")])
    }
}
