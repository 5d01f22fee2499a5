/// Message dispatch and the follower role (thesis §3.3, §3.5).
extension RaftCore {
    mutating func receive(_ message: Message, into output: inout CoreOutput) {
        guard message.to == id, message.from != id, message.from != .none, message.term.value < Limits.maxTermOrIndex
        else {
            return
        }
        // A pre-vote carries a future term, which must not be adopted.
        if case .preVote(let last) = message.body { return handlePreVote(message, last: last, into: &output) }
        if message.term < term, !isPreVoteGrant(message.body) { return handleStaleMessage(message, into: &output) }
        if message.term > term {
            // While the leader is active, ignore a disruptive candidate and do not adopt its term (thesis §4.2.3).
            if case .vote(_, let isTransfer) = message.body, settings.checkQuorum, hasActiveLeader, !isTransfer {
                return
            }
            becomeFollower(in: message.term, of: isFromLeader(message.body) ? message.from : .none, into: &output)
        }
        dispatch(message, into: &output)
    }

    /// A granted pre-vote counts even with an older term, because the voter is often a term behind.
    private func isPreVoteGrant(_ body: Message.Body) -> Bool { body == .preVoteReply(granted: true) }

    private func isFromLeader(_ body: Message.Body) -> Bool {
        switch body {
        case .append, .heartbeat, .announcement, .timeoutNow: true
        default: false
        }
    }

    private mutating func dispatch(_ message: Message, into output: inout CoreOutput) {
        let from = message.from
        switch message.body {
        case .preVote: break
        case .preVoteReply(let granted): recordPreVote(granted: granted, from: from, into: &output)
        case .vote(let last, _): handleVote(message, last: last, into: &output)
        case .voteReply(let granted): recordVote(granted: granted, from: from, into: &output)
        case .append(let previous, let entries, let commit):
            guard acceptLeader(from, into: &output) else { return }
            handleAppend(entries, after: previous, commit: commit, into: &output)
        case .heartbeat(let round, let commit):
            guard acceptLeader(from, into: &output) else { return }
            handleHeartbeat(round: round, commit: commit, into: &output)
        case .announcement(let round, let durable):
            guard acceptLeader(from, into: &output) else { return }
            handleAnnouncement(round: round, durable: durable, into: &output)
        case .announcementReply(let round, let durable): handleAnnouncementReply(from, round: round, durable: durable)
        case .appendAccepted(let matched): handleAppendAccepted(from, matched: matched, into: &output)
        case .snapshotInstalled(let position): handleAppendAccepted(from, matched: position.index, into: &output)
        case .appendRejected(let previous, let hint):
            handleAppendRejected(from, previous: previous, hint: hint, into: &output)
        case .heartbeatReply(let round): handleHeartbeatReply(from, round: round, into: &output)
        case .readIndex(let number): requestRead(number, from: from, into: &output)
        case .readIndexReply(let number, let index):
            handleReadIndexReply(from, number: number, index: index, into: &output)
        case .timeoutNow: handleTimeoutNow(from, into: &output)
        }
    }

    /// Tells the sender that its term is stale. If this member's term grew in an election that it lost, the leader
    /// learns the new term this way and steps down. Otherwise the member would reject the leader forever, and no member
    /// would vote for it.
    private mutating func handleStaleMessage(_ message: Message, into output: inout CoreOutput) {
        switch message.body {
        case .append, .heartbeat: send(.heartbeatReply(round: 0), to: message.from, into: &output)
        case .vote: send(.voteReply(granted: false), to: message.from, into: &output)
        case .readIndex(let number): send(.readIndexReply(context: number, index: nil), to: message.from, into: &output)
        case .preVote, .preVoteReply, .voteReply, .appendAccepted, .appendRejected, .heartbeatReply, .readIndexReply,
            .timeoutNow, .snapshotInstalled, .announcement, .announcementReply:
            break
        }
    }

    mutating func becomeFollower(in newTerm: Term, of newLeader: MemberID, into output: inout CoreOutput) {
        if newTerm > term || newLeader != .none { votes = nil }
        if newTerm > term {
            // The new term is most likely the transfer target's election, so no failed transfer is reported.
            transfer = nil
            forgetLeader(into: &output)
            term = newTerm
            vote = .none
        }
        if role == .leader { stopLeading(into: &output) }
        if role != .follower {
            role = .follower
            output.logEvents.append(.becameFollower(term, leader: newLeader))
        }
        guard newLeader != leader else { return }
        forgetLeader(into: &output)
        leader = newLeader
        leaderMatch = committed
    }

    /// Forgets the current leader and fails the reads that were forwarded to it.
    mutating func forgetLeader(into output: inout CoreOutput) {
        guard role != .leader else { return }
        failForwardedReads(into: &output)
        leader = .none
        leaderMatch = committed
        reportedCommit = 0
        leaderDurable = 0
    }

