import Codec
import Raft

/// The cluster's alarms, and this member's quota.
package final class Alarms: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let changes: MemberChanges
    private var quota: Quota
    private var capacities: DiskCapacities
    /// Whether one of `quotaAlarms` was raised at the last look.
    private var wasRaised = false
    /// Since when there has been neither such an alarm, nor a reason for one, nor an obstacle to learning of one.
    private var quietSince: MonotonicTime?
    private var hasLoggedExemption = false

    init(_ context: ReplicaContext, _ membership: Membership, _ changes: MemberChanges) {
        self.context = context
        self.membership = membership
        self.changes = changes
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

    package func set(_ alarm: MemberAlarm, isRaised: Bool, completion: @escaping (Unavailable?) -> Void) {
        if active.contains(alarm) == isRaised { return completion(nil) }
        work.perform {
            changes.propose(.alarm(MemberID(alarm.member), alarm.kind, isRaised: isRaised)) { result in
                switch result {
                case .unavailable(let reason): completion(reason)
                // The leader's queue of membership changes was full.
                case .rejected: completion(.overloaded)
                case .done, .unknown, .removed, .idExists, .urlExists: completion(nil)
                }
            }
        }
    }

    /// The NOSPACE alarms that this member's quota governs. All members derive the same quota, and one that is full or
    /// down cannot clear its own alarm.
    private var quotaAlarms: [MemberAlarm] {
        active.filter { $0.kind == .noSpace && (isDerived ? $0.member != 0 : $0.member == context.id.value) }
    }

    private var isDerived: Bool { context.configuration.derivesQuota }

    /// Whether an alarm that any member had proposed for a past shortage would have been applied here by now.
    private var isAlarmOverdue: Bool {
        guard let quietSince else { return false }
        return timers.monotonic - quietSince >= context.requestTimeout && raft.applied.index >= raft.committed
    }

    /// Raises or clears the NOSPACE alarm if necessary.
    func updateQuotaAlarm() {
        let alarm = quotaAlarms.first
        let inUse = stateQueue.storeBytes.inUse
        let isFull = quota.isFull(inUse: inUse)
        let canPropose = disk.writeRejection() == nil && raft.leader != .none
        let hasEnded = exchange(&wasRaised, with: alarm != nil) && alarm == nil
        quietSince = alarm == nil && !isFull && canPropose ? quietSince ?? timers.monotonic : nil
        // The member may never see an alarm end: it was down then, or the shortage was over before one was raised.
        if hasEnded || isAlarmOverdue { files.wasShortOfSpace = false }
        if isDerived, isFull { files.wasShortOfSpace = true }
        // Any other alarm is an operator's, who wants to stop all writes.
        guard !isDerived || files.wasShortOfSpace, canPropose else { return }
        guard let raises = quota.requiredAlarmState(inUse: inUse, isRaised: alarm != nil) else { return }
        if isDerived, raises { logEvent(.storeFillsDisks(quotaBytes: quota.maxBytes)) }
        let member = alarm.map { MemberID($0.member) } ?? context.id
        changes.propose(.alarm(member, .noSpace, isRaised: raises)) { [weak self] _ in
            self?.quota.alarmChangeCompleted()
        }
    }
}
