import Codec
import StorageFiles

/// The values that `etcdctl snapshot status` prints for an etcd snapshot.
package struct SnapshotSummary: Equatable, Sendable {
    /// The CRC-32C of all bucket names, keys and values. It does not depend on the page layout.
    package let hash: UInt32
    /// The revision of the latest change.
    package let revision: Int64
    /// The number of pairs in all buckets, including changes, members and leases.
    package let pairs: Int
    package let bytes: Int

    package init(_ path: String) throws(StorageError) {
        let file = try BoltFile(path)
        var crc = CRC32C()
        var revision = Int64(0)
        var count = 0
        for bucket in try file.buckets() {
            crc.update(Array(bucket.utf8))
            var pairs = try file.pairs(in: bucket)
            while let pair = try pairs.next() {
                crc.update(Array(pair.key))
                crc.update(Array(pair.value))
                count += 1
                if bucket == "key" { revision = pair.key.bigEndian(at: 0) ?? revision }
            }
        }
        hash = crc.value
        self.revision = revision
        self.pairs = count
        bytes = file.bytesInUse
    }

    /// Returns true if the file is in bbolt format.
    package static func isEtcdSnapshot(_ path: String) -> Bool { BoltFile.isBoltFile(path) }
}