    /// Handles contact from the leader of the current term. Returns false if `member` cannot be the leader, because a
    /// term has at most one (thesis §3.6.3).
    mutating func acceptLeader(_ member: MemberID, into output: inout CoreOutput) -> Bool {
        guard role != .leader, leader == .none || leader == member else { return false }
        becomeFollower(in: term, of: member, into: &output)
        lastContact = now
        fastRetryUntil = 0
        electionDeadline = now + randomizedElectionTimeout()
        return true
    }

    /// The AppendEntries receiver of thesis figure 3.1, with asynchronous disk writes.
    private mutating func handleAppend(
        _ entries: [EntryHeader], after previous: LogPosition, commit leaderCommit: Index, into output: inout CoreOutput
    ) {
        // With a full disk the entries cannot be stored, and any response would only make the leader send more. Once
        // space is available, the leader probes for the point to resume from.
        guard installing == nil, space != .full, isWellFormed(entries, after: previous) else { return }
        let end = Index(previous.index.value + UInt64(entries.count))
        // Logs are identical up to the commit index, so that part needs no comparison. Some of it may already be
        // compacted.
        guard end > committed else {
            return acceptAppend(upTo: committed, leaderCommit: leaderCommit, into: &output)
        }
        var offset = 0
        if previous.index < committed {
            offset = Int(committed.value - previous.index.value)
        } else if !log.contains(previous) {
            let hint = log.lastPosition(upTo: previous.index, termAtMost: previous.term)
            return send(.appendRejected(previous: previous.index, hint: hint), to: leader, into: &output)
        }
        while offset < entries.count, log.contains(entries[offset].position) { offset += 1 }
        if offset < entries.count {
            let first = entries[offset].position.index
            // Ignore an append that a correct leader would never send.
            guard first > committed, entries[offset].position.term >= (log.term(at: first.previous) ?? term)
            else {
                return
            }
            if first <= log.last.index { truncate(from: first, into: &output) }
            append(entries[offset...], into: &output)
        }
        acceptAppend(upTo: end, leaderCommit: leaderCommit, into: &output)
    }

    private mutating func acceptAppend(upTo end: Index, leaderCommit: Index, into output: inout CoreOutput) {
        leaderMatch = max(leaderMatch, end)
        followCommit(leaderCommit)
        // The leader repeats its probe until it is answered. The answers must not pile up behind a disk that hangs.
        let acknowledged = LogPosition(index: end, term: term)
        let isRepeated = exchange(&lastAcknowledged, with: acknowledged) == acknowledged
        if isRepeated, end > durable || durableTermAndVote != termAndVote { return }
        sendWhenDurable(.appendAccepted(matched: end), to: leader, isDurable: end <= durable, into: &output)
    }

    private mutating func append(_ entries: ArraySlice<EntryHeader>, into output: inout CoreOutput) {
        ensurePersistBatch(&output)
        output.persist?.entries.append(contentsOf: entries)
        for entry in entries {
            log.append(count: 1, term: entry.position.term)
            guard let change = entry.change else { continue }
            applyChange(change, at: entry.position.index)
            output.logEvents.append(.configurationChanged(configuration, at: entry.position.index))
        }
    }

    private func isWellFormed(_ entries: [EntryHeader], after previous: LogPosition) -> Bool {
        guard previous.index.value < Limits.maxTermOrIndex, previous.term <= term else { return false }
        var before = previous
        for entry in entries {
            let position = entry.position
            guard position.index == before.index.next, position.term >= before.term, position.term <= term else {
                return false
            }
            before = position
        }
        return true
    }

    private mutating func handleHeartbeat(round: UInt64, commit leaderCommit: Index, into output: inout CoreOutput) {
        followCommit(leaderCommit)
        guard round != 0 else { return }
        send(.heartbeatReply(round: round), to: leader, into: &output)
        // The leader's match index is beyond what this member has verified since it started, so make the leader probe
        // again. Otherwise a restarted member would not learn of commits until the next entry, and a member that lost
        // entries never would.
        if leaderCommit > leaderMatch, installing == nil, leaderCommit.value < Limits.maxTermOrIndex {
            let hint = log.lastPosition(upTo: leaderCommit, termAtMost: term)
            send(.appendRejected(previous: leaderCommit, hint: hint), to: leader, into: &output)
        }
        retryForwardedReads(into: &output)
    }

    private mutating func followCommit(_ leaderCommit: Index) {
        reportedCommit = max(reportedCommit, leaderCommit)
        advanceCommit(to: min(reportedCommit, leaderMatch))
    }

    mutating func advanceCommit(to index: Index) {
        guard index > committed else { return }
        committed = index
        announcements.waitingSince = now
        leaderMatch = max(leaderMatch, committed)
        forgetOldConfigurations()
    }
}
