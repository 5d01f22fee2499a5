import SQLite
import StorageFiles
import V2Store

/// Stores each long v2 value once, in the `change_values` table, keyed by the index of the change that wrote it.
///
/// Nodes are ordered by path, so each change dirties a random page; the smaller the rows, the more changes share a
/// page. Values are appended instead, and fill their pages. A node and its events refer to the value by index.
///
/// Up to three rows refer to a value, and it is deleted with the last of them:
///
///     its node                     until the node is overwritten or deleted
///     its event                    until the event leaves the history
///     the event that replaced it   until that event leaves the history, which is later
///
/// So an overwritten or deleted value is released with the event that replaced it. A node that is deleted with its
/// directory has no such event; its value is listed in `event_only_values` until its own event leaves the history.
///
/// An instance is the write side, confined to its connection's thread. Call its methods within a flush transaction, in
/// the order in which they are declared.
package struct ValueLog {
    /// Longer values go to the value log. Short ones would take more space there, and cost listings an extra lookup
    /// each.
    static let maxInlineBytes = 128

    static func isLong(_ value: some Collection<UInt8>) -> Bool { value.count > maxInlineBytes }

    private let insert: Statement
    private let delete: Statement
    private let selectValueIndex: Statement
    private let selectSubtreeIndexes: Statement
    private let insertPast: Statement
    private let deletePrevious: Statement
    private let deletePast: Statement
    private let trimPast: Statement
    private let connection: Connection
    /// False if the value log is empty, so that lookups can be skipped.
    private var hasAny: Bool

    init(_ connection: Connection) throws(StorageError) {
        self.connection = connection
        insert = try connection.prepare("INSERT INTO change_values VALUES (?, ?) ON CONFLICT DO NOTHING")
        delete = try connection.prepare("DELETE FROM change_values WHERE \"index\" = ?")
        selectValueIndex = try connection.prepare("SELECT value_index FROM nodes WHERE parent = ? AND name = ?")
        selectSubtreeIndexes = try connection.prepare(
            """
            SELECT value_index FROM nodes WHERE parent = ?1 AND value_index IS NOT NULL
            UNION ALL SELECT value_index FROM nodes WHERE parent >= ?2 AND parent < ?3 AND value_index IS NOT NULL
            """)
        insertPast = try connection.prepare("INSERT OR IGNORE INTO event_only_values VALUES (?)")
        deletePrevious = try connection.prepare(
            """
            DELETE FROM change_values WHERE "index" IN (
                SELECT previous_value_index FROM events WHERE "index" < ? AND previous_value_index IS NOT NULL)
            """)
        deletePast = try connection.prepare(
            "DELETE FROM change_values WHERE \"index\" IN (SELECT \"index\" FROM event_only_values WHERE \"index\" < ?)"
        )
        trimPast = try connection.prepare("DELETE FROM event_only_values WHERE \"index\" < ?")
        hasAny = try connection.integer("SELECT 1 FROM change_values LIMIT 1") != nil
    }

    /// The values that a write buffer's retained events refer to as previous values.
    struct References {
        /// The index of the oldest event that is retained after the flush.
        let oldestEvent: UInt64
        private(set) var previous: Set<UInt64> = []

        init(_ events: [Event], oldestEvent: UInt64) {
            self.oldestEvent = oldestEvent
            for event in events where event.index >= oldestEvent {
                if let node = event.previous, isLong(node.value) { previous.insert(node.modified) }
            }
        }
    }

    /// Call before deleting the rows of all nodes below `path`.
    mutating func clear(_ path: TreePath, _ references: References) throws(StorageError) {
        guard hasAny else { return }
        try selectSubtreeIndexes.bind(subtree: path)
        defer { selectSubtreeIndexes.reset() }
        while try selectSubtreeIndexes.step() {
            let index = UInt64(bitPattern: selectSubtreeIndexes.integer(0))
            if references.previous.contains(index) { continue }
            if index >= references.oldestEvent { try markOrphaned(index) } else { try remove(index) }
        }
    }

    /// Call before writing a node's row, or with nil before deleting it. Returns its `value_index`; nil if the value is
    /// inline.
    mutating func put(_ node: TreeNode?, parent: ArraySlice<UInt8>, name: ArraySlice<UInt8>, _ references: References)
        throws(StorageError) -> Int64?
    {
        let new = node.flatMap { ValueLog.isLong($0.value) ? $0.modified : nil }
        if let old = try index(parent: parent, name: name), old != new, !references.previous.contains(old) {
            try remove(old)
        }
        guard let node else { return nil }
        return try put(new: node)
    }

    /// The same for a node that has no row yet.
    mutating func put(new node: TreeNode) throws(StorageError) -> Int64? {
        guard ValueLog.isLong(node.value) else { return nil }
        _ = try store(node.value, node.modified)
        return Int64(bitPattern: node.modified)
    }

    /// Call before writing an event's row, after the buffer's nodes. Returns its `value_index` and
    /// `previous_value_index`; nil for an inline value.
    mutating func put(_ event: Event, _ references: References) throws(StorageError) -> (
        value: Int64?, previous: Int64?
    ) {
        var indexes: (value: Int64?, previous: Int64?) = (nil, nil)
        if ValueLog.isLong(event.node.value) {
            // If the value was not stored yet, no node refers to it any more.
            if try store(event.node.value, event.index), !references.previous.contains(event.index) {
                try markOrphaned(event.index)
            }
            indexes.value = Int64(bitPattern: event.index)
        }
        if let previous = event.previous, ValueLog.isLong(previous.value) {
            _ = try store(previous.value, previous.modified)
            indexes.previous = Int64(bitPattern: previous.modified)
        }
        return indexes
    }

    /// Call before deleting the events before `oldest`.
    func trim(before oldest: UInt64) throws(StorageError) {
        guard hasAny else { return }
        for statement in [deletePrevious, deletePast, trimPast] {
            try statement.run(with: Int64(clamping: oldest))
        }
    }

    /// Deletes the values that no node refers to. Call after deleting all events.
    package static func deleteEventValues(_ connection: Connection) throws(StorageError) {
        try connection.execute(
            """
            DELETE FROM change_values WHERE "index" NOT IN (SELECT value_index FROM nodes WHERE value_index IS NOT NULL);
            DELETE FROM event_only_values
            """)
    }

    /// Returns false if the value was already stored.
    private mutating func store(_ value: [UInt8], _ index: UInt64) throws(StorageError) -> Bool {
        hasAny = true
        try insert.bind(1, Int64(bitPattern: index))
        try insert.bind(2, text: value)
        try insert.run()
        insert.releaseLargeBindings()
        return connection.changes > 0
    }

    private func index(parent: ArraySlice<UInt8>, name: ArraySlice<UInt8>) throws(StorageError) -> UInt64? {
        guard hasAny else { return nil }
        try selectValueIndex.bind(1, text: parent)
        try selectValueIndex.bind(2, text: name)
        return try selectValueIndex.firstInteger().map { UInt64(bitPattern: $0) }
    }

    private func remove(_ index: UInt64) throws(StorageError) {
        try delete.run(with: Int64(bitPattern: index))
    }

    private func markOrphaned(_ index: UInt64) throws(StorageError) {
        try insertPast.run(with: Int64(bitPattern: index))
    }
}

