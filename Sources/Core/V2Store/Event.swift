/// The result of one v2 change. It is both the response to the client and the notification for watchers.
package struct Event: Equatable, Sendable {
    /// The raw values are stored (`events.action`); never renumber.
    package enum Action: UInt8, Sendable, CaseIterable {
        case set = 1
        case create = 2
        case update = 3
        case compareAndSwap = 4
        case delete = 5
        case compareAndDelete = 6
        case expire = 7
        /// An internal cluster change. It occupies a v2 index, but affects no key and reaches no watcher.
        case cluster = 8

        /// True for the actions that remove a node.
        package var isRemoval: Bool { self == .delete || self == .compareAndDelete || self == .expire }
    }

    package var action: Action
    /// The v2 index of the change.
    package var index: UInt64
    package var path: TreePath
    /// The node after the change. After a removal it has the old node's `created`, `modified` equal to `index`, and no
    /// value or expiration. After an update of a directory, `modified` is `index` although the stored value does not
    /// change, as in etcd.
    package var node: TreeNode
    package var previous: TreeNode?
    /// The time of the log entry, in nanoseconds since 1970 UTC. The reported `ttl` is relative to it.
    package var time: Int64
    /// A refresh occupies a v2 index but reaches no watcher.
    package var isRefresh: Bool
    /// Watched paths strictly below a removed directory at which a node existed. Their watchers are notified, as in
    /// etcd. Not stored.
    package var removedBelow: [TreePath] = []

    package init(
        _ action: Action, index: UInt64, path: TreePath, node: TreeNode, previous: TreeNode?, time: Int64,
        isRefresh: Bool = false
    ) {
        self.action = action
        self.index = index
        self.path = path
        self.node = node
        self.previous = previous
        self.time = time
        self.isRefresh = isRefresh
    }

    /// Converts the expirations from the TTL clock to the time of day, as clients see them.
    package mutating func convertExpirations(ttlClockOffset: Int64) {
        guard ttlClockOffset != 0 else { return }
        let previousTime = previous?.expirationTime(ttlClockOffset: ttlClockOffset)
        node.expiration = node.expirationTime(ttlClockOffset: ttlClockOffset)
        previous?.expiration = previousTime
    }

    /// Whether a watch with a past `waitIndex` finds the event.
    ///
    /// Unlike a live watcher, it finds hidden keys. The removal of a directory matches every path that has the
    /// directory's path as a string prefix, including paths that never existed, and `/d2` for `/d`. Both are quirks of
    /// etcd's event scan.
    package func matchesSearch(path watched: TreePath, recursive: Bool) -> Bool {
        guard isVisibleToWatchers else { return false }
        if path == watched || recursive && path.isBelow(watched) { return true }
        return action.isRemoval && node.isDirectory && watched.bytes.starts(with: path.bytes)
    }

    /// False for events that occupy a v2 index but reach no watcher.
    package var isVisibleToWatchers: Bool { !isRefresh && action != .cluster }
}
