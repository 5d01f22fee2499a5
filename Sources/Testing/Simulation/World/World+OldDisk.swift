import Raft

/// A disk rollback under the same identity, such as an old virtual machine image or an old copy of the data directory.
///
/// The member has undetectably forgotten votes that it granted and entries that it acknowledged. The leader probes its
/// log again and counts only what matches, but its vote counts like any other. With three members, {old, other} could
/// elect a leader that lacks what {old, leader} had committed. Safety is therefore guaranteed only for an operator who
/// stops the member, checks the others and then restores the old disk, provided that:
/// - a majority without this member has everything that its log had, so that any leader elected with its vote has that
///   too;
/// - all other members have reached its last term and none is a candidate in it, so that no election in which it voted
///   is still open;
/// - no message from its earlier incarnation is still in flight, and the membership is the same as on the old disk.
struct OldDisk {
    let member: MemberID
    let image: SimulatedDisk.Image
    let configuration: Configuration
    /// The index of the latest membership change when the image was taken.
    let membership: Index
    /// The log tail and the term on disk when the process was stopped; nil while it runs.
    var lost: (tail: LogPosition, term: Term)?
    /// Whether the conditions held at the previous check. No member has requested votes in the lost terms since then.
    var wasRollbackSafe = false
    var attempts = 0

    static let maxAttempts = 50
    /// Longer than any message is in flight.
    static let pause: UInt64 = 10_000_000
}

extension World {
    /// Takes the image, which is restored later if that is safe.
    func saveImage(of victim: SimulatedMember) {
        let id = victim.id
        guard faults.oldDisk == nil, mayLose(id), victim.log.tail.position.index >= newestMembership.index else {
            return
        }
        faults.oldDisk = OldDisk(
            member: id, image: disk.save(hosts[hostIndex(of: id)].volume),
            configuration: victim.machine.core.configuration,
            membership: newestMembership.index)
        schedule(after: faults.random.within(1_000_000...60_000_000), .heal(.oldDisk, id))
    }

    /// Runs the next step of the rollback.
    func advanceRollback() {
        guard var old = faults.oldDisk else { return }
        faults.oldDisk = nil
        let host = hosts[hostIndex(of: old.member)]
        guard let lost = old.lost else {
            guard !isCalm, mayLose(old.member), newestMembership.index == old.membership, let member = host.member
            else { return }
            old.lost = (member.log.tail.position, member.log.hardState.term)
            terminate(old.member)
            host.isGone = true
            faults.oldDisk = old
            return schedule(after: OldDisk.pause, .heal(.oldDisk, old.member))
        }
        old.attempts += 1
        guard old.attempts <= OldDisk.maxAttempts, newestMembership.index == old.membership else {
            return restartAfterRollback(old.member)
        }
        let isSafe = isRollbackSafe(old, lost.tail, lost.term)
        guard isSafe, old.wasRollbackSafe else {
            old.wasRollbackSafe = isSafe
            faults.oldDisk = old
            return schedule(after: isSafe ? OldDisk.pause : 1_000_000, .heal(.oldDisk, old.member))
        }
        disk.restore(host.volume, old.image)
        host.history.hasLostSegments = true
        checks.forgetVotes(old.member)
        faults.count(.oldDisk)
        traceEvent("fault: oldDisk \(old.member), which had \(lost.tail.index) in term \(lost.term)")
        restartAfterRollback(old.member)
    }

    private func restartAfterRollback(_ id: MemberID) {
        guard newestMembership.members.contains(where: { $0.id == id && !$0.isRemoved }) else { return }
        hosts[hostIndex(of: id)].isGone = false
        restart(id, after: 1_000)
    }

    private func isRollbackSafe(_ old: OldDisk, _ tail: LogPosition, _ term: Term) -> Bool {
        var holders = 0
        for host in hosts where !host.isGone && old.configuration.contains(host.id) {
            guard let member = host.member, member.pausedUntil <= now, member.log.hardState.term >= term else {
                return false
            }
            let core = member.machine.core
            if core.configuration != old.configuration || (core.term == term && core.role == .candidate) {
                return false
            }
            if old.configuration.voters.contains(member.id), member.workerHost.logObserver.holds(tail) { holders += 1 }
        }
        return holders >= old.configuration.quorum
    }
}
