import Codec
import History
import StateStore
import StorageFiles

/// A segment or a base snapshot, as far as the archiver's decisions depend on it.
package struct HistoryItem: Equatable, Sendable {
    package let file: HistoryFile
    package let path: String
    /// For a base snapshot, both ends are its state.
    package let range: RetainedWindow
    /// `Timeline.number`. If the file's own is unassigned, this becomes the number that follows it.
    package var timeline: UInt32
    package let bytes: Int
    /// When this member wrote it last. The times of entries come from the leader's clock and may be wrong.
    package let writtenAt: MonotonicTime
    /// When this member began to write it, if known; otherwise `writtenAt`.
    package let createdAt: MonotonicTime

    package init(
        _ file: HistoryFile, path: String, range: RetainedWindow, timeline: UInt32, bytes: Int,
        writtenAt: MonotonicTime,
        createdAt: MonotonicTime? = nil
    ) {
        self.file = file
        self.path = path
        self.range = range
        self.timeline = timeline
        self.bytes = bytes
        self.writtenAt = writtenAt
        self.createdAt = createdAt ?? writtenAt
    }

    var start: UInt64 { range.start.index }
    var end: UInt64 { range.end.index }

    /// Even a later base snapshot has the old revisions that were not yet compacted.
    func isErased(by forgetting: Forgetting?) -> Bool { forgetting.map { file.isBase || start < $0.upTo } ?? false }
}

/// The files of a member's history, and the rules for removing them and for making base snapshots. Does no I/O.
package struct HistoryContents: Sendable {
    /// Each ordered by `start`. The segments include the open one, and may overlap.
    package private(set) var segments: [HistoryItem] = []
    package private(set) var bases: [HistoryItem] = []
    /// The state in `tree.db`, and its timeline number.
    package private(set) var state = StateMark.origin.position
    private(set) var timeline = Timeline.unassigned

    package init() {}

    package var bytes: Int { segments.reduce(0) { $0 + $1.bytes } + bases.reduce(0) { $0 + $1.bytes } }

    private static func isOrdered(_ items: [HistoryItem]) -> Bool {
        zip(items, items.dropFirst()).allSatisfy { $0.start <= $1.start }
    }

    package mutating func insert(_ item: HistoryItem) {
        func insert(into items: inout [HistoryItem]) {
            // Applying entries again after a restart can produce a file of the same name, which has replaced the old
            // one.
            if items.last?.start ?? 0 >= item.start { items.removeAll { $0.file == item.file } }
            let offset = items.lastIndex { $0.start <= item.start }.map { $0 + 1 } ?? 0
            items.insert(item, at: offset)
        }
        if item.file.isBase { insert(into: &bases) } else { insert(into: &segments) }
    }

    package mutating func remove(where isRemoved: (HistoryFile) -> Bool) {
        segments.removeAll { isRemoved($0.file) }
        bases.removeAll { isRemoved($0.file) }
    }

    /// Records the present state, and gives the files from before the first entry of a timeline that timeline's number.
    package mutating func update(state: HistoryPosition, timeline: UInt32) {
        self.state = state
        self.timeline = timeline
        for offset in segments.indices where segments[offset].timeline == Timeline.unassigned {
            segments[offset].timeline = self.timeline(after: segments[offset].end)
        }
        for offset in bases.indices where bases[offset].timeline == Timeline.unassigned {
            bases[offset].timeline = self.timeline(after: bases[offset].end)
        }
    }

    private func timeline(after index: UInt64) -> UInt32 {
        segments.first { $0.end > index && $0.timeline != Timeline.unassigned }?.timeline
            ?? (state.index > index ? timeline : Timeline.unassigned)
    }

    /// The newest part without a gap. It is empty if the segments end before the present state.
    ///
    /// - Parameter timeline: Nil includes all timelines.
    package func window(of timeline: UInt32? = nil) -> RetainedWindow {
        var newest: RetainedWindow?
        for segment in segments where timeline == nil || segment.timeline == timeline {
            if let end = newest?.end.index, segment.start <= end {
                if segment.end > end { newest?.end = segment.range.end }
            } else {
                newest = segment.range
            }
        }
        guard let newest, newest.end.index >= state.index else { return RetainedWindow(start: state, end: state) }
        return newest
    }

    /// The last index that the segments reach from `item` without a gap.
    func endOfWindow(with item: HistoryItem) -> UInt64 {
        segments.reduce(item.end) { $1.start <= $0 ? max($0, $1.end) : $0 }
    }

    /// Whether the present state cannot be rebuilt from the files, or soon could not.
    package func needsBase(of baseBytes: Int, _ budget: HistoryBudget, retention: Int64, now: MonotonicTime) -> Bool {
        let start = window().start.index
        // The empty state before the first entry serves as a base.
        let base = bases.last?.start ?? 0
        guard state.index > base else { return false }
        guard base >= start else { return true }
        let log = segments.drop { $0.end <= base }
        return log.first.map { now - $0.writtenAt >= retention / 2 } ?? false
            || log.reduce(0) { $0 + ($1.start >= base ? $1.bytes : 0) } >= budget.logBytesBetweenBases(of: baseBytes)
    }

    /// How far a file is on its way to the archive.
    package enum Shipping: Sendable {
        case done
        /// It is kept as long as the disk allows.
        case due
        /// The archive is failing or slow. The file is kept beyond the retention, but only within the budget.
        case overdue
    }

    /// The files to remove, oldest first. A base snapshot goes with the segment that follows it, because it is of no
    /// use without.
    ///
    /// - Parameters:
    ///   - otherBytes: Space that counts against the budget too.
    ///   - awaitsBase: Whether a new base snapshot can be made. The last one and its log then expire only once that
    ///     exists, because after a long downtime all of it is too old, and nothing would be left to rebuild the state
    ///     from.
    package func removals(
        _ budget: HistoryBudget, otherBytes: Int = 0, retention: Int64, awaitsBase: Bool = false, now: MonotonicTime,
        shipping: (HistoryItem) -> Shipping
    )
        -> [HistoryItem]
    {
        assert(Self.isOrdered(self.segments) && Self.isOrdered(self.bases), "history: the oldest file comes first")
        let lastBase = self.bases.last?.start ?? 0
        let expirable = awaitsBase && lastBase >= window().start.index ? lastBase : .max
        var segments = self.segments[...]
        var bases = self.bases[...]
        var bytes = self.bytes + otherBytes
        var removed = [HistoryItem]()
        func remove(_ item: HistoryItem, isExpired: Bool) -> Bool {
            let mustGo =
                switch shipping(item) {
                case .done: isExpired || bytes > budget.keptBytes
                case .overdue: bytes > budget.keptBytes
                case .due: bytes > budget.keptUnarchivedBytes
                }
            if mustGo {
                bytes -= item.bytes
                removed.append(item)
            }
            return mustGo
        }
        while true {
            let oldest = segments.first?.start ?? state.index
            while let base = bases.first, base.start < oldest, remove(base, isExpired: bases.count > 1 || !awaitsBase) {
                bases.removeFirst()
            }
            guard let segment = segments.first, !segment.file.isOpen else { break }
            guard remove(segment, isExpired: now - segment.writtenAt >= retention && segment.end <= expirable) else {
                return removed
            }
            segments.removeFirst()
        }
        // An open segment that is too large will be closed and removed; the bases need not go in its place.
        bytes -= segments.reduce(0) { $0 + $1.bytes }
        while let base = bases.first, remove(base, isExpired: retention == 0) { bases.removeFirst() }
        return removed
    }
}
