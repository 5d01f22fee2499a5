import Auth
import Members
import Raft
import SQLite
import StorageFiles
import V2Store

/// The write side of the state database: one transaction per write buffer, and checkpoints.
///
/// Confined to the thread that owns it. A commit needs no fsync, because the Raft log has all changes. Only a complete
/// checkpoint makes the state durable, and the log may be compacted only up to that position.
package final class StateWriter {
    package let connection: Connection
    private let frames: FrameCounter
    /// The metadata of the last commit.
    package private(set) var state: StateMetadata
    /// The position that survives a power loss, not only a process crash.
    package internal(set) var durable: LogPosition
    /// The size of all pages and of the free ones, as last measured by `vacuumStep`.
    package internal(set) var bytes = 0
    package internal(set) var bytesFree = 0
    /// The most free space that is kept for reuse, however large the file is.
    private let maxSpareBytes =
        FileSystem.simulated == nil ? Failpoint.limit("ETCLITE_TREE_SPARE_BYTES", otherwise: 1 << 30) : 16 * 4096
    /// Receives each buffer before it is written. The state machine must be recording.
    package var history: HistoryWriter? { didSet { updateHistory() } }
    let stored: StateReader
    package let maxV2Events: Int
    private var checksum: StateChecksum
    private var backlog = CheckpointBacklog()
    /// Changed by `setBudget`.
    package internal(set) var budget = SpaceBudget.unlimited
    /// Stored by each flush. Nil leaves the stored one to become outdated.
    package var quotaRecord: QuotaRecord?
    /// Nil unless one is unfinished.
    var backfill: LiteralBackfill?
    /// The directory for `MarkerFile.backfilled`. If it is nil, the change of format does the whole backfill.
    var backfillDirectory: DataDirectory?
    /// Is told when a checkpoint begins and ends, so that idle readers can get out of its way.
    package var onCheckpoint: (_ isRunning: Bool) -> Void = { _ in }
    /// The frame at which a reader blocked the last checkpoint.
    private var blockedAtFrame: Int?
    /// The earlier states of the main file that transfers are reading.
    let frozen = FrozenStates()
    /// As last committed; needed to compute `StateChecksum`.
    private var members: [Member]
    private var access: AuthStores
    private var leasesChecksum: UInt64
    /// Read when the file was opened, and kept for `takeLeases` until the first flush.
    private var openedLeases: StoredLeases?

    private var inserters: StateInserters
    private var sweep: RevisionSweep
    private var values: ValueLog
    private let delete: Statement
    private let deleteSubtree: Statement
    private let trimEvents: Statement
    private let selectEventRange: Statement
    private let saveState: Statement

    /// The WAL size at which a checkpoint is due. A page that changes repeatedly in between is copied only once.
    private static let checkpointFrames = Failpoint.limit("ETCLITE_TREE_CHECKPOINT_BYTES", otherwise: 32 << 20) / 4096
    private var checkpointFrames: Int { min(StateWriter.checkpointFrames, budget.walBytes / 4096) }

    /// Opens the file, creating it if needed. Only `write` raises its format.
    ///
    /// - Parameters:
    ///   - wal: The result of `WALFile.inspect`, if the caller has one. An intact WAL is then checkpointed only by
    ///     `checkpointIfDue`, so that start-up need not wait.
    ///   - willVerify: Called before the whole file is read.
    package convenience init(
        _ path: String, maxV2Events: Int, wal: WALFile.Verdict? = nil, willVerify: (Doubt) -> Void = { _ in }
    ) throws(StorageError) {
        let verdict = if let wal { wal } else { try WALFile.inspect(ofState: path) }
        var probe: Connection?
        defer { probe?.close() }
        if let doubt = StateWriter.findDoubt(about: path, wal: verdict, probe: &probe) {
            willVerify(doubt)
            try StateWriter.verify(path)
        }
        let connection = try Connection(path, as: .stateWriter)
        try Migrator.requireKnown(connection, Schema.state)
        try StateWriter.seal(connection)
        _ = try Migrator.migrate(connection, Schema.state, upTo: FormatVersion.initial)
        // Check before reading any table: a malicious view substituted for it would run.
        try Schema.require(connection, Schema.state)
        // Not only for a new file: a crash may have occurred between the migration and this insert.
        try connection.execute(
            """
            INSERT INTO state(only, applied_index, applied_term, applied_time, keys_index, state_hash, cluster_version, history_events)
            SELECT 1, 0, 0, 0, 0, '\(StateHash().hex)', '', 0
            WHERE NOT EXISTS (SELECT 1 FROM state) AND NOT EXISTS (SELECT 1 FROM nodes)
                AND NOT EXISTS (SELECT 1 FROM events)
            """)
        try self.init(connection, maxV2Events: maxV2Events, defersCheckpoint: wal?.hasOnlyCommits == true)
        // New frames must not be followed by the valid ones that came after the corruption.
        if verdict.isCorrupted { _ = try reclaimSpace() }
    }

    package init(_ connection: Connection, maxV2Events: Int, defersCheckpoint: Bool) throws(StorageError) {
        self.connection = connection
        self.maxV2Events = maxV2Events
        values = try ValueLog(connection)
        inserters = try StateInserters(connection, format: Schema.format(of: connection))
        sweep = try RevisionSweep(connection)
        delete = try connection.prepare("DELETE FROM nodes WHERE parent = ? AND name = ?")
        deleteSubtree = try connection.prepare("DELETE FROM nodes WHERE parent = ?1 OR (parent >= ?2 AND parent < ?3)")
        trimEvents = try connection.prepare("DELETE FROM events WHERE \"index\" < ?")
        selectEventRange = try connection.prepare(StateReader.eventRangeSQL)
        saveState = try connection.prepare(
            """
            UPDATE state SET applied_index = ?, applied_term = ?, applied_time = ?, keys_index = ?, state_hash = ?,
                cluster_version = ?, history_events = ?, checksum = ?, revision = ?, compacted = ?, change = ?,
                timeline = coalesce(?, timeline), skipped_from = ?, skipped_until = ?, ttl_clock_offset = ?,
                forget_entry = ?, forget_up_to = ?, clock_steps = ?
            """)
        stored = try StateReader(connection)
        let opened = try stored.stateAndLeases()
        state = opened.state
        openedLeases = opened.leases
        leasesChecksum = opened.leases.checksum
        members = try stored.members()
        access = try stored.access()
        checksum = StateChecksum(members, access)
        quotaRecord = try QuotaRecord.read(from: connection)
        frames = connection.countFrames()
        durable = .origin
        // Checkpoint once at start-up, so that `durable` is known.
        guard !defersCheckpoint, FileOperations.hasSpaceToCheckpoint(at: connection.path) else { return }
        do {
            if try checkpoint(.passive).isComplete { durable = state.applied }
        } catch .diskFull {} catch { throw error }
    }

    /// Decides whether the store that a member has just opened is exempt from the default quota's cap.
    ///
    /// - Parameter capBytes: Nil if the member has no such cap.
    package func assessQuota(capBytes: Int?) throws(StorageError) {
        let bytes = try connection.bytesInUse()
        let isRestored = try stored.timeline() == Timeline.unassigned
        let earlier = quotaRecord
        quotaRecord = capBytes.map { QuotaRecord(after: earlier, bytes: bytes, capBytes: $0, isRestored: isRestored) }
    }

    /// The leases that were read when the file was opened, so that `StateMachine` need not read them again.
    package func takeLeases() -> StoredLeases? { openedLeases.take() }

    package func checkpoint(
        _ mode: Connection.CheckpointMode, timeoutMilliseconds: Int32 = 0
    ) throws(StorageError) -> Connection.Checkpoint {
        onCheckpoint(true)
        defer { onCheckpoint(false) }
        return try CheckpointMarker(of: connection.path)
            .checkpoint(connection, mode, applied: state.applied.index, timeoutMilliseconds: timeoutMilliseconds)
    }

    /// Flushes a write buffer and its applied position in one transaction.
    ///
    /// - Returns: What was subtracted from the buffer's hash, for its deferred removals and tombstones.
    @discardableResult
    package func write(_ buffer: WriteBuffer) throws(StorageError) -> StateHash {
        Failpoint.hit("tree.write.begin")
        let nextMembers = buffer.members ?? members
        let nextAccess = buffer.access ?? access
        let next = buffer.members == nil && buffer.access == nil ? checksum : StateChecksum(nextMembers, nextAccess)
        // This is the only writer, so the result is the same before the transaction as inside it.
        let removedHash = try hashRemoved(by: buffer)
        var newState = buffer.state
        newState.hash.subtract(removedHash)
        let references = ValueLog.References(buffer.events, oldestEvent: buffer.oldestEvent)
        // A buffer may be written twice, but its MVCC changes are not idempotent.
        let isFirstTime = buffer.state.applied.index > state.applied.index
        let changes = isFirstTime ? buffer.revisions : nil
        try requireSpaceForBlockedCheckpoint()
        try CheckpointMarker(of: connection.path).createIfMissing(connection)
        if isFirstTime, buffer.recording.entries.first?.entry.index == state.applied.index.next {
            history?.record(buffer, from: StateMark(state), to: StateMark(newState), stored: stored)
        }
        try connection.transaction { () throws(StorageError) in
            try migrate(to: newState.format)
            for path in buffer.cleared { try clear(path, references) }
            try putNodes(of: buffer, isFirstTime: isFirstTime, references)
            for event in buffer.events where event.index >= buffer.oldestEvent { try put(event, references) }
            if buffer.oldestEvent > 0 {
                try values.trim(before: buffer.oldestEvent)
                try trimEvents.run(with: Int64(clamping: buffer.oldestEvent))
            }
            if let members = buffer.members { try put(members) }
            if buffer.access != nil || newState.format > state.format {
                try AuthTables.write(nextAccess, into: connection, format: newState.format)
            }
            if let changes { try inserters.mvcc.write(changes) }
            try saveState.bind(12, buffer.timeline.map { Int64($0) })
            try put(newState, next, leases: changes?.leasesChecksum ?? leasesChecksum)
            try quotaRecord?.write(to: connection, format: newState.format)
            Failpoint.hit("tree.write.before-commit")
        }
        Failpoint.hit("tree.write.after-commit")
        state = newState
        checksum = next
        members = nextMembers
        access = nextAccess
        leasesChecksum = changes?.leasesChecksum ?? leasesChecksum
        openedLeases = nil
        updateHistory()
        return removedHash
    }

    /// Runs in the flush's transaction, so that the schema always matches the applied position.
    private func migrate(to format: Int) throws(StorageError) {
        for migration in Schema.state where migration.format > state.format && migration.format <= format {
            try Migrator.apply(migration, to: connection)
            Failpoint.hit("tree.migrated")
        }
        if state.format < FormatVersion.second, format >= FormatVersion.second { try beginBackfill() }
        if format > inserters.format { inserters = try StateInserters(connection, format: format) }
    }

    /// Deletes one batch of compacted MVCC rows in its own transaction. The total cost depends on the changes since the
    /// last compaction, not on the number of keys.
    ///
    /// - Parameters:
    ///   - revision: Caps the compaction revision, because a reader still needs the history from there on.
    ///   - maxChanges: The number of changes to scan, and of rows to delete.
    ///   - shouldStop: Ends the step earlier. A change takes microseconds in the cache, and milliseconds on a cold
    ///     disk.
    /// - Returns: False if nothing is left to do.
    package func compactStep(upTo revision: Int64 = .max, maxChanges: Int = 2000, shouldStop: () -> Bool = { false })
        throws(StorageError) -> Bool
    {
        let compacted = min(state.revisions.compacted, revision)
        if isCompacted(upTo: compacted) { return false }
        try requireSpaceForBlockedCheckpoint()
        var next = sweep
        try connection.transaction { () throws(StorageError) in
            try next.step(upTo: compacted, maxRows: maxChanges, shouldStop: shouldStop)
            Failpoint.hit("tree.compact.before-commit")
        }
        sweep = next
        return !isCompacted(upTo: compacted)
    }

    /// Whether `compactStep` has deleted all rows for a compaction at `revision`.
    package func isCompacted(upTo revision: Int64) -> Bool { sweep.revision >= revision }

    /// The rows that `compactStep` has deleted since the file was opened.
    package var compactedRows: Int { sweep.deletedRows }

    private func hashRemoved(by buffer: WriteBuffer) throws(StorageError) -> StateHash {
        var hash = StateHash()
        if let revisions = buffer.revisions, !revisions.tombstones.isEmpty {
            guard buffer.state.applied.index > state.applied.index else {
                // The buffer is written again, and the rows are gone.
                hash = buffer.state.hash
                hash.subtract(state.hash)
                return hash
            }
            hash = try revisions.hashOfTombstones(stored: stored)
        }
        for removal in buffer.deferredRemovals {
            try stored.visitSubtree(removal.path) { path, node in if removal.includes(path) { hash.add(path, node) } }
        }
        return hash
    }

    /// Runs a checkpoint if one is due or `force` is set. Returns true if it was complete, which advances `durable`.
    package func checkpointIfDue(force: Bool = false) throws(StorageError) -> Bool {
        guard backlog.isDue(frames.frames, wal: connection.walEnd?.position, every: checkpointFrames) || force else {
            return false
        }
        Failpoint.hit("tree.checkpoint.begin")
        // The server's own readers are brief, so wait for them, and the next commit restarts the WAL. A reader that
        // also blocked the previous checkpoint is not one of them.
        let first = try checkpoint(.passive)
        let isSameReader = !first.isComplete && first.copied == blockedAtFrame
        let result = isSameReader ? first : try checkpoint(.restart, timeoutMilliseconds: 50)
        recordCheckpoint(result)
        Failpoint.hit("tree.checkpoint.end")
        return result.isComplete
    }

    func recordCheckpoint(_ result: Connection.Checkpoint) {
        blockedAtFrame = result.isComplete ? nil : result.copied
        backlog.recordAttempt(at: frames.frames, every: checkpointFrames, isComplete: result.isComplete)
        if result.isComplete { durable = state.applied }
    }

    /// The size of the WAL while readers block its checkpoints; otherwise 0.
    package var blockedWALBytes: Int { backlog.blockedBytes(frames.frames, frameBytes: 4120) }

    /// Closes the database without writing to it, because its files were removed or replaced.
    package func closeWithoutWriting() {
        thaw(because: "the member has closed its state database; try again")
        connection.close()
    }

    /// Frees the page cache, which is useful only during consecutive flushes.
    package func releaseCacheMemory() { connection.releaseCacheMemory() }

    /// Checkpoints and closes the database. On a full disk, the data stays in the WAL.
    package func close() throws(StorageError) {
        thaw(because: "the member has closed its state database; try again")
        do {
            let result = try checkpoint(.truncate, timeoutMilliseconds: 200)
            if result.isComplete, result.frames == 0 { try CheckpointMarker(of: connection.path).remove() }
        } catch .diskFull {} catch { throw error }
        connection.close()
    }

    // MARK: Rows

    private func clear(_ path: TreePath, _ references: ValueLog.References) throws(StorageError) {
        try values.clear(path, references)
        try remove(path, references)
        try deleteSubtree.bind(subtree: path)
        try deleteSubtree.run()
    }

    private func remove(_ path: TreePath, _ references: ValueLog.References) throws(StorageError) {
        guard let slash = path.bytes.lastIndex(of: UInt8(ascii: "/")) else { return }
        let parent = path.bytes[..<slash]
        let name = path.bytes[(slash + 1)...]
        _ = try values.put(nil, parent: parent, name: name, references)
        try delete.bind(1, text: parent)
        try delete.bind(2, text: name)
        try delete.run()
    }

    /// Writes each path once, so that no lookup can miss a row that is bound but not yet inserted. For a node known to
    /// be new, the lookup of the old value is skipped, and a plain insert suffices, which needs no statement journal.
    private func putNodes(of buffer: WriteBuffer, isFirstTime: Bool, _ references: ValueLog.References)
        throws(StorageError)
    {
        let changes = buffer.changes
        let newest = buffer.lastChanges.indexes
        func isNew(_ positions: LastChanges.Indexes) -> Bool { isFirstTime && changes[positions.first].isNew }
        let rows = newest.filter { changes[$0.last].node != nil && !changes[$0.last].path.isRoot }
        let new = rows.count(where: isNew)
        let insert: RowInserter = inserters.newNode
        let upsert: RowInserter = inserters.node
        insert.expect(new)
        upsert.expect(rows.count - new)
        for positions in newest {
            let path = changes[positions.last].path
            if let node = changes[positions.last].node {
                try put(node, at: path, isNew: isNew(positions), references)
            } else {
                try remove(path, references)
            }
        }
        precondition(insert.isDone && upsert.isDone, "state: all nodes must be written")
    }

    private func put(_ node: TreeNode, at path: TreePath, isNew: Bool, _ references: ValueLog.References)
        throws(StorageError)
    {
        guard let slash = path.bytes.lastIndex(of: UInt8(ascii: "/")) else { return }
        let parent = path.bytes[..<slash]
        let name = path.bytes[(slash + 1)...]
        let valueIndex = try isNew ? values.put(new: node) : values.put(node, parent: parent, name: name, references)
        let inserter = isNew ? inserters.newNode : inserters.node
        let (row, before) = inserter.next()
        try row.bind(before + 1, text: parent)
        try row.bind(before + 2, text: name)
        try row.bind(before + 3, node.isDirectory ? 1 : 0)
        try row.bind(before + 4, text: valueIndex == nil ? node.value : [])
        try row.bind(before + 5, Int64(bitPattern: node.created))
        try row.bind(before + 6, Int64(bitPattern: node.modified))
        try row.bind(before + 7, node.expiration)
        try row.bind(before + 8, valueIndex)
        if inserter.hasLiterals { try row.bind(before + 9, Literals(node: path.bytes, value: node.value).rawValue) }
        try inserter.insert()
    }

    private func put(_ event: Event, _ references: ValueLog.References) throws(StorageError) {
        let indexes = try values.put(event, references)
        let insertEvent: Statement = inserters.event.next().0
        try insertEvent.bind(1, Int64(bitPattern: event.index))
        try insertEvent.bind(2, Int64(event.action.rawValue))
        try insertEvent.bind(3, text: event.path.bytes)
        try insertEvent.bind(4, event.node.isDirectory ? 1 : 0)
        try insertEvent.bind(5, text: indexes.value == nil ? event.node.value : [])
        try insertEvent.bind(6, Int64(bitPattern: event.node.created))
        try insertEvent.bind(7, event.node.expiration)
        if let previous = event.previous {
            try insertEvent.bind(8, previous.isDirectory ? 1 : 0)
            try insertEvent.bind(9, text: indexes.previous == nil ? previous.value : [])
            try insertEvent.bind(10, Int64(bitPattern: previous.created))
            try insertEvent.bind(11, Int64(bitPattern: previous.modified))
            try insertEvent.bind(12, previous.expiration)
        } else {
            for position in Int32(8)...12 { try insertEvent.bindNull(position) }
        }
        try insertEvent.bind(13, event.time)
        try insertEvent.bind(14, event.isRefresh ? 1 : 0)
        try insertEvent.bind(15, indexes.value)
        try insertEvent.bind(16, indexes.previous)
        if inserters.event.hasLiterals {
            let literals: Literals = Literals(
                key: event.path.bytes, value: event.node.value, previousValue: event.previous?.value)
            try insertEvent.bind(17, literals.rawValue)
        }
        try insertEvent.run()
    }

    private func put(_ members: [Member]) throws(StorageError) {
        try connection.execute("DELETE FROM members")
        let row = try connection.prepare(
            "INSERT INTO members(id, name, peer_urls, client_urls, learner, removed, alarms) VALUES (?, ?, ?, ?, ?, ?, ?)"
        )
        for member in members {
            try row.bind(1, text: member.id.description)
            try row.bind(2, text: member.name)
            try row.bind(3, text: member.peerURLs.joined(separator: ","))
            try row.bind(4, text: member.clientURLs.joined(separator: ","))
            try row.bind(5, member.isLearner ? 1 : 0)
            try row.bind(6, member.isRemoved ? 1 : 0)
            try row.bind(7, text: member.alarms.map(\.rawValue).joined(separator: ","))
            try row.run()
            if member.hasOperatorAlarm {
                try connection.execute("UPDATE members SET operator_alarm = 1 WHERE id = '\(member.id)'")
            }
        }
    }

    /// Must be the transaction's last write, because the checksum covers the others.
    private func put(_ state: StateMetadata, _ checksum: StateChecksum, leases: UInt64) throws(StorageError) {
        try saveState.bind(1, Int64(bitPattern: state.applied.index.value))
        try saveState.bind(2, Int64(bitPattern: state.applied.term.value))
        try saveState.bind(3, state.time)
        try saveState.bind(4, Int64(bitPattern: state.keysIndex))
        try saveState.bind(5, text: state.hash.hex)
        try saveState.bind(6, text: state.clusterVersion)
        try saveState.bind(7, Int64(maxV2Events))
        let events =
            try selectEventRange.step()
            ? (first: selectEventRange.integer(0), last: selectEventRange.integer(1)) : (0, 0)
        selectEventRange.reset()
        try saveState.bind(8, Int64(checksum.value(state, events: events, leases: leases)))
        try saveState.bind(9, state.revisions.current)
        try saveState.bind(10, state.revisions.compacted)
        try saveState.bind(11, state.revisions.change)
        try saveState.bind(13, state.revisions.skipped.lowerBound)
        try saveState.bind(14, state.revisions.skipped.upperBound)
        try saveState.bind(15, state.ttlClockOffset)
        try saveState.bind(16, Int64(clamping: state.forgetting.entry))
        try saveState.bind(17, Int64(clamping: state.forgetting.upTo))
        try saveState.bind(18, state.clockSteps)
        try saveState.run()
    }
}

