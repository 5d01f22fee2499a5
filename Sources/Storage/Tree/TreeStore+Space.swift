import SQLite

/// Space that the tree does not need any more, given back to the file system a step at a time.
///
/// Freed pages stand in a list and are taken again by what comes next. In a file with `auto_vacuum=INCREMENTAL` a step moves pages
/// from the end of the file into free places, and a checkpoint then cuts the file (sqlite.org/pragma.html#pragma_incremental_vacuum).
extension TreeStore {
    /// One that was made without it is written anew for it when it is opened, up to this size: some seconds.
    static let conversionBytesMax = 1 << 30

    /// While changes come, free pages are kept for them until they are half of the file, and more than this.
    private static let spareUnderLoad = 16 << 20
    /// At rest a sixteenth of the file may be free, or this.
    private static var spareAtRest: Int { FileSystem.simulated == nil ? 1 << 20 : 8 * 4096 }
    /// A step is a moment's work. On a full disk it must also fit into the WAL file as it is, with the pages that refer to the
    /// moved ones.
    private var stepPages: Int { min(256, budget.walBytes / 4096 / 8) }

    static func convert(_ connection: Connection) throws(SQLiteError) {
        guard try connection.integer("PRAGMA auto_vacuum") != 2,
            try connection.integer("PRAGMA page_count") ?? 0 <= conversionBytesMax / 4096
        else { return }
        do {
            try connection.execute("PRAGMA auto_vacuum=INCREMENTAL")
            // In one transaction: a crash leaves the file as it was, and the next start tries again.
            try connection.execute("VACUUM")
        } catch {
            // It takes as much room again for a moment. Nothing is lost without it but this space.
            guard error.isDiskFull else { throw error }
        }
    }

    /// Gives a step back, in a transaction of its own. False when there is nothing, or not enough to be worth it.
    package func giveBackStep(isAtRest: Bool) throws(StorageError) -> Bool {
        try storing { () throws(SQLiteError) in
            guard let all = try connection.integer("PRAGMA page_count"), let free = try connection.integer("PRAGMA freelist_count") else {
                return false
            }
            (bytes, bytesFree) = (Int(all) * 4096, Int(free) * 4096)
            let spare = isAtRest ? max(Int(all) / 16, TreeStore.spareAtRest / 4096) : max(Int(all) / 2, TreeStore.spareUnderLoad / 4096)
            guard Int(free) > spare, try connection.integer("PRAGMA auto_vacuum") == 2 else { return false }
            Failpoint.pass("tree.give-back")
            try connection.execute("PRAGMA incremental_vacuum(\(min(Int(free) - spare, stepPages)))")
            return true
        }
    }

    /// Behind a reader the WAL grows, and what it holds has to get into the file some day. Were the disk full then, the WAL could never begin anew, and
    /// nothing would ever give room back: so writes end before.
    func requireRoomBehindReader() throws(StorageError) {
        guard bytesHeldUp > 0, let free = FileOperations.freeBytes(connection.path) else { return }
        // The log's next checkpoint may take as much as its WAL has.
        let log = FileOperations.size(FileOperations.directoryOf(connection.path) + "/log.db-wal") ?? 0
        // The next transaction takes its size twice: in the WAL, and in the database file.
        let transaction = 2 * min(budget.walBytes, 16 << 20)
        guard try free < checkpointGrowthBytes() + log + transaction + SpaceBudget.headroomBytes else { return }
        throw .diskFull("\(connection.path): a reader keeps its WAL from being copied, and there is no more room than that takes")
    }

    /// The number of bytes by which a complete checkpoint would extend the database file.
    package func checkpointGrowthBytes() throws(StorageError) -> Int { try connection.checkpointGrowthBytes() }

    /// Sizes checkpoints and the WAL file by the free space.
    package func setBudget(_ new: SpaceBudget) throws(StorageError) {
        guard new != budget else { return }
        budget = new
        try storing { () throws(SQLiteError) in try connection.execute("PRAGMA journal_size_limit=\(walFileBytesMax)") }
    }

    private var walFileBytesMax: Int { min(2 * budget.walBytes, 64 << 20) }

    /// Whether free pages are waiting to be returned to the file system, which takes space in the WAL.
    package var hasPagesToGiveBack: Bool { bytesFree > max(bytes / 16, TreeStore.spareAtRest) }

    package var isWALFileTooLong: Bool { (FileOperations.size(connection.path + "-wal") ?? 0) > walFileBytesMax }

    /// `cutWAL`, unless the checkpoint cannot fit on the disk: it would only use up the remaining space. Returns true if it was
    /// done.
    package func reclaimSpace() throws(StorageError) -> Bool {
        if let free = FileOperations.freeBytes(connection.path), try free < checkpointGrowthBytes() { return false }
        do { return try cutWAL() } catch .diskFull { return false } catch { throw error }
    }

    /// See `LogStore.saveWAL`. `durable` does not advance, because the database file may be the one that was removed.
    package func saveWAL() throws(StorageError) {
        do { _ = try checkpoint(.passive) } catch { guard error.hindrance != nil else { throw error } }
    }

    /// Copies the WAL into the file and cuts both to what they hold. Returns false when a reader is in the way.
    package func cutWAL() throws(StorageError) -> Bool {
        let result = try checkpoint(.truncate, patienceMilliseconds: 50)
        guard result.isComplete else { return false }
        noteCheckpoint(result)
        try TreeStore.seal(connection)
        return true
    }
}
