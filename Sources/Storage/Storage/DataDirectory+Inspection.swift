import Glibc
import SQLite

extension DataDirectory {
    /// The holder of a data directory's lock.
    package enum LockHolder: Equatable, Sendable {
        case unlocked
        /// A running server; the pid is nil if it cannot be read.
        case process(Int?)
        /// The system does not report locks.
        case unknown
    }

    /// Reads `/proc/locks` instead of trying the lock, which could make a server fail that is starting at that moment.
    package var lockHolder: LockHolder {
        let path = member + "/lock"
        var status = stat()
        guard stat(path, &status) == 0 else { return FileOperations.isAbsent(path) ? .unlocked : .unknown }
        guard let list = FileOperations.readSystemFile("/proc/locks") else {
            // Without /proc, that risk is smaller than taking a running member for a stopped one.
            let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
            guard descriptor >= 0 else { return .unknown }
            defer { close(descriptor) }
            return flock(descriptor, LOCK_SH | LOCK_NB) == 0 ? .unlocked : errno == EWOULDBLOCK ? .process(nil) : .unknown
        }
        // `3: FLOCK  ADVISORY  WRITE 4409 fe:00:16220347 0 EOF`. The device is ignored, because overlay file systems report a
        // different one.
        let isHeld = list.split(separator: "\n").contains { line in
            let fields = line.split(separator: " ")
            return fields.contains("FLOCK") && fields.contains { $0.hasSuffix(":\(status.st_ino)") }
        }
        guard isHeld else { return .unlocked }
        return .process(FileOperations.readSystemFile(path).flatMap { Int($0.prefix { $0.isNumber }) })
    }

    /// Whether a server may be running. For commands that need it stopped, and may therefore try the lock: `/proc/locks` can be
    /// unreadable, and omits the locks of other containers and hosts.
    package var mayBeInUse: Bool {
        let descriptor = open(lockFile, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { return lockHolder != .unlocked }
        defer { close(descriptor) }
        guard flock(descriptor, LOCK_SH | LOCK_NB) == 0 else { return errno == EWOULDBLOCK || lockHolder != .unlocked }
        flock(descriptor, LOCK_UN)
        return false
    }

    /// The profile for opening a file of this directory read-only.
    ///
    /// Reading a WAL requires its `-shm` file. Where that cannot be created, a database without a WAL can still be read.
    func readingProfile(_ file: String) -> ConnectionProfile {
        guard access(FileOperations.directoryOf(file), W_OK) != 0 else { return .reader }
        return (FileOperations.size(file + "-wal") ?? 0) == 0 ? .immutable : .reader
    }

    /// Refuses the directory of a pre-release build without writing to it, so that that build can still open it.
    ///
    /// Reading a WAL would change its `-shm` file, so only the main files are read. Whatever is wrong with them otherwise is reported
    /// when they are opened.
    package func requireSupportedFormat() throws(StorageError) {
        let number = PrereleaseBackup.schema(of: log) ?? PrereleaseBackup.schema(of: stateDatabase)
        if let number, PrereleaseBackup.schemas.contains(number) { throw PrereleaseBackup.refusal(of: path) }
    }

    /// Opens a file read-only, starts a read transaction, and verifies the schema.
    func openReadOnly(_ file: String, _ catalogue: [Migration]) throws(StorageError) -> Connection {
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
            guard error.code == 14, access(parent, W_OK) != 0 else { throw StorageError(error) }
            throw .rejected(
                "\(file) has a WAL, but \(parent) is not writable; copy the directory to a writable location and inspect the copy"
            )
        }
        try Schema.require(connection, catalogue)
        if file == stateDatabase, lockHolder == .unlocked,
            CheckpointMarker(of: file).inspect(connection, wal: WALFile.committedEnd(wal)) == .mayBeMixed
        {
            let reader = try StateReader(connection)
            try StateSummary(reader).require(reader.state(), file: file)
        }
        return connection
    }
}
