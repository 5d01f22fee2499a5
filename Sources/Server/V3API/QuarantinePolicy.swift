/// The requests that a member still serves after its state has diverged from the others', or while it is out of
/// service: those that an operator needs for diagnosis.
package enum QuarantinePolicy {
    package static let methods = [
        "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Maintenance/Alarm", "/etcdserverpb.Cluster/MemberList",
    ]

    /// The same methods in the JSON gateway.
    package static let paths = ["maintenance/status", "maintenance/alarm", "cluster/member/list"]

    /// - Parameter method: The gRPC path.
    package static func allows(_ method: String) -> Bool { methods.contains(method) }
}
