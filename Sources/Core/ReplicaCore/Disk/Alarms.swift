import Raft

/// The cluster's alarms, and this member's quota.
package final class Alarms: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let changes: MemberChanges
    private var quota: Quota
    private var capacities = DiskCapacities()
    /// Whether this member's NOSPACE alarm was raised at the last look.
    private var wasRaised = false

    init(_ context: ReplicaContext, _ membership: Membership, _ changes: MemberChanges) {
        self.context = context
        self.membership = membership
        self.changes = changes
        quota = Quota(maxBytes: context.configuration.quotaBytes, isStrict: context.configuration.hasStrictAlarms)
    }

    package var active: [MemberAlarm] { membership.state.alarms }

    /// The size in use above which the store may not grow; 0 if there is no limit.
    package var quotaBytes: UInt64 { quota.maxBytes }

    func recordCapacity(_ bytes: UInt64, of member: MemberID) { capacities.record(bytes, of: member) }

    func updateQuota() {
        guard context.configuration.derivesQuota else { return }
        capacities.record(files.capacityBytes ?? 0, of: context.id)
        quota.maxBytes = capacities.quota(in: raft.configuration)
    }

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

    /// Raises or clears this member's NOSPACE alarm if necessary.
    func updateQuotaAlarm() {
        guard disk.writeRejection() == nil, raft.leader != .none else { return }
        let isRaised = active.contains(MemberAlarm(member: context.id.value, kind: .noSpace))
        if exchange(&wasRaised, with: isRaised), !isRaised { files.hasRaisedAlarm = false }
        let isDerived = context.configuration.derivesQuota
        // An operator may raise the alarm to stop all writes.
        if isDerived, isRaised, !files.hasRaisedAlarm { return }
        guard let raises = quota.requiredAlarmState(inUse: stateQueue.storeBytes.inUse, isRaised: isRaised) else { return }
        if isDerived, raises {
            files.hasRaisedAlarm = true
            logEvent(.storeFillsDisks(quotaBytes: quota.maxBytes))
        }
        changes.propose(.alarm(context.id, .noSpace, isRaised: raises)) { [weak self] _ in self?.quota.alarmChangeCompleted() }
    }
}
