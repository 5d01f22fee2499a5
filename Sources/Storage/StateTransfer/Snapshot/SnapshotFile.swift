import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles

/// A Raft snapshot: a backup whose manifest has the log's checksum, for a peer that needs compacted entries or is
/// healing.
package enum SnapshotFile {
    /// Reads from `log` the chain checksum at the position of the state in `file`.
    ///
    /// `ReplicaMachine` defers compaction while a snapshot is in flight. If the entry is gone nevertheless, this throws
    /// `rejected`.
    static func logChecksum(for file: Connection, in log: String) throws(StorageError) -> UInt32 {
        Failpoint.hit("snapshot.copied")
        let applied = try StateReader(file).state().applied
        let reader = try LogReader(log)
        defer { reader.close() }
        guard let link = try reader.link(at: applied.index) else {
            throw .rejected(
                "the log was compacted past entry \(applied.index) while the state database was being copied; the snapshot is discarded"
            )
        }
        guard link.position == applied else {
            throw .corrupted(
                file: "a snapshot of tree.db", location: "table state, applied_term",
                reason: "entry \(applied.index) has term \(link.position.term) in the log but term \(applied.term) here"
            )
        }
        return link.checksum
    }

    /// Checks that a received, untrusted file belongs to this cluster and can be installed: the schema, the manifest,
    /// the counters and, whatever its size, `StateCheck`.
    package static func verify(
        _ path: String, cluster: ClusterID, cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) -> CopyManifest {
        try FileOperations.requireFile(path, followLinks: false)
        guard let connection = try ManifestDatabase.open(path, cancellation) else {
            throw .corrupted(
                file: path, location: "the schema", reason: "it has no table backup with the expected definition")
        }
        defer { connection.close() }
        let reader = try StateReader(connection)
        let manifest = try ManifestDatabase.readManifest(reader)
        guard manifest.cluster == cluster else {
            throw .rejected("\(path) is a snapshot of cluster \(manifest.cluster), not of \(cluster)")
        }
        // Half the integer range leaves enough headroom for indexes and terms.
        guard manifest.logChecksum != nil,
            max(manifest.applied.index.value, manifest.applied.term.value) <= UInt64(Int64.max / 2)
        else {
            throw .corrupted(
                file: path, location: "table backup", reason: "no log can continue from its position and checksum")
        }
        _ = try ManifestDatabase.verify(reader, threads: .two)
        let state = try reader.state()
        _ = try reader.access()
        // Once installed, such a counter would stop the member at every start.
        let counters = [
            Int64(clamping: state.keysIndex), state.revisions.current, state.revisions.compacted,
            state.revisions.change,
        ]
        guard counters.allSatisfy({ (0...maxCounter).contains($0) }) else {
            throw .corrupted(file: path, location: "table state", reason: "the v2 index or a revision is out of range")
        }
        return manifest
    }

    /// Above any value that a restore may set, and far from overflowing.
    private static let maxCounter = Int64.max / 4 * 3
}
