import History
import MVCC
import SQLite
import StateStore
import StorageFiles
import V2Store

/// The keys of both stores as far as they are known, in the scratch database of `ReadableTables`.
final class SalvagedKeys {
    private let tables: ReadableTables
    /// Where keys may be missing.
    private var ranges: [KeySpace: [LostRange]] = [:]

    init(_ tables: ReadableTables) throws(StorageError) {
        self.tables = tables
        // The columns of `salvaged` are those of a segment's `changes`; `value` is NULL while it is unknown.
        try tables.connection.execute(
            """
            CREATE TABLE salvaged(api, key, created, modified, version, expiry, sum, value, UNIQUE (api, key));
            CREATE TABLE lost(api, key, reason, PRIMARY KEY (api, key)) WITHOUT ROWID;
            INSERT OR REPLACE INTO salvaged SELECT 2, CAST(parent || '/' || name AS BLOB), created, modified, dir, expiration, NULL,
                CASE WHEN value_index IS NULL THEN nodes.value ELSE change_values.value END
                FROM nodes LEFT JOIN change_values ON "index" = value_index;
            INSERT INTO salvaged SELECT 3, newest.key, newest.created, newest.revision, newest.version, newest.lease, sum,
                CASE WHEN sum IS NULL THEN newest.value ELSE revisions.value END
                FROM newest LEFT JOIN revisions USING (change, key)
            """)
        ranges[.v2] = tables.gaps(in: "nodes").map { gap in
            func path(_ row: [SQLValue]) -> [UInt8] { Array(row.map(\.bytes).joined(separator: [UInt8(ascii: "/")])) }
            return LostRange(space: .v2, after: gap.after.map(path), before: gap.before.map(path))
        }
        ranges[.v3] = tables.gaps(in: "newest").map {
            LostRange(space: .v3, after: $0.after?[0].bytes, before: $0.before?[0].bytes)
        }
        if !tables.isComplete("newest") { try rebuildFromRevisions() }
        try tables.connection.forEachRow(
            "SELECT path, action IN (5, 6, 7) FROM events WHERE path <> '' ORDER BY \"index\""
        ) {
            (row) throws(StorageError) in try recordName(row.bytes(0), in: .v2, exists: row.integer(1) == 0)
        }
    }

    /// `revisions` has the last change of every live key. A readable row is known to be the last only if no later row
    /// is lost.
    private func rebuildFromRevisions() throws(StorageError) {
        let firstReliable = tables.gaps(in: "revisions").last.map { $0.before?[0].integer ?? .max } ?? .min
        try tables.connection.forEachRow(
            """
            SELECT change, key, value, created, revision, version, lease FROM revisions
            WHERE key NOT IN (SELECT key FROM newest) AND key NOT IN (SELECT key FROM deleted) ORDER BY change
            """
        ) { (row) throws(StorageError) in
            let key = row.bytes(1)
            let exists = row.integer(5) != 0
            guard row.integer(0) >= firstReliable else { return try recordName(key, in: .v3, exists: exists) }
            guard ranges[.v3, default: []].cover(key) else { return }
            let state = KeyState(
                value: row.bytes(2), created: row.integer(3), modified: row.integer(4), version: row.integer(5),
                lease: row.integer(6))
            try set(exists ? state : nil, at: key, in: .v3)
        }
        if tables.isComplete("revisions") { ranges[.v3] = [] }
    }

    private func run(_ sql: String, _ space: KeySpace, _ key: [UInt8], _ more: [SQLValue] = []) throws(StorageError) {
        try tables.run(sql, [.integer(Int64(space.rawValue)), .blob(key)] + more)
    }

    // MARK: Other sources

    /// Forgets everything, for a rebuild from the first log entry.
    func removeAll() throws(StorageError) {
        try tables.connection.execute("DELETE FROM salvaged; DELETE FROM lost")
        ranges = [:]
    }

