import Members
import SQLite
import StorageFiles

/// Gives the rows from format 1 the column `literals`, after the change to format 2.
///
/// Without it, the views test the bytes of a row with a `GLOB`. All rows are read, but only those that this test may get
/// wrong are written. That can be all of them, so it works in steps, whose WAL a checkpoint can reuse.
struct LiteralBackfill {
    private struct Table {
        let name: String
        /// Its columns, separated by commas.
        let primaryKey: String
        /// Whether the rows are in the order in which they were written.
        var isChronological: Bool = false
        /// The expressions for a row's key and value.
        let contents: String
        /// A primary key before all rows.
        let start: [SQLValue]
        let readColumn: @Sendable (Statement, Int32) -> SQLValue
        let classify: @Sendable (_ key: [UInt8], _ value: [UInt8]) -> Literals
    }

    private var tables: [Table] = [
        Table(
            name: "revisions", primaryKey: "change", isChronological: true, contents: "key, value",
            start: [.integer(.min)],
            readColumn: { .integer($0.integer($1)) }, classify: { Literals(key: $0, value: $1) }),
        Table(
            name: "newest", primaryKey: "key", contents: "key, x''", start: [.integer(0)],
            readColumn: { .blob($0.bytes($1)) }, classify: { key, _ in Literals(key: key) }),
        Table(
            name: "nodes", primaryKey: "parent, name",
            contents:
                #"parent || '/' || name, coalesce((SELECT value FROM change_values WHERE "index" = value_index), value)"#,
            start: [.text([]), .text([])], readColumn: { .text($0.bytes($1)) },
            classify: { Literals(node: $0, value: $1) }),
    ]
    /// The primary key of the last row that was read of the first table.
    private var position: [SQLValue]?

    static let stepBytes: Int = Failpoint.limit("ETCLITE_BACKFILL_BYTES", otherwise: 1 << 20)
    /// Small rows are scattered, so each may cost a page.
    private static let minRowBytes: Int = 1024

    var isDone: Bool { tables.isEmpty }
    /// Whether it has done so little that a marker would cost more than repeating it at each start.
    private(set) var isTrivial: Bool = true

    /// Reads the next rows. Call it in a transaction, and drop this value if that fails.
    mutating func step(in connection: Connection, maxBytes: Int) throws(StorageError) {
        var remainingBytes: Int = maxBytes
        while let table = tables.first {
            let after: [SQLValue] = position ?? table.start
            let parameters: String = after.map { _ in "?" }.joined(separator: ", ")
            let set: Statement = try connection.prepare(
                "UPDATE \(table.name) SET literals = ? WHERE (\(table.primaryKey)) = (\(parameters))")
            // SQLite allows changing the present row of a query. If it then appears again, it has its literals.
            let rows: Statement = try connection.prepare(
                """
                SELECT literals IS NULL, \(table.contents), \(table.primaryKey) FROM \(table.name)
                WHERE (\(table.primaryKey)) > (\(parameters)) ORDER BY \(table.primaryKey)
                """)
            defer { rows.reset() }
            try rows.bind(after)
            while try rows.step() {
                let row: [SQLValue] = after.indices.map { table.readColumn(rows, Int32($0) + 3) }
                let key: [UInt8] = rows.bytes(1)
                let value: [UInt8] = rows.bytes(2)
                let literals: Literals = table.classify(key, value)
                let isNeeded: Bool =
                    literals.contains(.key) || Self.isDoubtful(key, isLiteral: false)
                    || Self.isDoubtful(value, isLiteral: literals.contains(.value))
                if rows.integer(0) == 1 {
                    if isNeeded { try set.run([.integer(literals.rawValue)] + row) }
                } else if table.isChronological, !isNeeded {
                    // No backfill has written this row, so it and all later ones are from format 2. If it is the first, so
                    // is the newest change of each key.
                    if position == nil { tables.removeAll { $0.name == "newest" } }
                    break
                }
                position = row
                remainingBytes -= max(key.count + value.count, Self.minRowBytes)
                guard remainingBytes > 0 else {
                    isTrivial = false
                    return
                }
            }
            tables.removeFirst()
            position = nil
        }
    }

    /// The `GLOB` finds every low control character, which all of Kubernetes' binary objects have. It misses some invalid UTF-8, and
    /// takes U+FFFD to U+FFFF, which begin with 0xEF 0xBF, for invalid.
    private static func isDoubtful(_ bytes: [UInt8], isLiteral: Bool) -> Bool {
        if isLiteral { return !bytes.contains { $0 < 0x09 } }
        return bytes.contains(0xef) && bytes.contains([0xef, 0xbf])
    }
}

extension StateWriter {
    /// Makes the change of format leave most of the `LiteralBackfill` to `backfillStep`. After that change, it starts one
    /// unless this file has had one, because the file may be a copy that was made in the middle of another.
    package func deferBackfill(in directory: DataDirectory) {
        backfillDirectory = directory
        if state.format >= FormatVersion.second, !MarkerFile.backfilled.exists(in: directory) {
            backfill = LiteralBackfill()
        }
    }

    package var isBackfilling: Bool { backfill != nil && state.format >= FormatVersion.second }

    /// Call it in the transaction of the migration.
    func beginBackfill() throws(StorageError) {
        if let backfillDirectory { try MarkerFile.backfilled.remove(in: backfillDirectory) }
        var first: LiteralBackfill = LiteralBackfill()
        try first.step(in: connection, maxBytes: backfillDirectory == nil ? .max : LiteralBackfill.stepBytes)
        backfill = first.isDone ? nil : first
    }

    /// Runs one step in its own transaction.
    package func backfillStep() throws(StorageError) {
        guard isBackfilling, var next = backfill, let backfillDirectory else { return }
        try requireSpaceForBlockedCheckpoint()
        try connection.transaction { () throws(StorageError) in
            try next.step(in: connection, maxBytes: LiteralBackfill.stepBytes)
        }
        backfill = next.isDone ? nil : next
        // The log cannot repeat these changes, so until they are durable, the next start must.
        guard next.isDone, !next.isTrivial, try checkpointIfDue(force: true) else { return }
        try MarkerFile.backfilled.create(in: backfillDirectory)
    }
}
