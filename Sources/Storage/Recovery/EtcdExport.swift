import EtcdFormats
import Glibc
import Storage

/// Exports the v3 keys, with their history and leases, as an etcd snapshot that `etcdctl` can inspect and restore.
///
/// v2 nodes are not exported, because etcd snapshots never contain them. Users and roles are not exported either, because etcd
/// uses a different password hash.
package enum EtcdExport {
    package struct Report: Sendable {
        package let backup: BackupManifest
        package let revision: Int64
        package let summary: SnapshotSummary
        /// The entries of a data directory's log that the snapshot omits.
        package let omittedTail: UncommittedTail?
    }

    /// - Parameters:
    ///   - source: A backup or a data directory. A server may be running on the directory.
    ///   - path: The snapshot to create, which must not exist.
    package static func run(_ source: String, to path: String, progress: ProgressReport? = nil) throws(RecoveryError) -> Report {
        guard FileOperations.kind(path) == nil else { throw .rejected("\(path) already exists; choose another name") }
        guard !EtcdImport.isEtcdData(source) else { throw .rejected("\(source) is already an etcd snapshot or data directory") }
        return try PrivateDirectory.with(nextTo: path) { (workDirectory) throws(RecoveryError) in
            let (backup, manifest): (String, BackupManifest)
            var omittedTail: UncommittedTail?
            if FileOperations.isDirectory(source) {
                backup = workDirectory + "/backup.db"
                manifest = try Backup.make(of: source, to: backup, progress: progress, onOmittedTail: { omittedTail = $0 })
            } else {
                progress?("verifying the backup", 0, nil)
                (backup, manifest) = (source, try Backup.inspect(of: source).manifest)
            }
            let staged = workDirectory + "/snapshot.db"
            let (revision, summary) = try mappingStorageErrors { () throws(StorageError) in
                let revisions = try BackupRevisions(backup: backup)
                try write(revisions, to: staged, progress)
                let summary = try mappingFormatErrors { () throws(EtcdFormatError) in try SnapshotSummary(staged) }
                try FileOperations.renameWithoutReplacing(staged, to: path)
                return (revisions.latestRevision, summary)
            }
            return Report(backup: manifest, revision: revision, summary: summary, omittedTail: omittedTail)
        }
    }

    private static func write(_ revisions: BackupRevisions, to path: String, _ progress: ProgressReport?) throws(StorageError) {
        let descriptor = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .failed("cannot create \(path): \(FileOperations.errorText(errno))") }
        defer { close(descriptor) }
        func append(_ bytes: [UInt8]) throws(StorageError) { try FileOperations.writeAll(bytes[...], to: descriptor, name: path) }
        func seek(to whence: Int32) throws(StorageError) {
            guard lseek(descriptor, 0, whence) >= 0 else {
                throw .failed("cannot write \(path): \(FileOperations.errorText(errno))")
            }
        }
        var snapshot = SnapshotWriter()
        var count: UInt64 = 0
        try revisions.forEachChange { (state, isDeletion) throws(StorageError) in
            count += 1
            progress?("writing revisions", count, nil)
            try append(mappingFormatErrors { () throws(EtcdFormatError) in try snapshot.add(state, isDeletion: isDeletion) })
        }
        let (end, beginning) = try mappingFormatErrors { () throws(EtcdFormatError) in
            try snapshot.finish(leases: revisions.leases, compacted: revisions.compacted)
        }
        try append(end)
        try seek(to: SEEK_SET)
        try append(beginning)
        progress?("hashing and verifying the snapshot", 0, nil)
        let digest = try mappingFormatErrors { () throws(EtcdFormatError) in try SnapshotDigest.make(for: path) }
        try seek(to: SEEK_END)
        try append(digest)
        try FileOperations.synchronize(path)
    }
}
