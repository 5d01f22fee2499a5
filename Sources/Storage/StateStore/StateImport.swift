import Auth
import MVCC
import Members
import Raft
import SQLite
import StorageFiles
import V2Store

/// Builds a new state database from another store's keys, preserving their indexes and revisions.
package final class StateImport {
    /// `StateMetadata.ttlClockOffset`.
    package var ttlClockOffset: Int64 = 0
    package var format = FormatVersion.initial
    /// The v2 store. Changes to it record no events, because watchers of the old cluster do not carry over.
    package private(set) var tree: KeyTree<BufferedNodeTable>
    private var keys: MVCCStore<BufferedMVCCTable>
    private var access: AuthStores?
    private let store: StateWriter
    private let reader: StateReader
    /// Serves as the applied index until `finish` supplies the real position.
    private var flushCount: UInt64 = 0
    private static let maxBufferedChanges = 20_000
    private static let maxBufferedBytes = 16 << 20

    package init(_ path: String) throws(StorageError) {
        store = try StateWriter(path, maxV2Events: StateReader.defaultMaxV2Events)
        reader = try store.reader()
        tree = KeyTree(table: BufferedNodeTable(reader: reader, hash: store.state.hash), index: 0)
        keys = MVCCStore(
            table: BufferedMVCCTable(reader: reader, store.state.revisions, leases: try StoredLeases(reader.connection))
        )
    }

    // MARK: Stored state

    /// Adds a node to the v2 store.
    package func add(_ node: TreeNode, at path: TreePath) throws(StorageError) {
        tree.table.put(node, at: path, over: try tree.table.node(at: path))
        try flushIfFull()
    }

    /// Sets the v2 index.
    package func advance(toIndex index: UInt64) { tree = KeyTree(table: tree.table, index: index) }

    /// Adds a change to the MVCC store. Changes must come in revision order and after their leases. Version 0 is a
    /// deletion.
    package func add(_ state: KeyValue) throws(StorageError) {
        if state.version == 0 {
            try keys.table.delete(state, at: state.modified)
        } else {
            try keys.table.put(state, over: nil)
        }
        try flushIfFull()
    }

    package func grant(lease id: Int64, seconds: Int64) { keys.table.grant(lease: id, seconds: seconds) }

    /// Sets the users and roles of both APIs, and the members if they are given.
    package func set(_ access: AuthStores, members: [Member]? = nil) {
        self.access = access
        if let members { tree.table.setMembers(members) }
    }

    /// Sets the current revision and the compaction revision.
    package func advance(toRevision revision: Int64, compacted: Int64 = 0) {
        keys = MVCCStore(table: keys.table, current: max(revision, 1), compacted: compacted)
    }

    // MARK: Entries that the source had not applied yet

    package func apply(_ command: Command, at time: Int64) throws(StorageError) {
        if command.operation == .expire {
            _ = try tree.expire(at: time, watched: WatchedPaths())
        } else {
            _ = try tree.apply(command, at: time, watched: WatchedPaths())
        }
        try flushIfFull()
    }

    package func isDirectory(_ path: TreePath) throws(StorageError) -> Bool {
        try tree.table.node(at: path)?.isDirectory == true
    }

    package var revision: Int64 { keys.current }

    package func keys(ofLease lease: Int64) throws(StorageError) -> [[UInt8]] { try keys.table.keys(ofLease: lease) }

    /// Consumes a v2 index without changing a key.
    package func skipIndex() { _ = tree.skipIndex() }

    package func apply(_ command: MVCCCommand) throws(StorageError) {
        // etcd has no such limit.
        keys.maxKeptBytes = .max
        _ = try keys.apply(command, wantsRanges: false)
        try flushIfFull()
    }

    // MARK: Flushing

    private func flushIfFull() throws(StorageError) {
        let nodes = tree.table.active
        let changes = keys.table.active
        guard
            nodes.count + changes.changes.count >= Self.maxBufferedChanges
                || nodes.bytes + changes.bytes >= Self.maxBufferedBytes
        else { return }
        try flush(at: LogPosition(index: Index(flushCount + 1), term: 1))
    }

    private func flush(at position: LogPosition) throws(StorageError) {
        flushCount += 1
        var hash = tree.table.hash
        hash.add(keys.table.hash)
        var state = StateMetadata(applied: position, time: 0, keysIndex: tree.index, hash: hash)
        state.ttlClockOffset = ttlClockOffset
        state.format = format
        let revision = max(keys.current, keys.table.latestRevision)
        state.revisions = MVCCCounters(current: revision, compacted: keys.compacted, change: keys.table.change)
        guard var buffer = tree.table.freeze(state) else { return }
        buffer.revisions = keys.table.freeze()
        try reader.endRead()
        _ = tree.table.dropFrozen(removedHash: try store.write(buffer))
        _ = keys.table.dropFrozen()
    }

    /// The applied position of the file. `finish` raises it if it was given an index below the number of flushes.
    package var applied: LogPosition { store.state.applied }

    /// Flushes the remaining changes and leaves a single file without a WAL.
    ///
    /// - Parameter position: The last entry that the source store applied.
    package func finish(at position: LogPosition) throws(StorageError) {
        if format >= FormatVersion.second {
            access?.resetReaders(
                keysIndex: Int64(clamping: tree.index), revision: max(keys.current, keys.table.latestRevision))
        }
        if let access { tree.table.setAccess(access) }
        try flush(at: LogPosition(index: max(position.index, Index(flushCount + 1)), term: max(position.term, 1)))
        try store.closeAsFile()
    }
}

/// Sorts keys by revision in a scratch file, because `StateImport` needs that order and a listing may not fit in
/// memory.
package final class RevisionSorter {
    private let connection: Connection
    private let insert: Statement

    /// Creates the file, which the caller removes.
    package init(_ path: String) throws(StorageError) {
        let connection = try Connection(path, as: .scratch)
        // Without the index, SQLite would sort the values in memory.
        let schema =
            "CREATE TABLE keys(key, value, created, modified, version, lease); CREATE INDEX sorted ON keys(modified)"
        try connection.execute(schema + "; BEGIN")
        insert = try connection.prepare("INSERT INTO keys VALUES (?, ?, ?, ?, ?, ?)")
        self.connection = connection
    }

    package func add(_ state: KeyValue) throws(StorageError) {
        try insert.bind(1, blob: state.key)
        try insert.bind(2, blob: state.value)
        try insert.bind(3, state.created)
        try insert.bind(4, state.modified)
        try insert.bind(5, state.version)
        try insert.bind(6, state.lease)
        try insert.run()
    }

    /// Passes all keys on, and closes the file.
    package func finish(into target: StateImport) throws(StorageError) {
        defer { connection.close() }
        try connection.execute("COMMIT")
        let row = try connection.prepare("SELECT * FROM keys ORDER BY modified")
        while try row.step() {
            try target.add(
                KeyValue(
                    key: row.bytes(0), value: row.bytes(1), created: row.integer(2), modified: row.integer(3),
                    version: row.integer(4), lease: row.integer(5)))
        }
    }
}
