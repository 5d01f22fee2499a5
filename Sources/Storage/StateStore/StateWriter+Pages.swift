import SQLite
import StorageFiles

/// Measures the pages that a flush writes, and makes room for them in the page cache.
extension StateWriter {
    /// Sizes the page cache for transactions that dirty pages of this size.
    package func sizeCache(forDirtyBytes bytes: Int, hasLargeDeletion: Bool = false) throws(StorageError) {
        let pragma =
            hasLargeDeletion ? ConnectionProfile.streamingCachePragma : ConnectionProfile.stateCachePragma(dirtyBytes: bytes)
        try mapErrors { () throws(SQLiteError) in try connection.execute(pragma) }
    }

    /// Returns the size of the pages that `body` writes to the WAL.
    package func measureWrittenBytes(_ body: () throws(StorageError) -> Void) throws(StorageError) -> Int {
        _ = connection.takePagesWritten()
        try body()
        return connection.takePagesWritten() * 4096
    }
}
