import HeapModule

/// Numbered requests that each wait for a time or a log index. Adding, removing or taking one costs O(log n),
/// amortised.
package struct DueQueue<Time: Comparable & Sendable>: Sendable {
    /// Ordered by time, and deterministically among equal times.
    private struct Due: Comparable {
        let at: Time
        let id: UInt64

        static func < (left: Due, right: Due) -> Bool { left.at == right.at ? left.id < right.id : left.at < right.at }
    }

    private var times: [UInt64: Time] = [:]
    /// Includes outdated entries, until they are the majority.
    private var heap = Heap<Due>()

    package init() {}

    package var count: Int { times.count }

    func time(of number: UInt64) -> Time? { times[number] }

    /// The requests that are due after `time`, in ascending order. Costs O(n).
    func numbers(after time: Time) -> [UInt64] { times.filter { $0.value > time }.keys.sorted() }

    /// Replaces the request's earlier time.
    package mutating func add(_ number: UInt64, at time: Time) {
        times[number] = time
        heap.insert(Due(at: time, id: number))
    }

    package mutating func remove(_ number: UInt64) {
        times[number] = nil
        if heap.count > 2 * times.count { heap = Heap(heap.unordered.filter { times[$0.id] == $0.at }) }
    }

    package mutating func take(upTo time: Time, maxCount: Int = .max) -> [(UInt64, Time)] {
        var taken: [(UInt64, Time)] = []
        while taken.count < maxCount, let first = heap.min, first.at <= time {
            _ = heap.popMin()
            guard times[first.id] == first.at else { continue }
            times[first.id] = nil
            taken.append((first.id, first.at))
        }
        return taken
    }
}
