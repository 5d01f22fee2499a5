import EtcdProto
import SwiftProtobuf

extension V3Client {
    private typealias Renewal = (response: Etcdserverpb_LeaseKeepAliveResponse, sentAt: ContinuousClock.Instant)

    /// The number of requests that one renewal may have in flight.
    private static let maxRenewalRequests = 4
    /// The pause after a rejection that `call` does not retry, such as "too many requests".
    private static let rejectionDelay = Duration.milliseconds(500)

    /// Renews a lease after each third of its TTL. Returns when the server reports that the lease has ended.
    ///
    /// The TTL counts from the moment at which a request was sent, so the client gives up before the server ends the
    /// lease.
    ///
    /// - Parameters:
    ///   - seconds: The TTL in the response to the grant, or to the last renewal.
    ///   - sentAt: The time from which that TTL counts. The holder of a lock must give one before that request was
    ///     sent.
    /// - Throws: `V3CallError` if no renewal has succeeded within the TTL, so that the lease may have ended.
    package func keepAlive(
        lease: Int64, seconds: Int64, since sentAt: ContinuousClock.Instant,
        onRenewal: (Etcdserverpb_LeaseKeepAliveResponse) throws -> Void = { _ in }
    ) async throws {
        var last = (seconds: seconds, sentAt: sentAt)
        while true {
            // The number comes from the server.
            let ttl = min(Duration.seconds(max(last.seconds, 1)), Self.noTimeout)
            try await Task.sleep(until: last.sentAt + ttl / 3)
            let renewal = try await renew(lease, before: last.sentAt + ttl)
            guard renewal.response.ttl > 0 else { return }
            try onRenewal(renewal.response)
            last = (renewal.response.ttl, renewal.sentAt)
        }
    }

    /// Sends further requests to other members while the first is unanswered, and takes the earliest response.
    ///
    /// A timeout for each request would not do: a long one loses the lease to a frozen member, and a short one to a
    /// slow cluster.
    private func renew(_ lease: Int64, before expiry: ContinuousClock.Instant) async throws -> Renewal {
        let start = ContinuousClock.now
        guard start < expiry else { throw V3CallError.deadlineExceeded }
        return try await withThrowingTaskGroup(of: Renewal.self) { group in
            defer { group.cancelAll() }
            for number in 0..<Self.maxRenewalRequests {
                group.addTask {
                    if number > 0 {
                        try await Task.sleep(until: start + (expiry - start) * number / Self.maxRenewalRequests)
                        if let current = selector.order.first { selector.suspect(current) }
                    }
                    return try await requestRenewal(of: lease, before: expiry)
                }
            }
            guard let renewal = try await group.next() else { throw CancellationError() }
            return renewal
        }
    }

    private func requestRenewal(of lease: Int64, before expiry: ContinuousClock.Instant) async throws -> Renewal {
        while true {
            let sentAt = ContinuousClock.now
            do {
                return (try await call(.leaseKeepAlive, .with { $0.id = lease }, timeout: expiry - sentAt), sentAt)
            } catch is V3CallError where .now + Self.rejectionDelay < expiry {
                try await Task.sleep(for: Self.rejectionDelay)
            }
        }
    }
}
