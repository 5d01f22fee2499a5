/// A bounded set of pending requests with deadlines, each of which is removed exactly once. `Waiter` is the caller's state for a
/// request.
struct WaitList<Waiter> {
    private var waiters: [UInt64: Waiter] = [:]
    /// Requests in deadline order, which is also arrival order.
    private var deadlines: [(request: UInt64, deadline: Int64)] = []
    private var firstDeadline = 0
    private let maxPending: Int

    init(maxPending: Int) { self.maxPending = maxPending }

    var count: Int { waiters.count }
    var isFull: Bool { waiters.count >= maxPending }

    /// `deadline` is in the caller's time unit and must not be earlier than the previous deadline.
    mutating func add(_ request: UInt64, deadline: Int64, _ waiter: Waiter) {
        waiters[request] = waiter
        deadlines.append((request, deadline))
    }

    /// The waiter of `request`. The setter can update a waiter, but cannot add or remove one.
    subscript(_ request: UInt64) -> Waiter? {
        get { waiters[request] }
        set { if let newValue, waiters[request] != nil { waiters[request] = newValue } }
    }

    /// Returns nil if the request has already completed or was proposed by another member.
    mutating func remove(_ request: UInt64) -> Waiter? { waiters.removeValue(forKey: request) }

    /// Removes and returns the waiters whose deadline has passed.
    mutating func removeExpired(at now: Int64) -> [Waiter] {
        var expired: [Waiter] = []
        while firstDeadline < deadlines.count, deadlines[firstDeadline].deadline <= now {
            if let waiter = waiters.removeValue(forKey: deadlines[firstDeadline].request) { expired.append(waiter) }
            firstDeadline += 1
        }
        // Also drop completed requests, so that the array does not grow with the traffic.
        while firstDeadline < deadlines.count, waiters[deadlines[firstDeadline].request] == nil { firstDeadline += 1 }
        if firstDeadline > 1024, firstDeadline * 2 > deadlines.count {
            deadlines.removeFirst(firstDeadline)
            firstDeadline = 0
        }
        return expired
    }

    /// Removes and returns all waiters in arrival order.
    mutating func removeAll() -> [Waiter] {
        let all = deadlines[firstDeadline...].compactMap { waiters.removeValue(forKey: $0.request) }
        deadlines.removeAll()
        firstDeadline = 0
        return all
    }
}
