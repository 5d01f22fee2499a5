/// The v2 store: a tree of keys with etcd's rules for each operation, error and event.
///
/// Results depend only on the table, the index and the command, with no clock or randomness, so members that apply the
/// same log hold the same tree. If the table throws, a change may be partly written. The table's owner must then roll
/// it back, or stop, before using the tree again.
package struct KeyTree<Table: NodeTable> {
    package var table: Table
    /// The v2 index: the number of the last change, or zero for a new tree.
    package internal(set) var index: UInt64

    package init(table: Table, index: UInt64) {
        self.table = table
        self.index = index
    }

    /// Applies one change. A success advances the index by one, and an error leaves the table and the index unchanged.
    ///
    /// - Parameters:
    ///   - command: Any operation except `expire`, which can produce many events and uses `expire(at:watched:)`.
    ///   - time: The time of the log entry, in nanoseconds since 1970 UTC. It is only copied into the event.
    ///   - watched: The paths that have watchers. They affect only `Event.removedBelow`.
    package mutating func apply(
        _ command: Command, at time: Int64, watched: WatchedPaths
    ) throws(Table.Failure) -> Result<Event, V2StoreError> {
        let outcome: Result<Event, V2StoreError> =
            switch command.operation {
            case .set: try set(command, at: time)
            case .create: try create(command, at: time)
            case .createInOrder: try createInOrder(command, at: time)
            case .update: try update(command, at: time)
            case .compareAndSwap: try compareAndSwap(command, at: time)
            case .delete: try delete(command, at: time, watched: watched)
            case .compareAndDelete: try compareAndDelete(command, at: time, watched: watched)
            // The caller dispatches expire entries separately, so no log content can reach this case.
            case .expire: preconditionFailure("expire is not a single change; call expire(at:watched:)")
            }
        if case .success = outcome { index = nextIndex }
        return outcome
    }

    /// Assigns the next index to an internal cluster entry (a member or version change), which occupies a v2 index
    /// but touches no key, as in etcd.
    ///
    /// - Returns: The index of that entry.
    package mutating func skipIndex() -> UInt64 {
        index = nextIndex
        return index
    }

    /// The index of the change that is being applied.
    var nextIndex: UInt64 { index + 1 }
}

extension KeyTree: Sendable where Table: Sendable {}