    /// Sets the state of a key; nil removes it.
    func set(_ state: KeyState?, at key: [UInt8], in space: KeySpace) throws(StorageError) {
        try run("DELETE FROM lost WHERE api = ? AND key = ?", space, key)
        guard let state else { return try run("DELETE FROM salvaged WHERE api = ? AND key = ?", space, key) }
        let (version, expiry) =
            space == .v3 ? (state.version, state.lease) : (state.isDirectory ? 1 : 0, state.expiration)
        try run(
            "INSERT OR REPLACE INTO salvaged VALUES (?, ?, ?, ?, ?, ?, NULL, ?)", space, key,
            [
                .integer(state.created), .integer(state.modified), .integer(version),
                expiry.map { .integer($0) } ?? .null,
                .blob(state.value),
            ])
    }

    /// Records that a key existed, or was removed, at some earlier time. That matters only where keys may be missing.
    func recordName(_ key: [UInt8], in space: KeySpace, exists: Bool) throws(StorageError) {
        guard ranges[space, default: []].cover(key) else { return }
        guard exists else { return try run("DELETE FROM lost WHERE api = ? AND key = ?", space, key) }
        try run(
            """
            INSERT OR IGNORE INTO lost SELECT ?1, ?2, 'unconfirmed'
            WHERE NOT EXISTS (SELECT 1 FROM salvaged WHERE api = ?1 AND key = ?2)
            """, space, key)
    }

    /// Supplies an unreadable value, if `state` is the version that the key had.
    func offer(_ state: KeyState, at key: [UInt8], in space: KeySpace) throws(StorageError) {
        try run(
            "UPDATE salvaged SET value = ?3 WHERE api = ?1 AND key = ?2 AND value IS NULL AND created = ?4 AND modified = ?5",
            space,
            key, [.blob(state.value), .integer(state.created), .integer(state.modified)])
    }

    /// Supplies an unreadable v3 value, if it has the hash that `newest` records.
    func offer(_ value: [UInt8], at key: [UInt8]) throws(StorageError) {
        try run(
            "UPDATE salvaged SET value = ?3 WHERE api = ?1 AND key = ?2 AND value IS NULL AND sum = ?4", .v3, key,
            [.blob(value), .integer(Int64(bitPattern: StateHash.sum(of: value)))])
    }

    // MARK: Verification and import

    private func forEachKey(
        where condition: String, _ body: (KeySpace, [UInt8], KeyState) throws(StorageError) -> Void
    ) throws(StorageError) {
        try tables.connection.forEachRow("SELECT * FROM salvaged WHERE value IS NOT NULL AND \(condition)") {
            (row) throws(StorageError) in
            let space: KeySpace = row.integer(0) == 2 ? .v2 : .v3
            var state = KeyState(value: row.bytes(7), created: row.integer(2), modified: row.integer(3))
            switch space {
            case .v3:
                state.version = row.integer(4)
                state.lease = row.integer(5)
            case .v2:
                state.isDirectory = row.integer(4) != 0
                state.expiration = row.optionalInteger(5)
            }
            try body(space, row.bytes(1), state)
        }
    }

    /// Compares the keys with a recorded state hash. If they match, no key is missing, whichever pages were lost.
    func confirm(_ expected: StateHash, progress: ProgressReport?) throws(StorageError) -> Bool {
        var hash = StateHash()
        var count = UInt64(0)
        try forEachKey(where: "true") { space, key, state in
            count += 1
            progress?("verifying keys", count, nil)
            guard space == .v3 else { return hash.add(TreePath(clean: key), TreeNode(state)) }
            hash.add(
                key: key, created: state.created, modified: state.modified, version: state.version, lease: state.lease,
                valueSum: StateHash.sum(of: state.value))
        }
        guard hash == expected else { return false }
        try tables.connection.execute("DELETE FROM lost; DELETE FROM salvaged WHERE value IS NULL")
        ranges = [:]
        return true
    }

