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
            guard let (number, change) = buffer.last(of: key, at: point) else { continue }
            let exists = change.version != 0 && !tombstones.hide(change.state, writtenBy: number, at: point)
            return CachedKey(state: exists ? change.state : nil, change: number)
        }
        return nil
    }

    /// The changed key that a scan of `range` meets first.
    func firstKey(in range: KeyRange, isDescending: Bool) -> KeyBytes? {
        let (start, end) = (KeyBytes(range.start), range.upperBound.map(KeyBytes.init))
        let keys = buffers.compactMap { buffer in
            guard isDescending else { return buffer.first { !($0.change.key < start) }?.change.key }
            return buffer.last { element in end.map { !(element.change.key < $0) } ?? false }?.change.key
        }
        return (isDescending ? keys.max() : keys.min()).flatMap { range.contains($0.bytes) ? $0 : nil }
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
