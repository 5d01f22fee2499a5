import Raft
import SQLite
import Synchronization

/// A period in which the main file of the state database is one complete state and does not change, so that it can be read like
/// any other file. Commits go on, and collect in the WAL. See docs/architecture/storage.md#streaming-a-copy.
///
/// It is a read transaction that began right after a complete checkpoint: no checkpoint copies a later frame while that lasts
/// (sqlite.org/wal.html#concurrency). It ends with the last reference, or earlier when the writer calls `thaw`.
///
/// `@unchecked Sendable`: the variables are confined to the writer's thread, and the rest is Sendable itself.
package final class FrozenState: @unchecked Sendable {
    let path: String
    fileprivate let applied: LogPosition
    private let log: String
    private let initialBytes: Int
    private var transaction: ReadTransaction?
    /// In monotonic nanoseconds.
    private var lastUse: Int64?
    private let isUsed = Atomic(true)
    private let thawReason = Mutex<String?>(nil)

    /// Longer than a transfer between members may stall or take to resume.
    private static let maxIdleSeconds: Int64 = 100
    /// The files may grow by this much or by the size of the store, whichever is more. A long WAL slows reads and start-up.
    private static let minGrowthBytes = Failpoint.limit("ETCLITE_TRANSFER_GROWTH_BYTES", otherwise: 1 << 30)

    fileprivate init(_ path: String, applied: LogPosition) throws(StorageError) {
        (self.path, self.applied) = (path, applied)
        log = DataDirectory(path: FileOperations.directoryOf(FileOperations.directoryOf(path))).log
        initialBytes = Self.bytesOfGrowingFiles(path, log)
        transaction = try ReadTransaction(on: path)
    }

    /// The log grows too, because it is compacted only up to the last checkpoint.
    private static func bytesOfGrowingFiles(_ path: String, _ log: String) -> Int {
        (FileOperations.size(path + "-wal") ?? 0) + (FileOperations.size(log) ?? 0)
    }

    /// Runs `body`, which reads the file, and throws unless the file was frozen until `body` ended. Whatever `body` has found in
    /// a thawed file is discarded, corruption included. The writer therefore never waits for a reader.
    func reading<Value>(_ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        try requireFrozen()
        let result = Result<Value, StorageError>(catching: body)
        try requireFrozen()
        return try result.get()
    }

    /// Also counts as a use of the file.
    func requireFrozen() throws(StorageError) {
        isUsed.store(true, ordering: .relaxed)
        if let reason = thawReason.withLock({ $0 }) { throw .rejected("the transfer was aborted, because \(reason)") }
    }

    fileprivate func thaw(because reason: String) {
        thawReason.withLock { $0 = reason }
        transaction = nil
    }

    fileprivate func exceededLimit(at now: Int64) -> String? {
        if isUsed.exchange(false, ordering: .relaxed) { lastUse = now }
        if let lastUse, now - lastUse > Self.maxIdleSeconds * 1_000_000_000 {
            return "it has made no progress for \(Self.maxIdleSeconds) s; check the receiver, and try again"
        }
        // The checkpoint afterwards may need as much space again.
        let free = [path, log].compactMap(FileOperations.freeBytes).min() ?? .max
        let growth = Self.bytesOfGrowingFiles(path, log) - initialBytes
        guard growth > min(free / 4, max(Self.minGrowthBytes, FileOperations.size(path) ?? 0)) else { return nil }
        return
            "the writes since its start take \(growth >> 20) MiB; try again with fewer writes, a faster link or more free space"
    }
}

extension StateWriter {
    package var isFrozen: Bool { frozen != nil }

    /// Checkpoints, and freezes the main file at the last commit.
    ///
    /// - Parameter mayBeOlder: Whether the state of an earlier call will do, if the file is still frozen for that.
    /// - Returns: Nil if a reader or a full disk prevents the checkpoint, or if the file is so old that it has no page checksums
    ///   or no pointer map.
    package func freeze(mayBeOlder: Bool) throws(StorageError) -> FrozenState? {
        if let frozen { return mayBeOlder || frozen.applied == state.applied ? frozen : nil }
        let hasPointerMap = try mapErrors { () throws(SQLiteError) in try connection.integer("PRAGMA auto_vacuum") != 0 }
        guard hasPointerMap, connection.hasPageChecksums, try reclaimSpace() else { return nil }
        // A lack of descriptors must not stop the member.
        let new = try? FrozenState(connection.path, applied: state.applied)
        frozen = new
        return new
    }

    /// Lets checkpoints change the file again. The transfers that read it fail with `reason`.
    package func thaw(because reason: String) {
        frozen?.thaw(because: reason)
        frozen = nil
    }

    /// Thaws a file that is no longer read, or for which the other files have grown too much. Call it at least once a second.
    ///
    /// - Parameter now: Monotonic nanoseconds.
    package func limitFreeze(at now: Int64) { if let reason = frozen?.exceededLimit(at: now) { thaw(because: reason) } }
}
