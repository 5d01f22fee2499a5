import Codec
import Glibc
import Members
import Raft
import SQLite
import StorageFiles

/// An entry's position and the value of the checksum chain at that entry.
package struct ChainLink: Equatable, Sendable {
    package var position: LogPosition
    package var checksum: UInt32

    package init(position: LogPosition, checksum: UInt32) {
        self.position = position
        self.checksum = checksum
    }

    package static let origin = ChainLink(position: .origin, checksum: 0)
}

/// The Raft log and hard state in `log.db`. Every write is durable when it returns.
///
/// Confined to the thread that owns it. A full disk leaves the log as it was before the call. After any other error the
/// owner must stop, because the contents of the disk are unknown after a failed fsync.
package final class LogStore {
    package let connection: Connection
    let frames: FrameCounter
    private var backlog = CheckpointBacklog()
    /// The value of `PRAGMA journal_size_limit`; nil until it is first set.
    private var walSizeLimit: Int?
    /// Nil until `startMarkingEnd`: only a running member keeps a marker.
    private var endMarker: LogEndMarker.Writer?
    private var prefetcher: CheckpointPrefetcher?
    /// Set by the owner as the free space changes.
    package var budget = SpaceBudget.unlimited
    /// Free space that new entries must leave, because the state database needs it before the log can be compacted. Set
    /// by the owner.
    package var bytesReservedForState = 0
    package let identity: Identity
    package internal(set) var hardState: HardState
    /// The link just before the first retained entry.
    package internal(set) var compactionPoint: ChainLink
    package internal(set) var tail: ChainLink
    /// The highest known commit index. Entries up to it are never truncated.
    package private(set) var committed: Index

    /// The frames of an unfinished, unacknowledged transaction that were at the end of the WAL when it was opened.
    package let framesDropped: Int
    private var insert: RowInserter
    /// The `FormatVersion` of the file, which may lag behind that of the state.
    package private(set) var format: Int
    private let saveHardState: Statement
    private let deletePrefix: Statement
    private let deleteTail: Statement
    let selectLink: Statement

    /// The number of final rows whose checksum chain is verified at every start.
    package static let quickCheckRows: UInt64 = 512
    /// The size of the WAL at which a checkpoint is due. Commits wait for a checkpoint, so it must be small.
    package static let checkpointBytes = Failpoint.limit(
        "ETCLITE_LOG_CHECKPOINT_BYTES", otherwise: 2 << 20)
    /// `VACUUM` rebuilds the log in memory and delays commits meanwhile, so a larger log keeps its free pages.
    package static let maxVacuumBytes = 16 << 20
    private let checkpointBytes: Int
    /// The size of a WAL frame.
    private let frameBytes: Int

    /// Whether the file exists and belongs to a member. A crash during creation leaves a file without an identity.
    package static func hasIdentity(_ path: String) throws(StorageError) -> Bool {
        guard FileOperations.exists(path) else { return false }
        func hasIdentityRow(_ profile: ConnectionProfile) throws(StorageError) -> Bool {
            let connection = try Connection(path, as: profile)
            defer { connection.close() }
            guard
                try connection.integer("SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = 'identity'")
                    ?? 0 > 0
            else {
                return false
            }
            return try connection.integer("SELECT count(*) FROM identity") ?? 0 > 0
        }
        // The database file alone usually suffices, which avoids reading a long WAL.
        if (try? hasIdentityRow(.immutable)) == true { return true }
        _ = try LogFiles.frames(inWALOf: path)
        return try hasIdentityRow(.reader)
    }

    /// Creates a log whose first entry follows `start`.
    ///
    /// - Parameter entries: Consecutive entries after `start`, written atomically with the identity.
    package static func create(
        _ path: String, identity: Identity, hardState: HardState = HardState(), start: ChainLink = .origin,
        entries: [LogEntry] = []
    ) throws(StorageError) {
        try FileOperations.remove(LogFiles.endMarkerPath(of: path))
        try FileOperations.remove(LogFiles.commitMarkerPath(of: path))
        let connection = try Connection(path, as: .durableWriter)
        _ = try Migrator.migrate(connection, Schema.log, upTo: FormatVersion.initial)
        try connection.transaction { () throws(StorageError) in
            let row = try connection.prepare("INSERT INTO identity VALUES (1, ?, ?, datetime('now'), ?, ?)")
            try row.bind(1, text: identity.member.description)
            try row.bind(2, text: identity.cluster.description)
            try row.bind(3, text: identity.origin)
            try row.bind(4, Int64(identity.checksum))
            try row.run()
            let state = try connection.prepare("INSERT INTO hard_state VALUES (1, ?, ?, ?, ?)")
            try save(hardState, with: state)
            if start != .origin { try recordCompactionPoint(start, connection) }
            let insert = try makeInserter(connection, format: Schema.format(of: connection))
            insert.expect(entries.count)
            var checksum = start.checksum
            for entry in entries {
                checksum = entry.checksum(after: checksum)
                try LogStore.insert(entry, checksum, insert)
            }
        }
        try preallocateWAL(connection)
        connection.close()
    }

    /// Grows the WAL to its working size once, because overwriting it is a third cheaper than extending it.
    private static func preallocateWAL(_ connection: Connection) throws(StorageError) {
        let pageBytes = try connection.pageBytes()
        let bytes = min(LogCheckpointPolicy.preallocatedBytes, SpaceBudget(diskOf: connection.path).walBytes)
        let frames = FileSystem.simulated?.logFrames ?? bytes / pageBytes
        try connection.transaction { () throws(StorageError) in
            try connection.execute("CREATE TABLE growth(filler BLOB)")
            try connection.execute("INSERT INTO growth VALUES (zeroblob(\((frames - 64) * pageBytes)))")
        }
        // Without the VACUUM, the checkpoint would copy the filler's pages into the database file.
        try connection.execute("DROP TABLE growth; VACUUM")
        try connection.checkpoint(.restart)
        try restartWAL(connection)
    }

    /// Restarts a fully checkpointed WAL with a commit; otherwise the next start would read all of it and append after
    /// it. The commit must touch a page, or SQLite writes nothing.
    private static func restartWAL(_ connection: Connection) throws(StorageError) {
        try connection.execute("PRAGMA user_version = \(try connection.integer("PRAGMA user_version") ?? 0)")
    }

    /// Opens the log and checks the schema, the identity, the hard state and the end of the checksum chain.
    package init(_ path: String, checkpointBytes: Int = LogStore.checkpointBytes) throws(StorageError) {
        self.checkpointBytes = checkpointBytes
        let walFrames = try LogFiles.frames(inWALOf: path)
        framesDropped = walFrames.dropped
        try WALFile.syncLastCommit(path + "-wal", frames: walFrames.committed)
        let connection = try Connection(path, as: .durableWriter)
        _ = try Migrator.migrate(connection, Schema.log, upTo: FormatVersion.initial)
        // Check before reading any table: a malicious view substituted for it would run.
        try Schema.require(connection, Schema.log)
        let contents = try LogContents(connection)
        try contents.requireSupportedFormat()
        self.connection = connection
        identity = contents.identity
        hardState = contents.hardState
        committed = contents.hardState.commit
        compactionPoint = contents.compactionPoint
        tail = try contents.verifiedTail(rows: LogStore.quickCheckRows)
        try contents.requireHardState(consistentWith: tail)
        format = try Schema.format(of: connection)
        insert = try Self.makeInserter(connection, format: format)
        saveHardState = try connection.prepare(
            "UPDATE hard_state SET term = ?, vote = ?, \"commit\" = ?, checksum = ? WHERE only = 1")
        deletePrefix = try connection.prepare("DELETE FROM log WHERE \"index\" <= ?")
        deleteTail = try connection.prepare("DELETE FROM log WHERE \"index\" >= ?")
        selectLink = try connection.prepare(LogContents.linkSQL)
        frames = connection.countFrames()
        frameBytes = try connection.pageBytes() + 24
        guard tail.position.index >= compactionPoint.position.index else {
            throw .corrupted(
                file: path, location: "table log",
                reason:
                    "the log ends at \(tail.position.index), before its compaction point \(compactionPoint.position.index)"
            )
        }
        // Detect a truncated file: it lacks more pages than the WAL can hold.
        let pages = try connection.pageCount()
        let pageBytes = frameBytes - 24
        guard pages * pageBytes <= (FileOperations.size(path) ?? 0) + walFrames.committed * pageBytes + 65536 else {
            throw .corrupted(
                file: path, location: "the file", reason: "it was truncated; \(StorageError.corruptLogRemedy)")
        }
        // Leftovers of an unfinished write must not follow new frames, so restart the WAL in that case. Otherwise the
        // checkpoint waits until it is due, because running it now would double the start-up time.
        guard framesDropped > 0, FileOperations.hasSpaceToCheckpoint(at: path) else { return }
        do {
            _ = try connection.checkpoint(.restart, timeoutMilliseconds: 200)
        } catch .diskFull {} catch { throw error }
    }

    /// Verifies that the log has everything that its end marker records, and keeps the marker up to date from here on.
    package func startMarkingEnd() throws(StorageError) {
        let stored = try LogFiles.readEndMarker(of: connection.path)
        try LogEndMarker.require(stored, isReachedBy: LogContents(connection))
        endMarker = LogEndMarker.Writer(of: connection.path, member: identity.member)
        try advanceEndMarker()
        if stored.count != LogFiles.endMarkerBytes { try endMarker?.reserveSpace() }
    }

    /// Makes `checkpointIfDue` prefetch for the next checkpoint. The owner must then close the log before it opens it
    /// again.
    package func startPrefetching() {
        if prefetcher == nil { prefetcher = CheckpointPrefetcher(connection.path, pageBytes: frameBytes - 24) }
    }

    /// Must follow each commit that changes the tail, the term or the vote.
    private func advanceEndMarker() throws(StorageError) {
        try endMarker?.advance(to: LogEndMarker(term: hardState.term, vote: hardState.vote, last: tail.position.index))
    }

    /// Must precede each transaction after which the log may end at `last`.
    private func lowerEndMarker(to last: Index) throws(StorageError) {
        guard last < tail.position.index else { return }
        try endMarker?.lower(to: LogEndMarker(term: hardState.term, vote: hardState.vote, last: last))
    }

    /// Checkpoints and closes the log. The WAL keeps its file size. On a full disk, the data stays in the WAL.
    package func close() throws(StorageError) {
        do {
            if try checkpoint(.restart, timeoutMilliseconds: 200) {
                try LogStore.restartWAL(connection)
            }
        } catch .diskFull {} catch { throw error }
        closeWithoutWriting()
    }

    /// Closes the log without writing to it, because its files were removed or replaced.
    package func closeWithoutWriting() {
        connection.close()
        prefetcher = nil
    }

    /// Saves the hard state, truncates the log and appends `entries`, in one transaction. The entries must directly
    /// follow the remaining log.
    package func write(
        _ newHardState: HardState?, truncateFrom: Index? = nil, _ entries: [LogEntry]
    ) throws(StorageError) {
        try write([LogChange(hardState: newHardState, truncateFrom: truncateFrom, entries: entries)])
    }

    /// Applies several changes in order, with one transaction and one fsync.
    package func write(_ changes: [LogChange]) throws(StorageError) {
        var link = tail
        let newHardState = changes.last { $0.hardState != nil }?.hardState
        for change in changes { if let first = change.truncateFrom { try requireUncommitted(first) } }
        let entryBytes = changes.reduce(0) { $0 + $1.entries.bytes }
        try requireSpace(forEntryBytes: entryBytes)
        if let first = changes.compactMap(\.truncateFrom).min() { try lowerEndMarker(to: first.previous) }
        Failpoint.hit("log.append.begin")
        try connection.transaction { () throws(StorageError) in
            if let newHardState { try LogStore.save(newHardState, with: saveHardState) }
            insert.expect(0)
            for (offset, change) in changes.enumerated() {
                if let first = change.truncateFrom, first <= link.position.index { link = try truncate(from: first) }
                // Announce the rows up to the next truncation.
                if offset == 0 || change.truncateFrom != nil {
                    let remaining = changes[offset...]
                    let end = remaining.dropFirst().firstIndex { $0.truncateFrom != nil } ?? remaining.endIndex
                    insert.expect(remaining[..<end].reduce(0) { $0 + $1.entries.count })
                }
                for entry in change.entries {
                    precondition(entry.index == link.position.index.next, "log: entries must be consecutive")
                    link = ChainLink(position: entry.position, checksum: entry.checksum(after: link.checksum))
                    try LogStore.insert(entry, link.checksum, insert)
                }
            }
            precondition(insert.isDone, "log: all entries must be written")
            Failpoint.hit("log.append.before-commit")
        }
        Failpoint.hit("log.append.after-commit")
        tail = link
        if let newHardState {
            hardState = newHardState
            advanceCommitIndex(newHardState.commit)
        }
        try advanceEndMarker()
    }

    /// Raises the known commit index, which the owner learns before it is persisted.
    package func advanceCommitIndex(_ index: Index) { committed = max(committed, index) }

    private static func save(_ state: HardState, with statement: Statement) throws(StorageError) {
        try statement.bind(1, Int64(bitPattern: state.term.value))
        try statement.bind(2, text: state.vote == .none ? "" : state.vote.description)
        try statement.bind(3, Int64(bitPattern: state.commit.value))
        try statement.bind(4, Int64(RowChecksum.of(state)))
        try statement.run()
    }

    private static func insert(_ entry: LogEntry, _ checksum: UInt32, _ inserter: RowInserter) throws(StorageError) {
        let payload = entry.payload
        let (row, before) = inserter.next()
        try row.bind(before + 1, Int64(bitPattern: entry.index.value))
        try row.bind(before + 2, Int64(bitPattern: entry.term.value))
        try row.bind(before + 3, Int64(payload.kind))
        try row.bind(before + 4, Int64(payload.version))
        try row.bind(before + 5, Int64(payload.operation))
        try row.bind(before + 6, text: payload.path)
        try row.bind(before + 7, text: payload.value)
        try row.bind(before + 8, blob: payload.options)
        try row.bind(before + 9, payload.time)
        try row.bind(before + 10, text: payload.client)
        try row.bind(before + 11, Int64(bitPattern: payload.request))
        try row.bind(before + 12, Int64(bitPattern: payload.proposer.member.value))
        try row.bind(before + 13, Int64(bitPattern: payload.proposer.run))
        try row.bind(before + 14, Int64(checksum))
        if inserter.hasLiterals {
            try row.bind(
                before + 15, Literals(key: payload.path, value: payload.value, client: payload.client).rawValue)
        }
        try inserter.insert()
    }

    private static func makeInserter(_ connection: Connection, format: Int) throws(StorageError) -> RowInserter {
        try RowInserter(connection, into: "log", columns: 14, hasLiterals: format >= FormatVersion.second)
    }

    /// Runs a passive checkpoint if one is due. The owner calls this while no commit is waiting. If a reader blocks the
    /// checkpoint, the WAL keeps growing, and the owner must bound that.
    package func checkpointIfDue(early: Bool = false) throws(StorageError) {
        try limitWALFile()
        let walEnd = connection.walEnd?.position
        if let walEnd { prefetcher?.advance(to: walEnd, of: connection) }
        guard
            backlog.isDue(frames.frames, wal: walEnd, every: checkpointFrames)
                || early && frames.frames < checkpointFrames
        else { return }
        Failpoint.hit("log.checkpoint.begin")
        try checkpoint(.passive)
        Failpoint.hit("log.checkpoint.end")
    }

    private var checkpointFrames: Int {
        let limit = FileSystem.simulated.map { $0.logFrames / 4 * 3 * frameBytes } ?? checkpointBytes
        return max(1, LogCheckpointPolicy.dueBytes(limit: limit, budget: budget) / frameBytes)
    }

    /// Returns true if the whole WAL is in the database file. A checkpoint that cannot fit is not attempted: it would
    /// use up the space that compacting the log needs.
    @discardableResult
    func checkpoint(_ mode: Connection.CheckpointMode, timeoutMilliseconds: Int32 = 0) throws(StorageError) -> Bool {
        if let free = FileOperations.freeBytes(connection.path), try free < connection.checkpointGrowthBytes() {
            return false
        }
        let result = try connection.checkpoint(mode, timeoutMilliseconds: timeoutMilliseconds)
        backlog.recordAttempt(at: frames.frames, every: checkpointFrames, isComplete: result.isComplete)
        return result.isComplete
    }

    /// Checkpoints without restarting the WAL. This works through the open descriptors, so it saves the commits of a
    /// WAL that was removed, and does no harm if the database file was replaced instead.
    package func rescueWAL() throws(StorageError) {
        do { try checkpoint(.passive) } catch { guard error.writeStall != nil else { throw error } }
    }

    /// True if `reclaimSpace` would shrink a file.
    package func hasSpaceToReclaim(maxFreePageBytes: Int) throws(StorageError) -> Bool {
        if isWALFileTooLong { return true }
        return try shouldVacuum(maxFreePageBytes)
    }

    /// Checkpoints the WAL, truncates it to its limit, and returns free pages to the file system. A step that a reader
    /// or a full disk prevents is skipped.
    ///
    /// - Parameter maxFreePageBytes: Free pages up to this size are kept for new entries.
    package func reclaimSpace(maxFreePageBytes: Int) throws(StorageError) {
        try limitWALFile()
        do throws(StorageError) {
            var isCheckpointed = try checkpoint(.restart, timeoutMilliseconds: 50)
            // Also after a checkpoint that did not fit: pages beyond the new end of the file are not copied.
            if blockedWALBytes == 0, try shouldVacuum(maxFreePageBytes) {
                try connection.execute("VACUUM")
                isCheckpointed = try checkpoint(.restart, timeoutMilliseconds: 50)
            }
            // SQLite applies `journal_size_limit` at the first commit after a restart of the WAL.
            if isCheckpointed, isWALFileTooLong {
                try LogStore.restartWAL(connection)
            }
        } catch {
            guard error.writeStall != nil else { throw error }
        }
    }

    private var isWALFileTooLong: Bool {
        (FileOperations.size(connection.path + "-wal") ?? 0) > LogCheckpointPolicy.maxWALFileBytes(budget)
    }

    private func shouldVacuum(_ maxFreePageBytes: Int) throws(StorageError) -> Bool {
        let free = try connection.freePageCount() * frameBytes
        let used = try bytesUsed()
        guard free > max(maxFreePageBytes, used), used <= LogStore.maxVacuumBytes else { return false }
        // The rebuilt log goes through the WAL.
        guard let freeOnDisk = FileOperations.freeBytes(connection.path) else { return true }
        return used < freeOnDisk + (FileOperations.size(connection.path + "-wal") ?? 0) / 2
    }

    private func limitWALFile() throws(StorageError) {
        let limit = LogCheckpointPolicy.maxWALFileBytes(budget)
        guard limit != walSizeLimit else { return }
        try connection.execute("PRAGMA journal_size_limit=\(limit)")
        walSizeLimit = limit
    }

    /// Rejects entries that would take the space needed for a pending checkpoint of either database. Without that
    /// checkpoint no space could be reclaimed again, even after the reader that delays it has ended. Votes are never
    /// rejected here.
    private func requireSpace(forEntryBytes bytes: Int) throws(StorageError) {
        guard bytes > 0, blockedWALBytes > 0 || bytesReservedForState > 0 else { return }
        guard let free = FileOperations.freeBytes(connection.path) else { return }
        let growth = try connection.checkpointGrowthBytes()
        guard blockedWALBytes > 0 || growth > 0 else { return }
        guard free < growth + 2 * bytes + bytesReservedForState + SpaceBudget.headroomBytes else { return }
        throw .diskFull("\(connection.path): the remaining space is needed for a pending checkpoint")
    }

    /// The size of the WAL while readers block its checkpoints; otherwise 0.
    package var blockedWALBytes: Int { backlog.blockedBytes(frames.frames, frameBytes: frameBytes) }

    /// Reads entries to apply, and verifies their checksum chain.
    package func entries(after index: Index, limit: Int, bytes: Int = .max) throws(StorageError) -> [LogEntry] {
        try LogContents(connection).entries(after: index, limit: limit, bytes: bytes)
    }

    /// The approximate size of the entries in the file.
    package func bytesUsed() throws(StorageError) -> Int { try connection.bytesInUse() }

    private static func recordCompactionPoint(_ link: ChainLink, _ connection: Connection) throws(StorageError) {
        let row = try connection.prepare("INSERT OR REPLACE INTO snapshots VALUES (?, ?, ?, datetime('now'), ?)")
        try row.bind(1, Int64(bitPattern: link.position.index.value))
        try row.bind(2, Int64(bitPattern: link.position.term.value))
        try row.bind(3, Int64(link.checksum))
        try row.bind(4, Int64(RowChecksum.of(link)))
        try row.run()
    }

    /// Follows the cluster's format. While the file cannot be written, it keeps its schema, and a later call tries again.
    package func migrate(to target: Int) throws(StorageError) {
        guard target > format else { return }
        do { _ = try Migrator.migrate(connection, Schema.log, upTo: target) } catch {
            guard error.writeStall != nil else { throw error }
        }
        format = try Schema.format(of: connection)
        insert = try Self.makeInserter(connection, format: format)
    }
}

