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

    /// Applies the log up to the commit index and compacts it there.
    ///
    /// Later entries, the term and the vote are copied unchanged, because only the cluster can decide whether those
    /// entries commit. The copy must pass `StateCheck`, and have the state that the log gives in the source.
    package static func run(
        _ path: String, into new: String, progress: ProgressReport? = nil
    ) throws(StorageError) -> Report {
        let directory = try ReadOnlyOpen.directory(path)
        try ReadOnlyOpen.requireStopped(directory)
        let files = DirectorySource(directory)
        let source = try files.reader.get()
        try files.freshness.requireCompleteLog()
        let logBytes = try source.log.connection.pageCount() * source.log.connection.pageBytes()
        let built = try DirectoryBuilder(new, from: directory).build(
            { (target: DataDirectory) throws(StorageError) in
                try source.log.requireConfirmed(upTo: source.committed, in: directory)
                // The log may replace a corrupt value, or compare it, and the check of the copy would notice neither.
                let stored = try source.stateReader.state()
                if stored.applied.index < source.committed {
                    try ProgressLog("checking \(directory.stateDatabase)").countingReads(
                        of: source.stateReader.connection, stage: "the source"
                    ) { () throws(StorageError) in
                        try StateSummary(source.stateReader).require(stored, file: directory.stateDatabase)
                    }
                }
                let expected = try source.currentState(progress).state
                if source.hasStateDatabase { try StateCopy.make(of: directory, to: target.stateDatabase) }
                let state = try BackupFile.reportingErrors(directory.stateDatabase, inPlaceOf: target.stateDatabase) {
                    () throws(StorageError) in
                    let state = try StateCopy.catchUp(
                        target.stateDatabase, with: source.log, upTo: source.committed, maxV2Events: source.maxV2Events,
                        progress: progress)
                    try StateCopy.checkAndRemoveLeftovers(target.stateDatabase)
                    return state
                }
                Failpoint.hit("compact.tree-made")
                try ReadOnlyOpen.requireStopped(directory)
                guard state == expected else {
                    throw .corrupted(
                        file: target.stateDatabase, location: "table state, state_hash",
                        reason: "found \(state.hash.hex) in the copy, but \(expected.hash.hex) in the source")
                }
                try LogCopy.make(
                    of: source.log, after: source.log.link(at: source.committed), upTo: source.tail.position.index,
                    to: target.log, origin: source.log.identity.origin, progress: progress)
                progress?("syncing \(new)", 0, nil)
                try LogCopy.shrink(target.log)
                try HistoryDirectory(of: directory, cluster: source.log.identity.cluster).copy(to: target.history)
                try MarkerFile.carryOver(from: directory, to: target)
                try directory.copyForgottenEntry(to: target)
                return state
            }, beforeRename: { Failpoint.hit("compact.before-rename") })
        return Report(
            directory: new, state: built, compactedEntries: source.entryCount - (source.uncommittedTail?.count ?? 0),
            uncommittedTail: source.uncommittedTail, notices: files.freshness.sourceNotices,
            bytesBefore: totalSize(directory.path), bytesAfter: totalSize(new), logBytesBefore: logBytes,
            logBytesAfter: FileOperations.size(DataDirectory(path: new).log) ?? 0)
    }

    private static func totalSize(_ path: String) -> Int {
        let directory = DataDirectory(path: path)
        return [directory.log, directory.log + "-wal", directory.stateDatabase, directory.stateDatabase + "-wal"]
            .reduce(0) {
                $0 + (FileOperations.size($1) ?? 0)
            }
    }
}
