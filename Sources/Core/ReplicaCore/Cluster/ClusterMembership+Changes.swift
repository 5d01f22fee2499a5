import Members
import Raft

/// The strict reconfiguration check, as in etcd: rejects membership changes that would put the quorum at risk.
extension ClusterMembership {
    /// - Parameters:
    ///   - raftConfiguration: The configuration that Raft currently uses.
    ///   - connections: The nanoseconds for which each peer has been continuously connected.
    /// - Returns: An error message, or nil if the change is allowed.
    func rejectionReason(of change: MemberChange, raftConfiguration: Configuration, connections: [MemberID: Int64])
        -> String?
    {
        let voters =
            all.filter { !$0.isRemoved && !$0.isLearner } + pendingMembers(raftConfiguration: raftConfiguration)
        let isConnected = { (member: MemberID, seconds: Int64) in
            member == localID || (connections[member].map { $0 >= seconds * 1_000_000_000 } ?? false)
        }
        return switch change {
        case .add(_, let isStarting): rejectionOfAdding(to: voters, isStarting: isStarting, isConnected)
        case .remove(let id): rejectionOfRemoving(MemberID(id), from: voters, isConnected)
        case .update: nil
        }
    }

    /// A member that is about to start weakens the cluster only briefly, so the minimum connection time of the others
    /// is waived for it.
    private func rejectionOfAdding(to voters: [Member], isStarting: Bool, _ isConnected: (MemberID, Int64) -> Bool)
        -> String?
    {
        let started = voters.count { !$0.name.isEmpty }
        if !(voters.count == 1 && started == 1), started < (voters.count + 1) / 2 + 1 {
            return
                "etcdserver: re-configuration failed due to not enough started members; start or remove the unstarted members"
        }
        guard voters.allSatisfy({ isConnected($0.id, isStarting ? 0 : 5) }) else {
            return
                "etcdserver: unhealthy cluster; all members must be connected for 5 s; to replace a dead one, remove it first"
        }
        return nil
    }

    private func rejectionOfRemoving(_ id: MemberID, from voters: [Member], _ isConnected: (MemberID, Int64) -> Bool)
        -> String?
    {
        guard voters.contains(where: { $0.id == id }) else { return nil }
        let remaining = voters.count - 1
        if remaining == 0 {
            return
                "etcdserver: re-configuration failed due to not enough started members; the last one cannot be removed"
        }
        if voters.count(where: { $0.id != id && !$0.name.isEmpty }) < remaining / 2 + 1 {
            return
                "etcdserver: re-configuration failed due to not enough started members; start the unstarted members first"
        }
        let connected = voters.count { isConnected($0.id, 0) }
        if isConnected(id, 0), connected - 1 < 1 + remaining / 2 {
            return
                "etcdserver: unhealthy cluster; too few members would be connected without this one; remove a dead one first"
        }
        return nil
    }
}

extension MemberChangeResult {
    init(_ error: MembershipError) {
        switch error {
        case .idWasRemoved: self = .removed
        case .idExists: self = .idExists
        case .peerURLExists: self = .urlExists
        case .unknownID: self = .unknown
        case .tooManyLearners: self = .rejected("membership: too many learner members in cluster")
        case .lastVoter:
            self = .rejected(
                "etcdserver: re-configuration failed due to not enough started members; the last one cannot be removed")
        case .notNow: self = .rejected("etcdserver: another membership change is in progress; try again")
        }
    }
}
