import Codec
import StorageFiles

/// The values that `etcdctl snapshot status` prints for an etcd snapshot.
package struct SnapshotSummary: Equatable, Sendable {
    /// The CRC-32C of all bucket names, keys and values. It does not depend on the page layout.
    package let hash: UInt32
    /// The revision of the latest change.
    package let revision: Int64
    /// The number of pairs in all buckets, including changes, members and leases.
    private let pairs: Int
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

    /// The total that the release of etcd which wrote the file prints: the live keys since 3.6, and before that all pairs.
    package func totalKeys(in path: String) throws(StorageError) -> Int {
        guard try BoltFile(path).value(of: "storageVersion", in: "meta") != nil else { return pairs }
        var changes: MVCCDatabase.KeyIterator = try MVCCDatabase(path).keys()
        var keys: Set<[UInt8]> = []
        while let change = try changes.next() {
            if change.version == 0 { keys.remove(change.key) } else { keys.insert(change.key) }
        }
        return keys.count
    }
}
