import Codec
import MVCC
import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles
import V2Store

/// Makes backups offline, and verifies and restores them. A running member makes its own with `PreparedCopy`.
package enum BackupFile {
    /// Makes a backup offline: the stored state, plus the entries that are known to be committed.
    package static func make(
        of reader: DirectoryReader, to path: String, progress: ProgressReport?
    ) throws(StorageError) -> CopyManifest {
        try write(to: path, identity: reader.log.identity) { (partial: String) throws(StorageError) in
            progress?("copying the state database", 0, nil)
            defer { progress?("verifying the backup", 0, nil) }
            if reader.hasStateDatabase { try StateCopy.make(of: reader.directory, to: partial) }
            _ = try StateCopy.catchUp(
                partial, with: reader.log, upTo: reader.committed, maxV2Events: reader.maxV2Events, progress: progress)
        }
    }

    /// Makes a backup from the state database alone, for when the log is unreadable. It may lack the latest changes.
    package static func make(ofStateIn directory: DataDirectory, to path: String, progress: ProgressReport?) throws(StorageError)
        -> CopyManifest
    {
        guard !FileOperations.exists(directory.stateDatabase + ".incoming") else {
            throw .rejected(
                "\(directory.stateDatabase) was being replaced when the server crashed and is out of date; start the server once to finish the replacement"
            )
        }
        // The identity never changes, so it can be read without the WAL.
        let identity = try? { () throws(StorageError) in
            try directory.requireOwnLog()
            return try LogContents(try Connection(directory.log, as: .immutable)).identity
        }()
        return try write(to: path, identity: identity ?? Identity(member: .none, cluster: ClusterID(0), origin: "unknown")) {
            (partial: String) throws(StorageError) in
            progress?("copying the state database", 0, nil)
            defer { progress?("verifying the backup", 0, nil) }
            try StateCopy.make(of: directory, to: partial)
            _ = try StateCopy.catchUp(
                partial, with: nil, upTo: 0, maxV2Events: StateReader.defaultMaxV2Events, progress: progress)
        }
    }

    /// Makes a backup from data imported from another store.
    package static func make(to path: String, identity: Identity, _ fill: (StateImport) throws(StorageError) -> Void)
        throws(StorageError) -> CopyManifest
    {
        try write(to: path, identity: identity) { (partial: String) throws(StorageError) in try fill(StateImport(partial)) }
    }

    /// Makes a backup of the state database that `makeCopy` builds, as one file without a WAL, at the path it is given.
    package static func write(
        to path: String, identity: Identity, _ makeCopy: (String) throws(StorageError) -> Void
    ) throws(StorageError) -> CopyManifest {
        guard FileOperations.kind(path) == nil else { throw .rejected("\(path) exists; choose another name") }
        let partial = path + ".partial"
        try FileOperations.remove(partial)
        do {
            try makeCopy(partial)
            Failpoint.hit("backup.copied")
            let file = try Connection(partial, as: .scratch)
            try ManifestDatabase.writeManifest(file, identity)
            file.close()
            return try verifyAndRename(partial, as: path)
        } catch {
            for suffix in ["", "-wal", "-shm"] { try? FileOperations.remove(partial + suffix) }
            throw error
        }
    }

    /// Verifies a finished file and renames it to `path`.
    ///
    /// - Parameters:
    ///   - isReplacing: Whether to replace an existing file.
    ///   - stateHash: The expected state hash; nil accepts the one in the manifest.
    package static func verifyAndRename(
        _ partial: String, as path: String, isReplacing: Bool = false, stateHash: String? = nil
    ) throws(StorageError) -> CopyManifest {
        let manifest = try verify(partial)
        guard stateHash == nil || stateHash == manifest.stateHash else {
            throw .corrupted(file: path, location: "backup.state_hash", reason: "the server announced \(stateHash ?? "")")
        }
        try FileOperations.synchronize(partial)
        Failpoint.hit("backup.before-rename")
        if isReplacing {
            try FileOperations.rename(partial, to: path)
        } else {
            try FileOperations.renameWithoutReplacing(partial, to: path)
        }
        return manifest
    }

    /// Reads the manifest and verifies the file against it: SQLite's structure, the schema and the state hash.
    package static func verify(_ path: String, _ cancellation: CancellationToken = CancellationToken()) throws(StorageError)
        -> CopyManifest
    {
        let connection = try open(path, cancellation)
        defer { connection.close() }
        return try ManifestDatabase.verify(StateReader(connection))
    }

    /// Reads the manifest, the `state` row and the timeline number, without verifying the keys.
    package static func readMetadata(_ path: String) throws(StorageError) -> (CopyManifest, StateMetadata, timeline: UInt32) {
        let connection = try open(path, CancellationToken())
        defer { connection.close() }
        let reader = try StateReader(connection)
        return (try ManifestDatabase.readManifest(reader), try reader.state(), try reader.timeline())
    }

    private static func open(_ path: String, _ cancellation: CancellationToken) throws(StorageError)
        -> Connection
    {
        try FileOperations.requireFile(path, followLinks: true)
        guard let connection = try ManifestDatabase.open(path, cancellation) else {
            try Schema.requireKnownNumber(of: path, Schema.state)
            throw .rejected("\(path) is not an etclite backup: it has no table backup with the expected definition")
        }
        return connection
    }
}
