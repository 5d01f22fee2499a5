import Auth
import Codec

/// Tracks keep-alive and time-to-live requests that wait for the leader's response.
struct LeaseForwarder {
    struct Request {
        let lease: Int64
        let renews: Bool
        let keys: LeaseKeyQuery.Selection?
        fileprivate let completion: (Result<LeaseTime?, Unavailable>) -> Void
        fileprivate var time: LeaseTime?
    }

    private var waitList = WaitList<Request>()
    private var lastNumber: UInt64

    /// Each response is encoded separately, on the event loop. Requests beyond this size wait for the next lookup.
    private static let maxDeliveredBytes = 8 << 20
    private static let bytesPerKey = 64
    /// The requests served by the key lookup in progress (`now`) and those that arrived too late and share the next
    /// one. A lease may have very many keys, so only one lookup per query runs at a time.
    private(set) var keyLookups: [LeaseKeyQuery: (now: [UInt64], next: [UInt64])] = [:]

    /// - Parameter lastNumber: Far from any number used before a restart, because responses to those requests may still
    ///   arrive.
    init(lastNumber: UInt64) { self.lastNumber = lastNumber }

    /// Returns the request's number.
    mutating func add(
        _ lease: Int64, renews: Bool, keys: LeaseKeyQuery.Selection?, deadline: MonotonicTime,
        _ completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) -> UInt64 {
        lastNumber += 1
        waitList.add(
            lastNumber, deadline: deadline, Request(lease: lease, renews: renews, keys: keys, completion: completion))
        return lastNumber
    }

    func pendingRequest(_ number: UInt64) -> Request? { waitList[number] }

    enum NextStep {
        case callback(DeferredCallback)
        /// The request also needs the lease's keys, and no lookup is in progress.
        case lookUpKeys(LeaseKeyQuery)
    }

    /// Handles the leader's response. Returns nil if the request is no longer pending or was queued for the next key
    /// lookup.
    mutating func handleResponse(_ number: UInt64, _ time: LeaseTime?) -> NextStep? {
        guard let request = waitList[number] else { return nil }
        if let time, let keys = request.keys {
            let query = LeaseKeyQuery(lease: request.lease, keys)
            waitList[number]?.time = time
            guard keyLookups[query] == nil else {
                keyLookups[query]?.next.append(number)
                return nil
            }
            keyLookups[query] = ([number], [])
            return .lookUpKeys(query)
        }
        _ = waitList.remove(number)
        return .callback(.other { request.completion(.success(time)) })
    }

    /// Completes the requests that wait for a key lookup.
    ///
    /// - Parameter keys: Nil if the lease has ended since the leader responded.
    mutating func keys(_ query: LeaseKeyQuery, _ keys: [[UInt8]]?) -> (
        deliveries: [DeferredCallback], isWantedAgain: Bool
    ) {
        guard let lookup = keyLookups.removeValue(forKey: query) else { return ([], false) }
        let pending = lookup.now.filter { waitList[$0] != nil }
        let bytes = (keys ?? []).reduce(1) { $0 + $1.count + Self.bytesPerKey }
        let count = max(1, Self.maxDeliveredBytes / bytes)
        let callbacks = pending.prefix(count).compactMap { number -> DeferredCallback? in
            guard let request = waitList.remove(number) else { return nil }
            var time = request.time
            if let keys { time?.keys = keys } else { time = nil }
            return .other { [time] in request.completion(.success(time)) }
        }
        let next = Array(pending.dropFirst(count)) + lookup.next.filter { waitList[$0] != nil }
        if !next.isEmpty { keyLookups[query] = (next, []) }
        return (callbacks, !next.isEmpty)
    }

    /// Fails the requests that wait for the keys of `query`.
    mutating func failKeys(of query: LeaseKeyQuery, _ reason: Unavailable) -> [DeferredCallback] {
        guard let lookup = keyLookups.removeValue(forKey: query) else { return [] }
        return (lookup.now + lookup.next).compactMap { waitList.remove($0).map { Self.failure(of: $0, reason) } }
    }

    mutating func failTimedOut(at now: MonotonicTime) -> [DeferredCallback] {
        let expired = waitList.removeExpired(at: now)
        // A lookup can wait for a flush, and so outlast any number of requests.
        let queries = Set(
            expired.compactMap { request in request.keys.map { LeaseKeyQuery(lease: request.lease, $0) } })
        for query in queries { keyLookups[query]?.next.removeAll { [waitList] in waitList[$0] == nil } }
        return expired.map { Self.failure(of: $0, .timedOut) }
    }

    mutating func failAll(_ reason: Unavailable) -> some Sequence<DeferredCallback> {
        waitList.removeAll().lazy.map { Self.failure(of: $0, reason) }
    }

    private static func failure(of request: Request, _ reason: Unavailable) -> DeferredCallback {
        .other { request.completion(.failure(reason)) }
    }
}
