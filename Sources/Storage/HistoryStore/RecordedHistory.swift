import Algorithms
import History
import MVCC
import StorageFiles

/// The history in a set of segments. Segments may overlap, as after a restart or when several members feed one archive.
/// A range of indexes must lie within one window, so that a result is never silently incomplete. Confined to one
/// thread.
package final class RecordedHistory {
    /// The entries after `start`, up to the end of a segment.
    package struct Part: Sendable {
        package let segment: SegmentCatalog.Item
        package let start: UInt64

        package var end: UInt64 { segment.header.end.index }
    }

    /// In order and without overlaps.
    package private(set) var parts: [Part] = []
    /// In ascending order, with a gap between neighbours.
    package private(set) var windows: [RetainedWindow] = []
    /// Polled during queries; true ends them with an error.
    package var isCancelled: () -> Bool = { false }
    /// Restricts all queries, including their cursors, to some keys. Nil shows all.
    package var isVisible: (([UInt8]) -> Bool)?

    /// - Parameters:
    ///   - bases: The states of base snapshots. One that no segment reaches forms an empty window.
    ///   - current: The present state of the member, if the segments are its own. Without a segment that reaches it, it
    ///     forms an empty window, because nothing has changed since.
    ///   - isSettled: Is asked whether segments may disagree at an index, because the caller decides between them.
    /// - Throws: `corrupted` if two segments disagree about an entry, so that they belong to different histories.
    package init(
        _ segments: [SegmentCatalog.Item], bases: [HistoryPosition] = [], current: HistoryPosition? = nil,
        isSettled: (UInt64) -> Bool = { _ in false }
    )
        throws(StorageError)
    {
        let ordered = segments.sorted {
            ($0.header.start.index, $1.header.end.index) < ($1.header.start.index, $0.header.end.index)
        }
        for segment in ordered {
            let header = segment.header
            guard let last = parts.last, header.start.index <= last.end else {
                parts.append(Part(segment: segment, start: header.start.index))
                windows.append(RetainedWindow(start: header.start.position, end: header.end.position))
                continue
            }
            // No earlier segment starts later than this one, so the one that ends first ends within the other.
            guard header.end.index > last.end else {
                try RecordedHistory.require(last.segment, agreesWithEndOf: segment, isSettled)
                continue
            }
            try RecordedHistory.require(segment, agreesWithEndOf: last.segment, isSettled)
            parts.append(Part(segment: segment, start: last.end))
            windows[windows.count - 1].end = header.end.position
        }
        for base in bases where !windows.contains(where: { $0.contains(base.index) }) {
            windows.insert(RetainedWindow(start: base, end: base), at: windows.count { $0.end.index < base.index })
        }
        if let current, windows.last.map({ $0.end.index < current.index }) ?? true {
            windows.append(RetainedWindow(start: current, end: current))
        }
    }

    private static func require(
        _ segment: SegmentCatalog.Item, agreesWithEndOf other: SegmentCatalog.Item, _ isSettled: (UInt64) -> Bool
    ) throws(StorageError) {
        let mark = other.header.end
        let isSame =
            if let own = [segment.header.start, segment.header.end].first(where: { $0.index == mark.index }) {
                own == mark
            } else {
                try segment.open().position(at: mark.index) == (mark.position, mark.term)
            }
        guard isSame || isSettled(mark.index), segment.header.timeline.cluster == other.header.timeline.cluster else {
            throw .corrupted(
                file: segment.path, location: "index \(mark.index)",
                reason: "it belongs to another history than \(other.path); move the files of one of the two away")
        }
    }

    /// Runs `body` for each segment that has entries after `start` and up to `end`, with that part of the range, until
    /// it returns false.
    ///
    /// - Parameter space: Skips the segments in which this store did not change, without opening them.
    package func visitSegments(
        changing space: KeySpace? = nil, after start: UInt64, upTo end: UInt64,
        _ body: (Segment, _ start: UInt64, _ end: UInt64) throws(StorageError) -> Bool
    ) throws(HistoryError) {
        try windows.require(after: start, upTo: end)
        for part in parts where start < end && part.end > start && part.start < end {
            let header = part.segment.header
            if let space, header.start.position.revision(of: space) == header.end.position.revision(of: space) {
                continue
            }
            let shouldContinue = try read(part) { (segment) throws(StorageError) in
                try body(segment, max(start, part.start), min(end, part.end))
            }
            guard shouldContinue else { return }
        }
    }

    private func read<Value>(_ part: Part, _ body: (Segment) throws(StorageError) -> Value) throws(HistoryError)
        -> Value
    {
        guard !isCancelled() else { throw .unreadable("the query was cancelled") }
        do throws(StorageError) {
            let segment = try part.segment.open()
            segment.interrupt(when: isCancelled)
            return try body(segment)
        } catch { throw .unreadable(error.description) }
    }

    // MARK: Queries

    /// The entries after the last recorded one. They decide what a later time means.
    package enum Sequel {
        /// Nothing: this is the present state.
        case nothing
        /// Possibly entries that an archive or a backup lacks.
        case unknown
        /// Entries that cannot be read; the text is the error.
        case unreadable(String)
        /// The entries of the Raft log after `start`.
        case log(start: UInt64, entries: [HistoryPosition], steps: [ClockStep])
    }

    /// Resolves a moment. Every command does so here, whatever its source. `Moment.revision` means the counter of
    /// `space`.
    ///
    /// - Parameter last: The last entry that a time may mean, if that is not the last recorded one.
    package func index(at moment: Moment, in space: KeySpace, followedBy sequel: Sequel = .nothing, last: UInt64? = nil)
        throws(HistoryError) -> UInt64
    {
        switch moment {
        case .index(let index):
            try windows.require(after: index, upTo: index)
            return index
        case .revision(let revision):
            guard let newest = windows.last?.end else { throw .notRetained([]) }
            guard let window = windows.first(where: { $0.end.revision(of: space) >= revision }) else {
                throw .notYet(newest)
            }
            if window.start.revision(of: space) == revision { return window.start.index }
            guard window.start.revision(of: space) < revision,
                let part = parts.first(where: { $0.segment.header.end.position.revision(of: space) >= revision }),
                let index = try read(
                    part,
                    { (segment) throws(StorageError) in
                        try segment.firstIndex(after: part.start, reaching: revision, in: space)
                    })
            else { throw .notRetained(windows) }
            return index
        case .time(let time):
            guard let last = last ?? windows.last?.end.index else { throw .notRetained([]) }
            let found = time == .max ? last : try search(for: time, followedBy: sequel, last: last)
            guard found >= last else { return found }
            switch sequel {
            case .nothing, .log: break
            case .unknown: if time < .max { try TimeSearch.require(time, isNear: position(at: last)) }
            case .unreadable(let reason): throw .unreadable(reason)
            }
            return last
        }
    }

    private func search(for time: Int64, followedBy sequel: Sequel, last: UInt64) throws(HistoryError) -> UInt64 {
        var steps = try clockSteps()
        if case .log(_, _, let later) = sequel { steps += later }
        let found = try TimeSearch.index(at: time, steps: steps, last: last) { (search) throws(HistoryError) in
            try addTimes(to: &search)
            guard case .log(let start, let entries, _) = sequel else { return }
            if start > windows.last?.end.index ?? 0, let first = entries.first(where: { $0.time != 0 }) {
                search.startWindow(at: first)
            }
            for entry in entries { search.addEntry(entry.index, time: entry.time) }
        }
        guard let found else { throw .notRetained(windows) }
        return found
    }

    /// The recorded steps of the time of day, in the order of the log.
    package func clockSteps() throws(HistoryError) -> [ClockStep] {
        var steps: [ClockStep] = []
        for part in parts where part.segment.header.hasClockSteps {
            steps += try read(part) { (segment) throws(StorageError) in
                try segment.clockSteps(after: part.start, upTo: part.end)
            }
        }
        return steps
    }

    /// Adds all entries to a search. Only the segments in which the clock may pass its time are opened.
    private func addTimes(to search: inout TimeSearch) throws(HistoryError) {
        for window in windows {
            search.startWindow(at: window.start)
            for part in parts where window.contains(part.end) {
                let header = part.segment.header
                if search.addEntries(
                    after: part.start, upTo: part.end, minTime: header.minTime, maxTime: header.maxTime)
                {
                    continue
                }
                let times = try read(part) { (segment) throws(StorageError) in
                    try segment.times(after: part.start, upTo: part.end)
                }
                for (index, time) in times { search.addEntry(index, time: time) }
            }
        }
    }

    package func position(at index: UInt64) throws(HistoryError) -> HistoryPosition {
        try windows.require(after: index, upTo: index)
        if let known = windows.flatMap({ [$0.start, $0.end] }).first(where: { $0.index == index }) { return known }
        guard let part = parts.first(where: { $0.end >= index }) else { throw .notRetained(windows) }
        return try read(part) { (segment) throws(StorageError) in try segment.position(at: index).position }
    }

    /// Visits the changes of the entries after `start` and up to `end`, in order, until `body` returns false.
    package func visitChanges(of keys: KeySelection, after start: UInt64, upTo end: UInt64, _ body: (KeyChange) -> Bool)
        throws(HistoryError)
    {
        try visitSegments(changing: keys.space, after: start, upTo: end) { (segment, start, end) throws(StorageError) in
            let numbers = try segment.changeNumbers(of: keys, where: isVisible, after: start, upTo: end)
            guard !numbers.isEmpty else { return true }
            let changes = try segment.changes(numbers)
            while let change = try changes.next() { guard body(change) else { return false } }
            return true
        }
    }

    /// Like `visitChanges`, but newest first. `body` also gets the place just before each change.
    package func visitChangesBackwards(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, _ body: (KeyChange, ChangeCursor) -> Bool
    ) throws(HistoryError) {
        try windows.require(after: start, upTo: end)
        var goesOn: Bool = true
        for part in parts.reversed() where goesOn && part.end > start && part.start < end {
            try visitSegments(changing: keys.space, after: max(start, part.start), upTo: min(end, part.end)) {
                (segment, start, end) throws(StorageError) in
                let numbers = try segment.changeNumbers(of: keys, where: isVisible, after: start, upTo: end)
                let changes = try segment.changes(numbers.reversed(), limit: PageLimit(items: 64))
                var position: Int = numbers.count
                while goesOn, let change = try changes.next() {
                    position -= 1
                    let first: Int = numbers.partitioningIndex { $0 >= numbers[position] - Int64(change.ordinal) }
                    goesOn = body(change, ChangeCursor(after: change.index - 1, skip: position - first))
                }
                return true
            }
        }
    }

    /// Returns a page of the changes from `cursor` up to `end`. It is the last one if `next.after` is `end`.
    ///
    /// - Parameters:
    ///   - filter: Sees only the visible changes. The cursor also counts those that it leaves out.
    ///   - shouldPause: True ends the page, even if it is empty. It is called after each segment, and whenever the
    ///     filter has left out several pages.
    package func changes(
        of keys: KeySelection, matching filter: ChangeFilter = ChangeFilter(), from cursor: ChangeCursor,
        upTo end: UInt64,
        limit: PageLimit, shouldPause: () -> Bool = { false }
    ) throws(HistoryError) -> (changes: [KeyChange], next: ChangeCursor) {
        var changes = [KeyChange]()
        var bytes = 0
        var next = cursor
        var isLast = true
        // Each page searches the index of its segment again, which costs about as much as reading one page.
        let pagesBetweenPauses = 8
        var omittedBytes = 0
        try visitSegments(changing: keys.space, after: cursor.after, upTo: end) {
            (segment, start, end) throws(StorageError) in
            isLast = false
            let numbers = try segment.changeNumbers(of: keys, where: isVisible, after: start, upTo: end)
            let reader = numbers.isEmpty ? nil : try segment.changes(numbers.dropFirst(next.skip), limit: limit)
            while let change = try reader?.next() {
                if change.index > next.after + 1 { next = ChangeCursor(after: change.index - 1) }
                guard changes.isEmpty || changes.count < limit.items && bytes < limit.bytes else { return false }
                if omittedBytes / pagesBetweenPauses > limit.bytes {
                    if shouldPause() { return false }
                    omittedBytes = 0
                }
                next.skip += 1
                if filter.includes(change) {
                    changes.append(change)
                    bytes += change.bytes
                } else {
                    omittedBytes += change.bytes
                }
            }
            next = ChangeCursor(after: end)
            isLast = !shouldPause()
            return isLast
        }
        return (changes, isLast ? ChangeCursor(after: end) : next)
    }

    /// Returns the keys that the entries after `start` and up to `end` changed, including those whose changes cancel
    /// out.
    package func differences(of keys: KeySelection, after start: UInt64, upTo end: UInt64, limit: PageLimit)
        throws(HistoryError)
        -> DifferencePage
    {
        var page = DifferencePage()
        try visitSegments(changing: keys.space, after: start, upTo: end) { (segment, start, end) throws(StorageError) in
            var remaining = keys
            if let next = page.next { remaining.range.end = .before(next) }
            let changed = try segment.changedKeys(
                of: remaining, where: isVisible, after: start, upTo: end, limit: limit)
            if !changed.isEmpty { page = try RecordedHistory.merge(page, changed, of: segment, limit) }
            return true
        }
        return page
    }

    /// Adds the changes of a later segment, and ends the page earlier if it becomes too large.
    private static func merge(
        _ page: DifferencePage, _ changed: [(key: [UInt8], first: Int64, last: Int64)], of segment: Segment,
        _ limit: PageLimit
    ) throws(StorageError) -> DifferencePage {
        var earlier = page.differences[...]
        var later = changed[...]
        let numbers = changed.flatMap { $0.first == $0.last ? [$0.last] : [$0.first, $0.last] }
        let changes = try segment.changes(numbers, limit: PageLimit(items: numbers.count, bytes: limit.bytes))
        var merged = DifferencePage(next: page.next)
        var bytes = 0
        while let key = [earlier.first?.key, later.first?.key].compactMap({ $0 }).min(by: {
            $0.compareBytes(to: $1) < 0
        }) {
            guard merged.differences.isEmpty || merged.differences.count < limit.items && bytes < limit.bytes else {
                merged.next = key
                break
            }
            var difference = earlier.first?.key == key ? earlier.removeFirst() : nil
            if let change = later.first, change.key == key, let first = try changes.next() {
                later.removeFirst()
                let last = change.first == change.last ? first : try changes.next() ?? first
                if difference == nil { difference = KeyDifference(before: first.before, last: last) }
                difference?.last = last
            }
            guard let difference else { continue }
            merged.differences.append(difference)
            bytes += difference.bytes
        }
        return merged
    }

    /// Visits the entries after `start` and up to `end` with their changes, until `body` returns false.
    ///
    /// - Parameter keys: Disjoint selections of the changes to read; nil reads all.
    package func visitEntries(
        after start: UInt64, upTo end: UInt64, changesOf keys: [KeySelection]?,
        _ body: (RecordedEntry, EntryChanges) -> Bool
    ) throws(HistoryError) {
        try visitSegments(after: start, upTo: end) { (segment, start, end) throws(StorageError) in
            var selected: [Int64] = []
            for selection in keys ?? [] {
                selected += try segment.changeNumbers(of: selection, after: start, upTo: end)
            }
            let first = try segment.lastChange(upTo: start)
            let last = try segment.lastChange(upTo: end)
            let reader =
                try keys == nil ? segment.changes(after: first, upTo: last) : segment.changes(selected.sorted())
            var next = try reader.next()
            var index = start
            while index < end {
                for recorded in try segment.entries(after: index, upTo: end) {
                    index += 1
                    var changes = EntryChanges()
                    while let change = next, change.index <= index {
                        changes.append(change)
                        next = try reader.next()
                    }
                    guard body(recorded, changes) else { return false }
                }
            }
            return true
        }
    }
}

/// The changes that one entry made. A range deletion may have millions, so only the first ones are kept.
package struct EntryChanges: Sendable {
    package private(set) var first: [KeyChange] = []
    package private(set) var count = 0
    private var bytes = 0

    package init() {}

    mutating func append(_ change: KeyChange) {
        let limit = PageLimit()
        count += 1
        guard first.count < limit.items, bytes < limit.bytes else { return }
        first.append(change)
        bytes += change.bytes
    }
}