extension StateWriter {
    /// Opens a private file, creating it if needed, for writing without a journal or syncs. After an error or a crash
    /// the file is useless. End with `closeWithoutWriting`.
    ///
    /// - Parameter maxV2Events: Nil keeps the file's setting.
    package static func building(_ path: String, maxV2Events: Int?) throws(StorageError) -> StateWriter {
        let ordinary = try StateWriter(path, maxV2Events: StateReader.defaultMaxV2Events)
        let stored = try ordinary.reader().maxV2Events()
        try ordinary.closeAsFile()
        let connection = try Connection(path, as: .builder)
        return try StateWriter(connection, maxV2Events: maxV2Events ?? stored, defersCheckpoint: true)
    }

    /// A reader on the writer's connection, for single-threaded tools.
    package func reader() throws(StorageError) -> StateReader { try StateReader(connection) }

    /// Closes the database and leaves a single file without a WAL, which any SQLite can open anywhere.
    package func closeAsFile() throws(StorageError) {
        let path = connection.path
        try connection.checkpoint(.truncate)
        guard try connection.text("PRAGMA journal_mode=DELETE") == "delete" else {
            throw StorageError(
                extendedCode: ResultCode.busy, message: "a reader still has the file open", file: path,
                sql: "PRAGMA journal_mode")
        }
        connection.close()
        try FileOperations.remove(path + "-wal")
        try FileOperations.remove(path + "-shm")
        try CheckpointMarker(of: path).remove()
    }
}