extension LogStore {
    /// Creates the log of an initial member. All initial members write the same entries, so their logs agree before
    /// they connect.
    ///
    /// - Parameter members: All initial members, including `identity.member`.
    package static func bootstrap(_ path: String, identity: Identity, members: [Member]) throws(StorageError) {
        let entries = bootstrapEntries(members)
        try create(
            path, identity: identity, hardState: HardState(term: 1, commit: Index(UInt64(entries.count))),
            entries: entries)
    }

    /// One entry per member, ordered by id, in term 1, which never has a leader.
    package static func bootstrapEntries(_ members: [Member]) -> [LogEntry] {
        members.sorted { $0.id < $1.id }.enumerated().map { position, member in
            Timeline.fork(.add(member), index: Index(UInt64(position) + 1), term: 1)
        }
    }

    /// Creates the log of a member that joins a running cluster. It is empty, so the member is not a voter until the
    /// leader replicates its addition.
    package static func join(_ path: String, identity: Identity) throws(StorageError) {
        try create(path, identity: identity)
    }
}

extension LogStore {
    /// The most rows that one compaction step deletes.
    package static let compactionStepRows: UInt64 = 2000
    private static let maxBatchRows: UInt64 = 32

    /// Runs one step of log compaction towards `target`, which must be durable in the state database. Returns true when
    /// done.
    ///
    /// Each step records the new start of the checksum chain in the same transaction, so a crash between steps leaves a
    /// shorter log and nothing to repair.
    ///
    /// - Parameter shouldStop: Ends the step early. Deleting a row reads all of it, which
    ///   takes milliseconds if it has left the kernel's cache.
    package func compactStep(upTo target: Index, shouldStop: (_ freedBytes: Int) -> Bool = { _ in false })
        throws(StorageError)
        -> Bool
    {
        let start = compactionPoint.position.index.value
        let last = min(target, tail.position.index).value
        guard last > start else { return true }
        let contents = try LogContents(connection)
        Failpoint.hit("log.cut.begin")
        try connection.execute("BEGIN IMMEDIATE")
        defer { connection.rollBack() }
        let end = try deleteRows(after: start, before: min(last, start + Self.compactionStepRows), shouldStop)
        let link = try contents.link(at: Index(end))
        try LogStore.recordCompactionPoint(link, connection)
        try deletePrefix.run(with: Int64(bitPattern: end))
        try connection.execute(
            "DELETE FROM snapshots WHERE \"index\" NOT IN (SELECT \"index\" FROM snapshots ORDER BY \"index\" DESC LIMIT 5)"
        )
        Failpoint.hit("log.cut.before-commit")
        try connection.execute("COMMIT")
        compactionPoint = link
        Failpoint.hit("log.cut.after-commit")
        return end == last
    }

