import CSQLite

/// Reads parts of the values in one column (sqlite.org/c3ref/blob_open.html). `substr` would load each whole value.
///
/// It holds the file's read lock from a `read` until `close`.
package final class BlobReader {
    private let connection: Connection
    private let table: String
    private let column: String
    private var blob: OpaquePointer?
    private var row: Int64 = 0

    package init(_ connection: Connection, table: String, column: String) {
        self.connection = connection
        self.table = table
        self.column = column
    }

    deinit { close() }

    /// Returns nil if the value in the row with this rowid has no such part.
    package func read(row: Int64, offset: Int64, count: Int64) throws(StorageError) -> [UInt8]? {
        if blob == nil {
            try check(sqlite3_blob_open(connection.handle, "main", table, column, row, 0, &blob))
        } else if row != self.row {
            try check(sqlite3_blob_reopen(blob, row))
        }
        self.row = row
        guard offset >= 0, count >= 0, count <= Int64(sqlite3_blob_bytes(blob)) - offset else { return nil }
        var bytes: [UInt8] = Array(repeating: 0, count: Int(count))
        try check(sqlite3_blob_read(blob, &bytes, Int32(count), Int32(offset)))
        return bytes
    }

    package func close() { sqlite3_blob_close(blob.take()) }

    private func check(_ result: Int32) throws(StorageError) {
        guard result != SQLITE_OK else { return }
        defer { close() }
        throw connection.makeError(result, sql: "table \(table)")
    }
}
