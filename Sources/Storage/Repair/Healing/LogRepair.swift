import Codec
import Raft
import RaftLog
import SQLite
import StateStore
import StateTransfer
import StorageFiles

/// Compacts a log whose applied entries are corrupt, by copying the rest to a new file. SQLite cannot delete a row that
/// it cannot read.
///
/// The term, the vote and all entries that the state database lacks are kept, and must be intact. The old file is
/// complete until one rename replaces it, so a crash leaves nothing to resume.
package struct LogRepair {
    private let directory: DataDirectory

    package init(_ directory: DataDirectory) { self.directory = directory }

    /// Asks the next start for a repair, if `error` comes from corruption of the log. Returns whether it did.
    package func request(after error: StorageError) -> Bool {
        isConfirmedCorruption(error) && (try? MarkerFile.logCorrupt.create(in: directory)) != nil
    }

    /// Runs `open`, which opens the stores, and repairs the log if that is requested or necessary. The caller holds the
    /// directory's lock.
    package func repairing<Value>(_ open: () throws(StorageError) -> Value, maxV2Events: Int, warn: (String) -> Void)
        throws(StorageError) -> Value
    {
        func repair() -> Bool {
            do {
                let index = try rewrite(maxV2Events: maxV2Events)
                warn(
                    "\(directory.log) was corrupt; rewrote it without the applied entries up to index \(index). Check the disk"
                )
                return true
            } catch {
                warn("cannot repair the log: \(error)")
                return false
            }
        }
        if MarkerFile.logCorrupt.exists(in: directory) {
            _ = repair()
            try MarkerFile.logCorrupt.remove(in: directory)
        }
        do { return try open() } catch {
            guard isConfirmedCorruption(error), repair() else { throw error }
            return try open()
        }
    }

    /// A violated invariant is reported as corruption too, but a new file would only hide it.
    private func isConfirmedCorruption(_ error: StorageError) -> Bool {
        guard case .corrupted(directory.log, _, _) = error, let log = try? readLog() else { return false }
        defer { log.connection.close() }
        do throws(StorageError) {
            try log.visit(from: log.compactionPoint) { _, _ in true }
            try log.connection.checkIntegrity()
            return false
        } catch { return error.isCorruption }
    }

    private func readLog() throws(StorageError) -> LogContents {
        try LogContents(directory.openReadOnly(directory.log, Schema.log))
    }

    /// Returns the new compaction point.
    private func rewrite(maxV2Events: Int) throws(StorageError) -> Index {
        _ = try LogFiles.frames(inWALOf: directory.log)
        let log = try readLog()
        defer { log.connection.close() }
        try LogEndMarker.require(LogFiles.readEndMarker(of: directory.log), isReachedBy: log)
        guard try log.pendingInstallation() == nil, !CorruptionMarker(in: directory).isDiverged,
            FileOperations.size(directory.stateDatabase) ?? 0 > 0
        else { throw .rejected("\(directory.stateDatabase) cannot take the place of the corrupt entries") }
        let applied = try durableState(maxV2Events: maxV2Events)
        // The check includes the last applied entry, whose checksum becomes the start of the chain.
        var tail = try log.link(
            at: applied.index > log.compactionPoint.position.index ? applied.index.previous : applied.index)
        try log.visit(from: tail) { entry, checksum in
            tail = ChainLink(position: entry.position, checksum: checksum)
            return true
        }
        try log.requireHardState(consistentWith: tail)
        try Verification.compare(
            applied: applied, compactionPoint: log.compactionPoint.position, tail: tail.position,
            file: directory.stateDatabase,
            log: log)

        assert(
            log.compactionPoint.position.index <= applied.index && applied.index <= tail.position.index,
            "repair: the new log begins within the old one")
        let scratch = try ScratchDirectory(prefix: directory.logDirectory + "/repair")
        defer { withExtendedLifetime(scratch) {} }
        let copy = scratch.path + "/log.db"
        try LogCopy.make(
            of: log, after: log.link(at: applied.index), upTo: log.last(), to: copy, origin: log.identity.origin,
            progress: nil)
        log.connection.close()
        for path in [copy, directory.log] { try Self.removeWAL(of: path) }
        FileOperations.copyPermissions(from: directory.log, to: copy)
        Failpoint.hit("log-repair.before-rename")
        try FileOperations.rename(copy, to: directory.log)
        Failpoint.hit("log-repair.after-rename")
        return applied.index
    }

    /// Verifies and checkpoints the state database, which becomes the only copy of the applied entries. Returns its
    /// position.
    private func durableState(maxV2Events: Int) throws(StorageError) -> LogPosition {
        let state = try StateWriter(directory.stateDatabase, maxV2Events: maxV2Events)
        defer { state.closeWithoutWriting() }
        try StateCheck.run(in: directory)
        guard try state.checkpoint(.full, timeoutMilliseconds: 1000).isComplete else {
            throw Self.blocked(directory.stateDatabase)
        }
        return state.state.applied
    }

    /// Moves all commits into the database file. SQLite would apply a remaining WAL to the file that takes its name.
    private static func removeWAL(of path: String) throws(StorageError) {
        let result: Connection.Checkpoint
        do {
            let connection = try Connection(path, as: .durableWriter)
            defer { connection.close() }
            result = try connection.checkpoint(.truncate, timeoutMilliseconds: 1000)
        }
        guard result.isComplete else { throw blocked(path) }
        try FileOperations.synchronize(path)
        for suffix in ["-wal", "-shm"] { try FileOperations.remove(path + suffix) }
        try FileOperations.synchronize(FileOperations.directoryOf(path))
    }

    private static func blocked(_ path: String) -> StorageError {
        .rejected("another program is reading \(path); end it, and start this member again")
    }
}

/// One pass over the checksum chain of a log, in short slices. Entries that are appended after it began wait for the
/// next pass.
package struct LogScrub {
    private let path: String
    private var verified: Index = 0
    private var end: Index?

    package init(_ path: String) { self.path = path }

    /// Reads entries until `shouldContinue`, which gets the size of each, returns false.
    ///
    /// - Returns: Whether the pass is complete.
    package mutating func step(while shouldContinue: (Int) -> Bool) throws(StorageError) -> Bool {
        let connection = try Connection(path, as: .reader)
        defer { connection.close() }
        try connection.execute("BEGIN")
        let log = try LogContents(connection)
        // The log may have been compacted or truncated since the last slice.
        let last = min(end ?? Index(.max), try log.last())
        var position = max(verified, log.compactionPoint.position.index)
        if position < last {
            try log.visit(from: log.link(at: position)) { (entry: LogEntry, _: UInt32) in
                position = entry.index
                return shouldContinue(entry.payload.size) && position < last
            }
        }
        assert(position >= verified, "scrub: a pass never goes back")
        verified = position
        end = last
        return position >= last
    }
}