    /// Deletes in growing batches, because rows may be of any size. Returns the first row that is left.
    private func deleteRows(after start: UInt64, before limit: UInt64, _ shouldStop: (Int) -> Bool)
        throws(StorageError) -> UInt64
    {
        let freeBefore = try connection.freePageCount()
        let pageBytes = try connection.pageBytes()
        var next = start + 1
        while next < limit {
            next = min(limit, next + min(next - start, Self.maxBatchRows))
            try deletePrefix.run(with: Int64(bitPattern: next - 1))
            if shouldStop(try (connection.freePageCount() - freeBefore) * pageBytes) { break }
        }
        return next
    }
}

/// Removes the bytes of compacted entries, which stay in free pages and in the WAL until those are reused.
extension LogStore {
    /// The last committed entry from before `time`, or else the compaction point. After a step of the clock, the search
    /// may find an earlier such entry.
    package func lastCommittedIndex(before time: Int64) throws(StorageError) -> Index {
        var low = compactionPoint.position.index.value
        var high = min(committed, tail.position.index).value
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

    /// While it is on, a compaction writes zeros over the pages that it frees.
    package func setSecureDelete(_ isOn: Bool) throws(StorageError) {
        try connection.execute("PRAGMA secure_delete=\(isOn ? "ON" : "OFF")")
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
            try connection.execute("VACUUM")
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
        // The next commit extends the file with zeros. If a power loss undid the truncation, they would corrupt the old
        // frames.
        try FileOperations.synchronize(wal)
        Failpoint.hit("log.erase.after-truncate")
        try LogStore.restartWAL(connection)
        // On a full disk, votes and compactions have only this space. If it cannot be reserved, the WAL grows with its
        // commits.
        let descriptor = open(wal, O_RDWR | O_CLOEXEC)
        if descriptor >= 0 {
            _ = posix_fallocate(descriptor, 0, off_t(bytes))
            Glibc.close(descriptor)
        }
        return true
    }
}

extension LogStore {
    /// The row in the `install` table.
    package struct Installation: Equatable, Sendable {
        package var position: LogPosition
        package var stateHash: String
    }

