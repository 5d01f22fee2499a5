import Algorithms

/// The reference-counted set of watched paths. A recursive removal uses it to find the watchers that it may have to
/// notify.
///
/// Paths are sorted by bytes, so the descendants of a path form one range that binary search finds.
package struct WatchedPaths: Equatable, Sendable {
    private struct Entry: Equatable, Sendable {
        let path: TreePath
        var watchers: Int
    }

    /// Invariant: sorted by path, with no duplicate paths, and `watchers` is at least 1.
    private var entries: [Entry] = []

    package init() {}

    package var isEmpty: Bool { entries.isEmpty }

    /// Increments the path's watcher count.
    package mutating func add(_ path: TreePath) {
        let slot = entries.partitioningIndex { $0.path >= path }
        if entries.indices.contains(slot), entries[slot].path == path {
            entries[slot].watchers += 1
        } else {
            entries.insert(Entry(path: path, watchers: 1), at: slot)
        }
    }

    /// Decrements the path's watcher count. A path that was not added is ignored.
    package mutating func remove(_ path: TreePath) {
        let slot = entries.partitioningIndex { $0.path >= path }
        guard entries.indices.contains(slot), entries[slot].path == path else { return }
        entries[slot].watchers -= 1
        if entries[slot].watchers == 0 { entries.remove(at: slot) }
    }

    /// Returns the watched paths that are strict descendants of `path`, ordered by bytes.
    package func below(_ path: TreePath) -> [TreePath] {
        if entries.isEmpty { return [] }
        let first = path.child([])
        let start = entries.partitioningIndex { $0.path >= first }
        return entries[start...].prefix { $0.path.isBelow(path) }.map(\.path)
    }
}
