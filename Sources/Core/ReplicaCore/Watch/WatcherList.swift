import Algorithms

/// The watchers of one v2 path, in order.
///
/// Removal leaves a tombstone, and the array is compacted when more than half of it is tombstones. Thousands of watchers of one
/// key may end together, and a linear search or shift for each would take quadratic time.
struct WatcherList<ID: Comparable> {
    fileprivate struct Slot {
        let id: ID
        var isLive = true
    }

    /// Invariant: ordered by ID. `liveCount` slots, at least half of them, are live.
    private var slots: [Slot] = []
    private var liveCount = 0

    var isEmpty: Bool { liveCount == 0 }

    mutating func insert(_ id: ID) {
        let index = lowerBound(of: id)
        if index < slots.count, slots[index].id == id {
            guard !slots[index].isLive else { return }
            slots[index].isLive = true
        } else {
            slots.insert(Slot(id: id), at: index)
        }
        liveCount += 1
    }

    mutating func remove(_ id: ID) {
        let index = lowerBound(of: id)
        guard index < slots.count, slots[index].id == id, slots[index].isLive else { return }
        slots[index].isLive = false
        liveCount -= 1
        if liveCount * 2 < slots.count { slots.removeAll { !$0.isLive } }
    }

    func forEach(_ body: (ID) -> Void) {
        for slot in slots where slot.isLive { body(slot.id) }
    }

    /// The index at which `id` is or would be inserted.
    private func lowerBound(of id: ID) -> Int { slots.partitioningIndex { $0.id >= id } }
}

extension WatcherList: Sendable where ID: Sendable {}
extension WatcherList.Slot: Sendable where ID: Sendable {}
