import Codec
import Raft
import SQLite
import V2Store

/// The metadata in a snapshot's `snapshot` table, plus the configuration found in the file.
package struct SnapshotManifest: Equatable, Sendable {
    package var cluster: MemberID
    /// The last applied entry and the log's chain checksum at that entry. The receiver's log continues from it, so an entry has
    /// the same checksum on all members.
    package var link: ChainLink
    package var schema: Int
    package var nodes: Int
    package var stateHash: String
    /// The configuration at `link`, read from the `members` table.
    package var configuration: Configuration
    /// The creation time in UTC.
    package var created: String

    package var position: LogPosition { link.position }
}

/// A Raft snapshot, for a peer that needs compacted entries: one SQLite file with the tables of the state database and a
/// `snapshot` table. It does not identify the member that made it.
package enum SnapshotFile {
    /// Makes a snapshot that is read from the state database while it is sent. Like `make`, it throws `rejected` if the log no
    /// longer has the entry at its position.
    package static func stream(
        _ frozen: FrozenState, log: String, cluster: MemberID, cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) -> (source: CopySource, manifest: SnapshotManifest) {
        try StateStream.open(frozen, cancellation) { (file) throws(StorageError) in
            try writeManifest(file, log: log, cluster: cluster)
        }
    }

    /// Copies a consistent view of a state database that cannot be frozen, while the server keeps writing both databases.
    ///
    /// The log must not be compacted past the copy's position meanwhile, because the chain checksum is read from there.
    /// `ReplicaMachine` defers compaction while a snapshot is in flight. If the entry is gone, this throws `rejected` and the
    /// caller must retry.
    ///
    /// - Parameters:
    ///   - path: The new file. Leftovers of an earlier attempt are replaced.
    ///   - lock: Held only during the copy.
    ///   - cancellation: Makes the call throw early.
    package static func make(
        stateDatabase: String, log: String, cluster: MemberID, to path: String, lock: StateFileLock = StateFileLock(),
        cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) -> SnapshotManifest {
        for suffix in suffixes { try FileOperations.remove(path + suffix) }
        do {
            try StateCopy.make(ofRunning: stateDatabase, to: path, lock: lock, cancellation: cancellation)
            let file = try mapErrors { () throws(SQLiteError) in try Connection(path, as: .scratch) }
            defer { file.close() }
            return try writeManifest(file, log: log, cluster: cluster)
        } catch {
            for suffix in suffixes { try? FileOperations.remove(path + suffix) }
            throw error
        }
    }

    static let suffixes = ["", "-wal", "-shm", "-journal"]

    private static let manifestSQL =
        """
        CREATE TABLE snapshot(
            only INTEGER PRIMARY KEY CHECK (only = 1), cluster_id TEXT NOT NULL, "index" INTEGER NOT NULL,
            term INTEGER NOT NULL, checksum INTEGER NOT NULL, schema INTEGER NOT NULL, nodes INTEGER NOT NULL,
            state_hash TEXT NOT NULL, created TEXT NOT NULL) STRICT
        """

    private static func writeManifest(_ file: Connection, log: String, cluster: MemberID) throws(StorageError) -> SnapshotManifest
    {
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
                reason: "entry \(applied.index) has term \(link.position.term) in the log but term \(applied.term) here")
        }
        try mapErrors { () throws(SQLiteError) in
            try file.execute(manifestSQL)
            let row = try file.prepare(
                """
                INSERT INTO snapshot SELECT 1, ?, applied_index, applied_term, ?,
                    (SELECT max(number) FROM schema_migrations), (SELECT count(*) FROM nodes), state_hash, datetime('now')
                FROM state
                """)
            try row.bind(1, text: cluster.description)
            try row.bind(2, Int64(link.checksum))
            try row.run()
        }
        return try readManifest(file)
    }

    /// Checks that a received, untrusted file belongs to this cluster and can be installed: the schema, the manifest, the
    /// counters and, whatever its size, `StateCheck`.
    ///
    /// - Parameter checkVersion: Returns the reason, if any, why the receiver cannot run at the given cluster version.
    package static func verify(
        _ path: String, cluster: MemberID, cancellation: CancellationToken = CancellationToken(),
        checkVersion: (String) -> String? = { _ in nil }
    ) throws(StorageError) -> SnapshotManifest {
        try FileOperations.requireFile(path, followLinks: false)
        guard
            let connection = try ManifestDatabase.open(path, manifest: "snapshot", createdBy: manifestSQL, cancellation)
        else {
            throw .corrupted(file: path, location: "the schema", reason: "it has no table snapshot with the expected definition")
        }
        defer { connection.close() }
        let manifest = try readManifest(connection)
        guard manifest.cluster == cluster else {
            throw .rejected("\(path) is a snapshot of cluster \(manifest.cluster), not of \(cluster)")
        }
        try ManifestDatabase.verify(connection) { [("snapshot.nodes", "\(manifest.nodes)", "\($0.summary.nodes)")] }
        let reader = try StateReader(connection)
        let state = try reader.state()
        _ = try reader.access()
        guard manifest.position == state.applied, manifest.schema == reader.schema, manifest.stateHash == state.hash.hex else {
            throw .corrupted(file: path, location: "table snapshot", reason: "it does not describe the state in the file")
        }
        // Once installed, either of these would stop the member at every start.
        if let reason = checkVersion(state.clusterVersion) { throw .rejected("\(path): \(reason)") }
        let counters = [
            Int64(clamping: state.keysIndex), state.revisions.current, state.revisions.compacted, state.revisions.change,
        ]
        guard counters.allSatisfy({ (0...maxCounter).contains($0) }) else {
            throw .corrupted(file: path, location: "table state", reason: "the v2 index or a revision is out of range")
        }
        return manifest
    }

    /// Above any value that a restore may set, and far from overflowing.
    private static let maxCounter = Int64.max / 4 * 3

    private static func readManifest(_ connection: Connection) throws(StorageError) -> SnapshotManifest {
        let row = try mapErrors { () throws(SQLiteError) in
            try connection.prepare(
                "SELECT cluster_id, \"index\", term, checksum, schema, nodes, state_hash, created FROM snapshot")
        }
        defer { row.reset() }
        // Half the integer range leaves enough headroom for indexes and terms.
        let validRange = Int64(0)...(.max / 2)
        guard try mapErrors({ () throws(SQLiteError) in try row.step() }), let cluster = MemberID(hex: row.text(0)),
            validRange.contains(row.integer(1)), validRange.contains(row.integer(2)),
            let checksum = UInt32(exactly: row.integer(3))
        else {
            throw .corrupted(file: connection.path, location: "table snapshot", reason: "it is empty, or a value is out of range")
        }
        let position = LogPosition(index: Index(UInt64(row.integer(1))), term: Term(UInt64(row.integer(2))))
        return SnapshotManifest(
            cluster: cluster, link: ChainLink(position: position, checksum: checksum), schema: Int(clamping: row.integer(4)),
            nodes: Int(clamping: row.integer(5)), stateHash: row.text(6),
            configuration: try StateReader(connection).configuration(), created: row.text(7))
    }
}