    /// The installation that was begun but not finished, if any.
    package func pendingInstallation() throws(StorageError) -> Installation? {
        try LogContents(connection).pendingInstallation()
    }

    /// Deletes all entries, continues the log after the snapshot, and records the pending swap, in one durable
    /// transaction.
    ///
    /// No entry that other members rely on is lost: the Raft core installs only a committed snapshot whose position is
    /// not in its log.
    package func beginInstall(at link: ChainLink, stateHash: String) throws(StorageError) {
        guard link.position.index > committed else {
            throw .corrupted(
                file: connection.path, location: "table snapshots",
                reason:
                    "cannot install a snapshot at entry \(link.position.index): entries up to \(committed) are already committed"
            )
        }
        var state = hardState
        state.term = max(state.term, link.position.term)
        // A vote is valid only in its term.
        if state.term != hardState.term { state.vote = .none }
        state.commit = link.position.index
        try lowerEndMarker(to: link.position.index)
        try connection.transaction { () throws(StorageError) in
            try connection.execute("DELETE FROM log")
            try connection.execute("DELETE FROM snapshots")
            try LogStore.recordCompactionPoint(link, connection)
            try LogStore.save(state, with: saveHardState)
            let row = try connection.prepare("INSERT OR REPLACE INTO install VALUES (1, ?, ?, ?, datetime('now'))")
            try row.bind(1, Int64(bitPattern: link.position.index.value))
            try row.bind(2, Int64(bitPattern: link.position.term.value))
            try row.bind(3, text: stateHash)
            try row.run()
            Failpoint.hit("install.before-commit")
        }
        Failpoint.hit("install.log-reset")
        compactionPoint = link
        tail = link
        hardState = state
        advanceCommitIndex(link.position.index)
        try advanceEndMarker()
    }

