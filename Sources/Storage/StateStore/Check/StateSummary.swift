import MVCC
import SQLite
import V2Store

/// Counts and the state hash, recomputed from all v2 nodes and MVCC keys. Also finds v2 nodes without a valid parent.
package struct StateSummary: Sendable {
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
    ///   - trustedChange: The long v3 values up to this change are taken by their stored checksums, and not read.
    ///   - progress: Is called periodically with the number of nodes, keys and long values read so far.
    package init(
        _ reader: StateReader, trustingValuesUpTo trustedChange: Int64 = .min, progress: ((Int) -> Void)? = nil
    )
        throws(StorageError)
    {
        try addNodes(reader, progress)
        let withoutKeys = self
        if try addKeysByChecksum(reader, readingValuesAfter: trustedChange, progress) { return }
        // A value differs from its checksum. Only the slow way gives the hash of what the file really holds.
        self = withoutKeys
        try addKeys(reader, progress)
    }

    /// For a caller that has counted and hashed the MVCC keys itself.
    init(_ reader: StateReader, keys: Int, hashOfKeys: StateHash) throws(StorageError) {
        self.keys = keys
        hash = hashOfKeys
        try addNodes(reader, nil)
    }

    private mutating func addNodes(_ reader: StateReader, _ progress: ((Int) -> Void)?) throws(StorageError) {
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
    }

    /// Adds the keys with the stored checksums of their long values, and returns whether the values have those.
    ///
    /// The values are read in the order of their rows, because in the order of their keys each would be a random read.
    /// To save memory, only the totals of the checksums are compared. A weight ties each checksum to its row.
    private mutating func addKeysByChecksum(
        _ reader: StateReader, readingValuesAfter trustedChange: Int64, _ progress: ((Int) -> Void)?
    ) throws(StorageError) -> Bool {
        // An odd factor loses no bit of the checksum.
        func weight(_ change: Int64) -> UInt64 { UInt64(bitPattern: change) << 1 | 1 }
        var changes = SparseBitSet()
        var difference: UInt64 = 0
        let cursor = try reader.mvcc.makeLiveKeyCursor(KeyRange([], .open), lease: nil)
        defer { cursor.stop() }
        while let cached = try cursor.next(), let state = cached.state {
            keys += 1
            hash.add(state, valueSum: cached.valueSum)
            if !cached.hasValue, cached.change > trustedChange {
                changes.insert(cached.change)
                difference &+= cached.valueSum &* weight(cached.change)
            }
            if keys % 50_000 == 0 { progress?(nodes + keys) }
        }
        var done = nodes + keys
        try changes.visitInOrder { (change: Int64) throws(StorageError) in
            let value = try reader.mvcc.value(of: change)
            difference &-= StateHash.sum(of: value) &* weight(change)
            done += 1
            if done % 1000 == 0 { progress?(done) }
        }
        return difference == 0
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