/// Measures the pages that a flush writes, and makes room for them in the page cache.
extension StateWriter {
    /// Sizes the page cache for transactions that dirty pages of this size.
    package func sizeCache(forDirtyBytes bytes: Int, hasLargeDeletion: Bool = false) throws(StorageError) {
        let pragma =
            hasLargeDeletion
            ? ConnectionProfile.streamingCachePragma : ConnectionProfile.stateCachePragma(dirtyBytes: bytes)
        try connection.execute(pragma)
    }

    /// Returns the size of the pages that `body` writes to the WAL.
    package func measureWrittenBytes(_ body: () throws(StorageError) -> Void) throws(StorageError) -> Int {
        _ = connection.takePagesWritten()
        try body()
        return connection.takePagesWritten() * 4096
    }
}

/// Decides at start-up whether the state database and its WAL belong together, and verifies the whole file if that is
/// in doubt.
extension StateWriter {
    /// The reason why a start has to read the whole file.
    package enum Doubt: Sendable {
        /// The WAL has lost frames that a checkpoint may have copied. A power loss alone never causes this.
        case lostCheckpointedFrames
        /// The WAL is corrupt or was partly copied, and no `CheckpointMarker` tells how far checkpoints had come.
        case unrecordedCheckpoint
    }

    /// Nil if the file is consistent with its WAL. The cost depends only on the size of the WAL.
    ///
    /// - Parameter probe: Receives a connection, which has built the WAL index. While it is open, the next one reuses
    ///   that.
    private static func findDoubt(about path: String, wal: WALFile.Verdict, probe: inout Connection?) -> Doubt? {
        let marker = CheckpointMarker(of: path)
        let hasWAL = (FileOperations.size(path + "-wal") ?? 0) > 0
        guard hasWAL || marker.exists else { return nil }
        let end = WALFile.committedEnd(path + "-wal", wal)
        // Run before opening any connection: closing a descriptor releases all of the process's POSIX locks on that
        // file, including SQLite's.
        let seemsCopied =
            hasWAL && !wal.hasOnlyCommits && !marker.hasPosition && WALFile.hasCheckpointedDroppedFrames(path)
        probe = try? Connection(path, as: .reader)
        // If the file is unreadable, opening it for writing reports that.
        guard let probe else { return wal.isCorrupted ? .unrecordedCheckpoint : nil }
        switch marker.inspect(probe, wal: end) {
        case .mayBeMixed: return .lostCheckpointedFrames
        case .consistent:
            // No power loss corrupts a header. Another program's checkpoint, which the marker does not record, shows in
            // the file.
            return wal.isCorrupted && end == nil || hasWAL && isAheadOfItsWAL(probe) == true
                ? .lostCheckpointedFrames : nil
        case .unknown:
            return wal.isCorrupted || seemsCopied || hasWAL && isAheadOfItsWAL(probe) != false
                ? .unrecordedCheckpoint : nil
        }
    }

