/// The work that results from a step, like `Ready` in etcd-io/raft. The caller processes the fields in order, then
/// clears and reuses the value.
package struct CoreOutput: Sendable {
    /// At most one batch per step. The caller writes it atomically and then reports its `PersistTicket`.
    package var persist: PersistBatch?
    /// Messages that may be sent immediately.
    package var send: [Message] = []
    /// Entries up to this index are committed and locally durable. Set only when the index has advanced.
    package var committed: Index?
    /// Reads that may be served once their read index is applied.
    package var readsReleased: [(context: UInt64, index: Index)] = []
    /// Reads that timed out waiting for a leader, or whose leader was lost. The caller may retry them.
    package var readsFailed: [UInt64] = []
    /// The indexes assigned to this step's proposals; nil if they were rejected.
    package var appended: ClosedRange<Index>?
    package var rejection: ProposalRejection?
    /// Members that need a snapshot because their next entry is compacted. A member is listed again only after
    /// `snapshotSent`.
    package var needSnapshot: [MemberID] = []
    /// The caller must replace the state and the log with the received snapshot, then report
    /// `CoreInput.snapshotInstalled`.
    package var installSnapshot: LogPosition?
    /// The caller must discard the received snapshot.
    package var dropSnapshot: LogPosition?
    package var logEvents: [CoreLogEvent] = []

    package init() {}
}

/// The writes of one log transaction, in order: the hard state, the truncation of a conflicting suffix, the new
/// entries.
package struct PersistBatch: Sendable {
    package var ticket: PersistTicket
    package var hardState: HardState?
    /// Entries from this index on are removed before the append. They are not committed.
    package var truncateFrom: Index?
    /// Consecutive entries. Their payloads come from the step's proposals or received message, or are empty.
    package var entries: [EntryHeader] = []
    /// Messages that must not be sent until the batch is durable, because they acknowledge its contents.
    package var sendAfter: [Message] = []
}

/// The reason why the core did not append a proposal.
package enum ProposalRejection: Hashable, Sendable {
    /// This member is not the leader. Carries the current leader, or `.none` if it is unknown.
    case notLeader(MemberID)
    /// A configuration change was proposed while another is uncommitted, or before an entry of the current term is
    /// committed (thesis §4.1 and Ongaro's correction of 2015).
    case changePending
    /// A leadership transfer is in progress.
    case transferring
    /// The leader is out of disk space and is trying to transfer leadership.
    case noSpace
}

/// A change of role, leader or configuration, reported to the caller.
package enum CoreLogEvent: Hashable, Sendable {
    case preVoteStarted(Term)
    case electionStarted(Term)
    case becameLeader(Term)
    case becameFollower(Term, leader: MemberID)
    /// The leader of the term became known, or was lost (`.none`).
    case leaderChanged(Term, MemberID)
    /// CheckQuorum: the leader stepped down because it lost contact with a quorum (thesis §6.2).
    case lostQuorum(Term)
    case configurationChanged(Configuration, at: Index)
    case transferStarted(to: MemberID)
    case transferFailed(to: MemberID)
}
