import History
import HistoryStore
import Raft
import RaftLog
import SQLite
import StateStore
import StateTransfer
import StorageFiles

/// Replaces the state database of a member that is not running, and keeps its term, its vote and the entries that it
/// acknowledged.
///
/// Any state at a committed entry will do, provided that the log has no gap after it: the member then applies the rest
/// as after a crash. See docs/architecture/history.md#healing.
package final class StateRepair {
    package enum Replacement: Equatable {
        /// The log is complete, so start-up can apply it to a new database.
        case emptyState
        /// The file at `replacementPath`, whose last entry the log has too. The log stays as it is.
        case stateWithinLog
        /// The snapshot at `replacementPath`, after which the log starts again.
        case stateBeyondLog(CopyManifest)
    }

    private let directory: DataDirectory
    private let marker: CorruptionMarker
    private let log: LogStore
    /// Whether the member may have applied entries to wrong rows, and so recorded wrong outcomes.
    private var isHistoryInDoubt = false

    /// Opens the log, and throws unless it is intact. The caller holds the directory's lock.
    package init(_ directory: DataDirectory) throws(StorageError) {
        self.directory = directory
        marker = CorruptionMarker(in: directory)
        log = try BallastFile.retryingIfDiskFull(in: directory) { () throws(StorageError) in try LogStore(directory.log)
        }
        try log.startMarkingEnd()
        try StateRepair.requireNoNewerSchema(directory.stateDatabase)
        // A state that is ahead of the log shows that the log has lost entries, and may be their only copy.
        if let state = try? StateReader(path: directory.stateDatabase, as: .reader).state(),
            state.applied.index >= log.compactionPoint.position.index
        {
            try LogContents(log.connection).requireCoverage(of: state, file: directory.stateDatabase)
        }
    }

    /// This program cannot judge the file of a newer one, so it must not replace it.
    private static func requireNoNewerSchema(_ path: String) throws(StorageError) {
        guard let connection = try? Connection(path, as: .reader) else { return }
        defer { connection.close() }
        do { try Migrator.requireKnown(connection, Schema.state) } catch {
            if case .newerFormat = error { throw error }
        }
    }

    package var identity: Identity { log.identity }
    /// Where to put a replacement. The directory is emptied at start-up.
    package var replacementPath: String { directory.transfer + "/replacement" }

    /// Checks the state database once more, and removes the marker if it is sound. The error that led here may have
    /// been a passing one, and this may be the last good copy.
    ///
    /// - Returns: False if the state is sound. A cancelled check returns true.
    package func confirmCorruption(isCancelled: @escaping () -> Bool) throws(StorageError) -> Bool {
        guard FileOperations.exists(directory.stateDatabase), !marker.hasFiles, try log.pendingInstallation() == nil
        else {
            return true
        }
        do throws(StorageError) {
            let state = try StateCheck.run(in: directory, isCancelled: isCancelled)
            guard state.applied.index >= log.compactionPoint.position.index else { return true }
        } catch {
            // SQLITE_NOMEM and SQLITE_CANTOPEN say nothing about the contents, unlike a failed read or a missing table.
            let isUndecided = ["(SQLite 7)", "(SQLite 7,", "(SQLite 14)", "(SQLite 14,"].contains {
                error.description.contains($0)
            }
            guard error.writeStall == nil, !isUndecided else { throw error }
            // No row of a page with a wrong checksum was ever used.
            isHistoryInDoubt = error.isCorruption && !error.description.contains("the checksum of page")
            return true
        }
        try marker.remove()
        return false
    }

    /// Removes the leftovers of an attempt.
    package func discardReplacement() throws(StorageError) {
        for suffix in FileOperations.databaseSuffixes { try FileOperations.remove(replacementPath + suffix) }
    }

    /// Checks that the verified snapshot at `replacementPath` fits the log.
    package func accept(_ manifest: CopyManifest) throws(StorageError) -> Replacement {
        let index = manifest.applied.index
        guard index >= log.compactionPoint.position.index else {
            throw .rejected("its state ends at entry \(index), before the start of this member's log")
        }
        let own = index <= log.tail.position.index ? try LogContents(log.connection).link(at: index) : nil
        if let own, own == manifest.link {
            // The later entries must stay, because they may have been acknowledged.
            try requireChain(after: own)
            return .stateWithinLog
        }
        // As in Raft, a log that lacks a committed entry has nothing after it that could be committed.
        guard index > log.committed, own?.position != manifest.applied else {
            throw .rejected("its entry \(index) differs from the one in this member's log")
        }
        return .stateBeyondLog(manifest)
    }

    /// Builds a replacement from this member's own log and history.
    package func rebuild(isCancelled: @escaping @Sendable () -> Bool) throws(StorageError) -> Replacement {
        // Only the history shows whether clients got answers from wrong rows, which applying the log again would undo.
        if log.compactionPoint == .origin, !isHistoryInDoubt || HistoryFile.all(in: directory.history).isEmpty {
            try requireChain(after: .origin)
            return .emptyState
        }
        let history = try HistoryDirectory(of: directory, cluster: identity.cluster)
        guard let recorded = (log.compactionPoint == .origin ? history.windows : history.restorable).last?.end.index
        else {
            throw .rejected("the log was compacted, and \(directory.history) has no base snapshot")
        }
        let contents = try LogContents(log.connection)
        let cancellation = CancellationToken()
        let progress = ProgressLog("healing from the history")
        var replay = HistoryReplay(history: history, log: contents) { stage, done, total in
            progress.report(stage, done, total)
            if isCancelled() { cancellation.cancel() }
        }
        replay.cancellation = cancellation
        // The server applies the later entries itself, so that the history has no gap.
        let state = try replay.run(upTo: max(recorded, log.compactionPoint.position.index.value), into: replacementPath)
            .state
        try contents.requireCoverage(of: state, file: directory.history)
        try requireChain(after: contents.link(at: state.applied.index))
        // The replay has reproduced every state that was recorded after a sound base snapshot.
        isHistoryInDoubt = false
        return .stateWithinLog
    }

    /// Sets the corrupt files aside and puts the replacement in their place. The process must end after an error.
    ///
    /// The marker keeps the member from starting until the last step, and all steps can be repeated with another
    /// replacement.
    package func install(_ replacement: Replacement, reason: String) throws(StorageError) {
        try marker.create(reason: reason)
        Failpoint.hit("heal.obtained")
        if replacement != .emptyState { try SnapshotInstall.stage(replacementPath, in: directory) }
        try marker.setAside(withHistory: isHistoryInDoubt)
        try MarkerFile.lostPages.remove(in: directory)
        if case .stateBeyondLog(let manifest) = replacement {
            precondition(
                manifest.applied.index > log.committed,
                "repair: the discarded log has no committed entry after the snapshot")
            try log.beginInstall(at: manifest.link, stateHash: manifest.stateHash)
        }
        if replacement != .emptyState { try SnapshotInstall.swap(in: directory) }
        if try log.pendingInstallation() != nil { try log.finishInstall() }
        try marker.retire()
        Failpoint.hit("heal.finished")
    }

    package func close() { log.closeWithoutWriting() }

    private func requireChain(after link: ChainLink) throws(StorageError) {
        try LogContents(log.connection).visit(from: link) { _, _ in true }
    }
}

extension StorageError {
    /// Whether this is corruption in the state database of `directory`, or in its WAL.
    package func isCorruption(inStateOf directory: DataDirectory) -> Bool {
        guard case .corrupted(let file, _, _) = self else { return false }
        return file == directory.stateDatabase || file == directory.stateDatabase + "-wal"
    }
}
