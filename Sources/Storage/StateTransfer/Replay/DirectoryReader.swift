import Glibc
import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles

/// A data directory opened read-only. A server may be running on it.
///
/// Each database is read from its own snapshot. The state database is opened first, so its applied position lies within
/// the log unless a server compacted five thousand entries in between.
package final class DirectoryReader {
    package let directory: DataDirectory
    package let log: LogContents
    /// The last entry. The checksum chain of the final entries has been verified.
    package let tail: ChainLink
    /// The last entry that is known to be committed. No later entry may be applied.
    package private(set) var committed: Index
    /// The stored state; an empty one if `tree.db` is missing and the log was never compacted.
    package let stateReader: StateReader
    /// False when `tree.db` is missing.
    package let hasStateDatabase: Bool
    package let maxV2Events: Int

    /// - Parameter allowsShortLog: Accepts a log that ends before its end marker or the state database. The caller must
    ///   report that.
    package convenience init(_ directory: DataDirectory, allowsShortLog: Bool = false) throws(StorageError) {
        let connection =
            FileOperations.kind(directory.stateDatabase) == nil
            ? nil : try directory.openReadOnly(directory.stateDatabase, Schema.state)
        let endMarker = allowsShortLog ? nil : try directory.logEndMarker()
        try DirectoryReader.inspectWAL(directory)
        try self.init(
            directory, stateConnection: connection, logConnection: directory.openReadOnly(directory.log, Schema.log),
            allowsShortLog: allowsShortLog)
        if let endMarker { try LogEndMarker.require(endMarker, isReachedBy: log) }
    }

    /// `stateConnection` is nil if the state database is missing or must not be used.
    package init(
        _ directory: DataDirectory, stateConnection: Connection?, logConnection: Connection,
        allowsShortLog: Bool = false
    ) throws(StorageError) {
        self.directory = directory
        log = try LogContents(logConnection)
        tail = try log.verifiedTail(rows: LogStore.quickCheckRows)
        try log.requireHardState(consistentWith: tail)
        if let plan = try log.pendingInstallation() {
            throw .rejected(
                "\(directory.path): a snapshot at entry \(plan.position.index) was being installed when the server crashed; "
                    + "start the server once to finish the installation")
        }
        hasStateDatabase = stateConnection != nil
        if let stateConnection {
            stateReader = try StateReader(stateConnection)
        } else {
            guard log.compactionPoint == .origin else {
                throw .corrupted(
                    file: directory.stateDatabase, location: "the file",
                    reason: "it is missing, and the log is compacted up to entry \(log.compactionPoint.position.index)")
            }
            let empty = try StateWriter(":memory:", maxV2Events: StateReader.defaultMaxV2Events)
            stateReader = try empty.reader()
        }
        let stored = try StoredState(stateReader)
        maxV2Events = stored.maxV2Events
        // The log cannot confirm a state that is ahead of it, so that must at least be of this member's cluster.
        let member = log.identity.member
        let isOwn = stored.configuration.voters.contains(member) || stored.configuration.learners.contains(member)
        if !(allowsShortLog && isOwn && stored.state.applied.index > tail.position.index) {
            try Verification.compare(
                applied: stored.state.applied, compactionPoint: log.compactionPoint.position, tail: tail.position,
                file: directory.stateDatabase, log: log)
        }
        committed = try log.knownCommitIndex(stored: stored)
        assert(
            stored.state.applied.index <= committed || stored.state.applied.index > tail.position.index,
            "replay: an applied entry that the log has is committed")
    }

    /// Takes a proof from outside the two databases that the log is committed up to `index`.
    package func advanceCommitIndex(to index: Index) { committed = max(committed, min(index, tail.position.index)) }

    /// Must precede opening the log.
    private static func inspectWAL(_ directory: DataDirectory) throws(StorageError) {
        let wal = directory.log + "-wal"
        // While a server writes, the end of the WAL changes, and the shared WAL index determines what is committed.
        guard directory.lockHolder == .unlocked, FileOperations.kind(wal) != nil else { return }
        try FileOperations.requireFile(wal, followLinks: false)
        _ = try LogFiles.frames(inWALOf: directory.log)
    }

    package var uncommittedTail: UncommittedTail? { UncommittedTail(committed: committed, last: tail.position.index) }

    /// The stored state, with the entries that are known to be committed applied in memory.
    package func currentState(_ progress: ProgressReport? = nil) throws(StorageError) -> StateMachine {
        let stateMachine = try StateMachine(reader: stateReader, maxV2Events: maxV2Events)
        try LogReplay.run(log, stateMachine, upTo: committed, progress: progress)
        return stateMachine
    }

    /// The time of the newest entry, in nanoseconds since 1970 UTC; nil if no entry in the log has one.
    package func newestTime() throws(StorageError) -> Int64? { try log.time(at: tail.position.index) }

    /// The number of entries in the log.
    package var entryCount: UInt64 {
        tail.position.index.value - min(log.compactionPoint.position.index.value, tail.position.index.value)
    }

    /// The number of the latest migration in each file.
    package func schemas() throws(StorageError) -> (log: Int, tree: Int) {
        (try Migrator.version(of: log.connection), try Migrator.version(of: stateReader.connection))
    }
}

