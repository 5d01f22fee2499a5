import SQLite
import StateStore
import StorageFiles

extension HistoryWriter {
    /// Closes a segment that is no longer written: rolls back an unfinished transaction, indexes the keys, and gives the file its
    /// final name. It can be repeated after a crash.
    ///
    /// - Returns: The new name; nil if the segment was empty and has been removed.
    package static func close(_ file: HistoryFile, in directory: String) throws(StorageError) -> HistoryFile? {
        let path = directory + "/" + file.name
        let connection = try Connection(path, as: .segmentWriter)
        defer { connection.close() }
        guard let segment = try Segment(connection, file) else {
            connection.close()
            for suffix in ["", "-journal"] { try FileOperations.remove(path + suffix) }
            return nil
        }
        if !segment.hasKeyIndex { try addKeyIndex(connection) }
        connection.close()
        Failpoint.hit("history.before-rename")
        let closed = HistoryFile(.segment(first: file.start + 1, last: segment.header.end.index), member: file.member)
        try FileOperations.remove(path + "-journal")
        try FileOperations.rename(path, to: directory + "/" + closed.name)
        return closed
    }

    /// The index only makes queries faster. If a sqlite3 shell holds a lock or the disk is full, the segment goes without it, so
    /// that archiving continues.
    private static func addKeyIndex(_ connection: Connection) throws(StorageError) {
        do {
            try connection.execute("BEGIN EXCLUSIVE; \(SegmentWriter.keyIndexSQL)")
            Failpoint.hit("history.before-index-commit")
            try connection.execute("COMMIT")
        } catch {
            connection.rollBack()
            switch error {
            // The journal is removed next. A read fails unless it has been rolled back.
            case .locked, .diskFull: try connection.execute("SELECT 1 FROM segment")
            default: throw error
            }
        }
    }
}
