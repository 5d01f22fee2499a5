import Codec
import EtcdProto
import StorageFiles

/// The hash that etcd's HashKV reports for a database: the CRC-32C of the stored changes up to a revision.
package struct StoredChangesHash {
    private let file: BoltFile
    package let latestRevision: Int64
    /// The compaction revision; 0 if the store was never compacted.
    package let compacted: Int64

    package init(_ path: String) throws(StorageError) {
        let keys = try MVCCDatabase(path).keys()
        file = try BoltFile(path)
        latestRevision = max(keys.revision, 1)
        compacted = keys.compacted
    }

    package func value(at revision: Int64) throws(StorageError) -> UInt32 {
        var latest: [[UInt8]: [UInt8]] = [:]
        try visitChanges(upTo: revision) { (change, _, isDeletion) throws(StorageError) in
            let pair: Mvccpb_KeyValue = try decode(change.value, of: file.path)
            latest[Array(pair.key)] = isDeletion ? nil : Array(change.key)
        }
        let live = Set(latest.values)
        var crc = CRC32C()
        crc.update(Array("key".utf8))
        try visitChanges(upTo: revision) { change, main, isDeletion in
            // Of the compacted changes, etcd counts those that are still current, or all of them if no key is.
            guard main > compacted || live.isEmpty || live.contains(Array(change.key)) else { return }
            guard main != compacted || !isDeletion else { return }
            crc.update(Array(change.key))
            crc.update(Array(change.value))
        }
        return crc.value
    }

    private func visitChanges(
        upTo revision: Int64, _ body: (BoltFile.Pair, _ main: Int64, _ isDeletion: Bool) throws(StorageError) -> Void
    ) throws(StorageError) {
        var pairs = try file.pairs(in: "key")
        while let pair = try pairs.next(), let main: Int64 = pair.key.bigEndian(at: 0), main <= revision {
            try body(pair, main, pair.key.count > 17)
        }
    }
}
