/// Rules for matching events to watched paths: one for live watchers and one for history searches. The two differ in etcd, and
/// clients can observe the difference.
extension Event {
    /// Whether a live watcher of `path` receives the event.
    ///
    /// Watchers of the paths in `removedBelow` also receive it. That rule depends on the tree's contents, so it is not checked
    /// here.
    package func concerns(path watched: TreePath, recursive: Bool) -> Bool {
        guard isVisibleToWatchers else { return false }
        if path == watched { return true }
        return recursive && path.isBelow(watched) && !hasHiddenSegment(below: watched)
    }

    /// Whether a watch with a past `waitIndex` finds the event in the history.
    ///
    /// Unlike a live watcher, it finds hidden keys. The removal of a directory matches every path that has the directory's path
    /// as a string prefix, including paths that never existed, and `/d2` for `/d`. Both are quirks of etcd's history scan.
    package func matchesSearch(path watched: TreePath, recursive: Bool) -> Bool {
        guard isVisibleToWatchers else { return false }
        if path == watched || recursive && path.isBelow(watched) { return true }
        return action.isRemoval && node.isDirectory && watched.bytes.starts(with: path.bytes)
    }

    /// False for events that occupy an index in the history but reach no watcher.
    package var isVisibleToWatchers: Bool { !isRefresh && action != .cluster }

    private func hasHiddenSegment(below ancestor: TreePath) -> Bool {
        let rest = path.bytes.dropFirst(ancestor.bytes.count)
        return zip(rest, rest.dropFirst()).contains { $0 == UInt8(ascii: "/") && $1 == UInt8(ascii: "_") }
    }
}
