import Members
import Raft
import ReplicaCore
import V2Store

/// The progress of a healthy majority.
struct MajorityProgress {
    /// The healthy voters at the last check, if they were a majority, and the time since which nothing has changed.
    var majority: [MemberID] = []
    var since: UInt64 = 0
    /// The highest applied index at that time.
    var applied: Index = 0
    var isProbed = false
}

/// A failover measurement: the leader has failed silently, and probe writes were sent to its healthy followers.
struct Outage {
    var since: UInt64
    var requests: Set<UInt64>
}

/// Liveness checks. A cluster that does nothing is safe, so a connected majority with disk space must also make
/// progress.
extension World {
    /// Called once a second.
    func checkProgress() {
        guard let majority = healthyMajority else {
            progress.majority = []
            return
        }
        guard majority == progress.majority, checks.applied == progress.applied else {
            progress = MajorityProgress(majority: majority, since: now, applied: checks.applied)
            return
        }
        // Half of the bound is enough for any election. After that, send probe writes, because the clients may be idle.
        let bound: UInt64 = settings.bytesPerSecond == nil ? 30_000_000 : 60_000_000
        if now - progress.since > bound / 2 {
            progress.isProbed = true
            for id in majority { _ = probe(id) }
        }
        if now - progress.since > bound {
            checks.report(
                "progress", "the healthy majority \(majority) has made no progress for \(bound / 1_000_000) s: \(state)"
            )
        }
        if progress.isProbed { count("seconds in which a majority was probed") }
    }

    /// The healthy voters, if they are a majority and can all reach each other.
    private var healthyMajority: [MemberID]? {
        guard settings.guaranteesProgress, !isCalm, faults.isOperatorIdle, faults.oldDisk == nil,
            !hosts.contains(where: { $0.reference != nil }), !faults.interruptsSnapshots,
            network.extraLossPercent == 0
        else { return nil }
        let voters = MembershipRules.configuration(of: newestMembership.members).voters
        let healthy = voters.filter { isHealthy($0) }
        guard healthy.count > voters.count / 2 else { return nil }
        for one in healthy {
            for other in healthy where one != other && network.isBlocked(from: one, to: other) { return nil }
        }
        return healthy
    }

    private func isHealthy(_ id: MemberID) -> Bool {
        guard isKnown(id) else { return false }
        let host = hosts[hostIndex(of: id)]
        guard let member = host.member else { return false }
        return member.pausedUntil <= now && !host.isFull && !host.isSlow && host.hungFiles.isEmpty && !host.isUnreliable
    }

    /// Proposes a write that no client waits for.
    private func probe(_ id: MemberID) -> UInt64? {
        guard let member = hosts[hostIndex(of: id)].member else { return nil }
        var request: UInt64?
        step(member.process) { member in
            let token = member.replica.writes.propose(Command(.set, World.path(of: "probe")), client: []) { _ in }
            if case .proposal(let number) = token { request = number }
        }
        return request
    }

    // MARK: Silent failures

    /// Simulates a power or network failure, which closes no connections and notifies no peer.
    func dieSilently(_ victim: SimulatedMember) {
        let others = hosts.map(\.id).filter { $0 != victim.id }
        let wasLeader = leader?.id == victim.id
        if faults.random.happens(50) {
            disk.crash(hosts[hostIndex(of: victim.id)].volume, seed: faults.random.next())
            terminate(victim.id, peersNotice: false)
            restart(victim.id, after: faults.random.within(2_000_000...20_000_000))
        } else {
            network.split([victim.id], from: others)
            schedule(after: faults.random.within(2_000_000...20_000_000), .heal(.silentDeath, victim.id))
        }
        outage = nil
        let voters = MembershipRules.configuration(of: newestMembership.members).voters
        let survivors = voters.filter { $0 != victim.id }
        guard wasLeader, survivors.count > voters.count / 2, survivors.allSatisfy({ isHealthy($0) }),
            let majority = healthyMajority,
            majority.filter({ $0 != victim.id }) == survivors
        else { return }
        outage = Outage(since: now, requests: Set(survivors.compactMap { probe($0) }))
    }

    func recordFailover(_ request: UInt64) {
        guard let outage, outage.requests.contains(request) else { return }
        failoverTimes.append(now - outage.since)
        self.outage = nil
    }
}
