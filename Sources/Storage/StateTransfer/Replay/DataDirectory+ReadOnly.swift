import Glibc
import RaftLog
import SQLite
import StateStore
import StorageFiles

extension DataDirectory {
    /// The profile for opening a file of this directory read-only.
    ///
    /// Reading a WAL requires its `-shm` file. Where that cannot be created, a database without a WAL can still be read.
    func readingProfile(_ file: String) -> ConnectionProfile {
        guard access(FileOperations.directoryOf(file), W_OK) != 0 else { return .reader }
        return (FileOperations.size(file + "-wal") ?? 0) == 0 ? .immutable : .reader
    }

    /// Rejects a directory of an unknown format without writing to it, so that the program that wrote it can still open it.
    package func requireSupportedFormat() throws(StorageError) {
        try Schema.requireKnownNumber(of: log, Schema.log)
        try Schema.requireKnownNumber(of: stateDatabase, Schema.state)
    }

    /// Opens a file read-only, starts a read transaction, and verifies the schema.
    package func openReadOnly(_ file: String, _ catalogue: [Migration]) throws(StorageError) -> Connection {
        if let problem = SQLiteLibrary.problem { throw .rejected(problem) }
        if file == log {
            guard !FileOperations.exists(WALDirectory(path: logDirectory).incomingLog) else {
                throw .rejected("\(file) was being moved when the server crashed; start the server once to finish the move")
            }
            try requireOwnLog()
        }
        try FileOperations.requireFile(file, followLinks: false)
        let wal = file + "-wal"
        if FileOperations.kind(wal) != nil { try FileOperations.requireFile(wal, followLinks: false) }
        let connection: Connection
        do {
            connection = try Connection(file, as: readingProfile(file))
            try connection.execute("BEGIN")
            // The first read establishes the snapshot.
            _ = try connection.integer("SELECT count(*) FROM sqlite_schema")
        } catch {
            // SQLITE_CANTOPEN
            let parent = FileOperations.directoryOf(file)
            guard case .sqlite(let result) = error, result.code == 14, access(parent, W_OK) != 0 else { throw error }
            throw .rejected(
                "\(file) has a WAL, but \(parent) is not writable; copy the directory to a writable location and inspect the copy"
            )
        }
        try Schema.require(connection, catalogue)
        if file == log, let contents = try? LogContents(connection) { try contents.requireSupportedFormat() }
        if file == stateDatabase, lockHolder == .unlocked,
            CheckpointMarker(of: file).inspect(connection, wal: WALFile.committedEnd(wal)) == .mayBeMixed
        {
            let reader = try StateReader(connection)
            try StateSummary(reader).require(reader.state(), file: file)
        }
        return connection
    }
}
