import SQLite
import StorageFiles
import V2Store

extension StateWriter {
    /// Opens a private file, creating it if needed, for writing without a journal or syncs. After an error or a crash
    /// the file is useless. End with `closeWithoutWriting`.
    ///
    /// - Parameter historyEvents: Nil keeps the file's setting.
    package static func building(_ path: String, historyEvents: Int?) throws(StorageError) -> StateWriter {
        let ordinary = try StateWriter(path, historyEvents: StateReader.defaultHistoryEvents)
        let stored = try ordinary.reader().historyEvents()
        try ordinary.closeAsFile()
        let connection = try mapErrors { () throws(SQLiteError) in try Connection(path, as: .builder) }
        return try StateWriter(connection, historyEvents: historyEvents ?? stored, defersCheckpoint: true)
    }

    /// A reader on the writer's connection, for single-threaded tools.
    package func reader() throws(StorageError) -> StateReader { try StateReader(connection) }

    /// Closes the database and leaves a single file without a WAL, which any SQLite can open anywhere.
    package func closeAsFile() throws(StorageError) {
        let path = connection.path
        try mapErrors { () throws(SQLiteError) in
            try connection.checkpoint(.truncate)
            guard try connection.text("PRAGMA journal_mode=DELETE") == "delete" else {
                throw SQLiteError(
                    extendedCode: 5, message: "a reader still has the file open", file: path, sql: "PRAGMA journal_mode")
            }
        }
        connection.close()
        try FileOperations.remove(path + "-wal")
        try FileOperations.remove(path + "-shm")
        try CheckpointMarker(of: path).remove()
    }
}

extension StateReader {
    /// The number of events to retain if the directory does not record one.
    package static let defaultHistoryEvents = 1000
    /// Larger stored values are clamped to this.
    private static let maxHistoryEvents: Int64 = 1_000_000_000

    /// The event history size of the server that wrote the database.
    package func historyEvents() throws(StorageError) -> Int {
        // A database that was never flushed to has no value yet.
        let row = try integers("SELECT history_events, applied_index FROM state", columns: 2)
        guard let retained = row.first, row.count == 2, row[1] > 0 else { return StateReader.defaultHistoryEvents }
        return Int(max(0, min(retained, StateReader.maxHistoryEvents)))
    }

    /// The count and the first and last index of the stored events.
    package func eventRange() throws(StorageError) -> (count: Int64, first: Int64, last: Int64) {
        let row = try integers("SELECT count(*), ifnull(min(\"index\"), 0), ifnull(max(\"index\"), 0) FROM events", columns: 3)
        return row.count == 3 ? (row[0], row[1], row[2]) : (0, 0, 0)
    }

    /// Describes a gap in the stored events or a mismatch with the v2 index; nil if there is none.
    ///
    /// Every change consumes one index and records one event, so the events are consecutive and end at the v2 index.
    package func findEventProblem(_ state: StateMetadata) throws(StorageError) -> String? {
        let range = try eventRange()
        guard range.count > 0 else { return nil }
        if range.first <= 0 || UInt64(range.last) != state.keysIndex {
            return "the events end at index \(range.last), but the v2 index is \(state.keysIndex)"
        }
        return range.last - range.first + 1 == range.count
            ? nil : "only \(range.count) events are stored for indexes \(range.first) to \(range.last)"
    }

    /// The number of nodes and of directories, counted by SQLite.
    package func counts() throws(StorageError) -> (nodes: UInt64, directories: UInt64) {
        let row = try integers("SELECT count(*), count(*) FILTER (WHERE dir <> 0) FROM nodes", columns: 2)
        return row.count == 2 ? (UInt64(max(row[0], 0)), UInt64(max(row[1], 0))) : (0, 0)
    }
}
