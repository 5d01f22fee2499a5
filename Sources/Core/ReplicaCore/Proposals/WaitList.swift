import Codec
import DequeModule

/// A set of pending requests with deadlines, each of which is removed exactly once. `Waiter` is the caller's state for
/// a request.
struct WaitList<Waiter> {
    private struct Deadline {
        let request: UInt64
        let time: MonotonicTime
    }

    private var waiters: [UInt64: Waiter] = [:]
    /// Requests in arrival order.
    private var deadlines = Deque<Deadline>()

    var count: Int { waiters.count }
    /// In no particular order.
    var all: some Collection<Waiter> { waiters.values }

    /// A waiter does not expire before those that were added earlier.
    mutating func add(_ request: UInt64, deadline: MonotonicTime, _ waiter: Waiter) {
        waiters[request] = waiter
        deadlines.append(Deadline(request: request, time: deadline))
    }

    /// The waiter of `request`. The setter can update a waiter, but cannot add or remove one.
    subscript(_ request: UInt64) -> Waiter? {
        get { waiters[request] }
        set { if let newValue, waiters[request] != nil { waiters[request] = newValue } }
    }

    /// Returns nil if the request has already completed.
    mutating func remove(_ request: UInt64) -> Waiter? { waiters.removeValue(forKey: request) }

    /// The waiter that arrived first.
    mutating func oldest() -> Waiter? {
        while let first = deadlines.first, waiters[first.request] == nil { deadlines.removeFirst() }
        return deadlines.first.flatMap { waiters[$0.request] }
    }

    /// Removes and returns the waiters whose deadline has passed, at most one `WorkSlice` of them.
    mutating func removeExpired(at now: MonotonicTime) -> [Waiter] {
        var expired: [Waiter] = []
        // Also drop completed requests, so that the queue does not grow with the traffic.
        while expired.count < WorkSlice.count, let first = deadlines.first,
            first.time <= now || waiters[first.request] == nil
        {
            if let waiter = waiters.removeValue(forKey: first.request) { expired.append(waiter) }
            deadlines.removeFirst()
        }
        return expired
    }

    /// Removes all waiters in constant time, and returns them in arrival order.
    mutating func removeAll() -> AnyIterator<Waiter> {
        var all = exchange(&self, with: WaitList())
        return AnyIterator { all.oldest() == nil ? nil : all.remove(all.deadlines[0].request) }
    }
}
