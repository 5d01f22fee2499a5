import Keyspace
import Raft
import Revisions

/// A new `tree.db` for keys that come from another store, and keep the indexes and revisions that they have there.
package final class TreeImport {
    /// The v2 store. What is applied to it leaves no events: nobody of the old cluster watches here.
    package private(set) var tree: KeyTree<LayeredTable>
    private var keys: RevisionStore<LayeredRevisions>
    private let store: TreeStore
    private let file: TreeReader
    /// Layers count as entries as long as there is no other position.
    private var layers: UInt64 = 0
    private static let layerChanges = 20_000
    private static let layerBytes = 16 << 20

    init(_ path: String) throws(StorageError) {
        store = try TreeStore(path, historyEvents: TreeReader.historyEventsDefault)
        file = try store.reader()
        tree = KeyTree(table: LayeredTable(file: file, hash: store.state.hash), index: 0)
        keys = RevisionStore(table: try LayeredRevisions(file: file, store.state.revisions))
    }

    // MARK: As they are

    /// A node of the v2 store.
    package func add(_ node: TreeNode, at path: TreePath) throws(StorageError) {
        tree.table.put(node, at: path, over: try tree.table.node(at: path))
        try writeLayerIfLarge()
    }

    /// The v2 store is at this index.
    package func go(toIndex index: UInt64) { tree = KeyTree(table: tree.table, index: index) }

    /// A key of the v3 store; all of them in the order of their revisions, and behind their leases. Version 0 is a deletion.
    package func add(_ state: KeyValue) throws(StorageError) {
        if state.version == 0 {
            try keys.table.delete(state, at: state.modified)
        } else {
            try keys.table.put(state, over: nil)
        }
        try writeLayerIfLarge()
    }

    package func grant(lease id: Int64, seconds: Int64) { keys.table.grant(lease: id, seconds: seconds) }

    /// The v3 store is at this revision. Nothing from before it can be read here.
    package func go(toRevision revision: Int64) { keys = RevisionStore(table: keys.table, current: max(revision, 1), compacted: keys.compacted) }

    // MARK: What the other store had still to do

    package func apply(_ command: Command, at time: Int64) throws(StorageError) {
        if command.operation == .expire {
            _ = try tree.expire(at: time, watched: WatchedPaths())
        } else {
            _ = try tree.apply(command, at: time, watched: WatchedPaths())
        }
        try writeLayerIfLarge()
    }

    package func isDirectory(_ path: TreePath) throws(StorageError) -> Bool { try tree.table.node(at: path)?.isDirectory == true }

    /// A change that took an index and no key.
    package func skipIndex() { _ = tree.skipIndex() }

    package func apply(_ command: RevisionCommand) throws(StorageError) {
        _ = try keys.apply(command, wantsRanges: false)
        try writeLayerIfLarge()
    }

    // MARK: The file

    private func writeLayerIfLarge() throws(StorageError) {
        let (nodes, changes) = (tree.table.current, keys.table.current)
        guard nodes.count + changes.changes.count >= Self.layerChanges || nodes.bytes + changes.bytes >= Self.layerBytes else { return }
        try writeLayer(at: LogPosition(index: Index(layers + 1), term: 1))
    }

    private func writeLayer(at position: LogPosition) throws(StorageError) {
        layers += 1
        var hash = tree.table.hash
        hash.add(keys.table.hash)
        var state = TreeState(applied: position, time: 0, keysIndex: tree.index, hash: hash)
        let revision = max(keys.current, keys.table.newestRevision)
        state.revisions = RevisionCounters(current: revision, compacted: revision > 1 ? revision : 0, change: keys.table.change)
        guard var layer = tree.table.freeze(state) else { return }
        layer.revisions = keys.table.freeze()
        try file.release()
        _ = tree.table.dropFrozen(counted: try store.write(layer))
        _ = keys.table.dropFrozen()
    }

    /// Writes the rest, and leaves one file.
    ///
    /// - Parameter position: of the last entry that the other store has applied.
    package func finish(at position: LogPosition) throws(StorageError) {
        try writeLayer(at: LogPosition(index: max(position.index, Index(layers + 1)), term: max(position.term, 1)))
        try store.closeAsFile()
    }
}
