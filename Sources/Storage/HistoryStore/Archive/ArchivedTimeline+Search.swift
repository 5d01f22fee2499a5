import History
import StateStore
import StorageFiles

extension ArchivedTimeline {
    /// A segment, and the one before it.
    private typealias Boundary = (before: SegmentHeader?, segment: SegmentHeader)

    /// The indexes whose files suffice to resolve a moment. It is found by bisection.
    package func range(around moment: Moment, in space: KeySpace) throws(StorageError) -> ClosedRange<UInt64> {
        guard whole == nil else { return 0...UInt64.max }
        switch moment {
        case .index(let index): return index...index
        case .time(.max): break
        case .revision(let revision):
            func isReached(_ header: SegmentHeader) -> Bool { header.end.position.revision(of: space) >= revision }
            if let found = try boundaries(of: isReached).first(where: { isReached($0.segment) }) {
                return Self.range(from: found, to: found)
            }
            return (files.last { !$0.isBase }?.end ?? 0)...UInt64.max
        case .time(let time):
            // The time of day is monotonic only between two steps.
            let found = try boundaries { [$0.maxTime > time ? 1 : 0, $0.totalClockSteps] }
            guard let crossing = found.firstIndex(where: { $0.segment.maxTime > time }) else {
                return (files.last { !$0.isBase }?.end ?? 0)...UInt64.max
            }
            let horizon = Int128(found[crossing].segment.maxTime) + TimeSearch.maxDoubt
            let last = found.lastIndex { Int128(min($0.before?.maxTime ?? 0, $0.segment.minTime)) <= horizon } ?? crossing
            let doubtful = found[crossing...max(crossing, last)]
            // A step may reverse the one before it, which `TimeSearch` must then see too.
            let previous = found[..<crossing].last { $0.segment.hasClockSteps }
            let first = doubtful.contains { $0.segment.hasClockSteps } ? previous : nil
            return Self.range(from: first ?? found[crossing], to: found[max(crossing, last)])
        }
        return (try outline().windows.last?.end.index ?? 0)...UInt64.max
    }

    private static func range(from first: Boundary, to last: Boundary) -> ClosedRange<UInt64> {
        (first.before?.end.index ?? 0)...last.segment.end.index
    }

    /// The first segment, and those at which `key` changes. It is taken to be constant between two segments that agree on it.
    private func boundaries<Key: Equatable>(of key: (SegmentHeader) -> Key) throws(StorageError) -> [Boundary] {
        search: while true {
            var chain: [HistoryFile] = []
            for file in files where !file.isBase && file.end > chain.last?.end ?? 0 { chain.append(file) }
            guard !chain.isEmpty else { return [] }
            var (found, pending) = ([Boundary](), [(0, chain.count - 1)])
            while let (low, high) = pending.popLast() {
                guard let before = try header(of: chain[low]), let after = try header(of: chain[high]) else {
                    // Skips a series of unreadable files in one round.
                    for file in chain[low...] where try header(of: file) != nil { break }
                    for file in chain[...high].reversed() where try header(of: file) != nil { break }
                    continue search
                }
                if found.isEmpty { found.append((nil, before)) }
                guard key(before) != key(after) else { continue }
                let middle = (low + high) / 2
                if middle == low { found.append((before, after)) } else { pending += [(middle, high), (low, middle)] }
            }
            return found
        }
    }
}
