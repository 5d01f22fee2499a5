import Migrations
import Raft
import SQLite
import Wire

/// Who this directory belongs to; never changes.
package struct Identity: Equatable, Sendable {
    package var member: MemberID
    package var cluster: MemberID
    /// How the directory came to be.
    package var origin: String

    package init(member: MemberID, cluster: MemberID, origin: String) {
        self.member = member
        self.cluster = cluster
        self.origin = origin
    }

    /// Stored beside it: neither the chain of the entries nor a page checksum covers this row, and a flipped bit would make the
    /// member somebody else.
    var checksum: UInt32 {
        var checksum = CRC32C()
        for text in [member.description, cluster.description, origin] { checksum.update(Array(text.utf8) + [0]) }
        return checksum.value
    }
}

/// An entry's place and what the checksum chain has come to with it.
package struct ChainLink: Equatable, Sendable {
    package var position: LogPosition
    package var checksum: UInt32

    package init(position: LogPosition, checksum: UInt32) {
        self.position = position
        self.checksum = checksum
    }

    package static let origin = ChainLink(position: .origin, checksum: 0)
}

/// The log and the hard state in `log.db`. What a method wrote is durable when it returns.
///
/// Confined to the thread that owns it. A full disk leaves everything as it was before the call; any other error means
/// that the owner must stop, because after a failed fsync nobody knows what the disk holds.
package final class LogStore {
    let connection: Connection
    let frames: FrameCounter
    private var backlog = CheckpointBacklog()
    /// The value of `PRAGMA journal_size_limit`; nil until it is first set.
    private var walSizeLimit: Int?
    /// Of the entries written since the WAL was last copied whole; at first, all that it holds.
    private var bytesUncopied = 0
    /// Nil until `startMarkingEnd`: only a running member keeps a marker.
    private var endMarker: LogEndMarker.Writer?
    /// Set by the owner as the free space changes.
    package var budget = SpaceBudget.unlimited
    /// Free space that the tree needs before the log can be compacted again, and that new entries must leave; set by the owner.
    package var bytesReservedForTree = 0
    package let identity: Identity
    package internal(set) var hardState: HardState
    /// What lies before the first entry that is kept.
    package internal(set) var cut: ChainLink
    package internal(set) var tail: ChainLink
    /// Nothing up to here is ever removed from the tail: the highest commit index that this store was told of.
    package private(set) var committed: Index

    /// Of the WAL, when it was opened: an unfinished transaction at its end, which nobody was told of.
    package let framesDropped: Int
    private let insert: RowInserter
    private let saveHardState: Statement
    let deletePrefix: Statement
    let deleteTail: Statement
    let linkAt: Statement

    /// Rows whose chain is checked at every start, whatever the size of the log.
    package static let quickCheckRows: UInt64 = 512
    /// The size of the WAL at which a checkpoint is due; see `LogCheckpointPolicy`.
    package static let checkpointBytes = Failpoint.bound(
        "ETCLITE_LOG_CHECKPOINT_BYTES", otherwise: LogCheckpointPolicy.preallocatedBytes)
    /// `VACUUM` rebuilds the log in memory and delays commits meanwhile, so a larger log keeps its free pages.
    private static let vacuumBytesMax = 16 << 20
    private let checkpointBytes: Int
    /// Of a page in the WAL; an old file has larger pages.
    private let frameBytes: Int

    /// True when the file exists and belongs to a member. A crash while it was being made leaves one that does not.
    package static func hasIdentity(_ path: String) throws(StorageError) -> Bool {
        guard FileOperations.exists(path) else { return false }
        func look(_ profile: ConnectionProfile) throws(SQLiteError) -> Bool {
            let connection = try Connection(path, as: profile)
            defer { connection.close() }
            guard try connection.integer("SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = 'identity'") ?? 0 > 0 else {
                return false
            }
            return try connection.integer("SELECT count(*) FROM identity") ?? 0 > 0
        }
        // Most often the file alone says so, and its WAL, which may be long, is not read for that.
        if (try? look(.immutable)) == true { return true }
        _ = try frames(inWALOf: path)
        return try storing { () throws(SQLiteError) in try look(.reader) }
    }

    /// To be asked before SQLite opens the file for the first time: it makes the index anew then, which may be all that tells a flipped bit from a
    /// torn write.
    private static func frames(inWALOf path: String) throws(StorageError) -> (committed: Int, dropped: Int) {
        switch try WALFile.inspect(path + "-wal") {
        case .sound(let frames): return (frames, 0)
        case .torn(let frames, let dropped): return (frames, dropped)
        case .damaged(let place, let reason): throw .damaged(file: path + "-wal", place: place, reason: "\(reason); \(StorageError.wayAroundLog)")
        }
    }

    /// Makes a new log whose first entry follows `start`.
    ///
    /// - Parameter entries: follow `start` without a gap, and are there from the beginning or not at all.
    package static func create(
        _ path: String, identity: Identity, hardState: HardState = HardState(), start: ChainLink = .origin,
        entries: [LogEntry] = []
    ) throws(StorageError) {
        try FileOperations.remove(LogEndMarker.path(of: path))
        let connection = try storing { () throws(SQLiteError) in try Connection(path, as: .durableWriter) }
        try migrate(connection)
        try storing { () throws(SQLiteError) in
            try connection.transaction { () throws(SQLiteError) in
                let row = try connection.prepare("INSERT INTO identity VALUES (1, ?, ?, datetime('now'), ?, ?)")
                try row.bind(1, text: identity.member.description)
                try row.bind(2, text: identity.cluster.description)
                try row.bind(3, text: identity.origin)
                try row.bind(4, Int64(identity.checksum))
                try row.run()
                let state = try connection.prepare("INSERT INTO hard_state VALUES (1, ?, ?, ?, ?)")
                try bind(hardState, to: state)
                try state.run()
                if start != .origin { try record(start, connection) }
                let insert = try RowInserter(connection, into: "log", columns: 12)
                insert.expect(entries.count)
                var checksum = start.checksum
                for entry in entries {
                    checksum = entry.checksum(after: checksum)
                    try LogStore.insert(entry, checksum, insert)
                }
            }
            try grow(connection)
        }
        connection.close()
    }

    /// The WAL gets its size, once: overwriting it later is a third cheaper than letting it grow.
    private static func grow(_ connection: Connection) throws(SQLiteError) {
        let pageBytes = try connection.pageBytes()
        let bytes = min(LogCheckpointPolicy.preallocatedBytes, SpaceBudget(diskOf: connection.path).walBytes)
        let frames = FileSystem.simulated?.logFrames ?? bytes / pageBytes
        try connection.transaction { () throws(SQLiteError) in
            try connection.execute("CREATE TABLE growth(filler BLOB)")
            try connection.execute("INSERT INTO growth VALUES (zeroblob(\((frames - 64) * pageBytes)))")
        }
        // Without the VACUUM, the checkpoint would copy the filler's pages into the database file.
        try connection.execute("DROP TABLE growth; VACUUM")
        try connection.checkpoint(.restart)
        try beginWALAnew(connection)
    }

    /// What a WAL holds is in the file: with the next commit it begins anew. Otherwise the next start would find all of it, and go on behind. The commit must change
    /// something; SQLite does not write what stays as it is.
    private static func beginWALAnew(_ connection: Connection) throws(SQLiteError) {
        try connection.transaction { () throws(SQLiteError) in try connection.execute("CREATE TABLE growth(filler BLOB); DROP TABLE growth") }
    }

    /// Opens the log and does the quick check: schema, identity, hard state, the chain at its end.
    package init(_ path: String, checkpointBytes: Int = LogStore.checkpointBytes) throws(StorageError) {
        self.checkpointBytes = checkpointBytes
        let found = try LogStore.frames(inWALOf: path)
        framesDropped = found.dropped
        try WALFile.secure(path + "-wal", frames: found.committed)
        let connection = try storing { () throws(SQLiteError) in try Connection(path, as: .durableWriter) }
        try LogStore.migrate(connection)
        // Before anything is read: a strange view in the place of a table would get to run.
        try Schema.require(connection, Schema.log)
        let contents = try LogContents(connection)
        self.connection = connection
        identity = contents.identity
        hardState = contents.hardState
        committed = contents.hardState.commit
        cut = contents.cut
        tail = try contents.verifiedTail(rows: LogStore.quickCheckRows)
        try contents.requireHardState(fits: tail)
        let statements = try storing { () throws(SQLiteError) in
            (
                try RowInserter(connection, into: "log", columns: 12),
                try connection.prepare("UPDATE hard_state SET term = ?, vote = ?, \"commit\" = ?, checksum = ? WHERE only = 1"),
                try connection.prepare("DELETE FROM log WHERE \"index\" <= ?"),
                try connection.prepare("DELETE FROM log WHERE \"index\" >= ?"),
                try connection.prepare("SELECT term, checksum FROM log WHERE \"index\" = ?")
            )
        }
        (insert, saveHardState, deletePrefix, deleteTail, linkAt) = statements
        frames = connection.countFrames()
        frameBytes = try storing { () throws(SQLiteError) in try connection.pageBytes() } + 24
        bytesUncopied = found.committed * frameBytes
        guard tail.position.index >= cut.position.index else {
            throw .damaged(
                file: path, place: "table log", reason: "ends at \(tail.position.index), cut at \(cut.position.index)")
        }
        // A file that was cut short lacks more than the WAL can have.
        let pages = try storing { () throws(SQLiteError) in try connection.integer("PRAGMA page_count") ?? 0 }
        let pageBytes = frameBytes - 24
        guard Int(pages) * pageBytes <= (FileOperations.size(path) ?? 0) + found.committed * pageBytes + 65536 else {
            throw .damaged(file: path, place: "the file", reason: "it is shorter than it was; \(StorageError.wayAroundLog)")
        }
        // What an unfinished write has left must not lie behind the next ones: then the WAL starts again from its beginning. Otherwise it goes on, and
        // is copied when that is due anyway; a start that waited for it would take twice as long.
        guard framesDropped > 0, FileOperations.hasRoomForWAL(of: path) else { return }
        do {
            try storing { () throws(SQLiteError) in _ = try connection.checkpoint(.restart, patienceMilliseconds: 200) }
        } catch .diskFull {} catch { throw error }
    }

    /// Verifies that the log has everything that its end marker records, and keeps the marker up to date from here on.
    func startMarkingEnd() throws(StorageError) {
        try LogEndMarker.require(LogEndMarker.read(of: connection.path), isReachedBy: LogContents(connection))
        endMarker = LogEndMarker.Writer(of: connection.path, member: identity.member)
        try advanceEndMarker()
    }

    /// Must follow each commit that changes the tail, the term or the vote.
    func advanceEndMarker() throws(StorageError) {
        try endMarker?.advance(to: LogEndMarker(term: hardState.term, vote: hardState.vote, last: tail.position.index))
    }

    /// Must precede each transaction after which the log may end at `last`.
    func lowerEndMarker(to last: Index) throws(StorageError) {
        guard last < tail.position.index else { return }
        try endMarker?.lower(to: LogEndMarker(term: hardState.term, vote: hardState.vote, last: last))
    }

    /// Everything is in the database file, and the WAL keeps its size. On a full disk it stays in the WAL.
    package func close() throws(StorageError) {
        do {
            if try checkpoint(.restart, patienceMilliseconds: 200) {
                try storing { () throws(SQLiteError) in try LogStore.beginWALAnew(connection) }
            }
        } catch .diskFull {} catch { throw error }
        connection.close()
    }

    /// Closes the log without writing to it, because its files were removed or replaced.
    package func abandon() { connection.close() }

    /// Writes the hard state, removes a tail, appends the entries: in one transaction. `entries` follow what is left without a gap.
    package func write(
        _ newHardState: HardState?, truncateFrom: Index? = nil, _ entries: [LogEntry]
    ) throws(StorageError) {
        try write([LogChange(hardState: newHardState, truncateFrom: truncateFrom, entries: entries)])
    }

    /// The same for several changes, one after the other, in one transaction and one fsync.
    package func write(_ changes: [LogChange]) throws(StorageError) {
        var link = tail
        let newHardState = changes.last { $0.hardState != nil }?.hardState
        for change in changes { if let first = change.truncateFrom { try requireUncommitted(first) } }
        let entryBytes = changes.reduce(0) { $0 + $1.entries.bytes }
        try requireSpace(forEntryBytes: entryBytes)
        if let first = changes.compactMap(\.truncateFrom).min() { try lowerEndMarker(to: first.previous) }
        Failpoint.pass("log.append.begin")
        do {
            try connection.transaction { () throws(SQLiteError) in
                if let newHardState { try save(newHardState) }
                insert.expect(0)
                for (place, change) in changes.enumerated() {
                    if let first = change.truncateFrom, first <= link.position.index { link = try truncate(from: first) }
                    // Up to where something is taken back.
                    if place == 0 || change.truncateFrom != nil {
                        let rest = changes[place...]
                        let end = rest.dropFirst().firstIndex { $0.truncateFrom != nil } ?? rest.endIndex
                        insert.expect(rest[..<end].reduce(0) { $0 + $1.entries.count })
                    }
                    for entry in change.entries {
                        precondition(entry.index == link.position.index.next, "log: entries follow each other")
                        link = ChainLink(position: entry.position, checksum: entry.checksum(after: link.checksum))
                        try LogStore.insert(entry, link.checksum, insert)
                    }
                }
                precondition(insert.isDone, "log: every entry is written")
                Failpoint.pass("log.append.before-commit")
            }
        } catch {
            connection.rollBack()
            throw StorageError(error)
        }
        Failpoint.pass("log.append.after-commit")
        tail = link
        bytesUncopied += entryBytes
        if let newHardState {
            hardState = newHardState
            noteCommitted(newHardState.commit)
        }
        try advanceEndMarker()
    }

    /// The owner knows of commits before it writes them down.
    package func noteCommitted(_ index: Index) { committed = max(committed, index) }

    func save(_ state: HardState) throws(SQLiteError) {
        try LogStore.bind(state, to: saveHardState)
        try saveHardState.run()
    }

    private static func bind(_ state: HardState, to statement: Statement) throws(SQLiteError) {
        try statement.bind(1, Int64(bitPattern: state.term.value))
        try statement.bind(2, text: state.vote == .none ? "" : state.vote.description)
        try statement.bind(3, Int64(bitPattern: state.commit.value))
        try statement.bind(4, Int64(RowChecksum.of(state)))
    }

    private static func insert(_ entry: LogEntry, _ checksum: UInt32, _ inserter: RowInserter) throws(SQLiteError) {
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
        try row.bind(before + 12, Int64(checksum))
        try inserter.insert()
    }

    /// Copies the WAL into the database file when enough has gathered; the owner calls it when nobody waits for it. Waits for nobody
    /// either: with a reader in the way the WAL grows on, and how far is the owner's business.
    package func checkpointIfDue() throws(StorageError) {
        try limitWALFile()
        let due = checkpointPolicy.dueBytes(walBytes: frames.frames * frameBytes, entryBytes: bytesUncopied)
        guard backlog.isDue(frames.frames, every: max(1, due / frameBytes)) else { return }
        Failpoint.pass("log.checkpoint.begin")
        try checkpoint(.passive)
        Failpoint.pass("log.checkpoint.end")
    }

    private var checkpointPolicy: LogCheckpointPolicy {
        let limit = FileSystem.simulated.map { $0.logFrames / 4 * 3 * frameBytes } ?? checkpointBytes
        return LogCheckpointPolicy(limit: limit, budget: budget)
    }

    /// Returns true if the whole WAL is in the database file. A checkpoint that cannot fit is not attempted: it would use up the
    /// space that compacting the log needs.
    @discardableResult
    private func checkpoint(_ mode: Connection.CheckpointMode, patienceMilliseconds: Int32 = 0) throws(StorageError) -> Bool {
        if let free = FileOperations.freeBytes(connection.path), try free < connection.checkpointGrowthBytes() { return false }
        let result = try storing { () throws(SQLiteError) in
            try connection.checkpoint(mode, patienceMilliseconds: patienceMilliseconds)
        }
        backlog.tried(at: frames.frames, every: checkpointPolicy.retryBytes / frameBytes, isComplete: result.isComplete)
        if result.isComplete { bytesUncopied = 0 }
        return result.isComplete
    }

    /// Copies the WAL into the database file and leaves the WAL as it is. This works through the open descriptors, so it saves
    /// the commits of a WAL that was removed, and does no harm if the database file was replaced instead.
    package func saveWAL() throws(StorageError) {
        do { try checkpoint(.passive) } catch { guard error.hindrance != nil else { throw error } }
    }

    /// True if `reclaimSpace` would shrink a file.
    package func hasSpaceToReclaim(freePageBytesMax: Int) throws(StorageError) -> Bool {
        if isWALFileTooLong { return true }
        return try shouldVacuum(freePageBytesMax)
    }

    /// Checkpoints the WAL, truncates it to its limit, and returns free pages to the file system. A step that a reader or a full
    /// disk prevents is skipped.
    ///
    /// - Parameter freePageBytesMax: free pages up to this size are kept for new entries.
    package func reclaimSpace(freePageBytesMax: Int) throws(StorageError) {
        try limitWALFile()
        do throws(StorageError) {
            var isCopied = try checkpoint(.restart, patienceMilliseconds: 50)
            // Also after a checkpoint that did not fit: pages beyond the new end of the file are not copied.
            if bytesHeldUp == 0, try shouldVacuum(freePageBytesMax) {
                try storing { () throws(SQLiteError) in try connection.execute("VACUUM") }
                isCopied = try checkpoint(.restart, patienceMilliseconds: 50)
            }
            // SQLite applies `journal_size_limit` at the first commit after a restart of the WAL.
            if isCopied, isWALFileTooLong { try storing { () throws(SQLiteError) in try LogStore.beginWALAnew(connection) } }
        } catch {
            guard error.hindrance != nil else { throw error }
        }
    }

    private var isWALFileTooLong: Bool {
        (FileOperations.size(connection.path + "-wal") ?? 0) > LogCheckpointPolicy.walFileBytesMax(budget)
    }

    private func shouldVacuum(_ freePageBytesMax: Int) throws(StorageError) -> Bool {
        let pages = try storing { () throws(SQLiteError) in try connection.integer("PRAGMA freelist_count") ?? 0 }
        let (free, used) = (Int(pages) * frameBytes, try bytesUsed())
        guard free > max(freePageBytesMax, used), used <= LogStore.vacuumBytesMax else { return false }
        // The rebuilt log goes through the WAL.
        guard let freeOnDisk = FileOperations.freeBytes(connection.path) else { return true }
        return used < freeOnDisk + (FileOperations.size(connection.path + "-wal") ?? 0) / 2
    }

    private func limitWALFile() throws(StorageError) {
        let limit = LogCheckpointPolicy.walFileBytesMax(budget)
        guard limit != walSizeLimit else { return }
        try storing { () throws(SQLiteError) in try connection.execute("PRAGMA journal_size_limit=\(limit)") }
        walSizeLimit = limit
    }

    /// Refuses entries that would take the space for a pending checkpoint of the log or the tree. Without that checkpoint no
    /// space could be reclaimed again, not even after the reader that delays it has ended. Votes are never refused here.
    private func requireSpace(forEntryBytes bytes: Int) throws(StorageError) {
        guard bytes > 0, bytesHeldUp > 0 || bytesReservedForTree > 0 else { return }
        guard let free = FileOperations.freeBytes(connection.path) else { return }
        let growth = try connection.checkpointGrowthBytes()
        guard bytesHeldUp > 0 || growth > 0 else { return }
        guard free < growth + 2 * bytes + bytesReservedForTree + SpaceBudget.headroomBytes else { return }
        throw .diskFull("\(connection.path): the remaining space is needed for a pending checkpoint")
    }

    /// What has gathered in the WAL though checkpoints were tried; 0 when nobody is in their way.
    package var bytesHeldUp: Int { backlog.bytesHeldUp(frames.frames, frameBytes: frameBytes) }

    /// Entries for whoever applies them; the chain is checked on the way.
    package func entries(after index: Index, limit: Int, bytes: Int = .max) throws(StorageError) -> [LogEntry] {
        try LogContents(connection).entries(after: index, limit: limit, bytes: bytes)
    }

    /// What the entries take in the file, roughly.
    package func bytesUsed() throws(StorageError) -> Int {
        try storing { () throws(SQLiteError) in
            let pages = try connection.integer("PRAGMA page_count") ?? 0
            let free = try connection.integer("PRAGMA freelist_count") ?? 0
            return Int(max(0, pages - free)) * (try connection.pageBytes())
        }
    }

    static func record(_ link: ChainLink, _ connection: Connection) throws(SQLiteError) {
        let row = try connection.prepare("INSERT OR REPLACE INTO snapshots VALUES (?, ?, ?, datetime('now'), ?)")
        try row.bind(1, Int64(bitPattern: link.position.index.value))
        try row.bind(2, Int64(bitPattern: link.position.term.value))
        try row.bind(3, Int64(link.checksum))
        try row.bind(4, Int64(RowChecksum.of(link)))
        try row.run()
    }

    private static func migrate(_ connection: Connection) throws(StorageError) {
        do { _ = try Migrator.migrate(connection, Schema.log) } catch { throw StorageError(error) }
    }
}
