import V2Store

/// All v2 events of a run, against which the v2 watches are checked. The workload has no directories and no hidden
/// keys.
package struct V2WatchEvents {
    /// Ordered by index.
    private var events: [Event] = []

    package init() {}

    /// Records an event that any member has applied.
    package mutating func applied(_ event: Event) { if event.index > events.last?.index ?? 0 { events.append(event) } }

    /// The first event at or after `index` for a watch on a key, or a recursive watch on the root.
    package func first(of path: TreePath, from index: UInt64) -> Event? {
        var start = events.count
        while start > 0, events[start - 1].index >= index { start -= 1 }
        return events[start...].first { path.isRoot || $0.path == path }
    }

    /// Checks an event that was sent to a watcher whose first unseen index is `next`.
    package func check(_ event: Event, of path: TreePath, next: UInt64) throws(Violation) {
        let text = "a v2 watch from index \(next) received index \(event.index)"
        guard event.index >= next else { throw Violation("no v2 watch duplicate", text) }
        let expected = first(of: path, from: next)
        if let expected, expected.index < event.index {
            throw Violation("no v2 watch gap", "\(text) before \(expected.index)")
        }
        guard let expected, (event.index, event.action, event.path) == (expected.index, expected.action, expected.path),
            event.node == expected.node, event.previous == expected.previous
        else { throw Violation("v2 watch contents", "\(text): \(event)") }
    }
}
