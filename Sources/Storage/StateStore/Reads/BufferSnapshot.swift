import MVCC

/// The point in the history at which a read sees the store; by default its end.
struct ReadPoint {
    var revision = Int64.max
    /// The last visible change. Set only for a point within a revision that is not flushed.
    var change = Int64.max

    func sees(_ revision: Int64, change: Int64) -> Bool { revision <= self.revision && change <= self.change }
}

/// All that the write buffers know at one moment and a reader of the state database lacks. Making one copies nothing.
///
/// Invariant: it has every change after `storedRevision` and up to `latestRevision`. Any transaction of the file that has reached
/// `storedRevision` therefore has all the rest of any revision up to that moment, until a compaction.
struct BufferSnapshot: Sendable {
    /// The newest first.
    let buffers: [SortedChanges]
    let tombstones: [RangeTombstone]
    let storedRevision: Int64
    let latestRevision: Int64
    /// The counts at `latestRevision`.
    var countIndex: RangeCountIndex
    let pageCounts: PageCountCache

    /// The last buffered change of a key at `point`, as the state that it leaves.
    func lookUp(_ key: KeyBytes, at point: ReadPoint) -> CachedKey? {
        for buffer in buffers {
            if let found = buffer.last(of: key, at: point) {
                return CachedKey(state: state(after: found, at: point), change: found.number)
            }
        }
        return nil
    }

    /// The state at `point` of a key whose last visible change is `last`.
    func state(after last: SortedChanges.Element, at point: ReadPoint) -> KeyValue? {
        let state = last.change.state
        return state.version == 0 || tombstones.hide(state, writtenBy: last.number, at: point) ? nil : state
    }

    /// The tombstones that `point` sees, and a file at `revision` lacks.
    func tombstones(after revision: Int64, at point: ReadPoint) -> [RangeTombstone] {
        tombstones.filter { $0.deletion.revision > revision && point.sees($0.deletion.revision, change: $0.first) }
    }

    func hasTombstone(in range: KeyRange, after revision: Int64, at point: ReadPoint) -> Bool {
        tombstones(after: revision, at: point).contains { $0.deletion.range.intersection(range) != nil }
    }

    /// The keys that single changes have created in a range, less those that they have deleted.
    func addedKeys(in range: KeyRange, after revision: Int64, at point: ReadPoint) -> Int64 {
        var added: Int64 = 0
        for buffer in buffers {
            buffer.forEach(in: range) { change in
                guard change.revision > revision, change.revision <= point.revision else { return }
                added += change.isNew ? 1 : change.version == 0 ? -1 : 0
            }
        }
        return added
    }
}
