/// A linearizable read that is waiting for its read index.
struct PendingRead: Sendable {
    /// The local member or a peer. Numbers are unique only per requester.
    var requester: MemberID
    var number: UInt64
    var deadline: UInt64
}

/// Reads that were forwarded to the leader in one ReadIndex message.
struct ForwardedReads: Sendable {
    var number: UInt64
    var contexts: [UInt64]
    var deadline: UInt64
    /// The earliest time at which the request may be resent.
    var retryAt: UInt64
}

/// ReadIndex: linearizable reads without a log write (thesis §6.4). The read index is the leader's commit index,
/// confirmed by a heartbeat round that started after the request arrived.
///
/// A read fails after an election timeout, and its caller starts it again. That discards the replies that are on their
/// way, so on a congested link no attempt would ever finish. The timeout therefore counts from the last sign that a
/// reply can still come.
extension RaftCore {
    /// Handles a read from the local caller.
    mutating func requestRead(_ context: UInt64, into output: inout CoreOutput) {
        waitingReads.append(PendingRead(requester: id, number: context, deadline: now + settings.electionMilliseconds))
        // The leader starts its reads at the end of the step.
        if role != .leader { forwardReads(into: &output) }
    }

    /// Handles a read forwarded by a peer.
    mutating func requestRead(_ number: UInt64, from member: MemberID, into output: inout CoreOutput) {
        guard role == .leader else {
            return send(.readIndexReply(context: number, index: nil), to: member, into: &output)
        }
        waitingReads.append(
            PendingRead(requester: member, number: number, deadline: now + settings.electionMilliseconds))
    }

    // MARK: Leader

    /// Starts one heartbeat round for all waiting reads. Reads that arrive during a round share the next one. The
    /// leader knows the true commit index only after it has committed an entry of its own term.
    mutating func startReadRound(into output: inout CoreOutput) {
        guard !waitingReads.isEmpty, readsInRound.isEmpty, commit >= firstIndexOfTerm else { return }
        swap(&waitingReads, &readsInRound)
        readIndex = commit
        if isSingleVoter { return releaseReads(into: &output) }
        sendHeartbeats(into: &output)
        readRound = round
    }

    mutating func confirmReads(into output: inout CoreOutput) {
        guard !readsInRound.isEmpty else { return }
        var acknowledgements = configuration.voters.contains(id) ? 1 : 0
        for peer in peers where peer.isVoter && peer.round >= readRound { acknowledgements += 1 }
        if acknowledgements >= configuration.quorum { return releaseReads(into: &output) }
        for slot in readsInRound.indices { readsInRound[slot].deadline = now + settings.electionMilliseconds }
    }

    private mutating func releaseReads(into output: inout CoreOutput) {
        for read in readsInRound {
            if read.requester == id {
                output.readsReleased.append((read.number, readIndex))
            } else {
                send(.readIndexReply(context: read.number, index: readIndex), to: read.requester, into: &output)
            }
        }
        readsInRound.removeAll(keepingCapacity: true)
    }

    mutating func failLeaderReads(into output: inout CoreOutput) {
        for read in readsInRound { fail(read, into: &output) }
        for read in waitingReads { fail(read, into: &output) }
        readsInRound.removeAll()
        waitingReads.removeAll()
    }

    private func fail(_ read: PendingRead, into output: inout CoreOutput) {
        if read.requester == id {
            output.readsFailed.append(read.number)
        } else {
            send(.readIndexReply(context: read.number, index: nil), to: read.requester, into: &output)
        }
    }

    // MARK: Follower

    /// Forwards all waiting reads to the leader, unless a request is already in flight. Request numbers start at a
    /// random value in each incarnation, because a reply to a request from before a restart would carry a stale index.
    mutating func forwardReads(into output: inout CoreOutput) {
        guard role == .follower, leader != .none, forwardedReads == nil, !waitingReads.isEmpty else { return }
        nextReadNumber &+= 1
        forwardedReads = ForwardedReads(
            number: nextReadNumber, contexts: waitingReads.map(\.number), deadline: now + settings.electionMilliseconds,
            retryAt: now + 2 * settings.heartbeatMilliseconds)
        waitingReads.removeAll(keepingCapacity: true)
        send(.readIndex(context: nextReadNumber), to: leader, into: &output)
    }

    mutating func handleReadIndexReply(_ member: MemberID, number: UInt64, index: Index?, into output: inout CoreOutput)
    {
        guard member == leader, let reads = forwardedReads, reads.number == number else { return }
        // The sender is no longer the leader, and the new leader is unknown.
        guard let index, index.value < Limits.maxTermOrIndex else { return forgetLeader(into: &output) }
        forwardedReads = nil
        for context in reads.contexts { output.readsReleased.append((context, index)) }
        forwardReads(into: &output)
    }

    /// Resends the request if the leader is active but the reply is overdue. The request or the reply may have been
    /// lost.
    mutating func retryForwardedReads(into output: inout CoreOutput) {
        guard let reads = forwardedReads, now >= reads.retryAt else { return }
        forwardedReads?.deadline = now + settings.electionMilliseconds
        forwardedReads?.retryAt = now + 2 * settings.heartbeatMilliseconds
        send(.readIndex(context: reads.number), to: leader, into: &output)
    }

    mutating func failForwardedReads(into output: inout CoreOutput) {
        guard let reads = forwardedReads else { return }
        forwardedReads = nil
        output.readsFailed += reads.contexts
    }

    // MARK: Timeouts

    mutating func expireReads(into output: inout CoreOutput) {
        if let reads = forwardedReads, now >= reads.deadline {
            failForwardedReads(into: &output)
            forwardReads(into: &output)
        }
        RaftCore.expire(&readsInRound, of: id, now: now, into: &output)
        RaftCore.expire(&waitingReads, of: id, now: now, into: &output)
    }

    /// Peers' reads expire without a reply. A peer has its own deadline, and would interpret a failure as loss of
    /// leadership.
    private static func expire(
        _ reads: inout [PendingRead], of id: MemberID, now: UInt64, into output: inout CoreOutput
    ) {
        var count = 0
        while count < reads.count, now >= reads[count].deadline {
            if reads[count].requester == id { output.readsFailed.append(reads[count].number) }
            count += 1
        }
        if count > 0 { reads.removeFirst(count) }
    }
}
