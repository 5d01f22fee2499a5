import Raft

/// What travels between members on a message stream. `PeerMessageCodec` gives it bytes.
package enum PeerMessage: Equatable, Sendable {
    /// Of the protocol. `payloads` belong, in order, to the entries of an `append`; empty otherwise.
    case raft(Message, payloads: [EntryPayload])
    /// Proposals of a follower's clients for the leader of `term`, which takes `number` only directly after `number - 1` of the same
    /// sender and term (the first is 1): so a repetition after a lost connection is harmless, and a term later they are void.
    case forward(from: MemberID, to: MemberID, term: Term, number: UInt64, payloads: [EntryPayload])
    /// The leader of `term` has put everything up to `number` into its log (or refused it for good).
    case forwarded(from: MemberID, to: MemberID, term: Term, number: UInt64)
    /// What comes of these requests, which are about to be forwarded, is to be told: the sender has no room to see it for itself. For those
    /// whose hello says that they know it, as the next.
    case tell(from: MemberID, to: MemberID, term: Term, requests: [UInt64])
    /// What has come of one.
    case outcome(from: MemberID, to: MemberID, term: Term, request: UInt64, RequestOutcome)
    /// How long a lease has still to live, which only the leader knows; if it `renews`, its time begins anew first. For those whose hello says
    /// that they know leases, as the next.
    case leaseQuestion(from: MemberID, to: MemberID, term: Term, number: UInt64, lease: Int64, renews: Bool)
    case leaseAnswer(from: MemberID, to: MemberID, term: Term, number: UInt64, LeaseAnswer)
    /// Recent digests of the sender's state. Only for peers whose hello announces `stateReports`.
    case stateReport(from: MemberID, to: MemberID, StateReport)

    package var to: MemberID {
        switch self {
        case .raft(let message, _): message.to
        case .stateReport(_, let to, _): to
        case .forward(_, let to, _, _, _), .forwarded(_, let to, _, _), .tell(_, let to, _, _), .outcome(_, let to, _, _, _),
            .leaseQuestion(_, let to, _, _, _, _), .leaseAnswer(_, let to, _, _, _): to
        }
    }

    package var from: MemberID {
        switch self {
        case .raft(let message, _): message.from
        case .stateReport(let from, _, _): from
        case .forward(let from, _, _, _, _), .forwarded(let from, _, _, _), .tell(let from, _, _, _), .outcome(let from, _, _, _, _),
            .leaseQuestion(let from, _, _, _, _, _), .leaseAnswer(let from, _, _, _, _): from
        }
    }
}

/// What the leader knows of a lease.
package enum LeaseAnswer: Equatable, Sendable {
    /// Seconds.
    case lives(granted: Int64, left: Int64)
    case none
    /// Whoever was asked does not lead, or not yet in full: ask again.
    case unknown
}