// MARK: Reading

extension ValueLog {
    /// SQL for a value that is inline in `column`, or in the value log under `column_index`. It is NULL if the value
    /// log lacks the row.
    static func expression(_ column: String) -> String {
        """
        CASE WHEN \(column)_index IS NULL THEN \(column)
        ELSE (SELECT long.value FROM change_values AS long WHERE long."index" = \(column)_index) END
        """
    }

    static func missingValueError(_ file: String) -> StorageError {
        .corrupted(file: file, location: "table change_values", reason: "a value is missing")
    }

    /// SQL for the indexes of the values that are in use.
    static let references = """
        SELECT value_index AS "index" FROM nodes WHERE value_index IS NOT NULL
        UNION SELECT value_index FROM events WHERE value_index IS NOT NULL
        UNION SELECT previous_value_index FROM events WHERE previous_value_index IS NOT NULL
        """

    /// Describes the first mismatch between the value log and the references of nodes and events; nil if there is none.
    package static func findProblem(_ reader: StateReader, tolerating leftovers: Leftovers? = nil) throws(StorageError)
        -> String?
    {
        let row = try reader.integers(
            """
            WITH named AS (\(references))
            SELECT (SELECT count(*) FROM named WHERE "index" NOT IN (SELECT "index" FROM change_values)),
                (SELECT count(*) FROM change_values WHERE "index" NOT IN (SELECT "index" FROM named)),
                (SELECT count(*) FROM event_only_values WHERE "index" NOT IN (SELECT "index" FROM events WHERE value_index IS NOT NULL)),
                (SELECT count(*) FROM nodes WHERE value_index IS NOT NULL AND (value <> '' OR value_index <> modified)),
                (SELECT count(*) FROM events WHERE value_index <> "index" OR previous_value_index <> previous_modified),
                EXISTS (SELECT 1 FROM change_values WHERE "index" > (SELECT keys_index FROM state))
                    OR EXISTS (SELECT 1 FROM event_only_values WHERE "index" > (SELECT keys_index FROM state)
                        OR "index" IN named AND "index" NOT IN (SELECT "index" FROM events WHERE value_index IS NOT NULL))
            """, columns: 6)
        guard row.count == 6 else { return "the consistency query returned no result" }
        if row[0] > 0 { return "\(row[0]) values are missing" }
        for (count, table) in [(row[1], "change_values"), (row[2], "event_only_values")] where count > 0 {
            let problem = "\(count) orphaned rows in \(table)"
            // The last column tells whether one would replace a future value, or get a value deleted that is in use.
            guard let leftovers, row[5] == 0 else { return problem }
            leftovers.rows.append(problem)
        }
        if row[3] > 0 { return "\(row[3]) nodes refer to the wrong value or have two values" }
        return row[4] > 0 ? "\(row[4]) events refer to the wrong value" : nil
    }
}
