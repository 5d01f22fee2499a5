import Glibc
import HistoryStore
import Raft
import RaftLog
import StateTransfer
import StorageFiles

/// Creates and verifies backups. A backup is a single file that the `sqlite3` shell can open.
package enum Backup {
    /// Copies the committed state of a data directory to a new file. A server may be running on the directory.
    ///
    /// - Parameter onOmittedTail: Called when the log has entries that the backup does not include.
    /// - Parameter warn: Called with each reason why the backup may lack acknowledged writes.
    package static func make(
        of path: String, to file: String, progress: ProgressReport? = nil, onOmittedTail: (UncommittedTail) -> Void = { _ in },
        warn: (String) -> Void = { _ in }
    ) throws(StorageError) -> CopyManifest {
        let directory = try ReadOnlyOpen.directory(path)
        try requireNotDiverged(directory)
        let source = DirectorySource(directory)
        let reader = try source.reader.get()
        let manifest =
            source.freshness.unconfirmedTail == nil
            ? try BackupFile.make(of: reader, to: file, progress: progress)
            : try BackupFile.make(ofStateIn: reader.directory, to: file, progress: progress)
        if let tail = source.freshness.uncommittedTail(after: manifest.applied.index) { onOmittedTail(tail) }
        source.freshness.notices(after: manifest.applied.index).forEach(warn)
        Freshness.notices(forMember: manifest.member, of: manifest.configuration).forEach(warn)
        return manifest
    }

    /// Creates a backup from `tree.db` alone, for a directory whose log is unreadable. The latest changes may be missing; the
    /// manifest records the applied index.
    package static func make(ofStateIn path: String, to file: String, progress: ProgressReport? = nil) throws(StorageError)
        -> CopyManifest
    {
        let directory = try ReadOnlyOpen.directory(path)
        try requireNotDiverged(directory)
        if directory.lockHolder != .unlocked { DirectorySource(directory).requestFlush() }
        return try BackupFile.make(ofStateIn: directory, to: file, progress: progress)
    }

    /// Verifies a backup against its manifest.
    package static func inspect(of file: String) throws(StorageError) -> CopyManifest {
        try ReadOnlyOpen.validateBackupFile(file)
        return try BackupFile.verify(file)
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
    /// For a copy that applies the entries up to `index`.
    func requireConfirmed(upTo index: Index, in directory: DataDirectory) throws(StorageError) {
        guard MarkerFile.recording.exists(in: directory), try min(index, last()) > confirmed else { return }
        throw .rejected(
            "\(directory.path) has unconfirmed changes after index \(confirmed); run the recorder until it is ready, or omit "
                + "them with etcliteutl backup or replay --to \(confirmed)")
    }
}

/// A backup streamed from a running server. It is written to `PATH.partial`, verified, and then renamed.
package final class IncomingBackup {
    /// The note for a backup that its member has marked as possibly stale.
    package static let staleNotice =
        "the member could not confirm with a quorum that it is up to date, so this backup may lack acknowledged writes; "
        + "keep the previous one, and back up a healthy member if there is one"

    private let path: String
    private let partial: String
    private let isReplacing: Bool
    private var descriptor: Int32

    /// - Parameter isReplacing: Allows `path` to exist. The old file stays until the new one is verified.
    package init(to path: String, isReplacing: Bool = false) throws(StorageError) {
        (self.path, self.isReplacing) = (path, isReplacing)
        partial = path + ".partial"
        guard isReplacing || FileOperations.kind(path) == nil else {
            throw .rejected("\(path) already exists; choose another name")
        }
        try FileOperations.remove(partial)
        descriptor = open(partial, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .failed("cannot create \(partial): \(FileOperations.errorText(errno))") }
    }

    deinit { abandon() }

    package func append(_ bytes: [UInt8]) throws(StorageError) {
        do { try FileOperations.writeAll(bytes[...], to: descriptor, name: partial) } catch {
            throw .failed("\(error); the backup needs about as much space as tree.db, so free some or choose another disk")
        }
    }

    /// Verifies the file and renames it to its final name.
    ///
    /// - Parameter stateHash: The state hash that the server announced, if any.
    package func finish(stateHash: String? = nil) throws(StorageError) -> CopyManifest {
        close(descriptor)
        descriptor = -1
        do {
            return try BackupFile.verifyAndRename(partial, as: path, isReplacing: isReplacing, stateHash: stateHash)
        } catch {
            try? FileOperations.remove(partial)
            throw error
        }
    }

    /// Removes the partial file. Does nothing after `finish`.
    package func abandon() {
        guard descriptor >= 0 else { return }
        close(descriptor)
        descriptor = -1
        try? FileOperations.remove(partial)
    }
}
