/// A snapshot that has been received and verified but not yet installed.
struct SnapshotOffer: Sendable {
    var from: MemberID
    var term: Term
    var position: LogPosition
    var configuration: Configuration
}

/// Snapshots for peers whose next entry is compacted (thesis §5.3). The core decides when to send or install one; the
/// caller transfers it.
extension RaftCore {
    // MARK: Sending

    mutating func requestSnapshot(_ slot: Int, into output: inout CoreOutput) {
        peers[slot].state = .snapshot
        peers[slot].snapshotSent = nil
        let member = peers[slot].id
        guard !snapshotsInFlight.contains(member) else { return }
        snapshotsInFlight.append(member)
        output.needSnapshot.append(member)
    }

    mutating func finishSnapshot(
        to member: MemberID, _ position: LogPosition, succeeded: Bool, into output: inout CoreOutput
    ) {
        snapshotsInFlight.removeAll { $0 == member }
        guard role == .leader, let slot = slot(ofPeer: member), peers[slot].state == .snapshot else { return }
        if succeeded {
            // The snapshot counts only once the peer reports it installed. Probing now would find the old state and
            // trigger another snapshot.
            peers[slot].snapshotSent = (min(position.index, log.last.index), now + settings.electionMilliseconds)
        } else {
            // A delayed rejection can lower `match` below entries that the peer has. It would decline the snapshot for
            // ever, so ask it first if it was sent all compacted entries.
            let mayHaveEntries = peers[slot].sentCommit >= log.compacted.index
            peers[slot].becomeProbe(next: mayHaveEntries ? log.compacted.index.next : peers[slot].match.next)
            // Do not retry until the peer responds, so that a dead peer does not keep the sender busy.
            peers[slot].isPaused = true
            peers[slot].lastProgress = now
        }
    }

    /// Probes after the snapshot's index once the deadline has passed, in case the installation report was lost.
    mutating func expireSnapshotWaits(into output: inout CoreOutput) {
        for slot in peers.indices {
            guard let sent = peers[slot].snapshotSent, now >= sent.deadline else { continue }
            peers[slot].becomeProbe(next: sent.index.next)
            peers[slot].isRepeatedProbe = true
            replicate(to: slot, into: &output)
        }
    }

    /// Returns the match indexes of those `members` that the leader replicates to. Empty if this member is not the
    /// leader.
    package func matched(of members: [MemberID]) -> [MemberID: Index] {
        guard role == .leader else { return [:] }
        var matched: [MemberID: Index] = [:]
        for peer in peers where members.contains(peer.id) { matched[peer.id] = peer.match }
        return matched
    }

    // MARK: Receiving

    /// A snapshot contains only committed entries, whatever its sender and term. It is useful only if it is newer than
    /// the commit index.
    mutating func handleSnapshotOffer(_ offer: SnapshotOffer, into output: inout CoreOutput) {
        let position = offer.position
        guard offer.from != id, offer.term.value < Limits.maxTermOrIndex, position.index.value < Limits.maxTermOrIndex,
            position.term <= offer.term
        else {
            output.dropSnapshot = position
            return
        }
        if offer.term > term { becomeFollower(in: offer.term, of: offer.from, into: &output) }
        if offer.term == term, !acceptLeader(offer.from, into: &output) {
            output.dropSnapshot = position
            return
        }
        guard role == .follower, installing == nil else {
            output.dropSnapshot = position
            return
        }
        if position.index > committed, !log.contains(position) {
            installing = (position, offer.configuration)
            output.installSnapshot = position
            return
        }
        // The log already covers the snapshot. Later entries must be kept, because they may have been acknowledged.
        output.dropSnapshot = position
        leaderMatch = max(leaderMatch, position.index)
        advanceCommit(to: position.index)
        guard leader != .none else { return }
        sendWhenDurable(
            .appendAccepted(matched: committed), to: leader, isDurable: committed <= durable, into: &output)
    }

    /// The snapshot is acknowledged to the leader only now, because state held in memory would not survive a crash.
    mutating func finishInstallation(_ position: LogPosition, into output: inout CoreOutput) {
        guard let offer = installing, offer.position == position else { return }
        installing = nil
        log = TermRuns(compacted: position)
        changes.removeAll()
        configurations = [(position.index, offer.configuration)]
        committed = position.index
        durablyCommitted = position.index
        durable = position.index
        applied = max(applied, position.index)
        leaderMatch = position.index
        for slot in pendingPersists.indices { pendingPersists[slot].end = position.index }
        output.logEvents.append(.configurationChanged(offer.configuration, at: position.index))
        if leader != .none { sendWhenDurable(.snapshotInstalled(position), to: leader, isDurable: true, into: &output) }
    }
}
