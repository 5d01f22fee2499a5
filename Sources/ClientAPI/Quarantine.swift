import ReplicaHost

/// The requests that a member still answers while its state differs from the others': those that an operator needs to see that.
enum Quarantine {
    private static let methods = [
        "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Maintenance/Alarm", "/etcdserverpb.Cluster/MemberList",
    ]

    /// - Parameter method: the gRPC path.
    static func allows(_ method: String) -> Bool { methods.contains(method) }

    static func allows(_ route: Route) -> Bool {
        switch route {
        case .version, .health, .checks, .metrics, .debugVariables, .localLog, .statsSelf, .statsLeader, .leader, .machines: true
        // Refused further on, in the format of their API.
        case .keys, .v3, .members: true
        default: false
        }
    }
}

extension V3Core {
    /// The alarms in the log, and CORRUPT for each quarantined member. Only the former restrict writes.
    var shownAlarms: [MemberAlarm] {
        let logged = cluster.alarms
        return logged + replica.quarantinedMembers.map { MemberAlarm(member: $0, kind: .corrupt) }.filter { !logged.contains($0) }
    }
}
