import Codec
import Raft

/// The cluster version. As in etcd, the leader sets it to the version of the oldest member, so that during a rolling upgrade no
/// member is sent data that it cannot read.
extension ClusterMembership {
    /// The time for which the leader of a cluster without a version waits for initial members that start late. Without the wait,
    /// it would set the minimum version and raise it a moment later.
    private static let graceNanoseconds: Int64 = 2_000_000_000

    /// Returns the version that the leader should propose now, if any.
    ///
    /// - Parameters:
    ///   - leadingSince: Monotonic nanoseconds, like `now`.
    ///   - connected: The connected peers. Any other peer may have restarted with a different version.
    mutating func versionToPropose(leadingSince: Int64, at now: Int64, connected: some Collection<MemberID>) -> ClusterVersion? {
        var members = active.map(\.id)
        if !members.contains(localID) { members.append(localID) }
        let versions = members.map { member -> String? in
            if member == localID { return configuration.serverVersion }
            return connected.contains(member) ? serverVersions[member] : nil
        }
        if clusterVersion.isEmpty, versions.contains(nil), now - leadingSince < Self.graceNanoseconds { return nil }
        guard let version = ClusterVersion.decide(members: versions, current: clusterVersion) else { return nil }
        if let proposedVersion, proposedVersion.version == version,
            now - proposedVersion.at < configuration.requestTimeoutNanoseconds
        {
            return nil
        }
        proposedVersion = (version, now)
        return version
    }

    /// - Returns: An error message if this server is too old for the new cluster version.
    mutating func update(clusterVersion version: String) -> String? {
        clusterVersion = version
        proposedVersion = nil
        return configuration.rejectionReason(ofClusterVersion: version)
    }

    /// Rejects a handshake if either side is too old for the other.
    func versionRejection(_ handshake: PeerIntroduction) -> HandshakeRejection? {
        func isTooOld(_ server: String, _ minimum: String) -> Bool {
            guard let server = ClusterVersion(server), let minimum = ClusterVersion(minimum) else { return true }
            return server < minimum
        }
        guard
            isTooOld(handshake.serverVersion, configuration.minimumClusterVersion)
                || isTooOld(configuration.serverVersion, handshake.minimumVersion)
        else { return nil }
        return HandshakeRejection(
            .incompatibleVersion, "incompatible version: server \(handshake.serverVersion), here \(configuration.serverVersion)")
    }
}

extension ReplicaConfiguration {
    /// Returns an error message if this server is older than the cluster version. An empty `version` means undecided.
    package func rejectionReason(ofClusterVersion version: String) -> String? {
        guard let cluster = ClusterVersion(version), let server = ClusterVersion(serverVersion), server < cluster else {
            return nil
        }
        return "cluster cannot be downgraded (current version: \(serverVersion) is lower than determined cluster version: "
            + "\(cluster.major).\(cluster.minor))."
    }
}
