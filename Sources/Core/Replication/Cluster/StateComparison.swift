import Codec
import Raft

/// A difference between this member's state and that of its peers.
package struct StateDifference: Equatable, Sendable {
    package var peers: [MemberID]
    /// The highest index known to be equal below `firstDiffering`; nil when none is known.
    package var lastEqual: Index?
    package var firstDiffering: Index
    /// See `StateDigest.differences(from:)`.
    package var parts: [String]
}

/// A change that the comparison reports.
package enum StateFinding: Equatable, Sendable {
    case diverged(StateDifference)
    case outvoted(StateDifference)
    case disputed(StateDifference)
    /// The dispute is over, and this member serves again.
    case resolved
    case peerStatus(MemberID, StateStatus)
}

/// Compares this member's state with that of the voters, from the digests that all members send each other
/// periodically.
///
/// Each member evaluates only its own state, at the highest index for which a majority of the voters has reported the
/// same digest. Missing reports are not evidence, so members that are down or slow never cause an alarm.
///
/// A majority can be wrong too. Every member that learns of a difference therefore checks its files, and one that fails
/// heals. A member has diverged only if the difference remains between states that have all passed.
package struct StateComparison: Sendable {
    package private(set) var status: StateStatus
    /// A majority has matched this member's state at least once since startup.
    package var wasConfirmed: Bool { confirmedIndex != nil }
    private var confirmedIndex: Index?

    private struct Peer {
        let id: MemberID
        var status = StateStatus.serving
        var history = DigestHistory()
        var lastReportTime: UInt64 = 0
        var isChecked = false
        var incarnation: UInt64 = 0
    }

    private enum Check { case unneeded, running, passed }

    private enum Evidence {
        case outvoted(StateDifference)
        /// `confirmed`: the highest index at which a majority agrees. `conflict`: a difference from a voter above that.
        case open(confirmed: Index?, conflict: (index: Index, difference: StateDifference)?)
    }

    private let id: MemberID
    private var own = DigestHistory()
    private var peers: [Peer] = []
    private var check = Check.unneeded
    private let incarnation: UInt64
    /// A difference that no majority has settled yet, and the time at which it becomes a dispute.
    private var unsettled: (index: Index, due: UInt64)?

    /// Time for the other voters to settle a difference before both sides stop serving.
    private static let settleMilliseconds: UInt64 = 3000
    /// The digests of a member that has been silent this long no longer count, so stopping one side ends a dispute.
    private static let silenceMilliseconds: UInt64 = 10_000

    /// - Parameter isDiverged: the result of an earlier run of this member.
    package init(id: MemberID, isDiverged: Bool, incarnation: UInt64 = 0) {
        self.incarnation = incarnation
        self.id = id
        status = isDiverged ? .diverged : .serving
    }

    /// The members that reject client requests because of the comparison, as far as this member knows. Sorted.
    package func quarantined(in configuration: Configuration) -> [MemberID] {
        let others = peers.filter { $0.status != .serving && configuration.contains($0.id) }.map(\.id)
        return (status == .serving ? others : others + [id]).sorted()
    }

    var hasQuarantine: Bool { status != .serving || peers.contains { $0.status != .serving } }

    package mutating func receive(
        _ report: StateReport, from member: MemberID, in configuration: Configuration, at now: UInt64
    ) -> StateFinding? {
        guard member != id, configuration.contains(member) else { return nil }
        let offset = peers.firstIndex { $0.id == member } ?? peers.count
        if offset == peers.count { peers.append(Peer(id: member)) }
        let hasChanged = peers[offset].status != report.status
        peers[offset].status = report.status
        peers[offset].lastReportTime = now
        if peers[offset].incarnation != report.incarnation { peers[offset].history = DigestHistory() }
        peers[offset].isChecked = report.isChecked
        peers[offset].incarnation = report.incarnation
        peers[offset].history.merge(report.digests)
        return hasChanged ? .peerStatus(member, report.status) : nil
    }

    /// Records this member's latest digests and evaluates them.
    package mutating func compare(_ digests: [StateDigest], in configuration: Configuration, at now: UInt64)
        -> StateFinding?
    {
        peers.removeAll { !configuration.contains($0.id) }
        guard status != .diverged else { return nil }
        own.merge(digests)
        let voters = peers.filter {
            configuration.voters.contains($0.id) && $0.status != .diverged
                && now < $0.lastReportTime + Self.silenceMilliseconds
        }
        switch evaluate(voters, in: configuration) {
        case .outvoted(let difference):
            // If part of the majority leaves to heal, the difference from the rest is a dispute at once.
            unsettled = (difference.firstDiffering, now)
            let checked = voters.count { $0.isChecked && difference.peers.contains($0.id) }
            let next: StateStatus = check == .passed && checked >= configuration.quorum ? .diverged : .outvoted
            guard next != status else { return nil }
            status = next
            return next == .diverged ? .diverged(difference) : .outvoted(difference)
        case .open where status == .outvoted && check != .passed: return nil
        case .open(let confirmed, let conflict):
            confirmedIndex = confirmed ?? confirmedIndex
            // Under load there is always a newer difference from a diverged peer; only one that stays unsettled counts.
            if let old = unsettled, conflict == nil || old.index <= confirmed ?? 0 { unsettled = nil }
            if let conflict, unsettled == nil { unsettled = (conflict.index, now + Self.settleMilliseconds) }
            let isOverdue = unsettled.map { now >= $0.due } ?? false
            guard status != (isOverdue ? .disputed : .serving) else { return nil }
            status = isOverdue ? .disputed : .serving
            guard isOverdue, let conflict else { return .resolved }
            return .disputed(conflict.difference)
        }
    }

    /// Whether a majority has another state.
    package var isInMinority: Bool { status == .outvoted || status == .diverged }

    /// Returns true once for each period with an open difference in the cluster. The caller then checks the state
    /// database.
    package mutating func beginCheckIfDue(at now: UInt64) -> Bool {
        let statuses = peers.filter { now < $0.lastReportTime + Self.silenceMilliseconds }.map(\.status) + [status]
        guard statuses.contains(.disputed) || statuses.contains(.outvoted) else {
            check = .unneeded
            return false
        }
        guard check == .unneeded else { return false }
        check = .running
        return true
    }

    package mutating func recordSoundState() { if check == .running { check = .passed } }

    /// Peers skip the entries of a file whose receipt they get, so it is withheld until a majority has confirmed all of
    /// that file.
    package func report(_ digests: [StateDigest], archives: [ArchiveReport] = []) -> StateReport {
        var archives = archives
        for offset in archives.indices { archives[offset].receipts.removeAll { $0.end > confirmedIndex?.value ?? 0 } }
        return StateReport(
            status: status, digests: digests, isChecked: check == .passed, incarnation: incarnation, archives: archives)
    }

    /// A snapshot has replaced the state that the recorded digests describe.
    package mutating func forgetOwnDigests() { own = DigestHistory() }

    private func evaluate(_ voters: [Peer], in configuration: Configuration) -> Evidence {
        guard let newest = own.digests.last?.position else { return .open(confirmed: nil, conflict: nil) }
        var conflict: (index: Index, difference: StateDifference)?
        // Terms never decrease along a log. If a peer has applied a later term at or below this member's index, this
        // member has applied entries that were never committed, and an idle cluster would never reach an index to
        // compare at.
        let overtaking = voters.compactMap { peer in
            peer.history.digests.last.flatMap { last in
                last.position.index <= newest.index && last.position.term > newest.term
                    ? (peer.id, last.position.index) : nil
            }
        }
        if let index = overtaking.map(\.1).min() {
            let difference = StateDifference(peers: overtaking.map(\.0), firstDiffering: index, parts: ["log term"])
            if overtaking.count >= configuration.quorum { return .outvoted(difference) }
            conflict = (newest.index, difference)
        }
        let ownVote = configuration.voters.contains(id) ? 1 : 0
        for mine in own.digests.reversed() {
            let index = mine.position.index
            let votes = voters.compactMap { peer in peer.history.digest(at: index).map { (peer: peer, digest: $0) } }
            if ownVote + votes.count(where: { $0.digest == mine }) >= configuration.quorum {
                return .open(confirmed: index, conflict: conflict.flatMap { $0.index > index ? $0 : nil })
            }
            for vote in votes where vote.digest != mine {
                let sharing = votes.filter { $0.digest == vote.digest }.map(\.peer.id)
                if sharing.count >= configuration.quorum {
                    return .outvoted(difference(from: vote.peer, at: index, sharing))
                }
                if conflict == nil { conflict = (index, difference(from: vote.peer, at: index, sharing)) }
            }
        }
        return .open(confirmed: nil, conflict: conflict)
    }

    /// Traces a difference at `index` back to the last equal digest.
    private func difference(from peer: Peer, at index: Index, _ sharing: [MemberID]) -> StateDifference {
        var difference = StateDifference(peers: sharing.sorted(), firstDiffering: index, parts: [])
        for mine in own.digests.reversed() where mine.position.index <= index {
            guard let theirs = peer.history.digest(at: mine.position.index) else { continue }
            if theirs == mine {
                difference.lastEqual = mine.position.index
                break
            }
            difference.firstDiffering = mine.position.index
            difference.parts = mine.differences(from: theirs)
        }
        return difference
    }
}
