import DequeModule

/// The Raft protocol for one member, as a deterministic state machine like `RawNode` in etcd-io/raft. It turns inputs
/// into outputs and uses no clock, disk, socket, thread or external randomness. It works on log positions and never
/// holds a payload.
///
/// Each concern has its own file: `RaftCore+Election`, `+Follower`, `+Leader`, `+Replication`, `+Durability`,
/// `+Membership`, `+ReadIndex`, `+EarlyCommit`, `+Transfer`, `+DiskSpace`, `+Snapshot`, `+Invariants`.
package struct RaftCore: Sendable {
    package enum Role: Hashable, Sendable { case follower, preCandidate, candidate, leader }

    package let id: MemberID
    package let settings: CoreSettings
    package internal(set) var role = Role.follower
    /// Invariant: never decreases. Votes and acknowledgements of a term are sent only once the term is durable.
    package internal(set) var term: Term
    package internal(set) var vote: MemberID
    /// The leader of `term`, or `.none` if it is unknown.
    package internal(set) var leader = MemberID.none
    /// The highest index that is both committed and locally durable. Invariant between steps: it is min(committed,
    /// durable).
    package internal(set) var durablyCommitted: Index
    /// The local disk matches `log` up to this index. Invariant: durable <= last.
    package internal(set) var durable: Index
    /// The highest index that the state machine has applied.
    package internal(set) var applied: Index
    package internal(set) var log: TermRuns

    /// The highest index known to be committed in the cluster. The local disk may lag it (thesis §10.2.1). Invariant:
    /// committed <= last.
    package internal(set) var committed: Index
    var now: UInt64
    var generator: SplitMix64

    // Elections.
    var electionDeadline: UInt64 = 0

    /// The time when this member last became a candidate.
    var electionStart: UInt64 = 0
    /// The time of the last message from a leader.
    var lastContact: UInt64 = 0
    /// Until this time, campaigns are retried quickly: the leader is known to be down, or this member has just started.
    var fastRetryUntil: UInt64 = 0
    var preVotes = Tally()
    /// The votes for this member in `term`. They outlast the election timeout, because a slow disk delays a vote for
    /// any time. Nil if this process has not campaigned in the term, or if the term has had a leader, which could have
    /// changed the log.
    var votes: Tally?

    /// The last reported state of the local disk.
    package internal(set) var space = DiskSpace.free

    // Durability: persist batches that are issued but not complete, oldest first.
    var pendingPersists: Deque<PendingPersist> = []
    var lastTicket: UInt64 = 0
    /// The term and vote last submitted for persistence, and those that are on disk.
    var submittedTermAndVote: TermAndVote
    var durableTermAndVote: TermAndVote

    // Membership: the committed configuration followed by at most one uncommitted one, and every change still in the
    // log.
    var configurations: [(index: Index, configuration: Configuration)]
    var changes: [(index: Index, change: ConfigurationChange)]

    // Follower state.
    /// The log is verified to match the current leader's up to this index. Invariant: leaderMatch >= commit.
    var leaderMatch: Index
    /// The highest commit index that the current leader has reported. A report can overtake its entries.
    var reportedCommit: Index = 0
    /// The highest durable index that the current leader has announced.
    var leaderDurable: Index = 0
    /// The index in the last `appendAccepted`, which may still wait for the disk, and the term of that message.
    var lastAcknowledged = LogPosition.origin
    /// The snapshot that is replacing the state and the log. Appends are ignored in the meantime.
    var installing: (position: LogPosition, configuration: Configuration)?

    // Leader state.
    /// Sorted by ID. Empty unless this member is the leader.
    var peers: [PeerProgress] = []
    /// The index of the first entry of the leader's term. Only entries from here on are committed by counting replicas
    /// (thesis §3.6.2).
    var firstIndexOfTerm: Index = 0
    var heartbeatDeadline: UInt64 = 0
    var round: UInt64 = 0
    var announcements = Announcements()
    var transfer: LeadershipTransfer?
    /// The last target of a transfer caused by lack of disk space, or `.none` if there was none since space was last
    /// available.
    var lastDiskSpaceTarget = MemberID.none
    /// Members for which a snapshot was requested from the caller and not yet reported as sent.
    var snapshotsInFlight: [MemberID] = []
    /// Scratch buffer for `quorumMatchIndex`, kept to avoid allocations.
    var matches: [Index] = []

    // Linearizable reads.
    var reads = ReadRounds()
    /// The number of this member's latest ReadIndex request, and the earliest time at which it may be resent.
    var lastReadNumber: UInt64
    var readRetryTime: UInt64 = 0

    /// Creates a member from its persisted state. All of `log` must be durable.
    ///
    /// - Parameters:
    ///   - configuration: The configuration at the compaction point, or at any later applied position.
    ///   - changes: *All* membership changes in the log, in order, including those already reflected in
    ///     `configuration`. A leader resends them to lagging members.
    ///   - applied: The highest index that the state machine has applied.
    ///   - seed: Unique to this incarnation, so that different members and incarnations make different random choices.
    package init(
        id: MemberID, settings: CoreSettings = CoreSettings(), hardState: HardState, log: TermRuns,
        configuration: Configuration,
        changes: [(Index, ConfigurationChange)], applied: Index, now: UInt64, seed: UInt64
    ) {
        self.id = id
        self.settings = settings
        self.log = log
        self.now = now
        self.generator = SplitMix64(seed: seed ^ (id.value &* 0x9E37_79B9_7F4A_7C15) ^ now)
        self.term = max(hardState.term, log.last.term)
        // If the term is known only from the log, this member has not voted in it: a vote is durable before any entry
        // of its term.
        self.vote = hardState.term == term ? hardState.vote : .none
        self.submittedTermAndVote = TermAndVote(term: term, vote: vote)
        self.durableTermAndVote = submittedTermAndVote
        self.durable = log.last.index
        self.committed = max(min(max(hardState.commit, applied), log.last.index), log.compacted.index)
        self.durablyCommitted = committed
        self.applied = applied
        self.leaderMatch = committed
        self.configurations = [(log.compacted.index, configuration)]
        self.changes = []
        self.lastReadNumber = generator.next()
        for (index, change) in changes where index > log.compacted.index && index <= log.last.index {
            applyChange(change, at: index)
        }
        forgetOldConfigurations()
        commitSecondVoter()
        durablyCommitted = committed
        // A new process has no leader to wait for. If a leader exists, the pre-vote is rejected and a heartbeat arrives
        // soon.
        if settings.campaignsEarlyAtStart || isSingleVoter { fastRetryUntil = now + settings.electionMilliseconds }
        electionDeadline = now + randomizedElectionTimeout()
    }

    package var last: LogPosition { log.last }

    /// The latest configuration in the log, committed or not (thesis §4.1).
    package var configuration: Configuration { configurations[configurations.count - 1].configuration }

    /// Returns nil before the compaction point and after the last entry.
    package func term(at index: Index) -> Term? { log.term(at: index) }

    /// The time by which the caller must deliver `tick`, or nil if no timer is running.
    package var wakeUp: UInt64? {
        var time = UInt64.max
        if role == .leader {
            if !peers.isEmpty { time = heartbeatDeadline }
            if let transfer { time = min(time, transfer.deadline) }
            for slot in peers.indices { time = min(time, batchDeadline(slot) ?? time) }
        } else if isPromotable || leader != .none {
            time = electionDeadline
        }
        time = min(time, reads.nextExpiry, nextReadRound ?? .max)
        return time == .max ? nil : time
    }

    /// Processes one input and adds the resulting work to `output`.
    /// - Precondition: `output` is empty. In particular, the persist batch of an earlier step has been removed.
    package mutating func step(_ input: CoreInput, at time: UInt64, into output: inout CoreOutput) {
        precondition(output.persist == nil, "raft: the output of the previous step was not cleared")
        now = max(now, time)
        let before = (term: term, leader: leader)
        switch input {
        case .tick: tick(into: &output)
        case .received(let message): receive(message, into: &output)
        case .proposed(let proposals): propose(proposals, into: &output)
        case .persisted(let ticket): handlePersisted(ticket, into: &output)
        case .applied(let index): handleApplied(index)
        case .readRequested(let context): requestRead(context, into: &output)
        case .leadershipCheckRequested(let context, let member):
            checkLeadership(context, confirmedBy: member, into: &output)
        case .held(let member, let index): holdAppends(member, from: index)
        case .sent(let member, let previous, let end):
            handleHeldSent(to: member, after: previous, upTo: end, into: &output)
        case .linkLost(let member): handleLinkLost(to: member, into: &output)
        case .memberDown(let member): handleMemberDown(member, into: &output)
        case .disk(let space): updateDiskSpace(space, into: &output)
        case .transferLeadership(let target): startTransfer(to: target, into: &output)
        case .campaign: campaign(into: &output)
        case .snapshotSent(let member, let position, let succeeded):
            finishSnapshot(to: member, position, succeeded: succeeded, into: &output)
        case .snapshotReceived(let from, let term, let position, let configuration):
            handleSnapshotOffer(
                SnapshotOffer(from: from, term: term, position: position, configuration: configuration), into: &output)
        case .snapshotInstalled(let position): finishInstallation(position, into: &output)
        case .logCompacted(let position): compactLog(to: position.index)
        }
        finishStep(into: &output)
        if leader != before.leader || (term != before.term && leader != .none) {
            output.logEvents.append(.leaderChanged(term, leader))
        }
        checkInvariants()
    }

    private mutating func tick(into output: inout CoreOutput) {
        if role == .leader {
            tickAsLeader(into: &output)
        } else if now >= electionDeadline {
            forgetLeader(into: &output)
            startPreVote(into: &output)
        }
        expireReads(into: &output)
    }

    func send(_ body: Message.Body, to member: MemberID, into output: inout CoreOutput) {
        output.send.append(Message(from: id, to: member, term: term, body: body))
    }
}
