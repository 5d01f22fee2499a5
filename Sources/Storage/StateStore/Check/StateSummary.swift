import MVCC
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
        var lastParent: TreePath?
        try reader.visitAllNodes { (path: TreePath, node: TreeNode) throws(StorageError) in
            nodes += 1
            directories += node.isDirectory ? 1 : 0
            expiring += node.expiration == nil ? 0 : 1
            valueBytes += node.value.count
            hash.add(path, node)
            if let parent = path.parent, parent != lastParent {
                lastParent = parent
                if !parent.isRoot, try reader.node(at: parent)?.isDirectory != true, orphans.count < 100 {
                    orphans.append(path)
                }
            }
            if nodes % 50_000 == 0 { progress?(nodes) }
            return true
        }
        if readsLongValues { try addKeys(reader, progress) } else { try addKeysByChecksum(reader) }
    }

    private mutating func addKeysByChecksum(_ reader: StateReader) throws(StorageError) {
        let cursor = try reader.mvcc.makeLiveKeyCursor(KeyRange([], .open), lease: nil)
        defer { cursor.stop() }
        while let cached = try cursor.next(), let state = cached.state {
            keys += 1
            hash.add(state, valueSum: cached.valueSum)
        }
    }

    private mutating func addKeys(_ reader: StateReader, _ progress: ((Int) -> Void)?) throws(StorageError) {
        let cursor = try reader.mvcc.makeCursor(KeyRange([], .open), withValues: true, withDeleted: false)
        defer { cursor.stop() }
        while let cached = try cursor.next()?.known {
            guard let state = cached.state else { continue }
            keys += 1
            hash.add(state, valueSum: StateHash.sum(of: state.value))
            if keys % 50_000 == 0 { progress?(nodes + keys) }
        }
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
