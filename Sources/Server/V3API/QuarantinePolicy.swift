import ReplicaCore

/// The requests that a member still serves after its state has diverged from the others': those that an operator needs for
/// diagnosis.
package enum QuarantinePolicy {
    private static let methods = [
        "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Maintenance/Alarm", "/etcdserverpb.Cluster/MemberList",
    ]

    /// - Parameter method: The gRPC path.
    package static func allows(_ method: String) -> Bool { methods.contains(method) }
}

extension ServiceContext {
    /// The alarms in the log, and CORRUPT for each quarantined member. Only the former restrict writes.
    package var reportedAlarms: [MemberAlarm] {
        let logged = cluster.alarms
        return logged + replica.quarantinedMembers.map { MemberAlarm(member: $0, kind: .corrupt) }.filter { !logged.contains($0) }
    }
}
