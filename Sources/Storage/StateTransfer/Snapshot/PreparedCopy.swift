import Codec
import SQLite
import StateStore
import StorageFiles

/// A backup, a base snapshot or a Raft snapshot of a running member. Its owner calls either `open` or `save`, once.
package struct PreparedCopy {
    /// Decides how much is checked in advance. Reading a copy always verifies the checksums of its pages.
    package enum Purpose: Sendable {
        /// Nothing, because the receiver runs `StateCheck`. `log` is the path of the Raft log.
        case snapshot(log: String)
        /// At least the state hash, because etcd's clients cannot check it.
        case backup
        /// All of `StateCheck`, because older copies are deleted in its favour.
        case base
    }

    package let manifest: CopyManifest
    /// Nil if the copy is on disk, at `partial`.
    private let stream: CopySource?
    private let database: String
    private let path: String
    private let partial: String
    private let cancellation: CancellationToken

    /// Streams `frozen`. Without a frozen state it copies `database` to disk, holding `lock`; that holds back
    /// checkpoints.
    package init(
        _ purpose: Purpose, of database: String, frozen: FrozenState? = nil, identity: Identity, at path: String,
        lock: StateFileLock = StateFileLock(), cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) {
        let partial = path + ".partial"
        self.database = database
        self.path = path
        self.partial = partial
        self.cancellation = cancellation
        let log: String? = if case .snapshot(let log) = purpose { log } else { nil }
        func addManifest(to file: Connection) throws(StorageError) -> CopyManifest {
            let checksum = try log.map { (log) throws(StorageError) in try SnapshotFile.logChecksum(for: file, in: log)
            }
            try ManifestDatabase.writeManifest(file, identity, logChecksum: checksum)
            // etcd's clients save the bytes as they come.
            if case .backup = purpose { try file.seal() }
            return try ManifestDatabase.readManifest(StateReader(file))
        }
        try FileOperations.remove(partial)
        if let frozen, !Leftovers.hasPages(database) {
            switch purpose {
            case .snapshot: break
            case .backup:
                try frozen.withReader(cancellation, StateCheck.requireHash)
            case .base: try StateCheck.run(frozen, cancellation, tolerating: Leftovers())
            }
            let opened = try StateStream.open(frozen, cancellation, addManifest: addManifest)
            stream = opened.source
            manifest = opened.manifest
            return
        }
        stream = nil
        manifest = try Self.removingOnFailure(partial) { () throws(StorageError) in
            try StateCopy.make(ofRunning: database, to: partial, lock: lock, cancellation: cancellation)
            Failpoint.hit("backup.copied")
            let file = try Connection(partial, as: .scratch)
            defer { file.close() }
            let manifest = try addManifest(to: file)
            return log == nil ? try BackupFile.verify(partial, threads: .one, cancellation) : manifest
        }
    }

    /// Whether the copy is read from the frozen state, and takes no disk space.
    package var isStreamed: Bool { stream != nil }

    /// Returns the bytes to send. Nothing is synced, and no file remains.
    package func open() throws(StorageError) -> CopySource {
        if let stream { stream } else { try CopySource(consuming: partial) }
    }

    /// Makes the copy a new, sealed, durable file at its path.
    @discardableResult
    package func save() throws(StorageError) -> CopyManifest {
        defer { stream?.close() }
        return try Self.removingOnFailure(partial) { () throws(StorageError) in
            if let stream {
                try StateCopy.requireFreeSpace(
                    toCopy: Int(stream.size), of: database, in: FileOperations.directoryOf(path))
                try stream.write(to: partial, isCancelled: cancellation.isCancelledAfterPause)
            }
            try BackupFile.seal(partial)
            try FileOperations.synchronize(partial)
            Failpoint.hit("backup.before-rename")
            try FileOperations.renameWithoutReplacing(partial, to: path)
            return manifest
        }
    }

    private static func removingOnFailure(_ path: String, _ body: () throws(StorageError) -> CopyManifest)
        throws(StorageError)
        -> CopyManifest
    {
        do { return try body() } catch {
            for suffix in FileOperations.databaseSuffixes { try? FileOperations.remove(path + suffix) }
            throw error
        }
    }
}