    /// Whether the database file contains a later state than its WAL now shows; nil if it is unreadable without its
    /// WAL.
    ///
    /// A WAL is synced before a checkpoint and unchanged afterwards, so a power loss cannot cause this. A bit flip in
    /// its last transaction can, because it looks like a torn write. SQLite drops that transaction, and then mixes
    /// older pages from the WAL with newer ones from the file.
    private static func isAheadOfItsWAL(_ connection: Connection) -> Bool? {
        func applied(_ connection: Connection) -> Int64? { try? connection.integer("SELECT applied_index FROM state") }
        guard let withWAL = applied(connection) else { return false }
        guard let file = try? Connection(connection.path, as: .immutable) else { return nil }
        defer { file.close() }
        return applied(file).map { $0 > withWAL }
    }

    /// Verifies a file whose WAL is corrupt or lost, and truncates the WAL. Nothing is repaired.
    ///
    /// Every page must have a valid checksum; the state hash and `StateChecksum` show that the pages belong to the same
    /// transaction.
    package static func verify(_ path: String) throws(StorageError) {
        let connection = try Connection(path, as: .stateWriter)
        defer { connection.close() }
        guard try Migrator.requireKnown(connection, Schema.state) > 0 else { return }
        let state: StateMetadata
        let leftovers = Leftovers()
        do { state = try StateCheck.run(StateReader(connection), tolerating: leftovers).state } catch {
            guard case .corrupted(_, let location, let reason) = error, !reason.hasSuffix(StorageError.corruptionRemedy)
            else {
                throw error
            }
            throw .corrupted(file: path, location: location, reason: "\(reason); \(StorageError.corruptionRemedy)")
        }
        leftovers.record(for: path)
        // On a full disk the WAL stays, and the next start verifies the file again.
        guard FileOperations.hasSpaceToCheckpoint(at: path) else { return }
        do {
            _ = try CheckpointMarker(of: path).checkpoint(connection, .truncate, applied: state.applied.index)
        } catch .diskFull {} catch { throw error }
    }
}

