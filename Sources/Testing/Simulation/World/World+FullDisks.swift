import Raft

/// Full disks, either the leader's or all at once. A full disk may disable its member, but the cluster must stay
/// available while a majority has space, and must not hold endless elections when no member has.
extension World {
    func fillDisk(_ id: MemberID, for microseconds: UInt64, _ kind: FaultKind) {
        let slot = hostIndex(of: id)
        hosts[slot].isFull = true
        hosts[slot].history.wasFull = true
        disk.setFull(hosts[slot].volume, true)
        schedule(after: microseconds, .heal(kind, id))
    }

    func freeDisk(_ id: MemberID) {
        endElectionStormCheck()
        let slot = hostIndex(of: id)
        hosts[slot].isFull = false
        disk.setFull(hosts[slot].volume, false)
    }

    /// Fills only the leader's disk, for long enough that another member takes over and serves clients.
    func fillLeader(_ leader: SimulatedMember) {
        let isOnlyFullDisk = !hosts.contains { $0.isFull }
        fillDisk(leader.id, for: faults.random.within(20_000_000...40_000_000), .fullLeader)
        guard isOnlyFullDisk, isOtherwiseHealthy else { return }
        schedule(after: 10_000_000, .checkFullLeader(leader.id, faults: faults.total + 1, moment: .begin))
    }

    /// Fills all disks. They recover one by one.
    func fillAll() {
        for host in hosts where !host.isGone {
            fillDisk(host.id, for: faults.random.within(1_000_000...40_000_000), .allFull)
        }
        beginElectionStormCheck()
    }

    // MARK: Availability with one full disk

    /// Whether full disks are the only fault, and the settings are fast enough that elections and writes complete
    /// quickly.
    private var isOtherwiseHealthy: Bool {
        settings.isBenign && settings.members > 2 && network.extraLossPercent == 0 && !network.isAnythingBlocked
            && hosts.allSatisfy {
                $0.isGone || ($0.member.map { $0.pausedUntil <= now } ?? false) && !$0.isSlow && $0.hungFiles.isEmpty
            }
    }

    func checkFullLeader(_ id: MemberID, faultsBefore: Int, _ moment: FullLeaderMoment) {
        guard faults.total == faultsBefore, isOtherwiseHealthy, hosts[hostIndex(of: id)].isFull else { return }
        switch moment {
        case .begin:
            let next = FullLeaderMoment.end(
                served: workload.succeeded, hadDetected: hosts[hostIndex(of: id)].member?.hasDetectedFullDisk ?? true)
            schedule(after: 9_000_000, .checkFullLeader(id, faults: faultsBefore, moment: next))
        case .end(let served, let hadDetected):
            count("full leaders checked")
            // In a quiet period clients send few requests, and some keep sleeping after it ends.
            let areClientsAwake = quietUntil == 0 || now > quietUntil + World.quietPauses.upperBound + 9_000_000
            if workload.succeeded == served, areClientsAwake {
                checks.report("progress", "no client was served while only one disk was full: \(state)")
            }
            guard hadDetected else { return }
            count("full leaders that had detected it")
            if leader == nil || leader?.id == id {
                checks.report("full leader", "\(id) is still the leader, or there is no leader: \(state)")
            }
        }
    }

    // MARK: Election storms

    private var highestTerm: UInt64 { max(highestTerminatedTerm, runningMembers.map(\.term.value).max() ?? 0) }

    func beginElectionStormCheck() {
        // The number of elections is unbounded anyway if they cannot complete in time or members can disrupt each
        // other.
        guard settings.guaranteesProgress, fullDisks == nil, !hosts.contains(where: { !$0.isGone && !$0.isFull }) else {
            return
        }
        fullDisks = (highestTerm, hosts.count, counts["starts"] ?? 0)
    }

    /// Checks that the term grew only a little while all disks were full. Each incarnation of a member can start one
    /// election whose vote it cannot persist, and can transfer the leadership once before all members know that there
    /// is no space. Space already allocated in the log's WAL can be overwritten for a while.
    func endElectionStormCheck() {
        guard let before = fullDisks else { return }
        fullDisks = nil
        let incarnations = before.members + (counts["starts"] ?? 0) - before.starts
        count("periods with all disks full")
        let termIncrease = highestTerm - min(before.term, highestTerm)
        if termIncrease > UInt64(4 * incarnations) {
            checks.report("election storm", "the term has grown by \(termIncrease) while all disks were full: \(state)")
        }
    }
}

/// The start or the end of the interval in which a cluster with a full leader must serve clients.
package enum FullLeaderMoment: Sendable {
    case begin
    case end(served: Int, hadDetected: Bool)
}

extension SimulationSettings {
    /// Whether no messages are lost and everything is fast relative to the election timeout.
    var isBenign: Bool {
        lossPercent == 0 && duplicationPercent == 0 && stragglerPercent == 0 && keepsOrder
            && networkDelay.upperBound <= 2_000
            && fsync.upperBound <= 5_000 && applyDelay.upperBound <= 2_000 && core.heartbeatMilliseconds >= 100
            && core.preVote
            && core.checkQuorum && core.maxEntriesPerMessage >= 16
    }
}