    /// Clears the record of the pending swap.
    package func finishInstall() throws(StorageError) {
        try connection.transaction { () throws(StorageError) in try connection.execute("DELETE FROM install") }
        Failpoint.hit("install.finished")
    }
}

/// One change in a log transaction, applied in this order: the hard state, the truncation, the entries.
package struct LogChange: Sendable {
    package var hardState: HardState?
    /// The first entry to remove; it must be uncommitted. An index past the end has no effect.
    package var truncateFrom: Index?
    /// The entries to append. They must directly follow the remaining log.
    package var entries: [LogEntry]

    package init(hardState: HardState? = nil, truncateFrom: Index? = nil, entries: [LogEntry] = []) {
        self.hardState = hardState
        self.truncateFrom = truncateFrom
        self.entries = entries
    }
}

extension LogStore {
    /// Throws if the entry at `first` is committed. It may already be applied on some member, so removing it would be a
    /// protocol violation after which nothing can be trusted.
    private func requireUncommitted(_ first: Index) throws(StorageError) {
        let lastCommitted = max(committed, compactionPoint.position.index)
        guard first > lastCommitted else {
            throw .corrupted(
                file: connection.path, location: "table log, index \(first)",
                reason: "cannot replace the entry: entries up to \(lastCommitted) are committed")
        }
    }

