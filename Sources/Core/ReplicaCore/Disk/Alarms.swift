import Raft

/// The cluster's alarms, and this member's quota.
package final class Alarms: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let changes: MemberChanges
    private var quota: Quota

    init(_ context: ReplicaContext, _ membership: Membership, _ changes: MemberChanges) {
        self.context = context
        self.membership = membership
        self.changes = changes
        quota = Quota(maxBytes: context.configuration.quotaBytes, isStrict: context.configuration.hasStrictAlarms)
    }

    package var active: [MemberAlarm] { membership.state.alarms }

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
        guard !disk.isStopping, raft.leader != .none else { return }
        let (inUse, wasRaised) = (
            stateQueue.storeBytes.inUse, active.contains(MemberAlarm(member: context.id.value, kind: .noSpace))
        )
        guard let isRaised = quota.requiredAlarmState(inUse: inUse, isRaised: wasRaised) else { return }
        changes.propose(.alarm(context.id, .noSpace, isRaised: isRaised)) { [weak self] _ in self?.quota.alarmChangeCompleted() }
    }
}
