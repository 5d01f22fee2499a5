import Auth
import Codec
import Members
import StorageFiles
import V2Store

/// A cached node, and the number of the write buffer that last changed it; 0 if it was only read.
struct CachedNode: Sendable {
    /// Nil if the node was removed.
    var node: TreeNode?
    var bufferNumber: UInt64
}

/// One generation of the v2 node cache.
typealias NodeCache = [TreePath: CachedNode]

/// The v2 node table: recent changes in write buffers (memtables), everything else in the state database.
///
/// Lookups go through a `BufferCache`, and then to the database unless a buffer has removed the subtree (`isCleared`).
///
/// A class, because the v2 tree and the state machine that freezes the buffers share it. Confined to one thread.
package final class BufferedNodeTable: NodeTable {
    package typealias Failure = StorageError

    package private(set) var active = WriteBuffer()
    package private(set) var frozen: WriteBuffer?
    /// Comparing `frozen` with nil would copy it.
    var hasFrozen: Bool { if case .some = frozen { true } else { false } }
    /// The hash of all nodes; but see `isHashStale`.
    package private(set) var hash: StateHash
    private let reader: StateReader
    private var existenceFilter = KeyExistenceFilter()
    private var cache = BufferCache<NodeCache>()

    /// Stored expirations before this time are stale: those nodes have been removed.
    private var expiredBefore = Int64.min

    /// Whether either buffer clears a subtree. That is rare, so lookups can usually skip the check.
    private var clearsSubtrees = false

    /// Removing a larger subtree leaves its stored nodes in the hash until the flush; see
    /// `WriteBuffer.deferredRemovals`. Nil means no limit.
    private let maxHashedSubtreeNodes: Int?

    var isRecording = false

    package init(reader: StateReader, hash: StateHash, maxHashedSubtreeNodes: Int? = nil) {
        self.reader = reader
        self.hash = hash
        self.maxHashedSubtreeNodes = maxHashedSubtreeNodes
    }

    /// Whether `hash` still includes removed nodes.
    package var isHashStale: Bool { !active.deferredRemovals.isEmpty || !(frozen?.deferredRemovals.isEmpty ?? true) }

    // MARK: NodeTable

    package func node(at path: TreePath) throws(StorageError) -> TreeNode? {
        if let cached = cache.find(path) { return cached.node }
        guard !isCleared(path), existenceFilter.mayContain(path.bytes) else { return nil }
        guard let node = try reader.node(at: path) else {
            try existenceFilter.recordMiss(reader.paths)
            return nil
        }
        cacheRead(node, at: path)
        return node
    }

    package func put(_ node: TreeNode, at path: TreePath, over old: TreeNode?) {
        if let old { hash.remove(path, old) } else { existenceFilter.insert(path.bytes) }
        hash.add(path, node)
        set(node, at: path, isNew: old == nil)
        if isRecording { active.recording.add(path, before: old, after: node) }
    }

    package func remove(_ old: TreeNode, at path: TreePath) {
        hash.remove(path, old)
        set(nil, at: path)
        recordRemoval(of: old, at: path)
        active.recording.keysIndex &+= 1
    }

    package func removeSubtree(_ path: TreePath) throws(StorageError) {
        // An entry may expire many nodes, each at its own index.
        defer { active.recording.keysIndex &+= 1 }
        if let maxHashedSubtreeNodes, try isLarge(path, maxHashedSubtreeNodes) { return try removeLargeSubtree(path) }
        try visitSubtree(path) { child, node in
            hash.remove(child, node)
            evict(child)
            recordRemoval(of: node, at: child)
            return true
        }
        active.clear(path)
        clearsSubtrees = true
    }

    private func isLarge(_ path: TreePath, _ maxNodes: Int) throws(StorageError) -> Bool {
        var count = 0
        var bytes = 0
        try visitSubtree(path) { child, node in
            count += 1
            bytes += child.bytes.count + node.value.count
            return count <= maxNodes && bytes <= Self.maxSmallSubtreeBytes
        }
        return count > maxNodes || bytes > Self.maxSmallSubtreeBytes
    }

    /// The paths and values of a small subtree stay in memory until the history has them.
    private static let maxSmallSubtreeBytes = 4 << 20

    private func recordRemoval(of node: TreeNode, at path: TreePath) {
        if isRecording { active.recording.add(path, before: node, after: nil) }
    }

    /// Starts the record of an entry whose first v2 change gets `keysIndex`.
    func beginEntry(keysIndex: UInt64) { active.recording.keysIndex = keysIndex }

    func record(_ entry: LogEntry, _ outcome: AppliedOutcome, revision: Int64, keysIndex: UInt64, changes: [MVCCChange])
    {
        active.recording.add(entry, outcome, revision: revision, keysIndex: keysIndex, changes: changes)
    }

    /// The cost depends on the size of the buffers and the cache, not on the stored subtree.
    private func removeLargeSubtree(_ path: TreePath) throws(StorageError) {
        func isInside(_ other: TreePath) -> Bool { other == path || other.isBelow(path) }
        var changed = Set<TreePath>()
        for change in active.changes where isInside(change.path) { changed.insert(change.path) }
        for path in changed.sorted() {
            if let node = try node(at: path) {
                hash.remove(path, node)
                set(nil, at: path)
                recordRemoval(of: node, at: path)
            }
        }
        cache.young = cache.young.filter { $0.value.bufferNumber == cache.bufferNumber || !isInside($0.key) }
        cache.old = cache.old.filter { !isInside($0.key) }
        let removal = active.deferredRemovals.count
        active.clearDeferred(path, changed: changed)
        if isRecording, active.deferredRemovals.count > removal { active.recording.addStoredSubtree(removal: removal) }
        clearsSubtrees = true
    }

    /// Visits the node and its descendants, in no particular order, until `body` returns false.
    private func visitSubtree(_ path: TreePath, _ body: (TreePath, TreeNode) -> Bool) throws(StorageError) {
        guard let node = try node(at: path), body(path, node) else { return }
        var pending = [path]
        var shouldContinue = true
        while shouldContinue, let directory = pending.popLast() {
            try visitChildren(of: directory) { child, node in
                if node.isDirectory { pending.append(child) }
                shouldContinue = body(child, node)
                return shouldContinue
            }
        }
    }

    package func hasChildren(_ path: TreePath) throws(StorageError) -> Bool {
        // Newest first, so that a directory that was just filled is recognized at once.
        for touched in [active.touchedChildren(of: path), frozen?.touchedChildren(of: path) ?? []] {
            for child in touched.reversed() { if try node(at: child) != nil { return true } }
        }
        // This skips only those stored children that buffered changes have removed.
        if isCleared(path) { return false }
        return try reader.hasChild(of: path) { (child: TreePath) throws(StorageError) in try node(at: child) != nil }
    }

    /// Visits the direct children in no particular order, one at a time, because they may not fit in memory.
    private func visitChildren(of path: TreePath, _ body: (TreePath, TreeNode) -> Bool) throws(StorageError) {
        var touched = Set(active.touchedChildren(of: path))
        if !active.isCleared(path), let before = frozen?.touchedChildren(of: path) { touched.formUnion(before) }
        if !isCleared(path) {
            var shouldContinue = true
            try reader.visitChildren(of: path) { child, node in
                if !touched.contains(child), !isCleared(child) { shouldContinue = body(child, node) }
                return shouldContinue
            }
            if !shouldContinue { return }
        }
        for child in touched { if let node = try node(at: child), !body(child, node) { return } }
    }

    package func children(of path: TreePath) throws(StorageError) -> [(path: TreePath, node: TreeNode)] {
        var budget = ListingBudget.unlimited
        // Without a limit, the result is never nil.
        return try children(of: path, within: &budget) ?? []
    }

    package func children(
        of path: TreePath, within budget: inout ListingBudget
    ) throws(StorageError) -> [(path: TreePath, node: TreeNode)]? {
        var touched = Set(active.touchedChildren(of: path))
        if !active.isCleared(path), let before = frozen?.touchedChildren(of: path) { touched.formUnion(before) }
        guard let stored = isCleared(path) ? [] : try reader.children(of: path, within: &budget) else { return nil }
        if touched.isEmpty, active.cleared.isEmpty, frozen?.cleared.isEmpty ?? true { return stored }
        // A stored child may have been removed by clearing its own subtree, so each one is checked.
        var children: [(path: TreePath, node: TreeNode)] = []
        children.reserveCapacity(stored.count + touched.count)
        for child in stored where !touched.contains(child.path) && !isCleared(child.path) { children.append(child) }
        var changed: [(path: TreePath, node: TreeNode)] = []
        for child in touched.sorted() {
            guard let node = try node(at: child) else { continue }
            guard budget.charge(child, node) else { return nil }
            changed.append((child, node))
        }
        if changed.isEmpty { return children }
        children.append(contentsOf: changed)
        children.sort { $0.path < $1.path }
        return children
    }

    package func due(at time: Int64) throws(StorageError) -> [(path: TreePath, expiration: Int64)] {
        var due: [(path: TreePath, expiration: Int64)] = []
        for row in try reader.due(from: expiredBefore, to: time) where isUntouched(row.path) { due.append(row) }
        var seen = Set<TreePath>()
        for buffer in [active, frozen].compactMap({ $0 }) {
            for (path, bufferedExpiration) in buffer.expiring
            where bufferedExpiration <= time && seen.insert(path).inserted {
                if let expiration = try node(at: path)?.expiration, expiration <= time {
                    due.append((path, expiration))
                }
            }
        }
        due.sort { ($0.expiration, $0.path) < ($1.expiration, $1.path) }
        // There are no duplicates: stored rows of buffered paths were skipped, and `seen` covers the buffers.
        return due
    }

    /// Records that all nodes due by `time` are removed, so that their rows are skipped until the flush deletes them.
    package func markExpired(upTo time: Int64) { expiredBefore = max(expiredBefore, time == .max ? time : time + 1) }

    /// A lower bound of the next expiration; nil if no node expires.
    package func earliestExpiration() throws(StorageError) -> Int64? {
        var earliest = try reader.earliestExpiration(from: expiredBefore)
        for buffer in [active, frozen].compactMap({ $0 }) {
            for (path, bufferedExpiration) in buffer.expiring
            where bufferedExpiration >= expiredBefore && bufferedExpiration < earliest ?? .max {
                if let expiration = try node(at: path)?.expiration {
                    earliest = min(earliest ?? expiration, expiration)
                }
            }
        }
        return earliest
    }

    /// The latest time, at most `time`, by which roughly `count` nodes expire. Nodes with the same timestamp are not
    /// split. The batch is smaller if values are large, and may be empty if TTLs were extended. Cheap regardless of how
    /// many nodes are due.
    package func endOfExpiryBatch(_ count: Int, upTo time: Int64) throws(StorageError) -> Int64 {
        var end = min(time, try reader.expiration(number: count, from: expiredBefore) ?? time)
        var expirations: [Int64] = []
        for buffer in [active, frozen].compactMap({ $0 }) {
            for (_, bufferedExpiration) in buffer.expiring
            where bufferedExpiration >= expiredBefore && bufferedExpiration <= end {
                expirations.append(bufferedExpiration)
            }
        }
        if expirations.count > count { end = expirations.sorted()[count - 1] }
        var bytes = 0
        for (path, expiration) in try due(at: end) {
            try visitSubtree(path) { child, node in
                bytes += 256 + child.bytes.count + node.value.count
                return bytes <= Self.maxSmallSubtreeBytes && (node.isDirectory || child != path)
            }
            if bytes > Self.maxSmallSubtreeBytes { return expiration }
        }
        return end
    }

    // MARK: Write buffers

    package func append(_ event: Event, oldest: UInt64) { active.append(event, oldest: oldest) }

    func dropEvents(before index: UInt64) { active.dropEvents(before: index) }

    package func setMembers(_ members: [Member]) { active.members = members }

    package func setAccess(_ access: AuthStores) { active.access = access }

    /// Freezes the active buffer and returns it for flushing; nil while the previous flush is running.
    package func freeze(_ state: StateMetadata) -> WriteBuffer? {
        guard frozen == nil else { return nil }
        active.state = state
        active.retiredCache = cache.startNextBuffer(expected: min(cache.young.count, 1 << 15))
        frozen = active
        active = WriteBuffer()
        return frozen
    }

    /// Drops the frozen buffer after its commit. Returns it so that another thread can free it.
    ///
    /// - Parameter removedHash: The hash that the writer subtracted for `WriteBuffer.deferredRemovals`.
    package func dropFrozen(removedHash: StateHash = StateHash()) -> WriteBuffer? {
        defer { frozen = nil }
        clearsSubtrees = !active.cleared.isEmpty
        hash.subtract(removedHash)
        return frozen
    }

    /// Restarts an overflowed Bloom filter. Both buffers must be empty.
    func resetFilterIfFull() { existenceFilter.resetIfFull() }

    /// The number of cached nodes.
    var cachedCount: Int { cache.count }

    /// Empties the cache and returns it so that another thread can free it. Both buffers must be empty.
    func dropCache() -> [NodeCache] { cache.removeAll() }

    // MARK: Cache

    private func set(_ node: TreeNode?, at path: TreePath, isNew: Bool = false) {
        // The expiration may already be in the past.
        if let expiration = node?.expiration, expiration < expiredBefore { expiredBefore = expiration }
        active.set(node, at: path, isNew: isNew)
        cache.young[path] = CachedNode(node: node, bufferNumber: cache.bufferNumber)
    }

    /// Drops a node that is removed with its subtree.
    private func evict(_ path: TreePath) {
        if cache.young[path]?.bufferNumber == cache.bufferNumber {
            set(nil, at: path)
        } else {
            cache.young[path] = nil
            cache.old[path] = nil
        }
    }

    private func cacheRead(_ node: TreeNode, at path: TreePath) {
        let cached = CachedNode(node: node, bufferNumber: 0)
        let bytes = NodeCache.bytes(of: cached, at: path)
        guard cache.admitRead(bytes: bytes, areBuffersEmpty: active.changes.isEmpty && !hasFrozen) else { return }
        cache.young[path] = cached
    }

    private func isCleared(_ path: TreePath) -> Bool {
        clearsSubtrees && (active.isCleared(path) || (frozen?.isCleared(path) ?? false))
    }

    private func isUntouched(_ path: TreePath) -> Bool {
        if let cached = cache.find(path),
            cached.bufferNumber == cache.bufferNumber || frozen != nil && cached.bufferNumber == cache.bufferNumber - 1
        {
            return false
        }
        return !isCleared(path)
    }
}
