import ReplicaCore

/// The etcd versions that clients are told, derived from `--etcd-version` and the version that the members have agreed
/// on.
package struct ReportedVersion {
    /// For example `3.7.1` or `3.6.0-rc.1`.
    package let server: String
    /// For example `3.7.0`; nil until the members have agreed. As in etcd, it is never newer than the server.
    package let cluster: String?
    private let release: ClusterVersion

    /// - Parameter agreed: The cluster version; empty if there is none yet.
    package init(server: String, agreed: String = "") {
        let release = ClusterVersion(String(server.prefix { $0 != "-" && $0 != "+" })) ?? .minimum
        self.server = server
        self.release = release
        cluster = ClusterVersion(agreed).map { min($0, release).text }
    }

    package func isAtLeast(_ version: ClusterVersion) -> Bool { release >= version }

    /// The storage version, which etcd reports since 3.6 and which follows the cluster version.
    package var storage: String? { isAtLeast(.etcd36) ? cluster : nil }
}

extension ClusterVersion {
    package static let etcd35 = ClusterVersion(major: 3, minor: 5)
    package static let etcd36 = ClusterVersion(major: 3, minor: 6)
}
