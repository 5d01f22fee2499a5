/// ReadIndex: linearizable reads without a log write (thesis §6.4). The leader gives a read its index once it knows
/// that a quorum still had its term after the read began. See "Linearizable reads" in docs/architecture/raft.md.
///
/// A read fails after an election timeout, and its caller starts it again. That discards the replies that are on their
/// way, so on a congested link no attempt would ever finish. The timeout therefore counts from the last sign that a
/// reply can still come.
extension RaftCore {
    private var readDeadline: UInt64 { now + settings.electionMilliseconds }

    /// Handles a read from the local caller.
    mutating func requestRead(_ context: UInt64, into output: inout CoreOutput) {
        admit(PendingRead(requester: id, number: context, deadline: readDeadline), into: &output)
    }

    /// Handles a read that a peer has forwarded in the current term.
    mutating func requestRead(_ number: UInt64, from member: MemberID, into output: inout CoreOutput) {
        let read = PendingRead(requester: member, number: number, confirmedBy: member, deadline: readDeadline)
        if role == .leader { admit(read, into: &output) } else { answer(read, with: nil, into: &output) }
    }

    mutating func checkLeadership(_ context: UInt64, confirmedBy member: MemberID, into output: inout CoreOutput) {
        let check = PendingRead(
            requester: id, number: context, confirmedBy: member, needsIndex: false, deadline: readDeadline)
        if role == .leader { admit(check, into: &output) } else { answer(check, with: nil, into: &output) }
    }

    private mutating func admit(_ read: PendingRead, into output: inout CoreOutput) {
        if knowsReadIndex, !mustHold(read), isTermConfirmed(since: round + 1, alsoBy: read.confirmedBy) {
            answer(read, with: readIndex, into: &output)
        } else {
            reads.waiting.append(read)
        }
    }

    /// - Parameter index: Nil fails the read.
    func answer(_ read: PendingRead, with index: Index?, into output: inout CoreOutput) {
        if read.requester != id {
            send(.readIndexReply(context: read.number, index: index), to: read.requester, into: &output)
        } else if let index {
            output.readsReleased.append((read.number, index))
        } else {
            output.readsFailed.append(read.number)
        }
    }

    /// The time for the next round, or nil if none can start.
    var nextReadRound: UInt64? { knowsReadIndex || role == .follower && leader != .none ? reads.nextStart : nil }

    /// Starts one round for all waiting reads, if it is time. Called at the end of each step.
    mutating func startReadRound(into output: inout CoreOutput) {
        guard let start = nextReadRound, start <= now else { return }
        guard role == .leader else { return forwardReads(into: &output) }
        sendHeartbeats(into: &output)
        reads.start(round, index: readIndex, at: now, timeout: settings.electionMilliseconds)
        if isSingleVoter { confirmReads(into: &output) }
    }

    mutating func expireReads(into output: inout CoreOutput) {
        for read in reads.takeExpired(at: now) { expire(read, into: &output) }
    }

    /// Peers' reads expire without a reply. A peer has its own deadline, and would interpret a failure as loss of
    /// leadership.
    func expire(_ read: PendingRead, into output: inout CoreOutput) {
        if read.requester == id { answer(read, with: nil, into: &output) }
    }

    // MARK: Leader

    /// A leader knows what is committed only after it has committed an entry of its own term.
    private var knowsReadIndex: Bool { role == .leader && committed >= firstIndexOfTerm }

    /// Whether this member, `other`, and the peers that have answered this round or a later one include a quorum.
    private func isTermConfirmed(since firstRound: UInt64, alsoBy other: MemberID) -> Bool {
        var count = configuration.voters.contains(id) ? 1 : 0
        for peer in peers where peer.isVoter && (peer.round >= firstRound || peer.id == other) { count += 1 }
        return count >= configuration.quorum
    }

    /// Whether the read should wait for `releaseHeldReads`, which may find a lower index for it.
    private func mustHold(_ read: PendingRead) -> Bool { read.needsIndex && isAnnouncementOverdue }

    /// Releases the reads that the replies to heartbeats have confirmed.
    mutating func confirmReads(into output: inout CoreOutput) {
        reads.deadline = readDeadline
        let latestAnswered = isSingleVoter ? round : peers.reduce(0) { max($0, $1.round) }
        for slot in reads.inFlight.indices {
            let pending = reads.inFlight[slot]
            if pending.number > latestAnswered { break }
            reads.inFlight[slot].reads = []
            for read in pending.reads {
                if !isTermConfirmed(since: pending.number, alsoBy: read.confirmedBy) {
                    reads.inFlight[slot].reads.append(read)
                } else if mustHold(read) {
                    var held = read
                    held.deadline = readDeadline
                    announcements.heldReads.append((held, pending.number, pending.index))
                } else {
                    answer(read, with: pending.index, into: &output)
                }
            }
        }
        while reads.inFlight.first?.reads.isEmpty == true { reads.inFlight.removeFirst() }
    }

    mutating func failLeaderReads(into output: inout CoreOutput) {
        let held = exchange(&announcements.heldReads, with: []).map(\.read)
        let failed = held + reads.takeInFlight() + exchange(&reads.waiting, with: [])
        for read in failed { answer(read, with: nil, into: &output) }
    }

    // MARK: Follower

    /// Request numbers start at a random value in each incarnation, because a reply to a request from before a restart
    /// would carry a stale index.
    private mutating func forwardReads(into output: inout CoreOutput) {
        lastReadNumber &+= 1
        reads.start(lastReadNumber, at: now, timeout: settings.electionMilliseconds)
        sendReadRequest(into: &output)
    }

    private mutating func sendReadRequest(into output: inout CoreOutput) {
        readRetryTime = now + 2 * settings.heartbeatMilliseconds
        send(.readIndex(context: lastReadNumber), to: leader, into: &output)
    }

    /// A reply also answers all earlier requests, because their reads began before this one was sent.
    mutating func handleReadIndexReply(_ member: MemberID, number: UInt64, index: Index?, into output: inout CoreOutput)
    {
        guard member == leader, let last = reads.inFlight.firstIndex(where: { $0.number == number }) else { return }
        // The sender is no longer the leader, and the new leader is unknown.
        guard let index, index.value < Limits.maxTermOrIndex else { return forgetLeader(into: &output) }
        reads.deadline = readDeadline
        for _ in 0...last {
            for read in reads.inFlight.removeFirst().reads { answer(read, with: index, into: &output) }
        }
    }

    /// Resends the latest request if the leader is active but the reply is overdue. The request or the reply may have
    /// been lost.
    mutating func retryForwardedReads(into output: inout CoreOutput) {
        reads.deadline = readDeadline
        if !reads.inFlight.isEmpty, now >= readRetryTime { sendReadRequest(into: &output) }
    }

    mutating func failForwardedReads(into output: inout CoreOutput) {
        assert(role != .leader, "raft: a leader's rounds are heartbeats")
        for read in reads.takeInFlight() { answer(read, with: nil, into: &output) }
    }
}
