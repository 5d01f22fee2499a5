import Auth
import EtcdProto
import FoundationEssentials
import MVCC
import StorageFiles

/// Writes the MVCC store, with its history, leases, users and roles, as a snapshot that etcd's tools can read and
/// restore.
///
/// The snapshot has no alarms and no members; a restore creates the members. It has no storage version either, because
/// etcd rejects a version above its own.
package struct SnapshotWriter {
    private var file = BoltFileWriter()
    private var revision: Int64 = 0
    /// The position of the most recently added change within `revision`.
    private var subRevision: Int64 = 0
    private static let chunkBytes = 1 << 20

    /// Writes the buckets that precede `key`. The file has all buckets that etcd creates at its first start.
    package init(auth: V3AuthStore = V3AuthStore()) throws(StorageError) {
        file.endBucket("alarm")
        try AuthBuckets.write(auth, to: &file)
        file.endBucket("cluster")
    }

    /// Adds the next change. Changes must be added in the order in which they were made.
    ///
    /// - Returns: The bytes to append to the file now, usually none.
    package mutating func add(_ state: KeyValue, isDeletion: Bool) throws(StorageError) -> [UInt8] {
        subRevision = state.modified == revision ? subRevision + 1 : 0
        revision = state.modified
        var change = Mvccpb_KeyValue()
        change.key = Data(state.key)
        if !isDeletion {
            change.createRevision = state.created
            change.modRevision = state.modified
            change.version = state.version
            change.lease = state.lease
            change.value = Data(state.value)
        }
        file.put(Self.changeKey(revision, subRevision) + (isDeletion ? [UInt8(ascii: "t")] : []), try encode(change))
        return file.outputBytes > Self.chunkBytes ? file.takeOutput() : []
    }

    /// - Parameter compacted: The compaction revision, before which reads are rejected; 0 if the store was never
    ///   compacted.
    /// - Returns: The bytes to append to the file, and the bytes that then overwrite its start.
    package mutating func finish(leases: [(id: Int64, seconds: Int64)], compacted: Int64) throws(StorageError) -> (
        end: [UInt8], beginning: [UInt8]
    ) {
        file.endBucket("key")
        for (id, seconds) in leases.sorted(by: { UInt64(bitPattern: $0.id) < UInt64(bitPattern: $1.id) }) {
            var lease = Etcdfiles_Lease()
            lease.id = id
            lease.ttl = seconds
            file.put(id.bigEndianBytes, try encode(lease))
        }
        file.endBucket("lease")
        file.endBucket("members")
        file.endBucket("members_removed")
        for key in ["finishedCompactRev", "scheduledCompactRev"] where compacted > 0 {
            file.put(Array(key.utf8), Self.changeKey(compacted, 0))
        }
        file.endBucket("meta")
        return file.finish()
    }

    private static func changeKey(_ revision: Int64, _ subRevision: Int64) -> [UInt8] {
        revision.bigEndianBytes + [UInt8(ascii: "_")] + subRevision.bigEndianBytes
    }
}