extension DirectoryReader {
    /// Opens only the log, regardless of the condition of the state database.
    ///
    /// - Parameters:
    ///   - allowsShortLog: Ignores the end marker. The caller must report what that shows.
    ///   - onReadError: If set, an error from inspecting the WAL is reported there instead.
    package static func logOnly(
        _ directory: DataDirectory, allowsShortLog: Bool = false, onReadError: ((StorageError) -> Void)? = nil
    ) throws(StorageError) -> LogContents {
        let endMarker = allowsShortLog ? nil : try directory.logEndMarker()
        do { try inspectWAL(directory) } catch {
            guard case .failed = error, let onReadError else { throw error }
            onReadError(error)
        }
        let log = try LogContents(directory.openReadOnly(directory.log, Schema.log))
        try log.requireHardState(consistentWith: log.verifiedTail(rows: LogStore.quickCheckRows))
        if let endMarker { try LogEndMarker.require(endMarker, isReachedBy: log) }
        return log
    }

    /// Reads only the position and configuration of the state database, without opening the log.
    package static func storedState(_ directory: DataDirectory) throws(StorageError) -> StoredState {
        try StoredState(StateReader(directory.openReadOnly(directory.stateDatabase, Schema.state)))
    }
}

extension LogContents {
    /// The time of the last entry up to `index` that has one; nil if the log has no such entry.
    package func time(at index: Index) throws(StorageError) -> Int64? {
        try connection.integer(
            "SELECT time FROM log WHERE \"index\" <= \(index.value) AND time <> 0 ORDER BY \"index\" DESC LIMIT 1")
    }

    /// Throws unless the log has every entry after `state`.
    package func requireCoverage(of state: StateMetadata, file: String) throws(StorageError) {
        try Verification.compare(
            applied: state.applied, compactionPoint: compactionPoint.position, tail: verifiedTail(rows: 1).position,
            file: file,
            log: self)
    }
}

extension DataDirectory {
    /// The profile for opening a file of this directory read-only.
    ///
    /// Reading a WAL requires its `-shm` file. Where that cannot be created, a database without a WAL can still be
    /// read.
    func readingProfile(_ file: String) -> ConnectionProfile {
        guard access(FileOperations.directoryOf(file), W_OK) != 0 else { return .reader }
        return (FileOperations.size(file + "-wal") ?? 0) == 0 ? .immutable : .reader
    }

    /// Rejects a directory of an unknown format without writing to it, so that the program that wrote it can still open
    /// it.
    package func requireSupportedFormat() throws(StorageError) {
        try Schema.requireKnownNumber(of: log, Schema.log)
        try Schema.requireKnownNumber(of: stateDatabase, Schema.state)
    }

    /// Opens a file read-only, starts a read transaction, and verifies the schema.
    package func openReadOnly(_ file: String, _ catalogue: [Migration]) throws(StorageError) -> Connection {
        if let problem = SQLiteLibrary.problem { throw .rejected(problem) }
        if file == log {
            guard !FileOperations.exists(WALDirectory(path: logDirectory).incomingLog) else {
                throw .rejected(
                    "\(file) was being moved when the server crashed; start the server once to finish the move")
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
            let parent = FileOperations.directoryOf(file)
            guard case .sqlite(let result) = error, result.code == ResultCode.cannotOpen, access(parent, W_OK) != 0
            else { throw error }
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
