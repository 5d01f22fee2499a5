import Raft

/// A message on the stream between two members. `PeerMessageCodec` encodes it.
package enum PeerMessage: Equatable, Sendable {
    /// A Raft message. For an `append`, `payloads` correspond in order to its entries; otherwise it is empty.
    case raft(Message, payloads: [EntryPayload])
    /// Proposals that a follower forwards to the leader of `term`. The leader accepts each sender's numbers only in
    /// sequence (see `ForwardStream`), so a duplicate after a lost connection is harmless. The message is invalid in
    /// any later term.
    case forward(from: MemberID, to: MemberID, term: Term, number: UInt64, payloads: [EntryPayload])
    /// The leader of `term` has appended, or permanently rejected, all forwards up to `number`.
    case forwarded(from: MemberID, to: MemberID, term: Term, number: UInt64)
    /// The leader's access policy has kept a forwarded request out of the log.
    case denied(from: MemberID, to: MemberID, term: Term, request: UInt64)
    /// Requests a lease's remaining TTL, which only the leader knows. If `renews` is set, the lease is renewed first.
    case leaseRequest(from: MemberID, to: MemberID, term: Term, number: UInt64, lease: Int64, renews: Bool)
    case leaseResponse(from: MemberID, to: MemberID, term: Term, number: UInt64, LeaseLookupResult)
    /// Recent digests of the sender's state.
    case stateReport(from: MemberID, to: MemberID, StateReport)
    case health(from: MemberID, to: MemberID, HealthReport)

    package var to: MemberID {
        switch self {
        case .raft(let message, _): message.to
        case .stateReport(_, let to, _), .health(_, let to, _): to
        case .forward(_, let to, _, _, _), .forwarded(_, let to, _, _), .denied(_, let to, _, _),
            .leaseRequest(_, let to, _, _, _, _), .leaseResponse(_, let to, _, _, _):
            to
        }
    }

    package var from: MemberID {
        switch self {
        case .raft(let message, _): message.from
        case .stateReport(let from, _, _), .health(let from, _, _): from
        case .forward(let from, _, _, _, _), .forwarded(let from, _, _, _), .denied(let from, _, _, _),
            .leaseRequest(let from, _, _, _, _, _), .leaseResponse(let from, _, _, _, _):
            from
        }
    }
}

/// The leader's response to a lease request.
package enum LeaseLookupResult: Equatable, Sendable {
    /// The granted and remaining TTL, in seconds.
    case alive(granted: Int64, remaining: Int64)
    /// The lease does not exist.
    case none
    /// The responder is not the leader, or is not yet ready to serve as one. The request should be retried.
    case unknown
}
