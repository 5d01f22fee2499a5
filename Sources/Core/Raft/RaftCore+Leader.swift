/// The leader role: proposals, heartbeats and commitment (thesis §3.5, §3.6.2, §6.2).
extension RaftCore {
    mutating func becomeLeader(into output: inout CoreOutput) {
        role = .leader
        leader = id
        votes = nil
        firstIndexOfTerm = log.last.index.next
        heartbeatDeadline = now + settings.heartbeatMilliseconds
        syncPeers()
        output.logEvents.append(.becameLeader(term))
        // Entries of earlier terms are never committed by counting replicas, so each term starts with a no-op entry
        // (thesis §3.6.2).
        appendEntries([nil], into: &output)
    }

    mutating func stopLeading(into output: inout CoreOutput) {
        abortTransfer(into: &output)
        lastDiskSpaceTarget = .none
        failLeaderReads(into: &output)
        announcements = Announcements()
        peers.removeAll()
        electionDeadline = now + randomizedElectionTimeout()
    }

    mutating func propose(_ proposals: [ConfigurationChange?], into output: inout CoreOutput) {
        guard !proposals.isEmpty else { return }
        guard role == .leader else {
            output.rejection = .notLeader(leader)
            return
        }
        guard space == .free else {
            output.rejection = .noSpace
            return
        }
        guard transfer == nil else {
            output.rejection = .transferring
            return
        }
        for case let change? in proposals where proposals.count > 1 || !mayChange(by: change) {
            output.rejection = .changePending
            return
        }
        let first = log.last.index.next
        appendEntries(proposals, into: &output)
        output.appended = first...log.last.index
    }

    /// Appends entries and replicates them in parallel with the local write. The leader counts towards the quorum only
    /// once they are durable (thesis §10.2.1).
    private mutating func appendEntries(_ proposals: [ConfigurationChange?], into output: inout CoreOutput) {
        ensurePersistBatch(&output)
        output.persist?.entries.reserveCapacity(proposals.count)
        var index = log.last.index.next
        log.append(count: UInt64(proposals.count), term: term)
        for change in proposals {
            output.persist?.entries.append(EntryHeader(position: LogPosition(index: index, term: term), change: change))
            if let change {
                applyChange(change, at: index)
                syncPeers()
                output.logEvents.append(.configurationChanged(configuration, at: index))
            }
            index = index.next
        }
        replicateToAll(into: &output)
    }

    mutating func tickAsLeader(into output: inout CoreOutput) {
        if let current = transfer, now >= current.deadline { abortTransfer(into: &output) }
        for slot in peers.indices where batchDeadline(slot).map({ $0 <= now }) ?? false {
            replicate(to: slot, into: &output)
        }
        guard now >= heartbeatDeadline, !peers.isEmpty else { return }
        discountLocalPause()
        heartbeatDeadline = now + settings.heartbeatMilliseconds
        if settings.checkQuorum, !hasContactWithQuorum {
            output.logEvents.append(.lostQuorum(term))
            return becomeFollower(in: term, of: .none, into: &output)
        }
        dropRemovedPeers()
        expireSnapshotWaits(into: &output)
        sendHeartbeats(into: &output)
        transferForDiskSpace(into: &output)
        if let transfer, let slot = slot(ofPeer: transfer.target) { maybeSendTimeoutNow(to: slot, into: &output) }
    }

    /// After a pause of this process, messages from peers may still be unread, so the pause does not count as their
    /// silence.
    private mutating func discountLocalPause() {
        let late = now - heartbeatDeadline
        guard late > settings.heartbeatMilliseconds else { return }
        for slot in peers.indices { peers[slot].lastActive = min(now, peers[slot].lastActive + late) }
    }

    /// CheckQuorum: a partitioned leader must not keep its clients waiting (thesis §6.2).
    private var hasContactWithQuorum: Bool {
        var active = configuration.voters.contains(id) ? 1 : 0
        for peer in peers where peer.isVoter && now < peer.lastActive + settings.electionMilliseconds { active += 1 }
        return active >= configuration.quorum
    }

    /// Broadcasts the next heartbeat round. A round can also confirm leadership for pending ReadIndex requests.
    mutating func sendHeartbeats(into output: inout CoreOutput) {
        round += 1
        for slot in peers.indices {
            let peerCommit = min(peers[slot].match, committed)
            peers[slot].sentCommit = max(peers[slot].sentCommit, peerCommit)
            send(.heartbeat(round: round, commit: peerCommit), to: peers[slot].id, into: &output)
        }
        if isAnnouncementOverdue { sendAnnouncement(round: round, into: &output) }
    }

    func slot(ofPeer member: MemberID) -> Int? { peers.firstIndex { $0.id == member } }

    /// Records that the peer is active and returns its slot in `peers`. Returns nil if this member is not the leader or
    /// the peer is unknown.
    mutating func markActive(_ member: MemberID) -> Int? {
        guard role == .leader, let slot = slot(ofPeer: member) else { return nil }
        peers[slot].lastActive = now
        return slot
    }

    /// Commits the highest index that is durable on a quorum, if it belongs to the current term (thesis §3.6.2). An
    /// entry of an earlier term can still be overwritten even when a quorum stores it (figure 3.7), so it commits only
    /// with an entry of the current term.
    mutating func maybeCommit(into output: inout CoreOutput) {
        guard role == .leader else { return }
        var quorumIndex = quorumMatchIndex(of: configuration)
        // Every quorum before a change overlaps every quorum after it, so either may commit the change and the entries
        // before it. An operator who adds a member to a one-member cluster, or to a two-member cluster with one member
        // down, starts the new member only after the addition is acknowledged. The addition therefore must not wait for
        // the new member.
        if configurations.count == 2, configurations[0].configuration.voters.count < configuration.voters.count {
            quorumIndex = max(
                quorumIndex, min(quorumMatchIndex(of: configurations[0].configuration), configurations[1].index))
        }
        if quorumIndex >= firstIndexOfTerm { advanceCommit(to: quorumIndex) }
    }

    /// Returns the highest index that is durable on a quorum of the configuration's voters.
    private mutating func quorumMatchIndex(of configuration: Configuration) -> Index {
        matches.removeAll(keepingCapacity: true)
        if configuration.voters.contains(id) { matches.append(durable) }
        for peer in peers where configuration.voters.contains(peer.id) { matches.append(peer.match) }
        guard !configuration.voters.isEmpty, matches.count >= configuration.quorum else { return 0 }
        matches.sort()
        return matches[matches.count - configuration.quorum]
    }

    /// Ends a leader's step: sends the new commit index to the peers that were sent the entries, which need not wait
    /// for their own disks to apply them (round 0 needs no reply).
    mutating func finishLeaderStep(into output: inout CoreOutput) {
        for slot in peers.indices {
            let peerCommit = min(
                peers[slot].state == .replicate ? peers[slot].next.previous : peers[slot].match, committed)
            guard peerCommit > peers[slot].sentCommit else { continue }
            peers[slot].sentCommit = peerCommit
            send(.heartbeat(round: 0, commit: peerCommit), to: peers[slot].id, into: &output)
        }
        announceDurableIndex(into: &output)
        releaseHeldReads(into: &output)
        // A removed leader leads until its removal is committed (thesis §4.2.2). The most up-to-date voter then
        // campaigns immediately.
        guard configurations.count == 1, !configuration.voters.contains(id) else { return }
        if let slot = pickTransferTarget() { send(.timeoutNow, to: peers[slot].id, into: &output) }
        becomeFollower(in: term, of: .none, into: &output)
    }
}