extension StateWriter {
    /// Seals a new, restored or received file, so that other programs can read and checkpoint it but not write to it.
    ///
    /// The WAL is emptied first, because its pages have no checksums. If a reader or a full disk prevents that, the
    /// file stays usable as it is, and the next truncation of the WAL seals it.
    private static func seal(_ connection: Connection) throws(StorageError) {
        guard connection.needsSeal, FileOperations.hasSpaceToCheckpoint(at: connection.path) else { return }
        do throws(StorageError) {
            _ = try CheckpointMarker(of: connection.path).checkpoint(connection, .truncate, applied: nil)
            guard FileOperations.size(connection.path + "-wal") == 0 else { return }
            try connection.seal()
        } catch .diskFull {} catch { throw error }
    }
}

/// Returns unused space to the file system in small steps.
///
/// Freed pages go to the freelist and are reused. With `auto_vacuum=INCREMENTAL`, a step moves pages from the end of
/// the file into free slots, and a checkpoint then truncates the file
/// (sqlite.org/pragma.html#pragma_incremental_vacuum).
///
/// For each page, SQLite searches the freelist from its start, so emptying a freelist takes time quadratic in its
/// length: 0.5 ms a page were measured at 1 GiB. The freelist is therefore kept short (`maxSpareBytes`,
/// `isCompactionAheadOfVacuum`).
extension StateWriter {
    /// Under load, free pages are kept for reuse until they exceed both half of the file and this size.
    private static let spareBytesUnderLoad = 16 << 20
    /// When idle, the larger of a sixteenth of the file and this size may stay free.
    private static var spareBytesWhenIdle: Int { FileSystem.simulated == nil ? 1 << 20 : 8 * 4096 }
    /// A step must be short. On a full disk it must also fit in the existing WAL file, together with the pages that
    /// refer to the moved ones.
    private var stepPages: Int { min(256, budget.walBytes / 4096 / 8) }

