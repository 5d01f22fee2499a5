extension KeyTree {
    /// Removes every node that expires at or before `time`. This comes from the log entry, not from a local clock, so all
    /// members remove the same nodes at the same log index.
    ///
    /// - Returns: One event per removed node, each with its own index, ordered by expiration and then path. A directory is
    ///   removed with its subtree, whose nodes produce no events even if they have expired.
    package mutating func expire(at time: Int64, watched: WatchedPaths) throws(Table.Failure) -> [Event] {
        var events: [Event] = []
        for due in try table.due(at: time) {
            // Already removed with a directory that expired earlier.
            guard let node = try table.node(at: due.path) else { continue }
            events.append(
                try remove(
                    node, at: due.path, as: .expire, withSubtree: node.isDirectory, time: time, watched: watched))
            index = nextIndex
        }
        return events
    }
}
