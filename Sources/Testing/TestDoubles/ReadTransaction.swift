import SQLite
import StorageFiles

/// An open read transaction on a database file, such as a forgotten `sqlite3` shell has. It pins the WAL until it is
/// released.
package final class ReadTransaction {
    private let connection: Connection

    package init(on path: String) throws(StorageError) {
        let connection = try Connection(path, as: .reader)
        try connection.execute("BEGIN")
        _ = try connection.integer("SELECT count(*) FROM sqlite_schema")
        self.connection = connection
    }

    deinit { connection.close() }
}
