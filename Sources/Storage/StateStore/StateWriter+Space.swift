import SQLite
import StorageFiles

/// Returns unused space to the file system in small steps.
///
/// Freed pages go to the freelist and are reused. With `auto_vacuum=INCREMENTAL`, a step moves pages from the end of the file
/// into free slots, and a checkpoint then truncates the file (sqlite.org/pragma.html#pragma_incremental_vacuum).
///
/// For each page, SQLite searches the freelist from its start, so emptying a freelist takes time quadratic in its length: 0.5 ms a
/// page were measured at 1 GiB. The freelist is therefore kept short (`maxSpareBytes`, `isCompactionAheadOfVacuum`).
extension StateWriter {
    /// Under load, free pages are kept for reuse until they exceed both half of the file and this size.
    private static let spareBytesUnderLoad = 16 << 20
    /// When idle, the larger of a sixteenth of the file and this size may stay free.
    private static var spareBytesWhenIdle: Int { FileSystem.simulated == nil ? 1 << 20 : 8 * 4096 }
    /// A step must be short. On a full disk it must also fit in the existing WAL file, together with the pages that refer to the
    /// moved ones.
    private var stepPages: Int { min(256, budget.walBytes / 4096 / 8) }

    /// The free space that stays in the file.
    private func spareBytes(isIdle: Bool) -> Int {
        min(maxSpareBytes, isIdle ? max(bytes / 16, Self.spareBytesWhenIdle) : max(bytes / 2, Self.spareBytesUnderLoad))
    }

    /// Whether a compaction should wait for vacuum steps, or for writes, to take pages off the freelist. The file does not grow
    /// meanwhile. Waiting gains nothing if the list is far too long already, as a large v2 deletion may have left it.
    package func isCompactionAheadOfVacuum() throws(StorageError) -> Bool {
        let free = try mapErrors { () throws(SQLiteError) in try connection.integer("PRAGMA freelist_count") }
        return (1...maxSpareBytes).contains(Int(free ?? 0) * 4096 - maxSpareBytes)
    }

    /// Runs one incremental vacuum step in its own transaction. Returns false if too few pages are free.
    package func vacuumStep(isIdle: Bool, maxPages: Int = .max) throws(StorageError) -> Bool {
        try mapErrors { () throws(SQLiteError) in
            guard let total = try connection.integer("PRAGMA page_count"),
                let free = try connection.integer("PRAGMA freelist_count")
            else {
                return false
            }
            (bytes, bytesFree) = (Int(total) * 4096, Int(free) * 4096)
            let spare = spareBytes(isIdle: isIdle) / 4096
            // Each page that is cut off would have to be saved for the transfer.
            guard !isFrozen, Int(free) > spare, try connection.integer("PRAGMA auto_vacuum") == 2 else { return false }
            guard !Leftovers.hasPages(connection.path) else { return false }
            Failpoint.hit("tree.give-back")
            try connection.execute("PRAGMA incremental_vacuum(\(min(Int(free) - spare, stepPages, maxPages)))")
            return true
        }
    }

    /// Runs all vacuum steps now, if at least this much space is free in the file. A full disk only ends it early.
    package func vacuum(ifFreeBytesReach threshold: Int) throws(StorageError) {
        let freePages = try mapErrors { () throws(SQLiteError) in try connection.integer("PRAGMA freelist_count") }
        guard Int(freePages ?? 0) * 4096 >= threshold else { return }
        do throws(StorageError) {
            var steps = 0
            while try vacuumStep(isIdle: true) {
                steps += 1
                // The WAL holds eight steps.
                if steps.isMultiple(of: 8), try !reclaimSpace() { return }
            }
            _ = try reclaimSpace()
        } catch {
            guard error.writeStall != nil else { throw error }
        }
    }

    /// Tells the history what the file now holds. An error is left for the next write to find.
    func updateHistory() {
        guard let history, let timeline = try? stored.timeline(), let bytes = try? connection.bytesInUse() else {
            return
        }
        history.handleStored(state, timeline: timeline, bytes: bytes)
    }

    /// Stops writes early while a reader blocks the checkpoint. If the disk filled up, the growing WAL could never be
    /// checkpointed, and no space could ever be reclaimed.
    func requireSpaceForBlockedCheckpoint() throws(StorageError) {
        guard blockedWALBytes > 0, let free = FileOperations.freeBytes(connection.path) else { return }
        // The log's next checkpoint may need as much space as its WAL.
        let directory = DataDirectory(path: FileOperations.directoryOf(FileOperations.directoryOf(connection.path)))
        let log = directory.isLogOnStateDisk ? FileOperations.size(directory.log + "-wal") ?? 0 : 0
        // The next transaction takes its size twice: in the WAL, and in the database file.
        let transaction = 2 * min(budget.walBytes, 16 << 20)
        guard try free < checkpointGrowthBytes() + log + transaction + SpaceBudget.headroomBytes else { return }
        throw .diskFull("\(connection.path): a reader blocks the WAL checkpoint and the disk is nearly full")
    }

    /// The number of bytes by which a complete checkpoint would extend the database file.
    package func checkpointGrowthBytes() throws(StorageError) -> Int { try connection.checkpointGrowthBytes() }

    /// Sizes checkpoints and the WAL file by the free space.
    package func setBudget(_ new: SpaceBudget) throws(StorageError) {
        guard new != budget else { return }
        budget = new
        try mapErrors { () throws(SQLiteError) in try connection.execute("PRAGMA journal_size_limit=\(maxWALFileBytes)") }
    }

    private var maxWALFileBytes: Int { min(2 * budget.walBytes, 64 << 20) }

    /// Whether free pages are waiting to be returned to the file system, which takes space in the WAL.
    package var needsVacuum: Bool { bytesFree > spareBytes(isIdle: true) }

    package var isWALFileTooLong: Bool { (FileOperations.size(connection.path + "-wal") ?? 0) > maxWALFileBytes }

    /// Calls `truncateWAL` if the checkpoint fits on the disk. Returns true on success.
    package func reclaimSpace() throws(StorageError) -> Bool { try checkpointIfItFits(truncates: true) }

    /// A checkpoint that cannot fit would only use up the remaining space.
    func checkpointIfItFits(truncates: Bool) throws(StorageError) -> Bool {
        if let free = FileOperations.freeBytes(connection.path), try free < checkpointGrowthBytes() { return false }
        do { return try truncates ? truncateWAL() : checkpointIfDue(force: true) } catch .diskFull { return false } catch {
            throw error
        }
    }

    /// See `LogStore.rescueWAL`. `durable` does not advance, because the database file may be the one that was removed.
    package func rescueWAL() throws(StorageError) {
        thaw(because: "a file of the member was removed; see its log")
        do { _ = try checkpoint(.passive) } catch { guard error.writeStall != nil else { throw error } }
    }

    /// Checkpoints, and truncates the WAL and the database file. Returns false if a reader blocks that.
    package func truncateWAL() throws(StorageError) -> Bool {
        let result = try checkpoint(.truncate, timeoutMilliseconds: 50)
        guard result.isComplete else { return false }
        recordCheckpoint(result)
        try StateWriter.seal(connection)
        return true
    }
}

extension Connection {
    package func bytesInUse() throws(StorageError) -> Int {
        try mapErrors { () throws(SQLiteError) in
            let pages = (try integer("PRAGMA page_count") ?? 0) - (try integer("PRAGMA freelist_count") ?? 0)
            return Int(pages) * (try pageBytes())
        }
    }
}
