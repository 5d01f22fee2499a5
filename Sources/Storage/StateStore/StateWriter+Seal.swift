import SQLite
import StorageFiles

extension StateWriter {
    /// Seals a new, restored or received file, so that other programs can read and checkpoint it but not write to it.
    ///
    /// The WAL is emptied first, because its pages have no checksums. If a reader or a full disk prevents that, the file stays
    /// usable as it is, and the next truncation of the WAL seals it.
    static func seal(_ connection: Connection) throws(StorageError) {
        guard connection.needsSeal, FileOperations.hasSpaceToCheckpoint(at: connection.path) else { return }
        do throws(StorageError) {
            _ = try CheckpointMarker(of: connection.path).checkpoint(connection, .truncate, applied: nil)
            guard FileOperations.size(connection.path + "-wal") == 0 else { return }
            try mapErrors { () throws(SQLiteError) in try connection.seal() }
        } catch .diskFull {} catch { throw error }
    }
}
