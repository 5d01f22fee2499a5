import MVCC
import SQLite
import StorageFiles

/// Sorts keys by revision in a scratch file, because `StateImport` needs that order and a listing may not fit in memory.
package final class RevisionSorter {
    private let connection: Connection
    private let insert: Statement

    /// Creates the file, which the caller removes.
    package init(_ path: String) throws(StorageError) {
        let connection = try Connection(path, as: .scratch)
        // Without the index, SQLite would sort the values in memory.
        let schema = "CREATE TABLE keys(key, value, created, modified, version, lease); CREATE INDEX sorted ON keys(modified)"
        try connection.execute(schema + "; BEGIN")
        insert = try connection.prepare("INSERT INTO keys VALUES (?, ?, ?, ?, ?, ?)")
        self.connection = connection
    }

    package func add(_ state: KeyValue) throws(StorageError) {
        try insert.bind(1, blob: state.key)
        try insert.bind(2, blob: state.value)
        try insert.bind(3, state.created)
        try insert.bind(4, state.modified)
        try insert.bind(5, state.version)
        try insert.bind(6, state.lease)
        try insert.run()
    }

    /// Passes all keys on, and closes the file.
    package func finish(into target: StateImport) throws(StorageError) {
        defer { connection.close() }
        try connection.execute("COMMIT")
        let row = try connection.prepare("SELECT * FROM keys ORDER BY modified")
        while try row.step() {
            try target.add(
                KeyValue(
                    key: row.bytes(0), value: row.bytes(1), created: row.integer(2), modified: row.integer(3),
                    version: row.integer(4), lease: row.integer(5)))
        }
    }
}
