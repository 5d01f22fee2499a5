import Codec

/// Tracks keep-alive and time-to-live requests that wait for the leader's response.
struct LeaseForwarder {
    struct Request {
        let lease: Int64
        let renews: Bool
        let withKeys: Bool
        fileprivate let completion: (Result<LeaseTime?, Unavailable>) -> Void
        fileprivate var time: LeaseTime?
        fileprivate(set) var attempt = 0
    }

    private var waitList = WaitList<Request>(maxPending: Self.maxPending)
    private var lastNumber: UInt64

    private static let maxPending = 65_536
    /// By lease, the requests served by the key lookup in progress (`now`) and those that arrived too late and share the next
    /// one. A lease may have very many keys, so only one lookup per lease runs at a time.
    private var keyLookups: [Int64: (now: [UInt64], next: [UInt64])] = [:]

    /// - Parameter lastNumber: Higher than any number used before a restart, because responses to those requests may still
    ///   arrive.
    init(lastNumber: UInt64) { self.lastNumber = lastNumber }

    /// Returns the request's number, or nil if too many requests are pending.
    mutating func add(
        _ lease: Int64, renews: Bool, withKeys: Bool, deadline: Int64,
        _ completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) -> UInt64? {
        guard !waitList.isFull else { return nil }
        lastNumber += 1
        waitList.add(
            lastNumber, deadline: deadline, Request(lease: lease, renews: renews, withKeys: withKeys, completion: completion))
        return lastNumber
    }

    func pendingRequest(_ number: UInt64) -> Request? { waitList[number] }

    /// Returns the number of the new attempt, or nil if the request is no longer pending.
    mutating func newAttempt(_ number: UInt64) -> Int? {
        waitList[number]?.attempt += 1
        return waitList[number]?.attempt
    }

    enum NextStep {
        case callback(DeferredCallback)
        /// The request also needs the lease's keys, and no lookup is in progress.
        case lookUpKeys(lease: Int64)
    }

    /// Handles the leader's response. Returns nil if the request is no longer pending or was queued for the next key lookup.
    mutating func handleResponse(_ number: UInt64, _ time: LeaseTime?) -> NextStep? {
        guard let request = waitList[number] else { return nil }
        if let time, request.withKeys {
            waitList[number]?.time = time
            guard keyLookups[request.lease] == nil else {
                keyLookups[request.lease]?.next.append(number)
                return nil
            }
            keyLookups[request.lease] = ([number], [])
            return .lookUpKeys(lease: request.lease)
        }
        _ = waitList.remove(number)
        return .callback(.other { request.completion(.success(time)) })
    }

    /// Completes the requests that wait for a key lookup.
    ///
    /// - Parameter keys: Nil if the lease has ended since the leader responded.
    mutating func keys(_ lease: Int64, _ keys: [[UInt8]]?) -> (deliveries: [DeferredCallback], isWantedAgain: Bool) {
        guard let lookup = keyLookups.removeValue(forKey: lease) else { return ([], false) }
        let callbacks = lookup.now.compactMap { number -> DeferredCallback? in
            guard let request = waitList.remove(number) else { return nil }
            var time = request.time
            if let keys { time?.keys = keys } else { time = nil }
            return .other { [time] in request.completion(.success(time)) }
        }
        let next = lookup.next.filter { waitList[$0] != nil }
        if !next.isEmpty { keyLookups[lease] = (next, []) }
        return (callbacks, !next.isEmpty)
    }

    /// Fails the requests that wait for the keys of `lease`.
    mutating func failKeys(of lease: Int64, _ reason: Unavailable) -> [DeferredCallback] {
        guard let lookup = keyLookups.removeValue(forKey: lease) else { return [] }
        return (lookup.now + lookup.next).compactMap { waitList.remove($0).map { Self.failure(of: $0, reason) } }
    }

    mutating func failTimedOut(at now: Int64) -> [DeferredCallback] {
        waitList.removeExpired(at: now).map { Self.failure(of: $0, .timedOut) }
    }

    mutating func failAll(_ reason: Unavailable) -> [DeferredCallback] {
        waitList.removeAll().map { Self.failure(of: $0, reason) }
    }

    private static func failure(of request: Request, _ reason: Unavailable) -> DeferredCallback {
        .other { request.completion(.failure(reason)) }
    }
}
