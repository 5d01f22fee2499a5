import HistoryStore
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// Offline compaction: copies a data directory with the same identity, state and history, but without the applied log
/// entries.
package enum Compaction {
    package struct Report: Sendable {
        package let directory: String
        package let state: StateMetadata
        /// The number of log entries that the source has and the new directory does not.
        package let compactedEntries: UInt64
        /// Entries that the new log retains without applying them.
        package let uncommittedTail: UncommittedTail?
        /// Warnings for the operator.
        package let notices: [String]
        /// The sizes of both databases and their WALs.
        package let bytesBefore: Int
        package let bytesAfter: Int
        /// The sizes of the log alone, without the space that its WAL reserves for later writes.
        package let logBytesBefore: Int
        package let logBytesAfter: Int
    }

    /// Drops the entries that both the state database and the history have. The server applies and records the others.
    ///
    /// Later entries, the term and the vote are copied unchanged, because only the cluster can decide whether those
    /// entries commit. The copy must pass `StateCheck`.
    package static func run(
        _ path: String, into new: String, progress: ProgressReport? = nil
    ) throws(StorageError) -> Report {
        let directory = try ReadOnlyOpen.directory(path)
        try ReadOnlyOpen.requireStopped(directory)
        let files = DirectorySource(directory)
        let source = try files.reader.get()
        try files.freshness.requireCompleteLog()
        let logBytes = try source.log.connection.pageCount() * source.log.connection.pageBytes()
        let stored = try source.stateReader.state()
        let history = try HistoryDirectory(of: directory, cluster: source.log.identity.cluster)
        let recorded = history.windows.last.map { Index($0.end.index) } ?? stored.applied.index
        let point = max(source.log.compactionPoint.position.index, min(stored.applied.index, recorded))
        let current = try DirectoryBuilder(new, from: directory).build(
            { (target: DataDirectory) throws(StorageError) in
                try source.log.requireConfirmed(upTo: source.committed, in: directory)
                if source.hasStateDatabase { try StateCopy.make(of: directory, to: target.stateDatabase) }
                let state = try BackupFile.reportingErrors(directory.stateDatabase, inPlaceOf: target.stateDatabase) {
                    () throws(StorageError) in
                    let state = try StateCopy.catchUp(
                        target.stateDatabase, with: nil, upTo: 0, maxV2Events: source.maxV2Events, progress: progress)
                    try StateCopy.checkAndRemoveLeftovers(target.stateDatabase)
                    return state
                }
                Failpoint.hit("compact.tree-made")
                try ReadOnlyOpen.requireStopped(directory)
                guard state == stored else {
                    throw .corrupted(
                        file: target.stateDatabase, location: "table state, state_hash",
                        reason: "found \(state.hash.hex) in the copy, but \(stored.hash.hex) in the source")
                }
                try LogCopy.make(
                    of: source.log, after: source.log.link(at: point), upTo: source.tail.position.index,
                    committed: source.committed, to: target.log, origin: source.log.identity.origin, progress: progress)
                progress?("syncing \(new)", 0, nil)
                try LogCopy.shrink(target.log)
                try history.copy(to: target.history)
                try MarkerFile.carryOver(from: directory, to: target)
                try directory.copyForgottenEntry(to: target)
                return try source.currentState(progress).state
            }, beforeRename: { Failpoint.hit("compact.before-rename") })
        return Report(
            directory: new, state: current,
            compactedEntries: point.value - source.log.compactionPoint.position.index.value,
            uncommittedTail: source.uncommittedTail, notices: files.freshness.sourceNotices,
            bytesBefore: totalSize(directory.path), bytesAfter: totalSize(new), logBytesBefore: logBytes,
            logBytesAfter: FileOperations.size(DataDirectory(path: new).log) ?? 0)
    }

    private static func totalSize(_ path: String) -> Int {
        DataDirectory(path: path).databasesAndWALs.compactMap(FileOperations.size).reduce(0, +)
    }
}
