import Members
import Raft
import ReplicaCore

/// The simulated operator, which adds, removes and replaces members one at a time through the leader.
extension World {
    /// The members after the latest change applied on any member. A leader may be deposed or lag in applying, and an
    /// operator who trusted it could discard one host too many.
    private var members: [Member] { newestMembership.members }

    func isMember(_ id: MemberID) -> Bool { members.contains { $0.id == id && !$0.isRemoved } }

    /// Whether a majority of voters stays intact without this member, given the other operations in progress.
    func mayLose(_ id: MemberID) -> Bool {
        let voters = MembershipRules.configuration(of: members).voters
        let unreliable = hosts.count { voters.contains($0.id) && ($0.isGone || $0.isUnreliable) && $0.id != id }
        return faults.isOperatorIdle && hosts[hostIndex(of: id)].reference == nil && voters.contains(id)
            && voters.count >= 3
            && unreliable + 1 <= (voters.count - 1) / 2
    }

    func changeMembership() -> MemberID? {
        guard faults.isOperatorIdle, leader != nil else { return nil }
        let voters = MembershipRules.configuration(of: members).voters
        guard hosts.count < 15 else { return nil }
        if voters.count > 2, faults.random.happens(50), !hosts.contains(where: \.isUnreliable) {
            let id = faults.random.pick(voters)
            faults.toRemove.append(id)
            return id
        }
        // A new member counts before it runs: if one more member were lost, the cluster might never regain a majority.
        let unreliable = hosts.count { voters.contains($0.id) && $0.isUnreliable }
        guard voters.count < 7, unreliable == 0 || unreliable + 1 <= voters.count / 2 else { return nil }
        let id = addHost()
        faults.toAdd.append(id)
        return id
    }

    func administer() {
        schedule(after: 1_000_000, .administer)
        checkProgress()
        finalizeIfDue()
        let known = members
        // An added member already counts. If another member is lost meanwhile, there may be no majority until the new
        // one runs.
        if let id = faults.toAdd.first(where: { isMember($0) && isNew($0) }) {
            hosts[hostIndex(of: id)].isStarting = true
            return join(id)
        }
        if let id = faults.toReplace.first ?? faults.toRemove.first {
            guard isMember(id) else { return handleRemoved(id) }
            return request("remove \(id)") { $0.change(.remove(id.value)) { _ in } }
        }
        guard let id = faults.toAdd.first else { return promote(known) }
        guard let member = known.first(where: { $0.id == id }) else {
            let urls = World.member(id).peerURLs
            if settings.keepsLearner || faults.random.happens(50) {
                return request("add the learner \(id)") { $0.addLearner(peerURLs: urls) { _ in } }
            }
            return request("add \(id)") { $0.change(.add(peerURLs: urls, isStarting: false)) { _ in } }
        }
        if !member.isLearner { faults.toAdd.removeFirst() } else { promote(known) }
    }

    /// It is asked for again and again, because it is rejected while a member is down, and does nothing once it is done.
    private func finalizeIfDue() {
        guard settings.formatChange == .byOperator, faults.random.below(settings.safetyPhase) < 4_000_000 else {
            return
        }
        guard let leader, leader.pausedUntil <= now else { return }
        traceEvent("operator: finalize")
        step(leader.process) {
            $0.replica.memberChanges.finalizeUpgrade(to: FormatVersion.latest, authVersion: $0.replica.accounts.version)
            { _ in }
        }
    }

    private func isNew(_ id: MemberID) -> Bool {
        let host = hosts[hostIndex(of: id)]
        return host.incarnation == 0 && host.member == nil && !host.isStarting
    }

    private func handleRemoved(_ id: MemberID) {
        let host = hosts[hostIndex(of: id)]
        if let position = faults.toReplace.firstIndex(of: id) {
            faults.toReplace.remove(at: position)
            faults.toAdd.append(addHost())
        }
        faults.toRemove.removeAll { $0 == id }
        if let position = faults.toReturn.firstIndex(of: id) {
            faults.toReturn.remove(at: position)
            hosts[self.hostIndex(of: id)].isGone = false
            restart(id, after: faults.random.within(1_000...20_000_000))
        } else if host.member != nil {
            // The operator stops it if it has not learned of its removal by then.
            schedule(after: faults.random.within(1_000_000...30_000_000), .heal(.membership, id))
        }
        traceEvent("\(id) is no longer a member")
    }

    private func promote(_ members: [Member]) {
        if settings.keepsLearner, !isCalm { return }
        guard let learner = members.first(where: { $0.isLearner && !$0.isRemoved }), let leader,
            let member = hosts[hostIndex(of: learner.id)].member,
            member.stateMachine.applied.index.value + 50 > leader.machine.core.durablyCommitted.value
        else { return }
        request("promote \(learner.id)") { $0.promote(member: learner.id.value) { _ in } }
    }

    private func request(_ change: String, _ body: (MemberChanges) -> Void) {
        guard let leader, leader.pausedUntil <= now else { return }
        traceEvent("operator: \(change)")
        count("membership proposals")
        step(leader.process) { body($0.replica.memberChanges) }
    }

    /// Called when a member has applied a membership change.
    func handleMembershipChange(at index: Index, on member: SimulatedMember) {
        if index > newestMembership.index { newestMembership = (index, member.stateMachine.members) }
    }

    /// Stops a removed member. Its host is not used again.
    func retire(_ id: MemberID) {
        terminate(id)
        hosts[hostIndex(of: id)].isGone = true
        count("members retired")
    }
}
