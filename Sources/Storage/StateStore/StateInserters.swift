import Members
import SQLite

/// The statements of `StateWriter` that list all columns of a table, and so must be prepared again after a migration.
struct StateInserters {
    let format: Int
    let newNode: RowInserter
    let node: RowInserter
    /// Inserts one row at a time.
    let event: RowInserter
    let mvcc: MVCCWriter

    init(_ connection: Connection, format: Int) throws(StorageError) {
        let hasLiterals: Bool = format >= FormatVersion.second
        self.format = format
        newNode = try RowInserter(connection, into: "nodes", columns: 8, hasLiterals: hasLiterals)
        node = try RowInserter(
            connection, into: "nodes", columns: 8, hasLiterals: hasLiterals,
            onConflict: """
                ON CONFLICT(parent, name) DO UPDATE SET dir = excluded.dir, value = excluded.value, created = excluded.created,
                    modified = excluded.modified, expiration = excluded.expiration, value_index = excluded.value_index
                    \(hasLiterals ? ", literals = excluded.literals" : "")
                """)
        event = try RowInserter(connection, into: "events", columns: 16, hasLiterals: hasLiterals)
        mvcc = try MVCCWriter(connection, hasLiterals: hasLiterals)
    }
}
