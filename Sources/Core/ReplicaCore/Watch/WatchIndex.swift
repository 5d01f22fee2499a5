import V2Store

/// An index of live watchers by path, used to find the recipients of an event.
///
/// A lookup costs one step per segment of the changed key and one per matching watcher, regardless of the number of other
/// watchers. Results are in registration order. The dictionaries are never iterated, which keeps the order deterministic.
package struct WatchIndex<ID: Hashable & Sendable>: Sendable {
    private struct Registration: Sendable {
        let path: TreePath
        let isRecursive: Bool
        let ticket: UInt64
    }

    /// A watcher, ordered by registration.
    private struct Ticket: Comparable, Sendable {
        let number: UInt64
        let id: ID

        static func < (left: Self, right: Self) -> Bool { left.number < right.number }
    }

    /// The watchers of one path.
    private struct Bucket: Sendable {
        var plain = WatcherList<Ticket>()
        var recursive = WatcherList<Ticket>()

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

    /// Registers `id` as a watcher of `path`. An ID watches one path, so registering it again replaces its registration and moves
    /// it to the end of the order.
    package mutating func register(_ id: ID, path: TreePath, recursive: Bool) {
        unregister(id)
        lastTicket += 1
        registrations[id] = Registration(path: path, isRecursive: recursive, ticket: lastTicket)
        if recursive {
            buckets[path, default: Bucket()].recursive.insert(Ticket(number: lastTicket, id: id))
            recursiveCount += 1
        } else {
            buckets[path, default: Bucket()].plain.insert(Ticket(number: lastTicket, id: id))
        }
    }

    /// - Returns: The path that was watched; nil when the id is not registered.
    @discardableResult
    package mutating func unregister(_ id: ID) -> TreePath? {
        guard let registration = registrations.removeValue(forKey: id) else { return nil }
        let path = registration.path
        if registration.isRecursive {
            buckets[path]?.recursive.remove(Ticket(number: registration.ticket, id: id))
            recursiveCount -= 1
        } else {
            buckets[path]?.plain.remove(Ticket(number: registration.ticket, id: id))
        }
        if let bucket = buckets[path], bucket.isEmpty { buckets[path] = nil }
        return path
    }

    /// Returns each watcher that receives the event, once, in registration order.
    ///
    /// `isTwice` applies only to streaming watchers, to which etcd sends the removal of the watched key itself twice. A one-shot
    /// watch ignores it.
    package func watchers(of event: Event) -> [(id: ID, isTwice: Bool)] {
        guard !registrations.isEmpty, event.isVisibleToWatchers else { return [] }
        var matched = MatchedWatchers()
        if let bucket = buckets[event.path] {
            matched.collect(bucket.plain, isTwice: event.action.isRemoval)
            matched.collect(bucket.recursive, isTwice: event.action.isRemoval)
        }
        if recursiveCount > 0 {
            // Walk up until a hidden segment, because watchers above it do not see changes below it.
            var path = event.path
            while !path.isHidden, let parent = path.parent {
                if let bucket = buckets[parent] { matched.collect(bucket.recursive, isTwice: false) }
                path = parent
            }
        }
        for path in event.removedBelow {
            guard let bucket = buckets[path] else { continue }
            matched.collect(bucket.plain, isTwice: false)
            matched.collect(bucket.recursive, isTwice: false)
        }
        return matched.inOrder()
    }

    private struct MatchedWatchers {
        private var watchers: [(ticket: UInt64, id: ID, isTwice: Bool)] = []
        /// A single queue needs no sorting, which is the common case of many watchers on one key.
        private var queues = 0

        mutating func collect(_ queue: WatcherList<Ticket>, isTwice: Bool) {
            if queue.isEmpty { return }
            queues += 1
            // swift-format-ignore: ReplaceForEachWithForLoop
            queue.forEach { watchers.append(($0.number, $0.id, isTwice)) }
        }

        func inOrder() -> [(id: ID, isTwice: Bool)] {
            let ordered = queues > 1 ? watchers.sorted { $0.ticket < $1.ticket } : watchers
            return ordered.map { ($0.id, $0.isTwice) }
        }
    }
}
