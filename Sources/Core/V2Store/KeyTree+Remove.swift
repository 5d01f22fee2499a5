/// Operations that remove nodes: delete, compareAndDelete and expire.
extension KeyTree {
    mutating func delete(
        _ command: Command, at time: Int64, watched: WatchedPaths
    ) throws(Table.Failure) -> Result<Event, V2StoreError> {
        let path = command.path
        if path.isRoot { return .failure(.rootIsReadOnly) }
        guard let old = try table.node(at: path) else { return .failure(try missingKeyError(path)) }
        if old.isDirectory, !command.isRecursive {
            if !command.isDirectory { return .failure(.notAFile(path)) }
            if try table.hasChildren(path) { return .failure(.directoryNotEmpty(path)) }
        }
        return .success(
            try remove(
                old, at: path, as: .delete, withSubtree: old.isDirectory && command.isRecursive,
                time: time, watched: watched))
    }

    mutating func compareAndDelete(
        _ command: Command, at time: Int64, watched: WatchedPaths
    ) throws(Table.Failure) -> Result<Event, V2StoreError> {
        let path = command.path
        // A quirk of etcd: it checks for a directory before it checks for the root.
        if path.isRoot { return .failure(.notAFile(nil)) }
        guard let old = try table.node(at: path) else { return .failure(try missingKeyError(path)) }
        if old.isDirectory { return .failure(.notAFile(path)) }
        if let error = command.mismatch(with: old) { return .failure(error) }
        return .success(
            try remove(old, at: path, as: .compareAndDelete, withSubtree: false, time: time, watched: watched))
    }

    /// Removes every node that expires at or before `time`. This comes from the log entry, not from a local clock, so
    /// all members remove the same nodes at the same log index.
    ///
    /// - Returns: One event per removed node, each with its own index, ordered by expiration and then path. A directory
    ///   is removed with its subtree, whose nodes produce no events even if they have expired.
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

    /// Removes the node at the next index. The caller advances the index.
    private mutating func remove(
        _ old: TreeNode, at path: TreePath, as action: Event.Action, withSubtree: Bool,
        time: Int64, watched: WatchedPaths
    ) throws(Table.Failure) -> Event {
        let removed = TreeNode(isDirectory: old.isDirectory, created: old.created, modified: nextIndex)
        var event = Event(action, index: nextIndex, path: path, node: removed, previous: old, time: time)
        if withSubtree {
            for below in watched.below(path) where try table.node(at: below) != nil {
                event.removedBelow.append(below)
            }
            try table.removeSubtree(path)
        } else {
            try table.remove(old, at: path)
        }
        return event
    }
}
