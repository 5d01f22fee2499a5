import Glibc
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
    ///
    /// - Parameter last: Leaves out the entries after it.
    package static func make(
        of reader: DirectoryReader, upTo last: Index? = nil, to path: String, as purpose: Purpose = .kept,
        progress: ProgressReport?
    ) throws(StorageError) -> CopyManifest {
        try write(to: path, identity: reader.log.identity, as: purpose) { (partial: String) throws(StorageError) in
            if reader.hasStateDatabase { try StateCopy.make(of: reader.directory, to: partial) }
            _ = try StateCopy.catchUp(
                partial, with: reader.log, upTo: min(reader.committed, last ?? reader.committed),
                maxV2Events: reader.maxV2Events, progress: progress)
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
