import HeapModule

/// An element of a heap that is ordered by a time or a log index, and deterministically among equal ones.
struct Due<Time: Comparable & Sendable, ID: Comparable & Sendable>: Comparable, Sendable {
    let at: Time
    let id: ID

    static func < (left: Due, right: Due) -> Bool { left.at == right.at ? left.id < right.id : left.at < right.at }
}

/// Numbered requests that each wait for a time or a log index. Adding, removing or taking one costs O(log n), amortised.
struct DueQueue<Time: Comparable & Sendable>: Sendable {
    private var times: [UInt64: Time] = [:]
    /// Includes outdated entries, until they are the majority.
    private var heap = Heap<Due<Time, UInt64>>()

    var count: Int { times.count }

    /// Replaces the request's earlier time.
    mutating func add(_ number: UInt64, at time: Time) {
        times[number] = time
        heap.insert(Due(at: time, id: number))
    }

    mutating func remove(_ number: UInt64) {
        times[number] = nil
        if heap.count > 2 * times.count { heap = Heap(heap.unordered.filter { times[$0.id] == $0.at }) }
    }

    mutating func take(upTo time: Time, maxCount: Int = .max) -> [(UInt64, Time)] {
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

/// The share of a long list, such as all leases, that the replica handles before it lets its loop poll the peers' sockets.
enum WorkSlice {
    static let count = 1024
    /// Nanoseconds until the next slice.
    static let pause: Int64 = 1_000_000
}
