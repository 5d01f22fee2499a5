/// Inserts rows with multi-row statements where possible. Starting and finishing a statement costs a fifth to a third
/// as much as inserting a short row.
///
///     inserter.expect(rows.count)
///     for row in rows {
///         let (statement, before) = inserter.next()
///         // Bind the row's values to the parameters after `before`.
///         try inserter.insert()
///     }
package final class RowInserter {
    private let singleRow: Statement
    private let multiRow: Statement
    private let columns: Int32
    /// Whether the rows end with the column `literals`, beyond the `columns` that were given.
    package let hasLiterals: Bool
    private var expected = 0
    /// The number of rows bound to `multiRow` but not yet inserted; -1 when the next row uses `singleRow`.
    private var bound: Int32 = -1

    private static let rowsPerStatement: Int32 = 8

    /// - Parameters:
    ///   - columns: The number of columns in the table. Each row supplies all of them.
    ///   - conflict: The upsert clause that follows the values. Without one, a failing row leaves the earlier rows in
    ///     the table, so that SQLite needs no statement journal. The caller must roll back after an error.
    package init(
        _ connection: Connection, into table: String, columns: Int, hasLiterals: Bool = false,
        onConflict conflict: String? = nil
    ) throws(StorageError) {
        self.hasLiterals = hasLiterals
        let columns: Int = hasLiterals ? columns + 1 : columns
        let insert = conflict == nil ? "INSERT OR FAIL INTO" : "INSERT INTO"
        let row = "(" + Array(repeating: "?", count: columns).joined(separator: ", ") + ")"
        let rows = Array(repeating: row, count: Int(Self.rowsPerStatement)).joined(separator: ", ")
        singleRow = try connection.prepare("\(insert) \(table) VALUES \(row) \(conflict ?? "")")
        multiRow = try connection.prepare("\(insert) \(table) VALUES \(rows) \(conflict ?? "")")
        self.columns = Int32(columns)
    }

    /// Announces how many rows follow at least. Any rows still outstanding from an earlier call are dropped.
    package func expect(_ rows: Int) {
        expected = rows
        bound = -1
    }

    /// The statement to bind the next row to, and the index of the last parameter before that row's.
    package func next() -> (Statement, before: Int32) {
        if bound < 0, expected >= Int(Self.rowsPerStatement) { bound = 0 }
        return bound < 0 ? (singleRow, 0) : (multiRow, bound * columns)
    }

    /// Whether all expected rows have been inserted.
    package var isDone: Bool { expected <= 0 }

    /// Inserts the bound row. The insert may be deferred, at most until the last expected row.
    package func insert() throws(StorageError) {
        expected -= 1
        guard bound >= 0 else { return try singleRow.run() }
        bound += 1
        guard bound == Self.rowsPerStatement else { return }
        bound = -1
        try multiRow.run()
        multiRow.releaseLargeBindings()
    }
}
