import MVCC
import Synchronization

/// The point in the history at which a read sees the store; by default its end.
struct ReadPoint {
    var revision = Int64.max
    /// The last visible change. Set only for a point within a revision that is not flushed.
    var change = Int64.max

    func sees(_ revision: Int64, change: Int64) -> Bool { revision <= self.revision && change <= self.change }
}

/// All that the write buffers know at one moment and a reader of the state database lacks.
///
/// Invariant: it has every change after `storedRevision` and up to `latestRevision`. Any transaction of the file that
/// has reached `storedRevision` therefore has all the rest of any revision up to that moment, until a compaction. It
/// may have later changes too.
struct BufferSnapshot: Sendable {
    /// The parts of a snapshot, which the apply thread collects without copying or sorting anything.
    struct Unsorted: Sendable {
        var active: SharedChanges
        var frozen: SharedChanges?
        var tombstones: [RangeTombstone] = []
        var storedRevision: Int64
        var latestRevision: Int64
        var countIndex = RangeCountIndex()
        let pageCounts: PageCountCache
    }

    /// The newest first.
    let buffers: [SortedChanges]
    let tombstones: [RangeTombstone]
    let storedRevision: Int64
    let latestRevision: Int64
    /// The counts at `latestRevision`.
    var countIndex: RangeCountIndex
    let pageCounts: PageCountCache

    init(_ parts: Unsorted) {
        self.init(parts, sorted: [parts.active.sort(), parts.frozen?.sort() ?? SortedChanges()])
    }

    /// See `SharedChanges.sortWithoutWaiting`.
    init?(withoutWaiting parts: Unsorted) {
        let frozen: SortedChanges? =
            if let frozen = parts.frozen { frozen.sortWithoutWaiting() } else { SortedChanges() }
        guard let frozen, let active = parts.active.sortWithoutWaiting() else { return nil }
        self.init(parts, sorted: [active, frozen])
    }

    private init(_ parts: Unsorted, sorted: [SortedChanges]) {
        buffers = sorted
        tombstones = parts.tombstones
        storedRevision = parts.storedRevision
        latestRevision = parts.latestRevision
        countIndex = parts.countIndex
        pageCounts = parts.pageCounts
    }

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

    /// As `RangeCountIndex.count`, at any revision that the buffers reach back to. Writes overtake a read on its way to
    /// a thread.
    func indexedCount(of range: KeyRange, at revision: Int64) -> (count: Int64, rest: [KeyRange])? {
        guard let known = countIndex.count(range) else { return nil }
        if revision >= latestRevision { return known }
        let latest = ReadPoint(revision: latestRevision)
        guard revision >= storedRevision, !hasTombstone(in: range, after: revision, at: latest) else { return nil }
        let addedToRest = known.rest.reduce(0) { $0 + addedKeys(in: $1, after: revision, at: latest) }
        return (known.count - addedKeys(in: range, after: revision, at: latest) + addedToRest, known.rest)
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

/// The write buffers of one `StateMachine` as it has last published them. Readers on other threads take their snapshots
/// here, and so never wait for an entry that is being applied.
package final class PublishedBuffers: Sendable {
    private let latest: Mutex<BufferSnapshot.Unsorted>

    init(_ first: BufferSnapshot.Unsorted) { latest = Mutex(first) }

    func publish(_ new: consuming BufferSnapshot.Unsorted) { latest.withLock { swap(&$0, &new) } }

    func snapshot() -> BufferSnapshot { BufferSnapshot(latest.withLock { $0 }) }

    func snapshotWithoutWaiting() -> BufferSnapshot? { BufferSnapshot(withoutWaiting: latest.withLock { $0 }) }
}

/// Caches the number of keys that remain after each page of a paginated range.
///
/// Clients list with a limit, continue after the last key at the same revision, and get the remaining count with each
/// page. Recounting for every page would be quadratic in the length of the list.
///
/// The count at a revision never changes, so no entry is invalidated. A miss only costs a count.
final class PageCountCache: Sendable {
    private struct Page: Hashable {
        let range: KeyRange
        let revision: Int64
    }

    private let generations = Mutex((young: [Page: Int64](), old: [Page: Int64](), youngBytes: 0))
    /// About 10,000 lists.
    private static let generationBytes = 2 << 20

    func record(_ count: Int64, of range: KeyRange, at revision: Int64) {
        generations.withLock {
            if $0.youngBytes > Self.generationBytes { $0 = ([:], $0.young, 0) }
            $0.young[Page(range: range, revision: revision)] = count
            $0.youngBytes += 128 + range.start.count + range.rangeEnd.count
        }
    }

    func count(of range: KeyRange, at revision: Int64) -> Int64? {
        let page = Page(range: range, revision: revision)
        return generations.withLock { $0.young[page] ?? $0.old[page] }
    }
}