    /// The leases that keys are attached to.
    func leases() throws(StorageError) -> Set<Int64> {
        let rows = try tables.connection.prepare("SELECT DISTINCT expiry FROM salvaged WHERE api = 3 AND expiry <> 0")
        return Set(try rows.mapRows { $0.integer(0) })
    }

    func write(to target: StateImport, progress: ProgressReport?) throws(StorageError) {
        try tables.connection.execute("CREATE INDEX salvaged_order ON salvaged(api, modified)")
        let total = try tables.connection.integer("SELECT count(*) FROM salvaged").map { UInt64(clamping: $0) }
        var count: UInt64 = 0
        // A directory sorts before its children. The MVCC store needs the order of revisions.
        for order in ["api = 2 ORDER BY key", "api = 3 ORDER BY modified"] {
            try forEachKey(where: order) { (space, key, state) throws(StorageError) in
                count += 1
                progress?("writing keys", count, total)
                guard space == .v3 else { return try add(TreeNode(state), at: TreePath(clean: key), to: target) }
                try target.add(
                    KeyValue(
                        key: key, value: state.value, created: state.created, modified: state.modified,
                        version: state.version,
                        lease: state.lease))
            }
        }
    }

    private func add(_ node: TreeNode, at path: TreePath, to target: StateImport) throws(StorageError) {
        // A valid page checksum does not make a row valid. The index needs room to grow.
        guard FullVerification.problem(path, node, index: 1 << 61) == nil else {
            return try run("INSERT OR REPLACE INTO lost VALUES (?, ?, 'unreadable')", .v2, path.bytes)
        }
        // The page of this row may be newer than that of the stored index.
        if node.modified > target.tree.index { target.advance(toIndex: node.modified) }
        for ancestor in path.ancestors where try !target.isDirectory(ancestor) {
            try target.add(TreeNode(isDirectory: true, created: node.created, modified: node.created), at: ancestor)
            try run("INSERT OR REPLACE INTO lost VALUES (?, ?, 'recreated')", .v2, ancestor.bytes)
        }
        try target.add(node, at: path)
    }

    // MARK: Losses

    /// Marks the keys that an entry which was not applied may have changed.
    func markOutdated(_ keys: KeySelection) throws(StorageError) {
        let insert = "INSERT OR IGNORE INTO lost SELECT api, key, 'outdated' FROM salvaged WHERE api = ?1 AND key >= ?2"
        let space = keys.space
        let start = keys.range.start
        if keys.range.end == .single || keys.subtree != nil {
            try run("INSERT OR IGNORE INTO lost VALUES (?, ?, 'outdated')", space, start)
        }
        switch keys.range.end {
        case .single: break
        case .open: try run(insert, space, start)
        case .before(let end):
            try run(
                insert + " AND key < ?3", space, keys.subtree.map { $0 + [UInt8(ascii: "/")] } ?? start, [.blob(end)])
        }
    }

    func markOutdated(lease: Int64) throws(StorageError) {
        try tables.connection.execute(
            "INSERT OR IGNORE INTO lost SELECT api, key, 'outdated' FROM salvaged WHERE api = 3 AND expiry = \(lease)")
    }

    func losses() throws(StorageError) -> SalvageLosses {
        var losses = SalvageLosses(ranges: KeySpace.allCases.flatMap { ranges[$0] ?? [] })
        try tables.connection.execute(
            "INSERT OR REPLACE INTO lost SELECT api, key, 'unreadable' FROM salvaged WHERE value IS NULL")
        try tables.connection.forEachRow("SELECT * FROM lost ORDER BY api, key") { row in
            let reason = LostKey.Reason(rawValue: row.text(2)) ?? .unreadable
            losses.keys.append(LostKey(space: row.integer(0) == 2 ? .v2 : .v3, key: row.bytes(1), reason: reason))
        }
        return losses
    }
}

extension TreeNode {
    fileprivate init(_ state: KeyState) {
        self.init(
            isDirectory: state.isDirectory, value: state.value, created: UInt64(clamping: state.created),
            modified: UInt64(clamping: state.modified), expiration: state.expiration)
    }
}
