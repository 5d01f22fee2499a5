import MVCC
import SQLite
import StorageFiles
import V2Store

/// Counts and the state hash, recomputed from all v2 nodes and MVCC keys. Also finds v2 nodes without a valid parent.
package struct StateSummary {
    package private(set) var nodes = 0
    package private(set) var directories = 0
    package private(set) var expiring = 0
    package private(set) var valueBytes = 0
    /// The number of keys in the MVCC store.
    package private(set) var keys = 0
    package private(set) var hash = StateHash()
    /// The first hundred nodes whose parent is missing or not a directory.
    package private(set) var orphans: [TreePath] = []

    /// - Parameters:
    ///   - readsLongValues: False takes the stored checksums of long v3 values, which saves a random read for each.
    ///   - progress: Is called periodically with the number of nodes and keys read so far.
    package init(_ reader: StateReader, readsLongValues: Bool = true, progress: ((Int) -> Void)? = nil) throws(StorageError) {
        var summary = (nodes: 0, directories: 0, expiring: 0, bytes: 0, hash: StateHash(), orphans: [TreePath]())
        var lastParent: TreePath?
        try reader.visitAllNodes { (path: TreePath, node: TreeNode) throws(StorageError) in
            summary.nodes += 1
            summary.directories += node.isDirectory ? 1 : 0
            summary.expiring += node.expiration == nil ? 0 : 1
            summary.bytes += node.value.count
            summary.hash.add(path, node)
            if let parent = path.parent, parent != lastParent {
                lastParent = parent
                if !parent.isRoot, try reader.node(at: parent)?.isDirectory != true, summary.orphans.count < 100 {
                    summary.orphans.append(path)
                }
            }
            if summary.nodes % 50_000 == 0 { progress?(summary.nodes) }
            return true
        }
        (nodes, directories, expiring, valueBytes, hash, orphans) = summary
        if readsLongValues { try addKeys(reader, progress) } else { try addKeysByChecksum(reader) }
    }

    private mutating func addKeysByChecksum(_ reader: StateReader) throws(StorageError) {
        let rows = reader.mvcc
        let cursor = try rows.makeLiveKeyCursor(KeyRange([], .open), lease: nil)
        defer { cursor.stop() }
        while let cached = try cursor.next(), let state = cached.state {
            keys += 1
            hash.add(
                key: state.key, created: state.created, modified: state.modified, version: state.version, lease: state.lease,
                valueSum: cached.valueSum)
        }
    }

    private mutating func addKeys(_ reader: StateReader, _ progress: ((Int) -> Void)?) throws(StorageError) {
        let rows = reader.mvcc
        var (count, sum) = (0, StateHash())
        let cursor = try rows.makeCursor(KeyRange([], .open), withValues: true, withDeleted: false)
        defer { cursor.stop() }
        while let cached = try cursor.next()?.known {
            guard let state = cached.state else { continue }
            count += 1
            sum.add(
                key: state.key, created: state.created, modified: state.modified, version: state.version, lease: state.lease,
                valueSum: StateHash.sum(of: state.value))
            if count % 50_000 == 0 { progress?(nodes + count) }
        }
        keys = count
        hash.add(sum)
    }

    /// Throws if a node is orphaned or the hash differs from the one in `state`.
    package func require(_ state: StateMetadata, file: String) throws(StorageError) {
        if let orphan = orphans.first {
            throw .corrupted(
                file: file, location: "table nodes, \(orphan.text)", reason: "its parent is missing or not a directory")
        }
        guard hash == state.hash else {
            throw .corrupted(
                file: file, location: "table state, state_hash",
                reason: "the stored hash is \(state.hash.hex), but the nodes and keys hash to \(hash.hex)")
        }
    }
}
