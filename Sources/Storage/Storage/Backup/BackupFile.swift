import Codec
import MVCC
import Raft
import SQLite
import V2Store

/// The metadata in a backup's `backup` table.
package struct BackupManifest: Equatable, Sendable {
    package var member: MemberID
    package var cluster: MemberID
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
    /// The stored `StateChecksum`, which covers the counters, leases, users and members; 0 when the file has none.
    package var stateChecksum: Int64 = 0
    package var stateHash: String
    /// The creation time in UTC.
    package var created: String
}

/// A backup: one SQLite file with the tables of the state database, and a `backup` table that records its origin.
package enum BackupFile {
    /// Copies a snapshot of the state database, writes the manifest, verifies the result, and only then renames it to `path`.
    ///
    /// Safe while the server runs: the copy is a read transaction and does not block writers.
    ///
    /// - Parameters:
    ///   - lock: Held during the copy, but not during verification.
    ///   - isDurable: False for a file that is only sent and then removed. It is not synced, because that would delay log
    ///     commits.
    ///   - cancellation: Makes the call throw early.
    package static func make(
        stateDatabase: String, identity: Identity, to path: String, lock: StateFileLock = StateFileLock(), isDurable: Bool = true,
        cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) -> BackupManifest {
        try write(to: path, identity: identity, isDurable: isDurable, cancellation) { (partial: String) throws(StorageError) in
            try StateCopy.make(ofRunning: stateDatabase, to: partial, lock: lock, cancellation: cancellation)
        }
    }

    /// Makes a backup that is read from the state database while it is sent. The state hash is verified first, and
    /// reading it verifies the checksum of every page.
    package static func stream(_ frozen: FrozenState, identity: Identity, cancellation: CancellationToken = CancellationToken())
        throws(StorageError) -> (source: CopySource, manifest: BackupManifest)
    {
        try frozen.withReader(cancellation) { (reader) throws(StorageError) in _ = try StateCheck.requireHash(reader) }
        return try StateStream.open(frozen, cancellation) { (file) throws(StorageError) in
            try writeManifest(file, identity)
            return try readManifest(file)
        }
    }

    /// Writes a streamed backup to a new, durable file, if the state passes `StateCheck`.
    static func write(_ frozen: FrozenState, identity: Identity, to path: String, _ cancellation: CancellationToken)
        throws(StorageError)
    {
        try StateCheck.run(frozen, cancellation)
        let partial = path + ".partial"
        try FileOperations.remove(partial)
        let source = try stream(frozen, identity: identity, cancellation: cancellation).source
        defer { source.close() }
        do {
            try StateCopy.requireFreeSpace(toCopy: Int(source.size), of: frozen.path, in: FileOperations.directoryOf(path))
            try source.write(to: partial, isCancelled: cancellation.isCancelledAfterPause)
            Failpoint.hit("backup.before-rename")
            try FileOperations.renameWithoutReplacing(partial, to: path)
        } catch {
            try? FileOperations.remove(partial)
            throw error
        }
    }

    /// Makes a backup offline: the stored state, plus the entries that are known to be committed.
    package static func make(
        of reader: DirectoryReader, to path: String, progress: ProgressReport?
    ) throws(StorageError) -> BackupManifest {
        try write(to: path, identity: reader.log.identity) { (partial: String) throws(StorageError) in
            progress?("copying the state database", 0, nil)
            defer { progress?("verifying the backup", 0, nil) }
            if reader.hasStateDatabase { try StateCopy.make(of: reader.directory, to: partial) }
            _ = try StateCopy.catchUp(
                partial, with: reader.log, upTo: reader.committed, historyEvents: reader.historyEvents, progress: progress)
        }
    }

    /// Makes a backup from the state database alone, for when the log is unreadable. It may lack the latest changes.
    package static func make(ofStateIn directory: DataDirectory, to path: String, progress: ProgressReport?) throws(StorageError)
        -> BackupManifest
    {
        guard !FileOperations.exists(directory.stateDatabase + ".incoming") else {
            throw .rejected(
                "\(directory.stateDatabase) was being replaced when the server crashed and is out of date; start the server once to finish the replacement"
            )
        }
        // The identity never changes, so it can be read without the WAL.
        let identity = try? { () throws(StorageError) in
            try directory.requireOwnLog()
            return try LogContents(mapErrors { () throws(SQLiteError) in try Connection(directory.log, as: .immutable) }).identity
        }()
        return try write(to: path, identity: identity ?? Identity(member: .none, cluster: .none, origin: "unknown")) {
            (partial: String) throws(StorageError) in
            progress?("copying the state database", 0, nil)
            defer { progress?("verifying the backup", 0, nil) }
            try StateCopy.make(of: directory, to: partial)
            _ = try StateCopy.catchUp(
                partial, with: nil, upTo: 0, historyEvents: StateReader.defaultHistoryEvents, progress: progress)
        }
    }

    /// Makes a backup from data imported from another store.
    package static func make(to path: String, identity: Identity, _ fill: (StateImport) throws(StorageError) -> Void)
        throws(StorageError) -> BackupManifest
    {
        try write(to: path, identity: identity) { (partial: String) throws(StorageError) in try fill(StateImport(partial)) }
    }

    /// Makes a backup of the state database that `makeCopy` builds, as one file without a WAL, at the path it is given.
    package static func write(
        to path: String, identity: Identity, isDurable: Bool = true, _ cancellation: CancellationToken = CancellationToken(),
        _ makeCopy: (String) throws(StorageError) -> Void
    ) throws(StorageError) -> BackupManifest {
        guard FileOperations.kind(path) == nil else { throw .rejected("\(path) exists; choose another name") }
        let partial = path + ".partial"
        try FileOperations.remove(partial)
        do {
            try makeCopy(partial)
            Failpoint.hit("backup.copied")
            let file = try mapErrors { () throws(SQLiteError) in try Connection(partial, as: .scratch) }
            try writeManifest(file, identity)
            file.close()
            return try verifyAndRename(partial, as: path, isDurable: isDurable, cancellation)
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
        _ partial: String, as path: String, isReplacing: Bool = false, stateHash: String? = nil, isDurable: Bool = true,
        _ cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) -> BackupManifest {
        let manifest = try verify(partial, cancellation)
        guard stateHash == nil || stateHash == manifest.stateHash else {
            throw .corrupted(file: path, location: "backup.state_hash", reason: "the server announced \(stateHash ?? "")")
        }
        if isDurable { try FileOperations.synchronize(partial) }
        Failpoint.hit("backup.before-rename")
        if isReplacing {
            try FileOperations.rename(partial, to: path)
        } else {
            try FileOperations.renameWithoutReplacing(partial, to: path)
        }
        return manifest
    }

    private static let manifestSQL =
        """
        CREATE TABLE backup(
            only INTEGER PRIMARY KEY CHECK (only = 1), member_id TEXT NOT NULL, cluster_id TEXT NOT NULL,
            applied_index INTEGER NOT NULL, applied_term INTEGER NOT NULL, keys_index INTEGER NOT NULL,
            time INTEGER NOT NULL, schema INTEGER NOT NULL, nodes INTEGER NOT NULL, state_hash TEXT NOT NULL,
            created TEXT NOT NULL) STRICT
        """

    private static func writeManifest(_ file: Connection, _ identity: Identity) throws(StorageError) {
        try mapErrors { () throws(SQLiteError) in
            try file.execute(manifestSQL)
            let row = try file.prepare(
                """
                INSERT INTO backup SELECT 1, ?, ?, applied_index, applied_term, keys_index, applied_time,
                    (SELECT max(number) FROM schema_migrations), (SELECT count(*) FROM nodes), state_hash, datetime('now')
                FROM state
                """)
            try row.bind(1, text: identity.member.description)
            try row.bind(2, text: identity.cluster.description)
            try row.run()
        }
    }

    /// Reads the manifest and verifies the file against it: SQLite's structure, the schema and the state hash.
    package static func verify(_ path: String, _ cancellation: CancellationToken = CancellationToken()) throws(StorageError)
        -> BackupManifest
    {
        try inspect(at: path, cancellation).manifest
    }

    /// Like `verify`, and also returns the latest revision.
    package static func inspect(
        at path: String, _ cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) -> (manifest: BackupManifest, revision: Int64) {
        let connection = try open(path, cancellation)
        defer { connection.close() }
        var manifest = try readManifest(connection)
        let contents = try ManifestDatabase.verify(connection) { found in
            [
                ("backup.applied_index", "\(manifest.applied.index)", "\(found.state.applied.index)"),
                ("backup.applied_term", "\(manifest.applied.term)", "\(found.state.applied.term)"),
                ("backup.keys_index", "\(manifest.keysIndex)", "\(found.state.keysIndex)"),
                ("backup.time", "\(manifest.time)", "\(found.state.time)"),
                ("backup.schema", "\(manifest.schema)", "\(found.schema)"),
                ("backup.nodes", "\(manifest.nodes)", "\(found.summary.nodes)"),
                ("backup.state_hash", manifest.stateHash, found.summary.hash.hex),
            ]
        }
        manifest.keys = contents.summary.keys
        manifest.revision = contents.state.revisions.current
        manifest.stateChecksum =
            try mapErrors { () throws(SQLiteError) in try connection.integer("SELECT checksum FROM state") } ?? 0
        return (manifest, contents.state.revisions.current)
    }

    /// Reads the manifest, the `state` row and the timeline number, without verifying the keys.
    static func readMetadata(_ path: String) throws(StorageError) -> (BackupManifest, StateMetadata, timeline: UInt32) {
        let connection = try open(path, CancellationToken())
        defer { connection.close() }
        let reader = try StateReader(connection)
        return (try readManifest(connection), try reader.state(), try reader.timeline())
    }

    private static func open(_ path: String, _ cancellation: CancellationToken) throws(StorageError)
        -> Connection
    {
        try FileOperations.requireFile(path, followLinks: true)
        let connection = try ManifestDatabase.open(
            path, manifest: "backup", createdBy: manifestSQL, cancellation)
        guard let connection else {
            throw .rejected("\(path) is not an etclite backup: it has no table backup with the expected definition")
        }
        return connection
    }

    private static func readManifest(_ connection: Connection) throws(StorageError) -> BackupManifest {
        let row = try mapErrors { () throws(SQLiteError) in
            try connection.prepare(
                """
                SELECT member_id, cluster_id, applied_index, applied_term, keys_index, time, schema, nodes, state_hash, created
                FROM backup
                """)
        }
        defer { row.reset() }
        guard try mapErrors({ () throws(SQLiteError) in try row.step() }), let member = MemberID(hex: row.text(0)),
            let cluster = MemberID(hex: row.text(1)), row.integer(2) >= 0, row.integer(3) >= 0, row.integer(4) >= 0
        else {
            throw .corrupted(file: connection.path, location: "table backup", reason: "it is empty, or a value is out of range")
        }
        return BackupManifest(
            member: member, cluster: cluster,
            applied: LogPosition(index: Index(UInt64(row.integer(2))), term: Term(UInt64(row.integer(3)))),
            keysIndex: UInt64(row.integer(4)), time: row.integer(5), schema: Int(clamping: row.integer(6)),
            nodes: Int(clamping: row.integer(7)), stateHash: row.text(8), created: row.text(9))
    }
}
