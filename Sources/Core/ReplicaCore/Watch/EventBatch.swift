import Algorithms
import MVCC

/// Applied or past events, indexed by key, so that a watcher finds its own by binary search.
final class EventBatch {
    private let events: [MVCCEvent]
    /// Indexes of `events`.
    private let byKey: [Int]
    private let firstRevision: Int64
    private var shared: [SharedMVCCEvent?]
    private let queue: WatchQueue
    /// Consecutive watchers often want the same events.
    private var last: (selection: Selection, events: [SharedMVCCEvent])?

    private struct Selection: Equatable {
        let keys: Range<Int>
        let from: Int64
        let withoutPuts: Bool
        let withoutDeletions: Bool
    }

    init(_ events: [MVCCEvent], chargedTo queue: WatchQueue) {
        self.events = events
        self.queue = queue
        byKey = events.indices.sorted { events[$0].state.key.compareBytes(to: events[$1].state.key) < 0 }
        firstRevision = events.lazy.map(\.state.modified).min() ?? 0
        shared = Array(repeating: nil, count: events.count)
        queue.charge(2 * events.count)
    }

    /// In ascending order.
    var keys: some Sequence<KeyRange> { byKey.lazy.map { [events] in KeyRange(events[$0].state.key) } }

    /// The events that the watcher wants and has not been sent, in their original order.
    func events(for watcher: V3Watcher) -> [SharedMVCCEvent] {
        let options = watcher.options
        let start = byKey.partitioningIndex { events[$0].state.key.compareBytes(to: options.range.start) >= 0 }
        let end = byKey[start...].partitioningIndex { !options.range.contains(events[$0].state.key) }
        queue.charge(2 + (end - start) / 16)
        guard start < end else { return [] }
        let selection = Selection(
            keys: start..<end, from: max(watcher.next, firstRevision), withoutPuts: options.withoutPuts,
            withoutDeletions: options.withoutDeletions)
        if let last, last.selection == selection { return last.events }
        queue.charge(2 * (end - start))
        let found = byKey[start..<end].sorted().compactMap { index -> SharedMVCCEvent? in
            let isFiltered = events[index].isDeletion ? options.withoutDeletions : options.withoutPuts
            guard !isFiltered, events[index].state.modified >= selection.from else { return nil }
            if shared[index] == nil { shared[index] = SharedMVCCEvent(events[index]) }
            return shared[index]
        }
        last = (selection, found)
        return found
    }
}

extension MVCCEvent {
    /// The approximate size in a watch response.
    func encodedBytes(withPrevious: Bool = true) -> Int {
        func bytes(_ state: KeyValue) -> Int { 16 + state.key.count + state.value.count }
        return bytes(state) + (withPrevious ? previous.map(bytes) ?? 0 : 0)
    }
}
