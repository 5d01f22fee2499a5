import Auth
import EtcdFormats
import Glibc
import StateStore
import StateTransfer
import StorageFiles

/// Exports the v3 keys, with their history, leases, users and roles, as an etcd snapshot that `etcdutl` can restore.
///
/// The keys, users and roles of the v2 API are not exported, because etcd snapshots never contain them.
package enum EtcdExport {
    package struct Report: Sendable {
        package let backup: CopyManifest
        package let revision: Int64
        package let summary: SnapshotSummary
        /// Warnings for the operator.
        package let notices: [String]
        /// Whether the snapshot may lack acknowledged writes; see `Backup.make`.
        package let isDoubtful: Bool
    }

    /// - Parameters:
    ///   - source: A backup or a data directory. A server may be running on the directory.
    ///   - path: The snapshot to create, which must not exist.
    ///   - mayDropAuth: Accepts a snapshot without authentication from a source that had it.
    package static func run(
        _ source: String, to path: String, mayDropAuth: Bool = false, progress: ProgressReport? = nil
    ) throws(StorageError)
        -> Report
    {
        guard !EtcdImport.isEtcdData(source) else {
            throw .rejected("\(source) is already an etcd snapshot or data directory")
        }
        let staged = try StagedFile(for: path)
        defer { withExtendedLifetime(staged) {} }
        let backup: String
        let made: Backup.Outcome
        if FileOperations.isDirectory(source) {
            backup = staged.directory + "/backup.db"
            made = try Backup.make(of: source, to: backup, progress: progress)
        } else {
            progress?("verifying the backup", 0, nil)
            made = (try Backup.inspect(of: source), Doubt(reason: nil))
            backup = source
        }
        let revisions = try BackupRevisions(backup: backup)
        let access: AuthStores = try MissingUsers.accept(revisions.access, mayDropAuth: mayDropAuth)
        guard mayDropAuth || access.v3.isEnabled || !access.v2.isEnabled else {
            throw .rejected(
                "only v2 authentication is on, which etcd's snapshots cannot hold, so a cluster restored from one is open to "
                    + "everyone. Turn v3 authentication on first, or accept that with --without-auth")
        }
        try write(revisions, auth: access.v3, to: staged.path, progress)
        let summary = try SnapshotSummary(staged.path)
        try staged.publish()
        let notices: [String] =
            try made.doubt.notices + Self.notices(revisions) + ExcludedPrefixes.notices(forFile: backup)
        return Report(
            backup: made.manifest, revision: revisions.latestRevision, summary: summary, notices: notices,
            isDoubtful: made.doubt.isDoubtful)
    }

    /// Converts a verified backup into a snapshot without the trailing digest, for a server that is about to send it.
    ///
    /// - Parameter descriptor: An empty file.
    /// - Returns: Warnings for the operator.
    package static func convert(backup: String, to descriptor: Int32, isCancelled: () -> Bool) throws(StorageError)
        -> [String]
    {
        let revisions = try BackupRevisions(backup: backup)
        try writeDatabase(revisions, auth: revisions.access.v3, to: descriptor, named: "the snapshot") {
            () throws(StorageError) in
            if isCancelled() { throw .failed("the snapshot was cancelled") }
        }
        return notices(revisions)
    }

    /// Returns what works differently in an etcd that is restored from the snapshot.
    private static func notices(_ revisions: BackupRevisions) -> [String] {
        var notices: [String] = []
        if revisions.hasV2Keys {
            notices.append(
                "the v2 keys are not included, because etcd's snapshots cannot hold them; use `etcliteutl backup` for those"
            )
        }
        if revisions.access.v2.isEnabled {
            notices.append(
                "the v2 users and roles are not included, because etcd's snapshots cannot hold them"
                    + (revisions.access.v3.isEnabled
                        ? "" : ", so a cluster restored from it has no authentication at all")
                    + "; set up authentication again before clients can reach the restored cluster")
        }
        return notices
    }

    private static func write(
        _ revisions: BackupRevisions, auth: V3AuthStore, to path: String, _ progress: ProgressReport?
    )
        throws(StorageError)
    {
        let descriptor = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .failed("cannot create \(path): \(FileOperations.errorText(errno))") }
        defer { close(descriptor) }
        var count: UInt64 = 0
        try writeDatabase(revisions, auth: auth, to: descriptor, named: path) {
            count += 1
            progress?("writing revisions", count, nil)
        }
        progress?("hashing and verifying the snapshot", 0, nil)
        let digest = try SnapshotDigest.make(for: path)
        try seek(descriptor, to: SEEK_END, named: path)
        try FileOperations.writeAll(digest[...], to: descriptor, name: path)
        try FileOperations.synchronize(path)
    }

    private static func writeDatabase(
        _ revisions: BackupRevisions, auth: V3AuthStore, to descriptor: Int32, named name: String,
        beforeChange: () throws(StorageError) -> Void
    ) throws(StorageError) {
        func append(_ bytes: [UInt8]) throws(StorageError) {
            try FileOperations.writeAll(bytes[...], to: descriptor, name: name)
        }
        var snapshot = try SnapshotWriter(auth: auth)
        try revisions.forEachChange { (state, isDeletion) throws(StorageError) in
            try beforeChange()
            try append(snapshot.add(state, isDeletion: isDeletion))
        }
        let (end, beginning) = try snapshot.finish(leases: revisions.leases, compacted: revisions.compacted)
        try append(end)
        try seek(descriptor, to: SEEK_SET, named: name)
        try append(beginning)
    }

    private static func seek(_ descriptor: Int32, to whence: Int32, named name: String) throws(StorageError) {
        guard lseek(descriptor, 0, whence) >= 0 else {
            throw .failed("cannot write \(name): \(FileOperations.errorText(errno))")
        }
    }
}
