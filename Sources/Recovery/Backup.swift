import Glibc
import Storage

/// Backups of a directory: one file that plain `sqlite3` opens.
package enum Backup {
    /// Copies the committed state of a directory to a new file. A server may be running there.
    ///
    /// - Parameter leftOut: called when the log has entries that the backup lacks.
    package static func make(
        of path: String, to file: String, progress: ProgressReport? = nil, leftOut: (UncommittedTail) -> Void = { _ in }
    ) throws(RecoveryError) -> BackupManifest {
        try requireNotDiverged(Looking.directory(path))
        let reader = try Looking.reader(path)
        let manifest = try recovering { () throws(StorageError) in try BackupFile.make(of: reader, to: file, progress: progress) }
        if let tail = UncommittedTail(committed: manifest.applied.index, last: reader.tail.position.index) { leftOut(tail) }
        return manifest
    }

    /// From `tree.db` alone, for a directory whose log cannot be read. The last changes may be missing: the manifest says up to where it goes.
    package static func make(ofTreeIn path: String, to file: String, progress: ProgressReport? = nil) throws(RecoveryError) -> BackupManifest {
        let directory = try Looking.directory(path)
        try requireNotDiverged(directory)
        return try recovering { () throws(StorageError) in try BackupFile.make(ofTreeIn: directory, to: file, progress: progress) }
    }

    /// What a backup says of itself, after proof that it holds that, and the newest revision in it.
    package static func look(at file: String) throws(RecoveryError) -> (manifest: BackupManifest, revision: Int64) {
        try Looking.file(file)
        return try recovering { () throws(StorageError) in try BackupFile.look(at: file) }
    }

    /// A backup does not carry the divergence marker, so a restore would serve the wrong state as healthy.
    private static func requireNotDiverged(_ directory: DataDirectory) throws(RecoveryError) {
        guard DivergenceMarker.exists(in: directory) else { return }
        throw .refused(
            "the state in \(directory.path) differs from the majority's; back up another member, "
                + "or remove \(DivergenceMarker.path(in: directory)) to accept this state")
    }
}

extension UncommittedTail {
    /// The note of a command whose result lacks these entries.
    package var leftOutNotice: String {
        "\(self): left out, although acknowledged writes may be among them. To include those, repeat this while the member "
            + "runs with a quorum, or after a start with --force-new-cluster if the cluster is lost"
    }
}

/// A backup that arrives in pieces from a running server: written beside its final name, verified, and then renamed.
package final class IncomingBackup {
    private let path: String
    private let partial: String
    private let isReplacing: Bool
    private var descriptor: Int32

    /// - Parameter isReplacing: a file of this name may be there; it stays until the new one is verified.
    package init(to path: String, isReplacing: Bool = false) throws(RecoveryError) {
        (self.path, self.isReplacing) = (path, isReplacing)
        partial = path + ".partial"
        guard isReplacing || FileOperations.kind(path) == nil else { throw .refused("\(path) exists; choose another name") }
        let partial = partial
        try recovering { () throws(StorageError) in try FileOperations.remove(partial) }
        descriptor = open(partial, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .cannotLook("cannot make \(partial): \(FileOperations.systemText(errno))") }
    }

    deinit { abandon() }

    package func append(_ bytes: [UInt8]) throws(RecoveryError) {
        try recovering { () throws(StorageError) in
            try FileOperations.writeAll(bytes[...], to: descriptor, name: partial)
        }
    }

    /// - Parameter stateHash: what the server said; nil when it did not.
    package func finish(stateHash: String? = nil) throws(RecoveryError) -> BackupManifest {
        close(descriptor)
        descriptor = -1
        do {
            return try BackupFile.accept(partial, as: path, isReplacing: isReplacing, stateHash: stateHash)
        } catch {
            try? FileOperations.remove(partial)
            throw RecoveryError(error)
        }
    }

    /// Leaves nothing behind, unless it is finished.
    package func abandon() {
        guard descriptor >= 0 else { return }
        close(descriptor)
        descriptor = -1
        try? FileOperations.remove(partial)
    }
}
