/// The virtual clock and the event queue of a simulation. Time advances only from one event to the next.
package struct SimulatedTime<Event> {
    /// Microseconds since the start of the run.
    package private(set) var now: UInt64 = 0

    private struct Entry {
        var time: UInt64
        /// Orders the events of one time by when they were scheduled.
        var number: UInt64
        /// The index into `events`. Events are large, so the heap does not move them.
        var slot: Int

        func isBefore(_ other: Entry) -> Bool { time != other.time ? time < other.time : number < other.number }
    }

    /// A binary heap.
    private var heap: [Entry] = []
    private var events: [Event?] = []
    private var freeSlots: [Int] = []
    private var lastNumber: UInt64 = 0

    package init() {}

    package var isEmpty: Bool { heap.isEmpty }
    package var nextTime: UInt64? { heap.first?.time }

    package mutating func schedule(after microseconds: UInt64, _ event: Event) {
        schedule(at: now + microseconds, event)
    }

    package mutating func schedule(at time: UInt64, _ event: Event) {
        lastNumber += 1
        let slot = freeSlots.popLast() ?? events.count
        if slot < events.count { events[slot] = event } else { events.append(event) }
        let entry = Entry(time: max(time, now), number: lastNumber, slot: slot)
        heap.append(entry)
        var child = heap.count - 1
        while child > 0 {
            let parent = (child - 1) / 2
            guard entry.isBefore(heap[parent]) else { break }
            heap[child] = heap[parent]
            child = parent
        }
        heap[child] = entry
    }

    /// Advances the clock to the next event and returns it.
    package mutating func advance() -> Event? {
        guard let first = heap.first, let last = heap.popLast() else { return nil }
        now = first.time
        if !heap.isEmpty { siftDown(last) }
        freeSlots.append(first.slot)
        return events[first.slot].take()
    }

    /// Replaces the root of the heap with `entry` and restores the heap order.
    private mutating func siftDown(_ entry: Entry) {
        var parent = 0
        while true {
            var least = 2 * parent + 1
            guard least < heap.count else { break }
            if least + 1 < heap.count, heap[least + 1].isBefore(heap[least]) { least += 1 }
            guard heap[least].isBefore(entry) else { break }
            heap[parent] = heap[least]
            parent = least
        }
        heap[parent] = entry
    }
}
