/// The requests that a member still serves after its state has diverged from the others': those that an operator needs for
/// diagnosis.
package enum QuarantinePolicy {
    private static let methods = [
        "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Maintenance/Alarm", "/etcdserverpb.Cluster/MemberList",
    ]

    /// - Parameter method: The gRPC path.
    package static func allows(_ method: String) -> Bool { methods.contains(method) }
}
