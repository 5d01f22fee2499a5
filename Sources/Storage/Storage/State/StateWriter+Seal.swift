import SQLite

extension StateWriter {
    /// Verifies, without writing, an unsealed file whose WAL is gone after a crash.
    ///
    /// Earlier versions wrote their WAL without page checksums, so a `sqlite3` shell that checkpointed it has left pages that look
    /// corrupt. Only those versions accept such pages, and they cannot open the file once it is sealed.
    package static func requireSealable(_ path: String) throws(StorageError) {
        // A file that cannot be opened is reported by the caller's next step, which has not written to it either.
        guard let connection = try? Connection(path, as: .reader) else { return }
        defer { connection.close() }
        guard (try? connection.integer("PRAGMA user_version")) != nil, connection.needsSeal else { return }
        let problem: String
        do { problem = try connection.text("PRAGMA quick_check(1)") ?? "" } catch { problem = "\(error)" }
        guard problem != "ok" else { return }
        throw .corrupted(
            file: path, location: "its pages",
            reason:
                "\(problem). The file was not upgraded. If sqlite3 has opened it since the previous version crashed, start that "
                + "version once and stop it cleanly; otherwise \(StorageError.corruptionRemedy)")
    }

    /// Seals a new file, or one of an earlier version, so that other programs can read and checkpoint it but not write to it.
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
