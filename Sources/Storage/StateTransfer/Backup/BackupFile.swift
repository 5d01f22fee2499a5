import Auth
import Glibc
import Members
import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles

/// Makes backups offline, and verifies and restores them. A running member makes its own with `PreparedCopy`.
package enum BackupFile {
    /// The use of a new backup, which decides who checks it.
    package enum Purpose: Sendable {
        /// It gets its name only once it has been verified, sealed and synced.
        case kept
        /// The command goes on to restore or verify this private file, and that is its one check.
        case intermediate
    }

    /// Makes a backup offline: the stored state, plus the entries that are known to be committed.
    package static func make(
        of reader: DirectoryReader, to path: String, as purpose: Purpose = .kept, progress: ProgressReport?
    ) throws(StorageError) -> CopyManifest {
        try write(to: path, identity: reader.log.identity, as: purpose) { (partial: String) throws(StorageError) in
            if reader.hasStateDatabase { try StateCopy.make(of: reader.directory, to: partial) }
            _ = try StateCopy.catchUp(
                partial, with: reader.log, upTo: reader.committed, maxV2Events: reader.maxV2Events, progress: progress)
        }
    }

    /// Makes a backup from the state database alone, for when the log is unreadable. It may lack the latest changes.
    package static func make(
        ofStateIn directory: DataDirectory, to path: String, as purpose: Purpose = .kept, progress: ProgressReport?
    )
        throws(StorageError)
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
        return try write(
            to: path, identity: identity ?? Identity(member: .none, cluster: ClusterID(0), origin: "unknown"),
            as: purpose
        ) {
            (partial: String) throws(StorageError) in
            try StateCopy.make(of: directory, to: partial)
            _ = try StateCopy.catchUp(
                partial, with: nil, upTo: 0, maxV2Events: StateReader.defaultMaxV2Events, progress: progress)
        }
    }

    /// Makes a backup from data imported from another store.
    package static func make(
        to path: String, identity: Identity, as purpose: Purpose = .kept,
        _ fill: (StateImport) throws(StorageError) -> Void
    )
        throws(StorageError) -> CopyManifest
    {
        try write(to: path, identity: identity, as: purpose) { (partial: String) throws(StorageError) in
            try fill(StateImport(partial))
        }
    }

    /// Makes a backup of the state database that `makeCopy` builds, as one file without a WAL, at the path it is given.
    package static func write(
        to path: String, identity: Identity, as purpose: Purpose = .kept,
        _ makeCopy: (String) throws(StorageError) -> Void
    ) throws(StorageError) -> CopyManifest {
        let staged = try StagedFile(for: path)
        try makeCopy(staged.path)
        Failpoint.hit("backup.copied")
        let file = try Connection(staged.path, as: .scratch)
        try ManifestDatabase.writeManifest(file, identity)
        file.close()
        return try publish(staged, as: purpose)
    }

    /// Gives a finished file its name.
    ///
    /// - Parameter stateHash: The expected state hash; nil accepts the one in the manifest.
    package static func publish(_ staged: StagedFile, as purpose: Purpose, stateHash: String? = nil)
        throws(StorageError) -> CopyManifest
    {
        let manifest = purpose == .kept ? try verify(staged.path) : try readMetadata(staged.path).0
        guard stateHash == nil || stateHash == manifest.stateHash else {
            throw .corrupted(
                file: staged.path, location: "backup.state_hash", reason: "the server announced \(stateHash ?? "")")
        }
        guard purpose == .kept else {
            try staged.publishWithoutSync()
            return manifest
        }
        try seal(staged.path)
        Failpoint.hit("backup.before-rename")
        try staged.publish()
        return manifest
    }

    /// Makes a private, trusted copy read-only for other programs, whose `ANALYZE` or `VACUUM` would void its page
    /// checksums.
    static func seal(_ path: String) throws(StorageError) {
        let file = try Connection(path, as: .scratch)
        defer { file.close() }
        try file.seal()
    }

    /// Reads the manifest and verifies the file against it: SQLite's structure, the schema and the state hash.
    package static func verify(
        _ path: String, threads: StateCheck.Threads = .two, _ cancellation: CancellationToken = CancellationToken()
    )
        throws(StorageError)
        -> CopyManifest
    {
        let connection = try open(path, cancellation)
        defer { connection.close() }
        return try ManifestDatabase.verify(StateReader(connection), threads: threads)
    }

    /// Reads the manifest, the `state` row and the timeline number, without verifying the keys.
    package static func readMetadata(_ path: String) throws(StorageError) -> (
        CopyManifest, StateMetadata, timeline: UInt32
    ) {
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

    /// The identity and membership of a restored directory.
    package struct RestoreOptions: Sendable {
        package var identity: Identity
        /// All members of the new cluster. Each restores its own directory from the same backup.
        package var members: [Member]
        /// Added to the v2 index and the revision, to put them above any value that clients of the old cluster may have
        /// seen.
        package var indexesSkipped: UInt64
        /// Compacts the v3 history up to the new revision.
        package var marksCompacted = false
        /// Accepts a recording that lacks the users of its cluster; see `MissingUsers`.
        package var mayDropAuth: Bool = false
        /// Replaces the cluster version of the backup.
        package var clusterVersion: String?
        /// The lowest term in which the member may start.
        package var minTerm: Term = 0

        package init(identity: Identity, members: [Member], indexesSkipped: UInt64 = 0) {
            self.identity = identity
            self.members = members
            self.indexesSkipped = indexesSkipped
        }
    }

    /// Creates a member's two databases from a verified backup, in a directory that has none yet.
    package static func restore(
        _ file: String, into directory: DataDirectory, as options: RestoreOptions
    ) throws(StorageError) -> CopyManifest {
        let manifest = try unpack(file, to: directory.stateDatabase, willBeSynced: true)
        Failpoint.hit("restore.copied")
        _ = try startCluster(in: directory, from: file, as: options)
        return manifest
    }

    /// Makes a directory that has only a state database, as one file without a WAL, a member of a new cluster.
    ///
    /// The keys, the v3 history, the v2 index, and the log's index and term continue. The v2 event history is dropped,
    /// so that a watcher of the old cluster gets an "index cleared" error instead of waiting forever.
    ///
    /// - Parameter source: Names the origin of the state in errors.
    /// - Returns: The state from which the new cluster starts.
    package static func startCluster(in directory: DataDirectory, from source: String, as options: RestoreOptions)
        throws(StorageError) -> StateMetadata
    {
        let reader = try StateReader(path: directory.stateDatabase, as: .immutable)
        let old = try reader.state()
        let oldAccess: AuthStores = try reader.access()
        reader.close()
        let newAccess: AuthStores = try MissingUsers.accept(oldAccess, mayDropAuth: options.mayDropAuth)
        let (keysIndex, isTooHigh) = old.keysIndex.addingReportingOverflow(options.indexesSkipped)
        // The index is stored in 63 bits and needs headroom to grow.
        guard !isTooHigh, keysIndex < UInt64(Int64.max) / 2, old.applied.index.value < UInt64(Int64.max) / 2,
            old.applied.term.value < UInt64(Int64.max) / 2
        else { throw .rejected("\(source): the index would be too high to continue from (\(old.keysIndex))") }
        guard (1..<Int64.max / 2).contains(old.revisions.current) else {
            throw .rejected("\(source): revision \(old.revisions.current) is out of range; restore another backup")
        }
        // The data that the checksum covers changes here; the first flush recomputes it.
        do {
            let database = try Connection(directory.stateDatabase, as: .scratch)
            defer { database.close() }
            try database.transaction { () throws(StorageError) in
                for table in ["events", "members"] { try database.execute("DELETE FROM \(table)") }
                try ValueLog.deleteEventValues(database)
                try database.execute("UPDATE state SET keys_index = \(keysIndex), checksum = NULL")
            }
        }
        try requireConsistentValues(in: directory.stateDatabase, from: source)
        let store = try StateWriter(directory.stateDatabase, maxV2Events: StateReader.defaultMaxV2Events)
        var buffer = WriteBuffer()
        buffer.members = options.members.sorted { $0.id < $1.id }
        if newAccess != oldAccess { buffer.access = newAccess }
        buffer.state = store.state
        buffer.state.revisions.skip(Int64(options.indexesSkipped))
        if options.marksCompacted { buffer.state.revisions.compacted = buffer.state.revisions.current }
        if let version = options.clusterVersion { buffer.state.clusterVersion = version }
        buffer.state.forgetting = Forgetting()
        buffer.timeline = Timeline.unassigned
        try store.write(buffer)
        try store.close()
        // In a directory that is in use, the log's identity is what marks the state database as complete.
        for path in [directory.stateDatabase, directory.member] { try FileOperations.synchronize(path) }
        try LogStore.create(
            directory.log, identity: options.identity,
            hardState: HardState(term: max(old.applied.term, options.minTerm), commit: old.applied.index),
            start: old.applied == .origin ? .origin : ChainLink(position: old.applied, checksum: 0))
        return buffer.state
    }

    /// Copies a backup to `path`, verifies it, and makes the copy a state database.
    ///
    /// - Parameters:
    ///   - isTemporary: Whether `file` is a private copy, which is moved if it is on the same file system.
    ///   - willBeSynced: See `FileOperations.copy`.
    package static func unpack(
        _ file: String, to path: String, isTemporary: Bool = false, willBeSynced: Bool = false,
        threads: StateCheck.Threads = .two, _ cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) -> CopyManifest {
        try FileOperations.requireFile(file, followLinks: true)
        // Like a copy, the new name is synced only when the caller publishes the result. A rename fails across file
        // systems.
        let isMoved = isTemporary && (FileSystem.simulated?.rename(file, path) ?? (rename(file, path) == 0))
        if !isMoved {
            ByteProgress.begin("copying the backup", writing: path, like: file)
            try FileOperations.copy(file, to: path, willBeSynced: willBeSynced)
        }
        // Verify the copy, because the original could be modified concurrently.
        let manifest = try reportingErrors(file, inPlaceOf: path) { () throws(StorageError) in
            try verify(path, threads: threads, cancellation)
        }
        do {
            let database = try Connection(path, as: .scratch)
            defer { database.close() }
            try database.execute("DROP TABLE backup")
            // No checksum covers the statistics of ANALYZE, and forged ones could turn lookups into scans.
            for table in SchemaObject.statisticsTables { try database.execute("DROP TABLE IF EXISTS \(table.name)") }
        }
        return manifest
    }

    /// The state hash covers the value that a read returns, but not a redundant second value, which `etcliteutl verify`
    /// would report.
    private static func requireConsistentValues(in database: String, from file: String) throws(StorageError) {
        let reader = try StateReader(path: database, as: .immutable)
        defer { reader.close() }
        if let problem = try ValueLog.findProblem(reader) {
            throw .corrupted(file: file, location: "table change_values", reason: "\(problem); restore another backup")
        }
    }

    package static func reportingErrors<Value>(
        _ file: String, inPlaceOf copy: String, _ body: () throws(StorageError) -> Value
    ) throws(StorageError) -> Value {
        do { return try body() } catch .corrupted(let corruptFile, let location, let reason) {
            throw .corrupted(file: corruptFile == copy ? file : corruptFile, location: location, reason: reason)
        } catch .rejected(let text) {
            throw .rejected(text.hasPrefix(copy) ? file + text.dropFirst(copy.count) : text)
        } catch .newerFormat(let text) {
            throw .newerFormat(text.hasPrefix(copy) ? file + text.dropFirst(copy.count) : text)
        } catch .diskFull(let text) {
            throw .diskFull(text.hasPrefix(copy + " ") ? file + text.dropFirst(copy.count) : text)
        }
    }
}
