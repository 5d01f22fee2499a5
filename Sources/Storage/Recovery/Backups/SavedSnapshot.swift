import Codec
import EtcdFormats
import MVCC
import StateStore
import StateTransfer
import StorageFiles

/// The file that one of etcdutl's commands names: an etclite backup, or a database in etcd's format.
package struct SavedSnapshot {
    /// The output of `snapshot status`.
    package struct Status: Sendable {
        package let hash: UInt32
        package let revision: Int64
        package let keys: Int
        package let bytes: Int
        /// The number of v2 keys and directories, which `keys` leaves out, as etcd does.
        package var nodes = 0
    }

    /// The output of `hashkv`.
    package struct Hash: Equatable, Sendable {
        package let hash: UInt32
        package let revision: Int64
        /// -1 if the store was never compacted, as in etcd.
        package let compacted: Int64
    }

    package let path: String
    /// Keeps the backup that stands for a data directory.
    private let scratch: ScratchDirectory?

    /// Scripts name a member's own database as `DIR/member/snap/db`. For an etclite data directory, that means a backup
    /// of it.
    ///
    /// - Parameter scratchParent: Where to put that backup; nil uses `TMPDIR`.
    package init(_ path: String, scratchParent: String? = nil) throws(StorageError) {
        let suffix = "member/snap/db"
        let directory = DataDirectory(path: path.dropLast(suffix.count) + ".")
        guard path.hasSuffix(suffix), directory.isInitialised, !directory.holdsEtcdFiles else {
            self.path = path
            scratch = nil
            return
        }
        let scratch = try ScratchDirectory(prefix: scratchParent.map { $0 + "/etclite" })
        self.path = scratch.path + "/backup.db"
        self.scratch = scratch
        let doubt: Doubt = try Backup.make(of: directory.path, to: self.path, as: .intermediate).doubt
        notices = doubt.notices
        isDoubtful = doubt.isDoubtful
    }

    /// Warnings for the operator.
    package private(set) var notices: [String] = []
    /// Whether the backup of a data directory may lack acknowledged writes.
    package private(set) var isDoubtful: Bool = false

    /// For the commands that, like etcd's, read a file of etcd without checking its digest.
    ///
    /// - Returns: A warning if it has none.
    /// - Throws: If the digest is wrong.
    package func checkDigest() throws(StorageError) -> [String] {
        guard BoltFile.isBoltFile(path) else { return [] }
        guard SnapshotDigest.isPresent(in: path) else {
            return ["\(path) has no digest, so it is not checked. If it is member/snap/db, it may lack the last writes"]
        }
        try SnapshotDigest.verify(path)
        return []
    }

    package func status() throws(StorageError) -> Status {
        defer { withExtendedLifetime(scratch) {} }
        guard BoltFile.isBoltFile(path) else {
            let manifest = try Backup.inspect(of: path)
            return Status(
                hash: UInt32(manifest.stateHash.prefix(8), radix: 16) ?? 0, revision: manifest.revision,
                keys: manifest.keys,
                bytes: FileOperations.size(path) ?? 0, nodes: manifest.nodes)
        }
        let found = try SnapshotSummary(path)
        return Status(
            hash: found.hash, revision: found.revision, keys: try found.totalKeys(in: path), bytes: found.bytes
        )
    }

    /// Returns the hash that the HashKV call of the file's own kind of server would.
    ///
    /// - Parameter revision: 0 for the latest.
    package func hash(revision: Int64) throws(StorageError) -> Hash {
        defer { withExtendedLifetime(scratch) {} }
        if BoltFile.isBoltFile(path) {
            let history = try StoredChangesHash(path)
            return try hash(revision, latest: history.latestRevision, compacted: history.compacted) {
                revision throws(StorageError) in
                try history.value(at: revision)
            }
        }
        guard !FileOperations.isDirectory(path) else {
            throw .rejected("\(path) is a directory; name a snapshot, or \(path)/member/snap/db")
        }
        _ = try Backup.inspect(of: path)
        let store = try BackupRevisions(backup: path)
        return try hash(revision, latest: store.latestRevision, compacted: store.compacted) {
            revision throws(StorageError) in
            var sum = KeyValueHash(revision: revision)
            try store.forEachKey(at: revision) { sum.add($0) }
            return sum.value
        }
    }

    private func hash(_ wanted: Int64, latest: Int64, compacted: Int64, _ value: (Int64) throws(StorageError) -> UInt32)
        throws(StorageError) -> Hash
    {
        let revision = wanted > 0 ? wanted : latest
        guard revision <= latest else {
            throw .rejected("mvcc: required revision is a future revision; the latest is \(latest)")
        }
        guard revision >= compacted else {
            throw .rejected("mvcc: required revision has been compacted; the earliest is \(compacted)")
        }
        return Hash(hash: try value(revision), revision: revision, compacted: compacted == 0 ? -1 : compacted)
    }
}
