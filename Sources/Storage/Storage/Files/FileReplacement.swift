import Raft

/// Cleanup after earlier releases, which replaced `log.db` and `tree.db` with copies while the server ran.
///
/// They wrote the copy to `X.next.partial`, renamed it to `X.next`, removed the WAL of `X`, and renamed `X.next` to `X`. A crash
/// may have left any of these states. Every step here is idempotent.
package enum FileReplacement {
    private static func next(_ path: String) -> String { path + ".next" }

    /// True when a complete copy of `path` was left behind; the WAL of `path` may be gone already.
    static func isPending(_ path: String) -> Bool { FileOperations.exists(next(path)) }

    /// Finishes the replacement of the log, before it is opened. The copy was verified to be equal, and nothing was written after
    /// that.
    package static func resumeLog(in directory: DataDirectory) throws(StorageError) {
        try removeFiles(of: next(directory.log) + ".partial")
        if isPending(directory.log) { try finish(directory.log) }
    }

    /// Finishes or cancels the replacement of the state database, before it is opened.
    ///
    /// The copy lags, and is usable only if the log still has every entry after it. Otherwise the log was compacted in the
    /// meantime, which happens only after a complete checkpoint of the old file: that file then holds acknowledged writes that
    /// exist nowhere else.
    package static func resumeState(in directory: DataDirectory, log: LogStore) throws(StorageError) {
        let copy = next(directory.stateDatabase)
        try removeFiles(of: copy + ".partial")
        guard isPending(directory.stateDatabase) else { return }
        let reader = try StateReader(path: copy, as: .immutable)
        defer { reader.close() }
        if try reader.state().applied.index >= log.compactionPoint.position.index { return try finish(directory.stateDatabase) }
        try removeFiles(of: copy)
        try FileOperations.synchronize(directory.member)
    }

    private static func removeFiles(of path: String) throws(StorageError) {
        for suffix in SnapshotFile.suffixes { try FileOperations.remove(path + suffix) }
    }

    private static func finish(_ path: String) throws(StorageError) {
        for suffix in ["-wal", "-shm", "-journal"] { try FileOperations.remove(path + suffix) }
        // The removal must be durable before the rename: SQLite would apply the old WAL to the new file.
        try FileOperations.synchronize(FileOperations.directoryOf(path))
        try FileOperations.rename(next(path), to: path)
    }
}
