/// A Raft message between members (thesis figures 3.1, 3.8, 5.3; §3.10, §4.2.3, §6.4, §9.6). Messages may be lost,
/// duplicated, delayed or reordered.
package struct Message: Hashable, Sendable {
    package var from: MemberID
    package var to: MemberID
    /// The sender's term. In a pre-vote request, the term in which the sender would campaign.
    package var term: Term
    package var body: Body

    package init(from: MemberID, to: MemberID, term: Term, body: Body) {
        self.from = from
        self.to = to
        self.term = term
        self.body = body
    }

    package enum Body: Hashable, Sendable {
        case preVote(last: LogPosition)
        case preVoteReply(granted: Bool)
        /// `isTransfer` marks an election that the leader requested, so members that still have an active leader may
        /// grant the vote.
        case vote(last: LogPosition, isTransfer: Bool)
        case voteReply(granted: Bool)
        /// AppendEntries: consecutive entries after `previous`, or none for a probe. `commit` is the leader's commit
        /// index.
        case append(previous: LogPosition, entries: [EntryHeader], commit: Index)
        /// The sender's log is durable and matches the leader's up to `matched`.
        case appendAccepted(matched: Index)
        /// The sender's log does not contain `previous`. `hint` is the last position at which the logs may match: the
        /// sender's last position at or below `previous` whose term is at most that of `previous`.
        case appendRejected(previous: Index, hint: LogPosition)
        /// `round` numbers the leader's heartbeats. A reply proves that its sender still followed the leader in that
        /// round (thesis §6.4). Round 0 only reports `commit`; in other rounds that never exceeds the receiver's
        /// match index.
        case heartbeat(round: UInt64, commit: Index)
        case heartbeatReply(round: UInt64)
        /// The leader's log is durable up to this index, so the receiver may commit those entries once it has synced
        /// them. A `round` other than 0 asks for a reply.
        case announcement(round: UInt64, durable: Index)
        /// The sender's log was durable only up to this index in that round of heartbeats.
        case announcementReply(round: UInt64, durable: Index)
        /// Requests a read index from the leader. `context` is the sender's identifier for the request.
        case readIndex(context: UInt64)
        /// A nil `index` means that the sender could not confirm its leadership, and the request should be retried.
        case readIndexReply(context: UInt64, index: Index?)
        /// Leadership transfer: the receiver must campaign immediately (thesis §3.10).
        case timeoutNow
        /// The sender has installed a snapshot up to this position. The snapshot itself travels over the caller's
        /// transport.
        case snapshotInstalled(LogPosition)
    }
}
