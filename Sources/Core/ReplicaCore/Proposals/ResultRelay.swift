import Raft

/// Tracks the followers that have asked the leader for the results of their forwarded requests.
///
/// A follower with a full disk cannot append to its log, so it never applies its clients' writes and depends on the leader for
/// the results.
struct ResultRelay {
    private struct Request: Hashable {
        let member: MemberID
        let number: UInt64
    }

    /// The time at which each subscription ends.
    private var subscriptions: [Request: Int64] = [:]
    private let maxSubscriptions: Int

    /// - Parameter maxSubscriptions: Further subscriptions are dropped, and their clients time out with an unknown outcome.
    init(maxSubscriptions: Int = 8192) { self.maxSubscriptions = maxSubscriptions }

    var isEmpty: Bool { subscriptions.isEmpty }

    /// - Parameters:
    ///   - now: Monotonic nanoseconds.
    ///   - timeout: The nanoseconds for which a client waits at most.
    mutating func subscribe(_ requests: [UInt64], by member: MemberID, at now: Int64, timeout: Int64) {
        if subscriptions.count + requests.count > maxSubscriptions {
            subscriptions = subscriptions.filter { $0.value > now }
        }
        for request in requests where request != 0 && subscriptions.count < maxSubscriptions {
            subscriptions[Request(member: member, number: request)] = now + timeout
        }
    }

    /// Ends a subscription, and returns whether it existed.
    mutating func unsubscribe(_ request: UInt64, by member: MemberID) -> Bool {
        subscriptions.removeValue(forKey: Request(member: member, number: request)) != nil
    }
}
