/// Log replication on the leader (thesis §3.5, §10.2.1): probing for the match point, pipelining within a window, and
/// recovery from lost messages.
extension RaftCore {
    /// Entry headers built for one peer. They can often be reused for the next peer.
    struct Batch {
        var first: Index = 0
        var entries: [EntryHeader] = []
    }

    /// The highest index that is committed, locally durable and, on the leader, matched by every peer.
    package var replicated: Index {
        let own = min(durablyCommitted, durable)
        return role == .leader ? peers.reduce(own) { min($0, $1.match) } : own
    }

    mutating func replicateToAll(into output: inout CoreOutput) {
        var batch = Batch()
        for slot in peers.indices { replicate(to: slot, batch: &batch, into: &output) }
    }

    mutating func replicate(to slot: Int, sendIfEmpty: Bool = false, into output: inout CoreOutput) {
        var batch = Batch()
        replicate(to: slot, sendIfEmpty: sendIfEmpty, batch: &batch, into: &output)
    }

    /// Sends as many appends as flow control allows. With `sendIfEmpty`, sends an append even without entries, to learn
    /// what the peer has.
    private mutating func replicate(
        to slot: Int, sendIfEmpty: Bool = false, batch: inout Batch, into output: inout CoreOutput
    ) {
        var sendIfEmpty = sendIfEmpty
        while true {
            let peer = peers[slot]
            var capacity = settings.maxEntriesPerMessage
            switch peer.state {
            case .snapshot: return
            case .probe:
                if peer.isPaused { return }
                sendIfEmpty = true
                if peer.isRepeatedProbe { capacity = 0 }
            case .replicate:
                let inFlight = peer.next.value - 1 - peer.match.value
                capacity = peer.isHeld ? 0 : min(capacity, peer.window - Int(min(inFlight, UInt64(peer.window))))
            }
            let count = min(capacity, Int(log.last.index.value + 1 - peer.next.value))
            guard count > 0 || sendIfEmpty else { return }
            if !sendIfEmpty, count < settings.maxEntriesPerMessage, let until = batchDeadline(slot), now < until {
                return
            }
            guard let previous = log.term(at: peer.next.previous) else { return requestSnapshot(slot, into: &output) }
            fill(&batch, from: peer.next, count: count)
            let body = Message.Body.append(
                previous: LogPosition(index: peer.next.previous, term: previous), entries: batch.entries,
                commit: committed
            )
            send(body, to: peer.id, into: &output)
            let end = Index(peer.next.value - 1 + UInt64(count))
            peers[slot].sentCommit = max(peer.sentCommit, min(committed, end))
            peers[slot].lastProgress = now
            peers[slot].lastSent = now
            if peer.state == .probe {
                peers[slot].isPaused = true
                peers[slot].isRepeatedProbe = true
                return
            }
            peers[slot].next = end.next
            sendIfEmpty = false
        }
    }

    /// Returns the time at which batched entries must be sent, or nil if none are being batched or the window is full.
    func batchDeadline(_ slot: Int) -> UInt64? {
        let peer = peers[slot]
        guard peer.state == .replicate, !peer.isHeld, peer.next <= log.last.index else { return nil }
        let inFlight = peer.next.value - 1 - peer.match.value
        return inFlight > 0 && inFlight < UInt64(peer.window) ? peer.lastSent + Limits.batchDelayMilliseconds : nil
    }

    private func fill(_ batch: inout Batch, from first: Index, count: Int) {
        guard batch.first != first || batch.entries.count != count else { return }
        var entries: [EntryHeader] = []
        entries.reserveCapacity(count)
        var slot = changes.count
        while slot > 0, changes[slot - 1].index >= first { slot -= 1 }
        log.forEach(from: first, count: count) { position in
            var header = EntryHeader(position: position)
            if slot < changes.count, changes[slot].index == position.index {
                header.change = changes[slot].change
                slot += 1
            }
            entries.append(header)
        }
        batch = Batch(first: first, entries: entries)
    }

    mutating func handleAppendAccepted(_ member: MemberID, matched: Index, into output: inout CoreOutput) {
        // An index past the end of the log means that one of the two members lost its disk. It says nothing about this
        // log.
        guard let slot = markActive(member), matched <= log.last.index else { return }
        let hasAdvanced = matched > peers[slot].match
        if hasAdvanced {
            let acknowledged = matched.value - peers[slot].match.value
            let capacity = settings.maxInflightEntries - peers[slot].window
            peers[slot].window += Int(min(acknowledged, UInt64(capacity)))
            peers[slot].advanceMatch(to: matched, lastIndex: log.last.index, now: now)
        }
        switch peers[slot].state {
        // An acknowledgement below the probed index does not answer the probe. A window resent for each such
        // acknowledgement would be rejected again, causing a retransmission storm on a network that reorders messages.
        case .probe: if matched >= peers[slot].next.previous { peers[slot].becomeReplicate() }
        case .replicate: break
        case .snapshot: if hasAdvanced, matched >= log.compacted.index { peers[slot].becomeReplicate() }
        }
        peers[slot].next = max(peers[slot].next, matched.next)
        if hasAdvanced { maybeCommit(into: &output) }
        replicate(to: slot, into: &output)
        maybeSendTimeoutNow(to: slot, into: &output)
    }

