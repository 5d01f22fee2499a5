/// The part of `--auto-join` in a member that its cluster has removed. See
/// docs/architecture/auto-join.md#an-old-volume-is-attached-again.
struct RemovedMember: Sendable {
    enum Decision: Equatable {
        /// An empty process has taken this member's place, and is gone again.
        case replaceSuccessor
        case stayOut
        case wait
    }

    let listed: InitialMembers
    let cluster: UInt64
    let id: UInt64

    /// Asks the listed members until it is clear whether this member may join again.
    func mayReturn(using client: PeerClient) async throws -> Bool {
        var log = WaitLog("this member was replaced, and waits")
        var decision = Decision.stayOut
        while true {
            decision = decide(await listed.askOthers(using: client), ifSilent: decision)
            guard decision == .wait else { return decision == .replaceSuccessor }
            log.report("the cluster has no quorum, or its leader cannot be asked; start the other members")
            try await Task.sleep(for: WaitLog.pause)
        }
    }

    /// - Parameter previous: The decision so far. A member that has shown a successor may only be restarting.
    func decide(_ answers: [InitialMembers.Answer], ifSilent previous: Decision = .stayOut) -> Decision {
        let fellows = answers.compactMap(\.status).filter { $0.cluster == cluster }
        if fellows.isEmpty, answers.contains(where: { $0.status == nil }) { return previous }
        // A member that has not applied the removal yet still lists this one.
        let listsSuccessor = { (status: JoinStatus) in
            (status.unreachable ?? []).contains {
                $0.id != id && InitialMembers.overlap($0.peerURLs, listed.own.peerURLs)
            }
        }
        if let leader = fellows.first(where: \.isLeader) {
            return listsSuccessor(leader) ? .replaceSuccessor : .stayOut
        }
        // A follower may not know yet that the operator has removed the successor too.
        return fellows.contains(where: listsSuccessor) ? .wait : .stayOut
    }
}
