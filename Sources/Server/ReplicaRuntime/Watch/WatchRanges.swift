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
        var (low, high) = (0, ranges.count)
        while low < high {
            let middle = (low + high) / 2
            if start.lexicographicallyPrecedes(ranges[middle].range.start) { high = middle } else { low = middle + 1 }
        }
        return low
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

/// The watchers of one range, ordered by ID.
///
/// Removal leaves a tombstone, and the array is compacted when half of it is tombstones. Thousands of watchers that share a
/// stream are cancelled or become unsynced together, and a linear search or shift for each would take quadratic time.
private struct WatcherList<ID: Comparable> {
    private var slots: [(id: ID, isThere: Bool)] = []
    private var count = 0

    var isEmpty: Bool { count == 0 }

    mutating func insert(_ id: ID) {
        let index = lowerBound(of: id)
        if index < slots.count, slots[index].id == id {
            guard !slots[index].isThere else { return }
            slots[index].isThere = true
        } else {
            slots.insert((id, true), at: index)
        }
        count += 1
    }

    mutating func remove(_ id: ID) {
        let index = lowerBound(of: id)
        guard index < slots.count, slots[index].id == id, slots[index].isThere else { return }
        slots[index].isThere = false
        count -= 1
        if count * 2 < slots.count { slots.removeAll { !$0.isThere } }
    }

    func forEach(_ body: (ID) -> Void) {
        for slot in slots where slot.isThere { body(slot.id) }
    }

    /// The index at which `id` is or would be inserted.
    private func lowerBound(of id: ID) -> Int {
        // Fast path: new watchers have the highest IDs.
        guard let last = slots.last, id <= last.id else { return slots.count }
        var (low, high) = (0, slots.count - 1)
        while low < high {
            let middle = (low + high) / 2
            if slots[middle].id < id { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
