import Access
import Keyspace
import Raft
import SQLite
import Wire

/// The writing side of `tree.db`: one transaction a layer, and the checkpoints.
///
/// Confined to the thread that owns it. A commit costs no fsync, because the log has everything; only what a complete
/// checkpoint has copied counts as durable, and only behind that may the log be cut.
package final class TreeStore {
    let connection: Connection
    private let frames: FrameCounter
    /// What the last commit holds.
    package private(set) var state: TreeState
    /// What survives a crash of the machine, not only of the process.
    package internal(set) var durable: LogPosition
    /// What all pages take, in bytes, and those that hold nothing; as last looked at by `giveBackStep`.
    package internal(set) var bytes = 0
    package internal(set) var bytesFree = 0
    private let historyEvents: Int
    private var checksum: StateChecksum
    private var backlog = CheckpointBacklog()
    /// Changed by `setBudget`.
    package internal(set) var budget = SpaceBudget.unlimited
    /// How far the last checkpoint came that somebody was in the way of, in frames.
    private var stuckAt: Int?
    /// As last committed: `StateChecksum` speaks of them.
    private var members: [Member]
    private var access: AccessState

    private let revisions: RevisionWriter
    private var values: ChangeValues
    private let insert: RowInserter
    private let upsert: RowInserter
    private let delete: Statement
    private let deleteSubtree: Statement
    private let insertEvent: Statement
    private let trimEvents: Statement
    private let endsOfEvents: Statement
    private let saveState: Statement

    /// A checkpoint is due from here on: pages that change again and again are copied once for all of it.
    private static let checkpointFrames = Failpoint.bound("ETCLITE_TREE_CHECKPOINT_BYTES", otherwise: 32 << 20) / 4096
    private var checkpointFrames: Int { min(TreeStore.checkpointFrames, budget.walBytes / 4096) }

    /// Makes or upgrades the file.
    ///
    /// - Parameter wal: what `WALFile.inspect` says of its WAL, if somebody has asked. When all of that is sound, it is copied into the file only
    ///   when `checkpointIfDue` is called: a start need not wait for it.
    package convenience init(_ path: String, historyEvents: Int, wal: WALFile.Verdict? = nil) throws(StorageError) {
        let isSound = if case .sound(frames: 1...) = wal { true } else { false }
        let hasWAL = (FileOperations.size(path + "-wal") ?? 0) > 0
        // Before there is any connection: who closes a file gives back all locks that the process has on it, SQLite's too.
        let isDropped = hasWAL && !isSound && WALFile.isDroppedAndCopied(path)
        let marker = CheckpointMarker(of: path)
        // SQLite reads all of a WAL for the first who opens the file; the next one shares what it has found.
        let looking = hasWAL || marker.exists ? try? Connection(path, as: .reader) : nil
        defer { looking?.close() }
        if let looking, isDropped || marker.needsVerification(looking) || (hasWAL && TreeStore.isAheadOfItsWAL(looking)) {
            try TreeStore.prove(path)
        }
        let connection = try storing { () throws(SQLiteError) in try Connection(path, as: .viewWriter) }
        do {
            try Migrator.requireKnown(connection, Schema.tree)
            try TreeStore.seal(connection)
            _ = try Migrator.migrate(connection, Schema.tree)
            // Before anything is read: a strange view in the place of a table would get to run.
            try Schema.require(connection, Schema.tree)
            try TreeStore.convert(connection)
            // Not only in a file that was just made: a crash may have come between the two steps.
            try connection.execute(
                """
                INSERT INTO state(only, applied_index, applied_term, applied_time, keys_index, state_hash, cluster_version, history_events)
                SELECT 1, 0, 0, 0, 0, '\(StateHash().hex)', '', 0
                WHERE NOT EXISTS (SELECT 1 FROM state) AND NOT EXISTS (SELECT 1 FROM nodes)
                    AND NOT EXISTS (SELECT 1 FROM events)
                """)
        } catch let error as StorageError {
            throw error
        } catch let error as Migrator.Failure {
            throw StorageError(error)
        } catch let error as SQLiteError {
            throw StorageError(error)
        } catch {
            throw .failed("\(error)")
        }
        try self.init(connection, historyEvents: historyEvents, isCopiedLater: isSound)
    }

    private init(_ connection: Connection, historyEvents: Int, isCopiedLater: Bool) throws(StorageError) {
        self.connection = connection
        self.historyEvents = historyEvents
        func prepare(_ sql: String) throws(StorageError) -> Statement {
            try storing { () throws(SQLiteError) in try connection.prepare(sql) }
        }
        values = try storing { () throws(SQLiteError) in try ChangeValues(connection) }
        revisions = try storing { () throws(SQLiteError) in try RevisionWriter(connection) }
        insert = try storing { () throws(SQLiteError) in try RowInserter(connection, into: "nodes", columns: 8) }
        upsert = try storing { () throws(SQLiteError) in
            try RowInserter(
                connection, into: "nodes", columns: 8,
                onConflict: """
                    ON CONFLICT(parent, name) DO UPDATE SET dir = excluded.dir, value = excluded.value, created = excluded.created,
                        modified = excluded.modified, expiration = excluded.expiration, value_index = excluded.value_index
                    """)
        }
        delete = try prepare("DELETE FROM nodes WHERE parent = ? AND name = ?")
        deleteSubtree = try prepare("DELETE FROM nodes WHERE parent = ?1 OR (parent >= ?2 AND parent < ?3)")
        insertEvent = try prepare("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")
        trimEvents = try prepare("DELETE FROM events WHERE \"index\" < ?")
        endsOfEvents = try prepare(TreeReader.endsOfEventsSQL)
        saveState = try prepare(
            """
            UPDATE state SET applied_index = ?, applied_term = ?, applied_time = ?, keys_index = ?, state_hash = ?,
                cluster_version = ?, history_events = ?, checksum = ?, revision = ?, compacted = ?, change = ?
            """)
        let reader = try TreeReader(connection)
        state = try reader.state()
        (members, access) = (try reader.members(), try reader.access())
        checksum = StateChecksum(members, access)
        frames = connection.countFrames()
        durable = .origin
        // Whatever the WAL holds at the start is made durable once, so that `durable` is known.
        guard !isCopiedLater, FileOperations.hasRoomForWAL(of: connection.path) else { return }
        do {
            if try checkpoint(.passive).isComplete { durable = state.applied }
        } catch .diskFull {} catch { throw error }
    }

    func checkpoint(
        _ mode: Connection.CheckpointMode, patienceMilliseconds: Int32 = 0
    ) throws(StorageError) -> Connection.Checkpoint {
        try CheckpointMarker(of: connection.path)
            .checkpoint(connection, mode, applied: state.applied.index, patienceMilliseconds: patienceMilliseconds)
    }

    /// A checkpoint has copied more into the file than its WAL shows now.
    ///
    /// A WAL is synced before it is copied and stays as it is afterwards, so a loss of power does not do that; a bit that flips in its last
    /// transaction does, and looks like a torn write: SQLite drops the transaction, and shows the pages of the one before where the
    /// WAL has them, and the newer ones of the file elsewhere.
    private static func isAheadOfItsWAL(_ connection: Connection) -> Bool {
        func applied(_ connection: Connection) -> Int64? { try? connection.integer("SELECT applied_index FROM state") }
        // Whatever is wrong with the file, opening it in earnest says so.
        guard let shown = applied(connection) else { return false }
        // A file that is not whole without its WAL tells nothing, and a page of it that the WAL covers is not looked at in earnest.
        guard let file = try? Connection(connection.path, as: .immutable) else { return true }
        defer { file.close() }
        guard let inFile = applied(file) else { return true }
        return inFile > shown
    }

    /// Verifies a file whose WAL is damaged or lost, and truncates the WAL. Nothing is repaired.
    ///
    /// Every page must have a valid checksum; the state hash and `StateChecksum` show that the pages belong to the same
    /// transaction.
    package static func prove(_ path: String) throws(StorageError) {
        let connection = try storing { () throws(SQLiteError) in try Connection(path, as: .viewWriter) }
        defer { connection.close() }
        guard try storing({ () throws(SQLiteError) in try Migrator.version(of: connection) }) > 0 else { return }
        let result = try storing { () throws(SQLiteError) in try connection.text("PRAGMA integrity_check(1)") ?? "" }
        guard result == "ok" else { throw .damaged(file: path, place: "PRAGMA integrity_check", reason: result) }
        let reader = try TreeReader(connection)
        let state = try reader.state()
        let found = try TreeSummary(reader).hash
        guard state.hash == found else {
            throw .damaged(
                file: path, place: "table nodes",
                reason: "its state hash is \(found.hex), \(state.hash.hex) is stored; \(StorageError.waysOutOfDamage)")
        }
        if let problem = try ChangeValues.problem(reader) {
            throw .damaged(file: path, place: "table change_values", reason: "\(problem); \(StorageError.waysOutOfDamage)")
        }
        if let problem = try reader.problemOfRevisions(state) {
            throw .damaged(file: path, place: "tables newest, deleted and revisions", reason: "\(problem); \(StorageError.waysOutOfDamage)")
        }
        if let problem = try reader.problemOfEvents(state) {
            throw .damaged(file: path, place: "table events", reason: "\(problem); \(StorageError.waysOutOfDamage)")
        }
        // On a full disk the WAL stays as it is, and the next start proves it once more.
        guard FileOperations.hasRoomForWAL(of: path) else { return }
        do {
            _ = try CheckpointMarker(of: path).checkpoint(connection, .truncate, applied: state.applied.index)
        } catch .diskFull {} catch { throw error }
    }

    /// Writes one layer in one transaction, the applied position with it.
    ///
    /// - Returns: the digest of the nodes that were taken out of the layer's hash (`TreeLayer.uncounted`).
    @discardableResult
    package func write(_ layer: TreeLayer) throws(StorageError) -> StateHash {
        Failpoint.pass("tree.write.begin")
        let (nextMembers, nextAccess) = (layer.members ?? members, layer.access ?? access)
        let next = layer.members == nil && layer.access == nil ? checksum : StateChecksum(nextMembers, nextAccess)
        // Nobody else writes, so it is the same before the transaction as in it.
        let counted = try count(layer.uncounted)
        var newState = layer.state
        newState.hash.subtract(counted)
        let held = ChangeValues.Held(layer.events, oldestEvent: layer.oldestEvent)
        // A layer may be given twice; of this part a second time would be too much.
        let isFirstTime = layer.state.applied.index > state.applied.index
        let changes = isFirstTime ? layer.revisions : nil
        try requireRoomBehindReader()
        do {
            try connection.transaction { () throws(SQLiteError) in
                for path in layer.cleared { try clear(path, held) }
                try putNodes(of: layer, isFirstTime: isFirstTime, held)
                for event in layer.events where event.index >= layer.oldestEvent { try put(event, held) }
                if layer.oldestEvent > 0 {
                    try values.trim(before: layer.oldestEvent)
                    try trimEvents.bind(1, Int64(clamping: layer.oldestEvent))
                    try trimEvents.run()
                }
                if let members = layer.members { try put(members) }
                if let access = layer.access {
                    try AccessTables.write(access, into: connection)
                    try RangeAccessTables.write(access.ranges, into: connection)
                }
                if let changes { try revisions.write(changes) }
                try put(newState, next, leases: changes.map { revisions.leasesSum(with: $0) } ?? revisions.leasesSum)
                Failpoint.pass("tree.write.before-commit")
            }
        } catch {
            connection.rollBack()
            throw StorageError(error)
        }
        Failpoint.pass("tree.write.after-commit")
        (state, checksum, members, access) = (newState, next, nextMembers, nextAccess)
        if let changes { revisions.noteWritten(changes) }
        return counted
    }

    /// Takes out a slice of what nobody may see any more after a compaction of the store with revisions, in a transaction of its own. What it costs
    /// depends on the changes since the last compaction, not on the keys.
    ///
    /// - Parameters:
    ///   - revision: as if only this one were compacted, if it is an earlier one: somebody still reads what is behind it.
    ///   - changesMax: how many changes are looked at.
    /// - Returns: false when nothing is left to do.
    package func compactSlice(upTo revision: Int64 = .max, changesMax: Int = 2000) throws(StorageError) -> Bool {
        let compacted = min(state.revisions.compacted, revision)
        if revisions.isSwept(compacted) { return false }
        try requireRoomBehindReader()
        do {
            let swept = try connection.transaction { () throws(SQLiteError) in
                let swept = try revisions.sweep(compacted, changesMax: changesMax)
                Failpoint.pass("tree.compact.before-commit")
                return swept
            }
            revisions.noteSwept(swept)
        } catch {
            connection.rollBack()
            throw StorageError(error)
        }
        return !revisions.isSwept(compacted)
    }

    private func count(_ uncounted: [TreeLayer.Uncounted]) throws(StorageError) -> StateHash {
        var hash = StateHash()
        if uncounted.isEmpty { return hash }
        let reader = try TreeReader(connection)
        for one in uncounted {
            try reader.visitSubtree(one.path) { path, node in if one.holds(path) { hash.add(path, node) } }
        }
        return hash
    }

    /// Copies the WAL into the file when enough has gathered, or when `force` asks. Returns true when `durable` moved.
    package func checkpointIfDue(force: Bool = false) throws(StorageError) -> Bool {
        guard backlog.isDue(frames.frames, every: checkpointFrames) || force else { return false }
        Failpoint.pass("tree.checkpoint.begin")
        // Our own readers hold on for moments and are waited for, so that the next commit starts the WAL anew. Whoever was in the way
        // the last time, and still is, is not one of them.
        let first = try checkpoint(.passive)
        let isSameReader = !first.isComplete && first.copied == stuckAt
        let result = isSameReader ? first : try checkpoint(.restart, patienceMilliseconds: 50)
        noteCheckpoint(result)
        Failpoint.pass("tree.checkpoint.end")
        return result.isComplete
    }

    func noteCheckpoint(_ result: Connection.Checkpoint) {
        stuckAt = result.isComplete ? nil : result.copied
        backlog.tried(at: frames.frames, every: checkpointFrames, isComplete: result.isComplete)
        if result.isComplete { durable = state.applied }
    }

    /// What has gathered in the WAL though checkpoints were tried; 0 when nobody is in their way.
    package var bytesHeldUp: Int { backlog.bytesHeldUp(frames.frames, frameBytes: 4120) }

    /// Closes the tree without writing to it, because its files were removed or replaced.
    package func leave() { connection.close() }

    /// Gives back memory that is of use only while one layer comes after another.
    package func forgetPages() { connection.forgetPages() }

    /// What does not fit on a full disk stays in the WAL.
    package func close() throws(StorageError) {
        do {
            _ = try checkpoint(.truncate, patienceMilliseconds: 200)
        } catch .diskFull {} catch { throw error }
        connection.close()
    }

    // MARK: Rows

    private func clear(_ path: TreePath, _ held: ChangeValues.Held) throws(SQLiteError) {
        try values.clear(path, held)
        try remove(path, held)
        let (first, end) = TreeReader.parentsBelow(path)
        try deleteSubtree.bind(1, text: path.bytes)
        try deleteSubtree.bind(2, text: first)
        try deleteSubtree.bind(3, text: end)
        try deleteSubtree.run()
    }

    private func remove(_ path: TreePath, _ held: ChangeValues.Held) throws(SQLiteError) {
        guard let slash = path.bytes.lastIndex(of: UInt8(ascii: "/")) else { return }
        let (parent, name) = (path.bytes[..<slash], path.bytes[(slash + 1)...])
        _ = try values.put(nil, parent: parent, name: name, held)
        try delete.bind(1, text: parent)
        try delete.bind(2, text: name)
        try delete.run()
    }

    /// Each path once, so that nobody looks for a row that is bound and not yet inserted. Where the file is known to have none, nobody looks for the value
    /// that it names, and a plain insert does, for which SQLite need not keep copies of the pages that it changes.
    private func putNodes(of layer: TreeLayer, isFirstTime: Bool, _ held: ChangeValues.Held) throws(SQLiteError) {
        let (changes, newest) = (layer.changes, layer.lastChanges.places)
        func isNew(_ places: LastChanges.Places) -> Bool { isFirstTime && changes[places.first].isNew }
        let rows = newest.filter { changes[$0.last].node != nil && !changes[$0.last].path.isRoot }
        let new = rows.count(where: isNew)
        insert.expect(new)
        upsert.expect(rows.count - new)
        for places in newest {
            let path = changes[places.last].path
            if let node = changes[places.last].node { try put(node, at: path, isNew: isNew(places), held) } else { try remove(path, held) }
        }
        precondition(insert.isDone && upsert.isDone, "tree: every node is written")
    }

    private func put(_ node: TreeNode, at path: TreePath, isNew: Bool, _ held: ChangeValues.Held) throws(SQLiteError) {
        guard let slash = path.bytes.lastIndex(of: UInt8(ascii: "/")) else { return }
        let (parent, name) = (path.bytes[..<slash], path.bytes[(slash + 1)...])
        let valueIndex = try isNew ? values.put(new: node) : values.put(node, parent: parent, name: name, held)
        let inserter = isNew ? insert : upsert
        let (row, before) = inserter.next()
        try row.bind(before + 1, text: parent)
        try row.bind(before + 2, text: name)
        try row.bind(before + 3, node.isDirectory ? 1 : 0)
        try row.bind(before + 4, text: valueIndex == nil ? node.value : [])
        try row.bind(before + 5, Int64(bitPattern: node.created))
        try row.bind(before + 6, Int64(bitPattern: node.modified))
        try row.bind(before + 7, node.expiration)
        try row.bind(before + 8, valueIndex)
        try inserter.insert()
    }

    private func put(_ event: Event, _ held: ChangeValues.Held) throws(SQLiteError) {
        let indexes = try values.put(event, held)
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
        try insertEvent.run()
    }

    private func put(_ members: [Member]) throws(SQLiteError) {
        try connection.execute("DELETE FROM members")
        let row = try connection.prepare("INSERT INTO members VALUES (?, ?, ?, ?, ?, ?, ?)")
        for member in members {
            try row.bind(1, text: member.id.description)
            try row.bind(2, text: member.name)
            try row.bind(3, text: member.peerURLs.joined(separator: ","))
            try row.bind(4, text: member.clientURLs.joined(separator: ","))
            try row.bind(5, member.isLearner ? 1 : 0)
            try row.bind(6, member.isRemoved ? 1 : 0)
            try row.bind(7, text: member.alarms.map(\.rawValue).joined(separator: ","))
            try row.run()
        }
    }

    /// Behind everything else that the transaction writes: the checksum speaks of it.
    private func put(_ state: TreeState, _ checksum: StateChecksum, leases: UInt64) throws(SQLiteError) {
        try saveState.bind(1, Int64(bitPattern: state.applied.index.value))
        try saveState.bind(2, Int64(bitPattern: state.applied.term.value))
        try saveState.bind(3, state.time)
        try saveState.bind(4, Int64(bitPattern: state.keysIndex))
        try saveState.bind(5, text: state.hash.hex)
        try saveState.bind(6, text: state.clusterVersion)
        try saveState.bind(7, Int64(historyEvents))
        let events = try endsOfEvents.step() ? (first: endsOfEvents.integer(0), last: endsOfEvents.integer(1)) : (0, 0)
        endsOfEvents.reset()
        try saveState.bind(8, Int64(checksum.value(state, events: events, leases: leases)))
        try saveState.bind(9, state.revisions.current)
        try saveState.bind(10, state.revisions.compacted)
        try saveState.bind(11, state.revisions.change)
        try saveState.run()
    }
}
