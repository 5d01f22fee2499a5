import GoCompat
import History
import HistoryStore
import Kubernetes
import OperatorText
import Presentation
import Recovery
import StorageFiles

/// The page's queries about time.
struct TimelineQueries {
    private static let bars = 160
    private static let ticks = 4

    let scope: UIScope

    /// The changes of the selection in equal intervals of time over the window, and the times that label the axis.
    func timeline() throws(HistoryError) -> JSONValue {
        let start = scope.window.lowerBound
        let end = scope.window.upperBound
        var axis = TimeAxis(scope.view.changes)
        let bounds = try axis.divide(scope.window, into: Self.bars)
        let buckets: [JSONValue] = try scope.view.activity(of: scope.keys, between: bounds.map(\.index)).map {
            ["start": $0.start, "end": $0.end, "written": $0.written, "removed": $0.removed]
        }
        let ticks = stride(from: 0, to: bounds.count, by: Self.bars / Self.ticks).map {
            TimeText.json(bounds[$0].time) ?? .null
        }
        return [
            "source": scope.view.path, "windows": scope.changes.windows, "start": start, "end": end, "buckets": buckets,
            "ticks": ticks,
        ]
    }

    /// The moment, the selection, and the command that reverts the one to the other.
    func moment(isDeletedOnly: Bool, undoesNextEntry: Bool) throws(HistoryError) -> JSONValue {
        let position = try scope.changes.position(at: scope.index)
        let undo = UndoAdvice(scope: scope)
        let forEntry = undoesNextEntry ? try undo.adviceForNextEntry() : nil
        let (purpose, command) = if let forEntry { forEntry } else { try undo.advice(isDeletedOnly: isDeletedOnly) }
        var selection = scope.name.isEmpty ? "All \(scope.space.name) keys" : KeyFormat.format(scope.name)
        if scope.layout != nil, scope.name.isEmpty { selection = "The whole cluster" }
        if let namespace = scope.namespace {
            selection =
                namespace.isEmpty ? "Objects without a namespace" : "Namespace " + SafeText.escaped(namespace.utf8)
        }
        return [
            "index": scope.index, "time": TimeText.json(position.time),
            "position": scope.describe(index: scope.index, revision: position.revision(of: scope.space)),
            "selection": selection,
            "purpose": purpose, "command": command, "parents": scope.parents.map(UIQuery.encode),
            "notices": scope.view.notices,
        ]
    }

    /// The index before the previous change of the selection, or that of the next one. Without one, the moment stays.
    func seek(isEarlier: Bool) throws(HistoryError) -> JSONValue {
        var found = scope.index
        if isEarlier {
            let previous = try ChangeQueries(scope: scope).newestChanges(upTo: scope.index, limit: 1).first
            if let previous { found = max(previous.change.index, 1) - 1 }
        } else {
            try scope.changes.visitChanges(of: scope.keys, after: scope.index, upTo: scope.window.upperBound) {
                found = $0.index
                return false
            }
        }
        return ["index": found]
    }
}

/// Divides a retained window into intervals of equal duration, without reading every entry.
///
/// The entries stay in the order of the log. The duration is summed between samples, and a stretch between two samples
/// in which the clock was set has no width. Entries without a time have no width either.
struct TimeAxis {
    /// A time, which is 0 if unknown, and the last entry up to it.
    typealias Point = (index: UInt64, time: Int64)

    private static let samples: UInt128 = 500

    private let history: RecordedHistory
    /// The segment that was read last. Opening one costs more than reading a time.
    private var segment: Segment?

    init(_ history: RecordedHistory) { self.history = history }

    /// The `count` + 1 bounds of the intervals, from the window's first index to its last. None if the window has no
    /// entries.
    mutating func divide(_ window: ClosedRange<UInt64>, into count: Int) throws(HistoryError) -> [Point] {
        let start = window.lowerBound
        let end = window.upperBound
        guard start < end else { return [] }
        let firstTimed = try lastIndex(from: start, before: end) { $0 == 0 } + 1
        var samples: [Point] = []
        for number in 0...Self.samples {
            let index = firstTimed + UInt64(UInt128(end - firstTimed) * number / Self.samples)
            if index != samples.last?.index { samples.append((index, try time(at: index))) }
        }
        let steps = try history.clockSteps().map(\.index)
        let stretches = zip(samples, samples.dropFirst()).filter { first, last in
            0 < first.time && first.time < last.time && !steps.contains { first.index < $0 && $0 <= last.index }
        }
        let total = stretches.reduce(Int128(0)) { $0 + Int128($1.1.time - $1.0.time) }
        var bounds: [Point] = [(start, samples[0].time)]
        var elapsed: Int128 = 0
        for (first, last) in stretches {
            elapsed += Int128(last.time - first.time)
            while case let excess = elapsed - total * Int128(bounds.count) / Int128(count), excess > 0 {
                let time = last.time - Int64(excess)
                bounds.append((try lastIndex(from: first.index, before: last.index) { $0 <= time }, time))
            }
        }
        // If no time has passed, all entries are in the last interval.
        return Array(repeating: bounds[0], count: count - bounds.count) + bounds + samples.suffix(1)
    }

    /// Bisects for the last entry whose time `isEarly`; `start` if there is none.
    private mutating func lastIndex(from start: UInt64, before end: UInt64, isEarly: (Int64) -> Bool)
        throws(HistoryError)
        -> UInt64
    {
        var low = start
        var high = end
        while high - low > 1 {
            let middle = low + (high - low) / 2
            if isEarly(try time(at: middle)) { low = middle } else { high = middle }
        }
        return low
    }

    private mutating func time(at index: UInt64) throws(HistoryError) -> Int64 {
        do throws(StorageError) {
            if segment.map({ $0.header.start.index < index && index <= $0.header.end.index }) != true {
                segment = try history.parts.first { $0.end >= index }?.segment.open()
            }
            return try segment?.position(at: index).position.time ?? 0
        } catch { throw .unreadable(error.description) }
    }
}
