import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles
import Synchronization

/// Creates a standalone copy of the state database, even while a server runs on the directory.
package enum StateCopy {
    /// Copies a consistent view of the state database from within the running server.
    package static func make(
        ofRunning database: String, to path: String, lock: StateFileLock, cancellation: CancellationToken
    ) throws(StorageError) {
        try lock.withTrackedFile { () throws(StorageError) in
            let source = try Connection(database, as: .copier)
            defer { source.close() }
            source.interrupt { cancellation.isCancelled }
            try requireFreeSpace(toCopy: try source.bytesInUse(), of: database, in: FileOperations.directoryOf(path))
            try FileOperations.createPrivateFile(path)
            // The caller syncs a file that it keeps.
            try source.execute("PRAGMA synchronous=OFF")
            try source.copy(to: path)
        }
    }

    /// Fails early, because a copy that cannot finish would use up the space that concurrent writers need.
    static func requireFreeSpace(toCopy bytes: Int, of database: String, in directory: String) throws(StorageError) {
        guard let free = FileOperations.freeBytes(directory) else { return }
        let needed = freeBytesNeeded(toCopy: bytes)
        if free < needed {
            throw .diskFull(
                "a copy of \(database) needs \(needed >> 20) MB in \(directory), but only \(free >> 20) MB are free")
        }
    }

    /// The Raft log and the state database's WAL grow while the copy is made and sent.
    package static func freeBytesNeeded(toCopy bytes: Int) -> Int { bytes + min(max(bytes / 4, 8 << 20), 256 << 20) }

    /// Copies a consistent view of a directory's state database, for an offline tool.
    package static func make(of directory: DataDirectory, to path: String) throws(StorageError) {
        try FileOperations.requireFile(directory.stateDatabase, followLinks: false)
        let source = directory.readingProfile(directory.stateDatabase)
        ByteProgress.begin("copying the state database", writing: path, like: directory.stateDatabase)
        if source == .immutable {
            try FileOperations.copy(directory.stateDatabase, to: path)
        } else {
            try FileOperations.createPrivateFile(path)
            let connection = try Connection(directory.stateDatabase, as: .copier)
            defer { connection.close() }
            try connection.copy(to: path)
        }
        let copy = try Connection(path, as: .reader)
        defer { copy.close() }
        try Schema.require(copy, Schema.state)
    }

    /// Runs `StateCheck` on a private copy that has no WAL, and rewrites it if it has `Leftovers`.
    package static func checkAndRemoveLeftovers(_ path: String) throws(StorageError) {
        func check(tolerating leftovers: Leftovers?) throws(StorageError) {
            let reader = try StateReader(path: path, as: .immutable)
            defer { reader.close() }
            _ = try StateCheck.run(reader, tolerating: leftovers, threads: .two)
        }
        let leftovers = Leftovers()
        try check(tolerating: leftovers)
        if leftovers.isEmpty { return }
        try Connection.execute(Leftovers.deletion, in: path, as: .stateWriter)
        try make(ofRunning: path, to: path + ".next", lock: StateFileLock(), cancellation: CancellationToken())
        for suffix in FileOperations.databaseSuffixes { try FileOperations.remove(path + suffix) }
        try FileOperations.rename(path + ".next", to: path)
        try check(tolerating: nil)
    }

    /// Applies `log` up to `target` to the copy at `path`, and leaves it without a WAL. The caller checks the result.
    ///
    /// - Parameter log: Nil applies nothing.
    /// - Returns: The resulting metadata. It may be ahead of `target` if a server kept writing during the copy.
    package static func catchUp(
        _ path: String, with log: LogContents?, upTo target: Index, maxV2Events: Int, progress: ProgressReport?
    ) throws(StorageError) -> StateMetadata {
        let store = try StateWriter(path, maxV2Events: maxV2Events)
        let reader = try store.reader()
        let copied = store.state.applied.index
        if let log, copied < target {
            try LogReplay.run(
                log, StateMachine(reader: reader, maxV2Events: maxV2Events), into: store, upTo: target,
                progress: progress)
        }
        assert(
            store.state.applied.index <= max(copied, target), "copy: only the copy itself can be ahead of the target")
        let state = store.state
        try store.closeAsFile()
        return state
    }
}

/// Excludes copying the state database while it is being swapped. A copy opened between the removal of the old WAL and
/// the rename could read, or leave behind, data that belongs to neither file. A copy holds the lock only while it reads
/// pages.
///
/// A copy opens the file by its path, so the lock also knows which file is the member's. If an operator restores a
/// backup into the place of a running member, a copy would otherwise pass the restored state off as that member's.
package final class StateFileLock: Sendable {
    private let file = Mutex(FilePresence([]))

    package init() {}

    /// Takes the file that is at `path` as the member's, after `replace` has run under the lock.
    package func track(_ path: String, after replace: () throws(StorageError) -> Void = {}) throws(StorageError) {
        try file.withLock { file throws(StorageError) in
            try replace()
            file = FilePresence([path])
        }
    }

    package func withLock<Value: ~Copyable>(_ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        try file.withLock { _ throws(StorageError) in try body() }
    }

    /// Like `withLock`, but throws `removed` unless the member's file is at its path before and after `body`.
    fileprivate func withTrackedFile(_ body: () throws(StorageError) -> Void) throws(StorageError) {
        try file.withLock { file throws(StorageError) in
            try file.require()
            try body()
            try file.require()
        }
    }
}
