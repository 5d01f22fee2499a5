import Codec
import Members
import Raft

/// The cluster version. As in etcd, the leader sets it to the version of the oldest member. It is only reported to
/// clients; `FormatVersion` decides which programs can run.
extension ClusterMembership {
    /// The time for which the leader of a cluster without a version waits for initial members that start late. Without
    /// the wait, it would set the minimum version and raise it a moment later.
    private static let graceNanoseconds: Int64 = 2_000_000_000

    /// Returns the version that the leader should propose now, if any.
    ///
    /// - Parameter connected: The connected peers.
    mutating func versionToPropose(
        leadingSince: MonotonicTime, at now: MonotonicTime, connected: some Collection<MemberID>
    ) -> ClusterVersion? {
        var members = active.map(\.id)
        if !members.contains(localID) { members.append(localID) }
        let versions = members.map { program(of: $0, connected: connected)?.etcdVersion }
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

    mutating func update(clusterVersion version: String) {
        clusterVersion = version
        proposedVersion = nil
    }

    /// Nil for a peer that is not connected, because it may have restarted with another program.
    func program(of member: MemberID, connected: some Collection<MemberID>) -> MemberProgram? {
        if member == localID { return configuration.program }
        return connected.contains(member) ? programs[member] : nil
    }
}