    /// Backs up by whole terms to the last position at which the logs may match (thesis §3.5).
    ///
    /// A peer that rejects entries it had acknowledged has lost them, or the message was badly delayed. Its match index
    /// is lowered, so that it does not count towards a quorum for entries it lacks, and probing restarts.
    mutating func handleAppendRejected(
        _ member: MemberID, previous: Index, hint: LogPosition, into output: inout CoreOutput
    ) {
        guard let slot = markActive(member), previous.value < Limits.maxTermOrIndex, previous > 0 else { return }
        switch peers[slot].state {
        case .snapshot: return
        // A stale rejection: it answers an earlier probe, or one that later acknowledgements have superseded.
        case .probe: if previous != peers[slot].next.previous { return }
        case .replicate:
            if previous >= peers[slot].next || previous < peers[slot].match { return }
            peers[slot].window = settings.maxEntriesPerMessage
        }
        var possibleMatch = min(hint.index, previous.previous)
        // Compacted entries cannot be compared, so the next append attempt requests a snapshot.
        if possibleMatch >= log.compacted.index {
            possibleMatch = log.lastPosition(upTo: possibleMatch, termAtMost: hint.term).index
        }
        let next = possibleMatch.next
        peers[slot].match = min(peers[slot].match, next.previous)
        peers[slot].becomeProbe(next: next)
        replicate(to: slot, into: &output)
    }

    /// A reply shows that the link works. If the peer still lags and has made no progress for a heartbeat interval, an
    /// append was lost. An empty append after the last sent entry is then rejected, which restarts probing.
    mutating func handleHeartbeatReply(_ member: MemberID, round replyRound: UInt64, into output: inout CoreOutput) {
        guard let slot = markActive(member), replyRound != 0, replyRound <= round else { return }
        peers[slot].round = max(peers[slot].round, replyRound)
        if now >= peers[slot].lastProgress + settings.heartbeatMilliseconds {
            if peers[slot].state == .probe { peers[slot].isPaused = false }
            // With nothing in flight, no acknowledgement will release the held entries. Release them here; the caller
            // may hold them again.
            if peers[slot].next == peers[slot].match.next { peers[slot].isHeld = false }
            if peers[slot].state == .probe || peers[slot].match < log.last.index {
                replicate(to: slot, sendIfEmpty: true, into: &output)
            }
        }
        confirmReads(into: &output)
    }

    mutating func holdAppends(_ member: MemberID, from index: Index) {
        guard role == .leader, let slot = slot(ofPeer: member), peers[slot].state == .replicate else { return }
        peers[slot].next = max(peers[slot].match.next, min(peers[slot].next, index))
        peers[slot].isHeld = true
    }

    mutating func handleHeldSent(
        to member: MemberID, after previous: Index, upTo end: Index, into output: inout CoreOutput
    ) {
        guard role == .leader, let slot = slot(ofPeer: member), peers[slot].state == .replicate else { return }
        // The fetched entries may be obsolete by now. The entries that waited for them are released either way.
        if peers[slot].next == previous.next, end <= log.last.index { peers[slot].next = max(previous, end).next }
        peers[slot].isHeld = false
        replicate(to: slot, into: &output)
    }

    /// Unacknowledged appends to the peer may be lost, and reads forwarded to it will get no reply.
    mutating func handleLinkLost(to member: MemberID, into output: inout CoreOutput) {
        if role == .leader {
            guard let slot = slot(ofPeer: member), peers[slot].state == .replicate else { return }
            peers[slot].becomeProbe(next: peers[slot].match.next)
        } else if member == leader {
            failForwardedReads(into: &output)
        }
    }

    /// Returns the slot of the active voter with the highest match index, which can take over with the least delay.
    /// Ties are broken at random. With a fixed choice, two of three members would pass leadership back and forth during
    /// a rolling restart.
    ///
    /// - Parameter other: A member to skip if any other voter is active.
    mutating func pickTransferTarget(avoiding other: MemberID = .none) -> Int? {
        var active = peers.indices.filter {
            peers[$0].isVoter && now < peers[$0].lastActive + settings.electionMilliseconds
        }
        if active.count > 1 { active.removeAll { peers[$0].id == other } }
        guard let highestMatch = active.map({ peers[$0].match }).max() else { return nil }
        let best = active.filter { peers[$0].match == highestMatch }
        return best.count == 1 ? best[0] : best[Int(generator.below(UInt64(best.count)))]
    }
}