    /// Removes the entries from `first` on, and returns the link of the new last entry. Requires an open transaction.
    private func truncate(from first: Index) throws(StorageError) -> ChainLink {
        try deleteTail.run(with: Int64(bitPattern: first.value))
        Failpoint.hit("log.truncate.deleted")
        return try link(at: first.previous)
    }

    func link(at index: Index) throws(StorageError) -> ChainLink {
        if index == compactionPoint.position.index { return compactionPoint }
        try selectLink.bind(1, Int64(bitPattern: index.value))
        guard let link = try selectLink.firstLink() else {
            throw .corrupted(
                file: connection.path, location: "table log, index \(index)", reason: "the entry is missing")
        }
        return link
    }
}

/// The size limits of the log's WAL, in bytes.
package enum LogCheckpointPolicy {
    /// The WAL is preallocated to this size when the log is created, and is normally checkpointed before it grows: a
    /// commit that extends the file waits for the disk twice.
    static let preallocatedBytes = 8 << 20

    /// The WAL size at which a checkpoint is due, and the interval between attempts while a reader blocks it.
    ///
    /// - Parameter limit: That size on a disk with enough space.
    package static func dueBytes(limit: Int, budget: SpaceBudget) -> Int { min(limit, budget.walBytes) }

    /// A longer WAL is truncated to this size when it restarts.
    package static func maxWALFileBytes(_ budget: SpaceBudget) -> Int { 2 * min(preallocatedBytes, budget.walBytes) }
}
