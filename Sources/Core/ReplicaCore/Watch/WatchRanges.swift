import Algorithms
import MVCC

/// An index from a key to the watchers of that key and of the ranges that contain it.
///
/// Watchers of the same range share one entry, so hundreds of them cost one comparison.
struct WatchRanges<ID: Comparable> {
    private var single: [[UInt8]: WatcherList<ID>] = [:]
    /// Ordered by start key, without duplicates.
    private var ranges: [(range: KeyRange, ids: WatcherList<ID>)] = []

    init() {}

    mutating func insert(_ id: ID, _ range: KeyRange) {
        if range.end == .single { return single[range.start, default: WatcherList()].insert(id) }
        if let index = findIndex(of: range) { return ranges[index].ids.insert(id) }
        var ids = WatcherList<ID>()
        ids.insert(id)
        ranges.insert((range, ids), at: upperBound(of: range.start))
    }

    mutating func remove(_ id: ID, _ range: KeyRange) {
        if range.end == .single {
            single[range.start]?.remove(id)
            if single[range.start]?.isEmpty == true { single[range.start] = nil }
        } else if let index = findIndex(of: range) {
            ranges[index].ids.remove(id)
            if ranges[index].ids.isEmpty { ranges.remove(at: index) }
        }
    }

    func forEach(of key: [UInt8], _ body: (ID) -> Void) {
        if let ids = single[key] { ids.forEach(body) }
        for (range, ids) in ranges {
            if key.lexicographicallyPrecedes(range.start) { break }
            if range.contains(key) { ids.forEach(body) }
        }
    }

    var isEmpty: Bool { single.isEmpty && ranges.isEmpty }

    /// The index after all ranges that begin at or before `start`.
    private func upperBound(of start: [UInt8]) -> Int {
        ranges.partitioningIndex { start.lexicographicallyPrecedes($0.range.start) }
    }

    private func findIndex(of range: KeyRange) -> Int? {
        var index = upperBound(of: range.start)
        while index > 0, ranges[index - 1].range.start == range.start {
            index -= 1
            if ranges[index].range == range { return index }
        }
        return nil
    }
}