    /// The free space that stays in the file.
    private func spareBytes(isIdle: Bool) -> Int {
        min(maxSpareBytes, isIdle ? max(bytes / 16, Self.spareBytesWhenIdle) : max(bytes / 2, Self.spareBytesUnderLoad))
    }

    /// Whether a compaction should wait for vacuum steps, or for writes, to take pages off the freelist. The file does
    /// not grow meanwhile. Waiting gains nothing if the list is far too long already, as a large v2 deletion may have
    /// left it.
    package func isCompactionAheadOfVacuum() throws(StorageError) -> Bool {
        (1...maxSpareBytes).contains(try connection.freePageCount() * 4096 - maxSpareBytes)
    }

    /// Updates `bytes` and `bytesFree`.
    package func measureSize() throws(StorageError) {
        bytes = try connection.pageCount() * 4096
        bytesFree = try connection.freePageCount() * 4096
    }

    /// Runs one incremental vacuum step in its own transaction. Returns false if too few pages are free.
    package func vacuumStep(isIdle: Bool, maxPages: Int = .max) throws(StorageError) -> Bool {
        try measureSize()
        let free = bytesFree / 4096
        let spare = spareBytes(isIdle: isIdle) / 4096
        // Each page that is cut off would have to be saved for the transfer.
        guard !isFrozen, free > spare, try connection.integer("PRAGMA auto_vacuum") == 2 else { return false }
        guard !Leftovers.hasPages(connection.path) else { return false }
        Failpoint.hit("tree.give-back")
        try connection.execute("PRAGMA incremental_vacuum(\(min(free - spare, stepPages, maxPages)))")
        return true
    }

    /// Runs all vacuum steps now, if at least this much space is free in the file. A full disk only ends it early.
    package func vacuum(ifFreeBytesReach threshold: Int) throws(StorageError) {
        guard try connection.freePageCount() * 4096 >= threshold else { return }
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
    private func updateHistory() {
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
        try connection.execute("PRAGMA journal_size_limit=\(maxWALFileBytes)")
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
        do { return try truncates ? truncateWAL() : checkpointIfDue(force: true) } catch .diskFull {
            return false
        } catch {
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
