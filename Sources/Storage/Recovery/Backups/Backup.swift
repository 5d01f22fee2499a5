import Codec
import HistoryStore
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// Creates and verifies backups. A backup is a single file that the `sqlite3` shell can open.
package enum Backup {
    /// A doubtful file is kept, but the command must fail.
    package typealias Outcome = (manifest: CopyManifest, doubt: Doubt)

    /// The note for a backup of a member without a quorum.
    package static let staleNotice: String =
        "the member could not confirm with a quorum that it is up to date; back up a healthy member if there is one"

    /// The error with which a command ends after it has saved a doubtful backup.
    package static func doubt(about path: String) -> StorageError {
        .rejected("\(path) is saved and can be used, but may lack acknowledged writes; keep any previous backup")
    }

    /// Copies the committed state of a data directory to a new file. A server may be running on the directory.
    package static func make(
        of path: String, to file: String, as purpose: BackupFile.Purpose = .kept, progress: ProgressReport? = nil
    ) throws(StorageError) -> Outcome {
        let directory = try ReadOnlyOpen.directory(path)
        try requireNotDiverged(directory)
        let source = DirectorySource(awaitingLeaderOf: directory)
        let reader = try source.reader.get()
        let beforeEnding: Index? = try indexBeforeEndedLeases(reader)
        let manifest =
            source.freshness.unconfirmedTail == nil
            ? try BackupFile.make(of: reader, upTo: beforeEnding, to: file, as: purpose, progress: progress)
            : try BackupFile.make(ofStateIn: reader.directory, to: file, as: purpose, progress: progress)
        let covered: Index = beforeEnding == nil ? manifest.applied.index : reader.committed
        let doubt = try Doubt(aboutCopyOf: source, upTo: covered, with: manifest.configuration)
        return (manifest, doubt)
    }

    /// Creates a backup from `tree.db` alone, for a directory whose log is unreadable. The latest changes may be
    /// missing; the manifest records the applied index.
    package static func make(
        ofStateIn path: String, to file: String, progress: ProgressReport? = nil
    ) throws(StorageError) -> Outcome {
        let directory = try ReadOnlyOpen.directory(path)
        try requireNotDiverged(directory)
        let running = directory.lockHolder == .unlocked ? nil : DirectorySource(awaitingLeaderOf: directory)
        running?.requestFlush()
        let manifest = try BackupFile.make(ofStateIn: directory, to: file, progress: progress)
        if running?.lacksQuorum == true { return (manifest, Doubt(reason: staleNotice)) }
        let mayLag: Bool = running == nil && manifest.configuration.hasVoters(besides: manifest.member)
        return (manifest, Doubt(reason: mayLag ? Doubt.stoppedMemberNotice : nil))
    }

    /// Verifies a backup against its manifest.
    package static func inspect(of file: String) throws(StorageError) -> CopyManifest {
        try ReadOnlyOpen.validateBackupFile(file)
        return try BackupFile.verify(file)
    }

    /// Nil unless the directory is restored and has never run, so that its log has only the entries that end the
    /// `ShortLivedKeys`. A backup cannot carry the wait for their holders. It keeps the keys instead, and its own restore
    /// ends them and waits.
    private static func indexBeforeEndedLeases(_ reader: DirectoryReader) throws(StorageError) -> Index? {
        guard try reader.directory.holdSeconds() > 0 else { return nil }
        // A member of 1.4 runs without removing the wait. Its writes are in a later term.
        let applied: LogPosition = try reader.stateReader.state().applied
        guard try reader.stateReader.timeline() == Timeline.unassigned, reader.log.compactionPoint.position == applied,
            reader.tail.position.term == applied.term
        else { return nil }
        return applied.index
    }

    /// A backup does not carry the divergence marker, so a restore would serve the wrong state as healthy.
    private static func requireNotDiverged(_ directory: DataDirectory) throws(StorageError) {
        guard MarkerFile.diverged.exists(in: directory) else { return }
        throw .rejected(
            "the state in \(directory.path) differs from the majority's; back up another member, "
                + "or remove \(MarkerFile.diverged.path(in: directory)) to accept this state")
    }
}

extension LogContents {
    /// The empty entry of a new leader is all that an orderly shutdown may leave uncommitted.
    func hasWrites(in tail: UncommittedTail) throws(StorageError) -> Bool {
        var isFound: Bool = false
        try visit(from: link(at: tail.first.previous)) { (entry: LogEntry, _: UInt32) in
            isFound = entry.payload.kind != EntryKind.empty.rawValue
            return !isFound
        }
        return isFound
    }

    /// For a copy that applies the entries up to `index`.
    func requireConfirmed(upTo index: Index, in directory: DataDirectory) throws(StorageError) {
        guard MarkerFile.recording.exists(in: directory), try min(index, last()) > confirmed else { return }
        throw .rejected(
            "\(directory.path) has unconfirmed changes after index \(confirmed); run the recorder until it is ready, or omit "
                + "them with etcliteutl backup or replay --to \(confirmed)")
    }
}

/// A backup streamed from a running server. It gets its name only once it is verified, and leaves no file otherwise.
package final class IncomingBackup {
    private let file: StagedFile
    private let purpose: BackupFile.Purpose

    /// - Parameter isReplacing: Allows `path` to exist. The old file stays until the new one is verified.
    package init(to path: String, isReplacing: Bool = false, as purpose: BackupFile.Purpose = .kept)
        throws(StorageError)
    {
        self.purpose = purpose
        file = try StagedFile(for: path, isReplacing: isReplacing)
        try file.create()
    }

    package func append(_ bytes: UnsafeRawBufferPointer) throws(StorageError) {
        do { try file.append(bytes) } catch {
            throw .failed(
                "\(error); the backup needs about as much space as tree.db, so free some or choose another disk")
        }
    }

    /// Verifies the file and gives it its name.
    ///
    /// - Parameters:
    ///   - trailerBytes: The number of appended bytes, at the end, that do not belong to the backup.
    ///   - stateHash: The state hash that the server announced, if any.
    package func finish(dropping trailerBytes: Int = 0, stateHash: String? = nil) throws(StorageError) -> CopyManifest {
        try file.endAppending(dropping: trailerBytes)
        return try BackupFile.publish(file, as: purpose, stateHash: stateHash)
    }
}
