import Codec
import Members
import Raft

/// The cluster's alarms, and this member's quota.
package final class Alarms: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let changes: MemberChanges
    private let reads: Reads
    private var quota: Quota
    private var capacities: DiskCapacities
    /// The peers that have recently reported that they serve clients. Each of them looks after its own alarm.
    var servingPeers: [MemberID] = []
    private var hasLoggedExemption = false

    init(_ context: ReplicaContext, _ membership: Membership, _ changes: MemberChanges, _ reads: Reads) {
        self.context = context
        self.membership = membership
        self.changes = changes
        self.reads = reads
        capacities = DiskCapacities(at: context.host.timers.monotonic)
        quota = Quota(maxBytes: context.configuration.quotaBytes, isStrict: context.configuration.hasStrictAlarms)
    }

    package var active: [MemberAlarm] { membership.state.alarms }

    /// The size in use above which the store may not grow; 0 if there is no limit.
    package var quotaBytes: UInt64 { quota.maxBytes }

    func recordCapacity(_ bytes: UInt64, of member: MemberID) {
        capacities.record(bytes, of: member, at: timers.monotonic)
    }

    /// This member's `HealthReport.capacityBytes`. See docs/architecture/quota.md.
    var reportedCapacity: UInt64 {
        guard let capacity = files.capacityBytes else { return 0 }
        guard isDerived, !files.isExemptFromCap, let cap = files.capBytes else {
            return DiskCapacities.report(bytes: capacity, hasCap: false)
        }
        // A new member learns from its snapshot whether the store is exempt.
        return DiskCapacities.report(bytes: raft.applied.index == 0 ? capacity : min(capacity, cap), hasCap: true)
    }

    func updateQuota() {
        guard isDerived else { return }
        if capacities.isQuorumWithoutCap(in: raft.configuration) { files.exemptIfNearCap() }
        if files.isExemptFromCap, let cap = files.capBytes, !exchange(&hasLoggedExemption, with: true) {
            logEvent(.storeExemptFromCap(capBytes: cap))
        }
        recordCapacity(reportedCapacity, of: context.id)
        // The restart of a member does not change the quota.
        let time = timers.monotonic - context.requestTimeout
        quota.maxBytes = capacities.quota(in: raft.configuration, heardSince: time) ?? quota.maxBytes
    }

    /// Tells the machine how far the applied state may grow, which it enforces while it leads.
    func updateRoom() { raft.setQuotaRoom(bytes: quota.roomBytes(inUse: stateQueue.storeBytes.inUse)) }

    /// Records a write that the machine has rejected. The next tick raises the alarm.
    func recordRejection(bytes: Int) { quota.recordRejection(bytes: bytes) }

    /// Returns false, and raises the NOSPACE alarm, if the store would exceed the quota.
    ///
    /// - Parameter inUse: The size that a connection loop has based its decision on; nil for the present one.
    package func mayGrow(by bytes: Int, inUse: UInt64? = nil) -> Bool {
        guard quota.maxBytes > 0 else { return true }
        if quota.mayGrow(by: bytes, inUse: inUse ?? stateQueue.storeBytes.inUse) { return true }
        work.perform { updateQuotaAlarm() }
        return false
    }

    /// Raises or disarms an alarm for an operator.
    package func set(_ alarm: MemberAlarm, isRaised: Bool, completion: @escaping (Unavailable?) -> Void) {
        guard alarm.kind == .noSpace, alarm.member != 0, membership.state.format < FormatVersion.second else {
            return work.perform { propose(alarm, isRaised: isRaised, completion) }
        }
        // The upgrade may have been finalized through another member. In the old form, the alarm would clear itself.
        reads.waitForReadIndex { [self] failure in
            if let failure { return completion(failure) }
            work.perform { propose(alarm, isRaised: isRaised, completion) }
        }
    }

    private func propose(_ alarm: MemberAlarm, isRaised: Bool, _ completion: @escaping (Unavailable?) -> Void) {
        let id: MemberID = MemberID(alarm.member)
        let isMarked: Bool = alarm.kind == .noSpace && id != .none && membership.state.format >= FormatVersion.second
        // An operator who raises an alarm that the quota has raised already takes it over.
        let takesOver: Bool =
            isMarked && isRaised && !membership.state.all.contains { $0.id == id && $0.hasOperatorAlarm }
        guard takesOver || active.contains(alarm) != isRaised else { return work.add(.other { completion(nil) }) }
        changes.propose(isMarked ? .operatorAlarm(id, isRaised: isRaised) : .alarm(id, alarm.kind, isRaised: isRaised))
        {
            result in
            switch result {
            case .unavailable(let reason): completion(reason)
            // The leader's queue of membership changes was full.
            case .rejected: completion(.overloaded)
            case .done, .unknown, .removed, .idExists, .urlExists: completion(nil)
            }
        }
    }

    private var isDerived: Bool { context.configuration.derivesQuota }

    /// Raises or clears the quota's NOSPACE alarm if necessary.
    ///
    /// The sizes of the members' stores differ, so only one member decides about each alarm: the one that it names, or
    /// the leader while that one is down or sick.
    func updateQuotaAlarm() {
        // A derived quota is 0 until it is known.
        guard disk.writeRejection() == nil, raft.leader != .none, !isDerived || quota.maxBytes > 0 else { return }
        let raised: [Member] = membership.state.all.filter { !$0.isRemoved && $0.alarms.contains(.noSpace) }
        let toClear: Member? = raised.first {
            !$0.hasOperatorAlarm && ($0.id == context.id || raft.isLeading && !servingPeers.contains($0.id))
        }
        // All members derive the same quota, so one alarm is enough.
        let isRaised: Bool = raised.contains { $0.id == context.id || isDerived && !$0.hasOperatorAlarm }
        let inUse = stateQueue.storeBytes.inUse
        guard let raises = quota.requiredAlarmState(inUse: inUse, isRaised: isRaised, mayClear: toClear != nil) else {
            return
        }
        if isDerived, raises { logEvent(.storeFillsDisks(quotaBytes: quota.maxBytes)) }
        let member: MemberID = raises ? context.id : toClear?.id ?? context.id
        changes.propose(.alarm(member, .noSpace, isRaised: raises)) { [weak self] _ in
            self?.quota.alarmChangeCompleted()
        }
    }
}
