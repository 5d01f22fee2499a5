import Auth
import Members
import Raft
import V2Store

/// The write buffer (memtable): changes that are applied but not yet in the state database. One transaction flushes it.
package struct WriteBuffer: Sendable {
    package struct Change: Sendable {
        package let path: TreePath
        /// Nil if the node was removed.
        package let node: TreeNode?
        /// Whether the path had no node before this change.
        let isNew: Bool
    }

    /// In apply order; a later change to a path overrides an earlier one.
    package private(set) var changes: [Change] = []
    /// Subtrees to delete before writing `changes`.
    package private(set) var cleared: [TreePath] = []
    package var events: [Event] = []
    /// Events below this index are not written, and stored ones are deleted.
    package private(set) var oldestEvent: UInt64 = 0
    /// All members, if any changed.
    package var members: [Member]?
    /// All users and roles, if any changed.
    package var access: AuthStores?
    /// The changes to the MVCC store.
    var revisions: MVCCWriteBuffer?
    /// `Timeline.number` after these changes; nil keeps the stored one.
    package var timeline: UInt32?
    /// Empty unless `StateMachine.isRecording` is set.
    var recording = Recording()
    /// The metadata after these changes.
    package var state = StateMetadata()
    /// The approximate size of the v2 changes and events.
    package var bytes: Int { changeBytes + eventBytes + recording.bytes }
    /// The same including the MVCC changes, once the buffer is frozen.
    package var totalBytes: Int { bytes + (revisions?.bytes ?? 0) }
    /// The number of v2 and MVCC changes, once the buffer is frozen.
    package var totalChanges: Int { count + (revisions?.changes.count ?? 0) }
    /// Whether the flush deletes keys that `totalChanges` does not count.
    package var hasLargeDeletion: Bool { !deferredRemovals.isEmpty || revisions?.tombstones.isEmpty == false }
    /// The number of v3 keys among those.
    package var largeDeletionKeys: Int { revisions?.tombstones.reduce(0) { $0 + Int($1.deletion.count) } ?? 0 }
    private var changeBytes = 0
    private var eventBytes = 0
    /// The expirations set in this buffer; some may have been changed or removed since.
    package private(set) var expiring: [(path: TreePath, expiration: Int64)] = []
    /// The cleared subtrees whose stored nodes were not visited. `state.hash` still includes those nodes, and the
    /// writer subtracts them when it deletes the rows.
    package private(set) var deferredRemovals: [DeferredRemoval] = []
    /// All subtrees removed by this buffer, in order, except those below an earlier one.
    private var removed: [TreePath] = []
    /// The cache generation that was evicted when this buffer was frozen. It is carried along to be freed off the apply
    /// thread.
    var retiredCache: NodeCache = [:]

    /// The changed children by parent, for the first `indexed` changes. Built lazily, because listings are rarer than
    /// changes.
    private var touched: [TreePath: [TreePath]] = [:]
    private var indexed = 0

    /// The stored nodes at and below `path` that must still be subtracted from the hash.
    package struct DeferredRemoval: Sendable {
        package let path: TreePath
        /// Paths that this buffer changed before the removal; that change already subtracted the stored node.
        fileprivate let changed: Set<TreePath>
        /// Subtrees that this buffer removed earlier; they were subtracted then, or have their own deferred removal.
        fileprivate let removed: Set<TreePath>

        package func includes(_ node: TreePath) -> Bool {
            if changed.contains(node) { return false }
            return removed.isEmpty || !(removed.contains(node) || node.ancestors.contains { removed.contains($0) })
        }
    }

    package init() {}

    package var isEmpty: Bool {
        changes.isEmpty && cleared.isEmpty && events.isEmpty && members == nil && access == nil
    }
    /// The number of node changes. The stored events are no more numerous, so they are not counted.
    package var count: Int { changes.count + cleared.count }

    /// The last change of each path, sorted by path.
    package var latestChanges: [Change] { lastChanges.indexes.map { changes[$0.last] } }

    /// The same as indexes into `changes`, without copying.
    var lastChanges: LastChanges { LastChanges(count: changes.count) { changes[$0].path.bytes } }

    /// Whether this buffer hides everything that older buffers and the database hold at or below `path`.
    package func isCleared(_ path: TreePath) -> Bool {
        !cleared.isEmpty && cleared.contains { path == $0 || path.isBelow($0) }
    }

    /// The children of `path` that were changed, possibly with duplicates.
    mutating func touchedChildren(of path: TreePath) -> [TreePath] {
        for change in changes[indexed...] {
            if let parent = change.path.parent { touched[parent, default: []].append(change.path) }
        }
        indexed = changes.count
        return touched[path] ?? []
    }

    mutating func set(_ node: TreeNode?, at path: TreePath, isNew: Bool) {
        changes.append(Change(path: path, node: node, isNew: isNew))
        changeBytes += 160 + path.bytes.count + (node?.value.count ?? 0)
        if let expiration = node?.expiration { expiring.append((path, expiration)) }
    }

    /// - Precondition: Every node that this buffer put at or below `path` has been removed by a later change.
    mutating func clear(_ path: TreePath) {
        if !isCleared(path) { removed.append(path) }
        cleared.removeAll { $0.isBelow(path) }
        if !cleared.contains(path) { cleared.append(path) }
    }

    /// Like `clear`, for a subtree whose stored nodes were not visited.
    /// - Parameter changed: All paths at or below it that this buffer has changed.
    mutating func clearDeferred(_ path: TreePath, changed: Set<TreePath>) {
        // An earlier removal already accounts for the nodes stored below it.
        if !isCleared(path) {
            deferredRemovals.append(
                DeferredRemoval(path: path, changed: changed, removed: Set(removed.filter { $0.isBelow(path) })))
        }
        clear(path)
    }

    /// Drops the events before this index, here and in the state database.
    mutating func dropEvents(before index: UInt64) { oldestEvent = index }

    /// - Parameter oldest: The index of the oldest retained event, after adding this one.
    mutating func append(_ event: Event, oldest: UInt64) {
        events.append(event)
        oldestEvent = oldest
        eventBytes += WriteBuffer.bytes(event)
        // Only the latest events will be stored, so drop the others early.
        if events.count >= 1024, events[events.count / 2].index < oldest {
            let droppedCount = events.prefix { $0.index < oldest }.count
            for event in events[..<droppedCount] { eventBytes -= WriteBuffer.bytes(event) }
            events.removeFirst(droppedCount)
        }
    }

    /// The path and value are shared with the change, and counted there.
    private static func bytes(_ event: Event) -> Int { 200 + (event.previous?.value.count ?? 0) }
}

/// Holds a frozen write buffer back until the local log has all its entries durably.
///
/// The state database, the history and every copy are made from flushed buffers, so none of them can get ahead of the
/// log.
package struct FlushGate: Sendable {
    private var limit: Index = 0
    private var held: WriteBuffer?

    package init() {}

    package mutating func add(_ buffer: WriteBuffer) {
        assert(held == nil, "only one write buffer is frozen at a time")
        held = buffer
    }

    /// - Parameter index: An entry that is committed, and durable in the local log.
    package mutating func open(upTo index: Index) {
        assert(index >= limit, "a durable, committed entry stays so")
        limit = index
    }

    /// Returns the buffer once, when it may be flushed.
    package mutating func take() -> WriteBuffer? { held?.state.applied.index ?? 0 <= limit ? held.take() : nil }

    /// Drops the buffer, because a snapshot replaces the state.
    package mutating func discard() { held = nil }
}
