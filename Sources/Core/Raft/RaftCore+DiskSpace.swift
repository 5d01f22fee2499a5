/// The kinds of write that the local disk still accepts.
package enum DiskSpace: Hashable, Sendable {
    case free
    /// Entries and votes can be written, but too slowly, or applied state cannot be persisted. Another member should
    /// lead.
    case logOnly
    /// No new writes can be made durable.
    case full
}

/// Behavior with a full disk. The member still receives messages and follows the leader, but acknowledges
/// nothing new. It does not grant or request votes and accepts no entries. As the leader it rejects proposals and tries
/// to transfer leadership.
///
/// None of this is needed for safety, since only durable state is ever acknowledged. It keeps other members from
/// waiting for this one, and keeps this one from accumulating writes in memory.
extension RaftCore {
    mutating func updateDiskSpace(_ new: DiskSpace, into output: inout CoreOutput) {
        guard new != space else { return }
        space = new
        // A sole voter may be unable to write the term in which it would commit its log. No other member can be elected
        // without it, so its durable entries can never be replaced.
        if new == .full, isSingleVoter, configurations.count == 1 { advanceCommit(to: durable) }
        switch role {
        case .leader:
            if new == .free { cancelDiskSpaceTransfer(into: &output) } else { transferForDiskSpace(into: &output) }
        case .preCandidate: if new != .free { becomeFollower(in: term, of: .none, into: &output) }
        // The write that failed may be the candidate's own vote. It can still win once that write completes.
        case .candidate, .follower: break
        }
    }

    /// Whether a vote requested now could be granted.
    var canVote: Bool { space != .full && durableTermAndVote == termAndVote }

    /// Tries the voters in turn as transfer targets while the leader is out of space. A target that is also out of
    /// space does not respond.
    mutating func transferForDiskSpace(into output: inout CoreOutput) {
        guard role == .leader, space != .free, transfer == nil, canBeReplaced,
            let slot = pickTransferTarget(avoiding: lastDiskSpaceTarget)
        else {
            return
        }
        let isFirst = lastDiskSpaceTarget == .none
        lastDiskSpaceTarget = peers[slot].id
        startTransfer(to: slot, isForDiskSpace: true, isLogged: isFirst, into: &output)
    }

    private mutating func cancelDiskSpaceTransfer(into output: inout CoreOutput) {
        lastDiskSpaceTarget = .none
        if transfer?.isForDiskSpace == true { abortTransfer(into: &output) }
    }

    /// Whether enough voters are active to elect a new leader. This member counts only if it can still persist a vote.
    private var canBeReplaced: Bool {
        var voters = space == .logOnly && configuration.voters.contains(id) ? 1 : 0
        for peer in peers where peer.isVoter && now < peer.lastActive + settings.electionMilliseconds { voters += 1 }
        return voters >= configuration.quorum
    }
}
