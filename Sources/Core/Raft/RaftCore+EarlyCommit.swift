/// The leader's state for early commits in one term.
struct Announcements: Sendable {
    /// The highest announced index. A follower may have applied the entries up to it. Invariant: never decreases.
    var index: Index = 0
    /// No further index is announced until the leader has committed this one.
    var barrier: Index = 0
    /// The time since which announced entries have waited without any commit.
    var waitingSince: UInt64 = 0
    /// Confirmed reads that wait for their index to be committed, or for the proof that they do not need it. Oldest
    /// first.
    var heldReads: [(read: PendingRead, round: UInt64, index: Index)] = []
}

/// Early commit: with three voters, the leader announces how far its log is durable, and a follower commits what both
/// have synced. "Early commit" in docs/architecture/raft.md has the argument for each rule.
extension RaftCore {
    // MARK: Leader

    /// Covers every entry that any member may have applied.
    var readIndex: Index { max(committed, announcements.index) }

    /// Makes this leader the first member to know that the entries of its present log are committed.
    package mutating func forbidEarlyCommitOfLog() { announcements.barrier = log.last.index }

    /// Announces the durable index if it has advanced. Called at the end of each step.
    mutating func announceDurableIndex(into output: inout CoreOutput) {
        guard durable > readIndex, mayAnnounce else { return }
        if announcements.index <= committed { announcements.waitingSince = now }
        announcements.index = durable
        sendAnnouncement(round: 0, into: &output)
    }

    private var mayAnnounce: Bool {
        committed >= max(firstIndexOfTerm, announcements.barrier) && configurations.count == 1
            && configuration.voters.count == 3 && configuration.voters.contains(id)
            && peers.allSatisfy { !$0.isVoter || keepsUp($0) } && settings.announces
    }

    /// Whether the peer could commit an announced entry soon. If the other follower died, reads would wait for that.
    private func keepsUp(_ peer: PeerProgress) -> Bool {
        peer.state == .replicate && peer.caughtUpTo.map { now < $0 + settings.electionMilliseconds } ?? false
    }

    /// Whether the peer was a voter at the announcement of entries that are not committed yet. Any later change of the
    /// membership follows those entries, and so is not committed either.
    private func mayCommitEarly(_ peer: PeerProgress) -> Bool {
        configurations[0].configuration.voters.contains(peer.id)
    }

    func sendAnnouncement(round: UInt64, into output: inout CoreOutput) {
        for peer in peers where mayCommitEarly(peer) {
            send(.announcement(round: round, durable: announcements.index), to: peer.id, into: &output)
        }
    }

    // MARK: Reads when no follower can sync

    /// Whether announced entries have waited so long that reads should try to do without them.
    var isAnnouncementOverdue: Bool {
        announcements.index > committed && now >= announcements.waitingSince + 2 * settings.heartbeatMilliseconds
    }

    mutating func handleAnnouncementReply(_ member: MemberID, round replyRound: UInt64, durable peerDurable: Index) {
        guard let slot = markActive(member), replyRound <= round, peerDurable <= committed else { return }
        peers[slot].roundWithoutEarlyCommit = max(peers[slot].roundWithoutEarlyCommit, replyRound)
    }

    /// Gives the commit index to the held reads that it is now known to cover. Called at the end of each step.
    mutating func releaseHeldReads(into output: inout CoreOutput) {
        guard !announcements.heldReads.isEmpty else { return }
        let clearedRound = peers.filter(mayCommitEarly).map(\.roundWithoutEarlyCommit).min() ?? 0
        var count = 0
        for held in announcements.heldReads {
            if held.index <= committed || held.round <= clearedRound {
                answer(held.read, with: committed, into: &output)
            } else if now >= held.read.deadline {
                expire(held.read, into: &output)
            } else {
                break
            }
            count += 1
        }
        announcements.heldReads.removeFirst(count)
    }

    // MARK: Follower

    mutating func handleAnnouncement(round: UInt64, durable index: Index, into output: inout CoreOutput) {
        leaderDurable = max(leaderDurable, index)
        if round != 0 { send(.announcementReply(round: round, durable: durable), to: leader, into: &output) }
    }

    /// Commits the entries that this member and the leader have both synced. Called at the end of each step.
    mutating func commitEarly() { advanceCommit(to: min(leaderDurable, durable, leaderMatch)) }
}
