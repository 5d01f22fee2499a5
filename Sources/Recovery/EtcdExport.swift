import EtcdFiles
import Glibc
import Storage

/// The way back to etcd: the keys of the v3 API with their history and leases, as a snapshot that `etcdctl` looks at and restores.
///
/// Nodes of the v2 API stay here, since no snapshot of etcd has them; so do users and roles, whose passwords etcd hashes in another way.
package enum EtcdExport {
    package struct Report: Sendable {
        package let backup: BackupManifest
        package let revision: Int64
        package let summary: SnapshotSummary
        /// The entries of a directory's log that the snapshot lacks.
        package let leftOut: UncommittedTail?
    }

    /// - Parameters:
    ///   - source: a backup, or a data directory, on which a server may be running.
    ///   - path: a file that is not there yet.
    package static func run(_ source: String, to path: String, progress: ProgressReport? = nil) throws(RecoveryError) -> Report {
        guard FileOperations.kind(path) == nil else { throw .refused("\(path) exists; choose another name") }
        guard !EtcdImport.isFor(source) else { throw .refused("\(source) is of an etcd already") }
        return try PrivateFolder.with(beside: path) { (folder) throws(RecoveryError) in
            let (backup, manifest): (String, BackupManifest)
            var leftOut: UncommittedTail?
            if FileOperations.isDirectory(source) {
                backup = folder + "/backup.db"
                manifest = try Backup.make(of: source, to: backup, progress: progress, leftOut: { leftOut = $0 })
            } else {
                (backup, manifest) = (source, try Backup.look(at: source).manifest)
            }
            let made = folder + "/snapshot.db"
            let (revision, summary) = try recovering { () throws(StorageError) in
                let revisions = try KeptRevisions(backup: backup)
                try write(revisions, to: made)
                let summary = try reading { () throws(EtcdFilesError) in try SnapshotSummary(made) }
                try FileOperations.renameIfFree(made, to: path)
                return (revisions.newest, summary)
            }
            return Report(backup: manifest, revision: revision, summary: summary, leftOut: leftOut)
        }
    }

    private static func write(_ revisions: KeptRevisions, to path: String) throws(StorageError) {
        let descriptor = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .failed("cannot make \(path): \(FileOperations.systemText(errno))") }
        defer { close(descriptor) }
        func append(_ bytes: [UInt8]) throws(StorageError) { try FileOperations.writeAll(bytes[...], to: descriptor, name: path) }
        func go(to end: Int32) throws(StorageError) {
            guard lseek(descriptor, 0, end) >= 0 else { throw .failed("cannot write \(path): \(FileOperations.systemText(errno))") }
        }
        var snapshot = SnapshotWriter()
        try revisions.changes { (state, isDeletion) throws(StorageError) in
            try append(reading { () throws(EtcdFilesError) in try snapshot.add(state, isDeletion: isDeletion) })
        }
        let (end, beginning) = try reading { () throws(EtcdFilesError) in
            try snapshot.finish(leases: revisions.leases, compacted: revisions.compacted)
        }
        try append(end)
        try go(to: SEEK_SET)
        try append(beginning)
        let digest = try reading { () throws(EtcdFilesError) in try SnapshotDigest.make(for: path) }
        try go(to: SEEK_END)
        try append(digest)
        try FileOperations.synchronize(path)
    }
}
