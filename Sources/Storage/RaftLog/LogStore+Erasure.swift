import Glibc
import Raft
import SQLite
import StorageFiles

/// Removes the bytes of compacted entries, which stay in free pages and in the WAL until those are reused.
extension LogStore {
    /// The last committed entry from before `time`, or else the compaction point. After a step of the clock, the search may find
    /// an earlier such entry.
    package func lastCommittedIndex(before time: Int64) throws(StorageError) -> Index {
        try mapErrors { () throws(SQLiteError) in
            var (low, high) = (compactionPoint.position.index.value, min(committed, tail.position.index).value)
            while low < high {
                let middle = high - (high - low) / 2
                // An entry without a time is as old as the one before it.
                let found = try connection.integer(
                    "SELECT time FROM log WHERE \"index\" <= \(middle) AND time <> 0 ORDER BY \"index\" DESC LIMIT 1")
                if let found, found >= time { high = middle - 1 } else { low = middle }
            }
            let hasTime = try connection.integer("SELECT 1 FROM log WHERE \"index\" <= \(low) AND time <> 0 LIMIT 1") != nil
            return hasTime ? Index(low) : compactionPoint.position.index
        }
    }

    /// While it is on, a compaction writes zeros over the pages that it frees.
    package func setSecureDelete(_ isOn: Bool) throws(StorageError) {
        try mapErrors { () throws(SQLiteError) in try connection.execute("PRAGMA secure_delete=\(isOn ? "ON" : "OFF")") }
    }

    /// Empties the WAL. Returns false if a reader or a full disk prevents that.
    ///
    /// - Parameter rebuilds: Also rebuilds the file from its entries, in memory.
    package func erase(rebuilds: Bool) throws(StorageError) -> Bool {
        let walBytes = min(FileOperations.size(connection.path + "-wal") ?? 0, LogCheckpointPolicy.preallocatedBytes)
        let needed = try (rebuilds ? 2 * bytesUsed() : 0) + SpaceBudget.headroomBytes
        guard FileOperations.freeBytes(connection.path) ?? .max > needed else { return false }
        do throws(StorageError) {
            // First, because each `VACUUM` would add the whole log to a WAL that a reader pins.
            guard try emptyWAL(reserving: walBytes) else { return false }
            guard rebuilds else { return true }
            try mapErrors { () throws(SQLiteError) in try connection.execute("VACUUM") }
            Failpoint.hit("log.erase.after-vacuum")
            return try emptyWAL(reserving: walBytes)
        } catch {
            guard error.writeStall != nil else { throw error }
            return false
        }
    }

    private func emptyWAL(reserving bytes: Int) throws(StorageError) -> Bool {
        let wal = connection.path + "-wal"
        guard try checkpoint(.truncate, timeoutMilliseconds: 50), FileOperations.size(wal) == 0 else { return false }
        // The next commit extends the file with zeros. If a power loss undid the truncation, they would corrupt the old frames.
        try FileOperations.synchronize(wal)
        Failpoint.hit("log.erase.after-truncate")
        try mapErrors { () throws(SQLiteError) in try LogStore.restartWAL(connection) }
        // On a full disk, votes and compactions have only this space. If it cannot be reserved, the WAL grows with its commits.
        let descriptor = open(wal, O_RDWR | O_CLOEXEC)
        if descriptor >= 0 {
            _ = posix_fallocate(descriptor, 0, off_t(bytes))
            Glibc.close(descriptor)
        }
        return true
    }
}
