import Algorithms
import V2Store

/// An index of live watchers by path, used to find the recipients of an event.
///
/// A lookup costs one step per segment of the changed key and one per matching watcher, regardless of the number of
/// other watchers. Results are in registration order. The dictionaries are never iterated, which keeps the order
/// deterministic.
package struct WatchIndex<ID: Hashable & Sendable>: Sendable {
    private struct Registration: Sendable {
        let path: TreePath
        let isRecursive: Bool
        let ticket: UInt64
    }

    /// Watchers in registration order.
    ///
    /// Removal leaves a tombstone, and the array is compacted when more than half of it is tombstones. Thousands of
    /// watchers of one key may end together, and a linear search or shift for each would take quadratic time.
    private struct WatcherList: Sendable {
        /// Invariant: ordered by ticket. `liveCount` slots, at least half of them, are live.
        private(set) var slots: [Slot] = []
        private var liveCount = 0

        var isEmpty: Bool { liveCount == 0 }

        mutating func append(_ id: ID, ticket: UInt64) {
            slots.append(Slot(ticket: ticket, id: id))
            liveCount += 1
        }

        mutating func remove(ticket: UInt64) {
            let index = slots.partitioningIndex { $0.ticket >= ticket }
            guard index < slots.count, slots[index].ticket == ticket, slots[index].isLive else { return }
            slots[index].isLive = false
            liveCount -= 1
            if liveCount * 2 < slots.count { slots.removeAll { !$0.isLive } }
        }
    }

    private struct Slot: Sendable {
        let ticket: UInt64
        let id: ID
        var isLive = true
    }

    /// The watchers of one path.
    private struct Bucket: Sendable {
        var plain = WatcherList()
        var recursive = WatcherList()

        var isEmpty: Bool { plain.isEmpty && recursive.isEmpty }
    }

    private var registrations: [ID: Registration] = [:]
    private var buckets: [TreePath: Bucket] = [:]
    private var recursiveCount = 0
    private var lastTicket: UInt64 = 0

    package init() {}

    package var count: Int { registrations.count }
    package var isEmpty: Bool { registrations.isEmpty }
    /// The number of watched paths. A path is dropped when its last watcher is unregistered.
    package var pathCount: Int { buckets.count }

    /// Registers `id` as a watcher of `path`. An ID watches one path, so registering it again replaces its registration
    /// and moves it to the end of the order.
    package mutating func register(_ id: ID, path: TreePath, recursive: Bool) {
        unregister(id)
        lastTicket += 1
        registrations[id] = Registration(path: path, isRecursive: recursive, ticket: lastTicket)
        if recursive {
            buckets[path, default: Bucket()].recursive.append(id, ticket: lastTicket)
            recursiveCount += 1
        } else {
            buckets[path, default: Bucket()].plain.append(id, ticket: lastTicket)
        }
    }

    /// - Returns: The path that was watched; nil when the id is not registered.
    @discardableResult
    package mutating func unregister(_ id: ID) -> TreePath? {
        guard let registration = registrations.removeValue(forKey: id) else { return nil }
        let path = registration.path
        if registration.isRecursive {
            buckets[path]?.recursive.remove(ticket: registration.ticket)
            recursiveCount -= 1
        } else {
            buckets[path]?.plain.remove(ticket: registration.ticket)
        }
        if let bucket = buckets[path], bucket.isEmpty { buckets[path] = nil }
        return path
    }

    /// Returns each watcher that receives the event, once, in registration order.
    ///
    /// `isTwice` applies only to streaming watchers, to which etcd sends the removal of the watched key itself twice. A
    /// one-shot watch ignores it.
    package func watchers(of event: Event) -> [(id: ID, isTwice: Bool)] {
        guard !registrations.isEmpty, event.isVisibleToWatchers else { return [] }
        var matched: [(ticket: UInt64, id: ID, isTwice: Bool)] = []
        var lists = 0
        func collect(_ list: WatcherList, isTwice: Bool) {
            if !list.isEmpty { lists += 1 }
            for slot in list.slots where slot.isLive { matched.append((slot.ticket, slot.id, isTwice)) }
        }
        if let bucket = buckets[event.path] {
            collect(bucket.plain, isTwice: event.action.isRemoval)
            collect(bucket.recursive, isTwice: event.action.isRemoval)
        }
        if recursiveCount > 0 {
            // Walk up until a hidden segment, because watchers above it do not see changes below it.
            var path = event.path
            while !path.isHidden, let parent = path.parent {
                if let bucket = buckets[parent] { collect(bucket.recursive, isTwice: false) }
                path = parent
            }
        }
        for path in event.removedBelow {
            guard let bucket = buckets[path] else { continue }
            collect(bucket.plain, isTwice: false)
            collect(bucket.recursive, isTwice: false)
        }
        // A single list needs no sorting, which is the common case of many watchers on one key.
        if lists > 1 { matched.sort { $0.ticket < $1.ticket } }
        return matched.map { ($0.id, $0.isTwice) }
    }
}
