import Algorithms

/// The watchers of one path, in ticket order.
///
/// Removal leaves a tombstone, and the array is compacted when more than half of it is tombstones. Thousands of one-shot watches
/// on one key end together, and shifting the array for each would be quadratic.
struct WatchQueue<ID: Sendable>: Sendable {
    private struct Slot: Sendable {
        let ticket: UInt64
        /// Nil for a tombstone.
        var id: ID?
    }

    /// Invariant: ordered by ticket. `liveCount` slots, at least half of them, have an ID.
    private var slots: [Slot] = []
    private var liveCount = 0

    var isEmpty: Bool { liveCount == 0 }

    /// - Precondition: The ticket is greater than all earlier ones.
    mutating func append(_ id: ID, ticket: UInt64) {
        slots.append(Slot(ticket: ticket, id: id))
        liveCount += 1
    }

    mutating func remove(ticket: UInt64) {
        let position = slots.partitioningIndex { $0.ticket >= ticket }
        guard slots.indices.contains(position), slots[position].ticket == ticket, slots[position].id != nil
        else { return }
        slots[position].id = nil
        liveCount -= 1
        if liveCount * 2 < slots.count { slots.removeAll { $0.id == nil } }
    }

    func forEach(_ body: (_ ticket: UInt64, _ id: ID) -> Void) {
        for slot in slots {
            if let id = slot.id { body(slot.ticket, id) }
        }
    }
}
