import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles
import V2Store

/// The `backup` table of a backup, a base snapshot or a Raft snapshot.
package struct CopyManifest: Equatable, Sendable {
    package var member: MemberID
    package var cluster: ClusterID
    package var applied: LogPosition
    package var keysIndex: UInt64
    /// The time of the newest applied entry, in nanoseconds since 1970 UTC.
    package var time: Int64
    package var schema: Int
    package var nodes: Int
    /// The number of keys in the MVCC store, counted during verification.
    package var keys = 0
    /// The latest revision, read during verification.
    package var revision: Int64 = 1
    package var stateHash: String
    /// The creation time in UTC.
    package var created: String
    /// The log's chain checksum at `applied`. Only a Raft snapshot has it.
    package var logChecksum: UInt32?
    /// The configuration at `applied`, read from the `members` table.
    package var configuration: Configuration

    /// Where the log of a Raft snapshot's receiver continues, so that an entry has the same checksum on all members.
    package var link: ChainLink { ChainLink(position: applied, checksum: logChecksum ?? 0) }
}

/// The format of every copy of the state: one SQLite file with the tables of the state database and a `CopyManifest`.
enum ManifestDatabase {
    static let manifestSQL =
        """
        CREATE TABLE backup(
            only INTEGER PRIMARY KEY CHECK (only = 1), member_id TEXT NOT NULL, cluster_id TEXT NOT NULL,
            applied_index INTEGER NOT NULL, applied_term INTEGER NOT NULL, keys_index INTEGER NOT NULL,
            time INTEGER NOT NULL, schema INTEGER NOT NULL, nodes INTEGER NOT NULL, state_hash TEXT NOT NULL,
            created TEXT NOT NULL, log_checksum INTEGER) STRICT
        """

    /// Opens an untrusted file if it has our schema. Nothing in the file runs before that.
    ///
    /// - Parameter cancellation: Interrupts any later use of the connection too.
    /// - Returns: Nil if the manifest table is missing or has another definition.
    static func open(_ path: String, _ cancellation: CancellationToken) throws(StorageError) -> Connection? {
        if let problem = SQLiteLibrary.problem { throw .rejected(problem) }
        let connection = try Connection(path, as: .immutable)
        connection.interrupt { cancellation.isCancelledAfterPause() }
        do throws(StorageError) {
            // Check the schema first, so that a malicious one cannot run.
            let found = try connection.text("SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = 'backup'")
            guard found == manifestSQL else {
                connection.close()
                return nil
            }
            let difference = try Schema.compare(connection, Schema.state, allowing: ["table backup"])
            if let object = (difference.mismatched + difference.extra).first {
                throw .corrupted(
                    file: path, location: "the schema, \(object)", reason: "it is missing, modified or unexpected")
            }
            guard connection.hasPageChecksums else {
                throw .corrupted(
                    file: path, location: "the header", reason: "the file has no page checksums; use another copy")
            }
            return connection
        } catch {
            connection.close()
            throw error
        }
    }

    static func writeManifest(_ file: Connection, _ identity: Identity, logChecksum: UInt32? = nil) throws(StorageError)
    {
        try file.execute(manifestSQL)
        let row = try file.prepare(
            """
            INSERT INTO backup SELECT 1, ?, ?, applied_index, applied_term, keys_index, applied_time,
                (SELECT max(number) FROM schema_migrations), (SELECT count(*) FROM nodes), state_hash, datetime('now'), ?
            FROM state
            """)
        let checksum: SQLValue = logChecksum.map { .integer(Int64($0)) } ?? .null
        try row.run([.string(identity.member.description), .string(identity.cluster.description), checksum])
    }

    static func readManifest(_ reader: StateReader) throws(StorageError) -> CopyManifest {
        let connection = reader.connection
        let row = try connection.prepare(
            """
            SELECT member_id, cluster_id, applied_index, applied_term, keys_index, time, schema, nodes, state_hash, created,
                log_checksum
            FROM backup
            """)
        defer { row.reset() }
        guard try row.step(), let member = MemberID(hex: row.text(0)),
            let cluster = ClusterID(hex: row.text(1)), row.integer(2) >= 0, row.integer(3) >= 0, row.integer(4) >= 0,
            let logChecksum = UInt32(exactly: row.integer(10))
        else {
            throw .corrupted(
                file: connection.path, location: "table backup", reason: "it is empty, or a value is out of range")
        }
        return CopyManifest(
            member: member, cluster: cluster,
            applied: LogPosition(index: Index(UInt64(row.integer(2))), term: Term(UInt64(row.integer(3)))),
            keysIndex: UInt64(row.integer(4)), time: row.integer(5), schema: Int(clamping: row.integer(6)),
            nodes: Int(clamping: row.integer(7)), stateHash: row.text(8), created: row.text(9),
            logChecksum: row.isNull(10) ? nil : logChecksum, configuration: try reader.configuration())
    }

    /// Runs `StateCheck`, and returns the manifest if it matches the contents.
    static func verify(_ reader: StateReader, threads: StateCheck.Threads) throws(StorageError) -> CopyManifest {
        var manifest = try readManifest(reader)
        let (state, summary) = try StateCheck.run(reader, tolerating: Leftovers(), threads: threads)
        func require<Value: Equatable>(_ column: String, _ stored: Value, _ found: Value) throws(StorageError) {
            guard stored != found else { return }
            throw .corrupted(
                file: reader.connection.path, location: "backup." + column,
                reason: "the stored value is \(stored), but the contents give \(found)")
        }
        try require("applied_index", manifest.applied.index, state.applied.index)
        try require("applied_term", manifest.applied.term, state.applied.term)
        try require("keys_index", manifest.keysIndex, state.keysIndex)
        try require("time", manifest.time, state.time)
        try require("schema", manifest.schema, reader.schema)
        try require("nodes", manifest.nodes, summary.nodes)
        try require("state_hash", manifest.stateHash, summary.hash.hex)
        manifest.keys = summary.keys
        manifest.revision = state.revisions.current
        return manifest
    }
}
