/// The `major.minor` etcd version of a server or a cluster.
package struct ClusterVersion: Hashable, Comparable, Sendable {
    package let major: Int
    package let minor: Int

    /// Assumed for a new cluster while the versions of some members are unknown.
    package static let minimum = ClusterVersion(major: 3, minor: 0)

    package init(major: Int, minor: Int) {
        self.major = major
        self.minor = minor
    }

    /// Parses `3.4` or `3.4.23`. Returns nil for any other format.
    package init?(_ text: String) {
        let numbers = text.split(separator: ".", omittingEmptySubsequences: false).map { part -> Int? in
            part.isEmpty || part.utf8.contains { !(0x30...0x39).contains($0) } ? nil : Int(part)
        }
        guard (2...3).contains(numbers.count), let major = numbers[0], let minor = numbers[1], !numbers.contains(nil)
        else {
            return nil
        }
        self.init(major: major, minor: minor)
    }

    /// The format in which a cluster stores its version: `3.4.0`.
    package var text: String { "\(major).\(minor).0" }

    package static func < (left: ClusterVersion, right: ClusterVersion) -> Bool {
        (left.major, left.minor) < (right.major, right.minor)
    }

    /// Chooses the cluster version on the leader: the version of the oldest member, but never lower than the current
    /// one.
    ///
    /// - Parameters:
    ///   - members: The server version of each member, or nil if it is unreachable. An unreachable member may be old,
    ///     so it blocks an increase.
    ///   - current: The current cluster version; empty if none has been decided.
    /// - Returns: The new version, or nil if the version does not change.
    package static func decide(members: [String?], current: String) -> ClusterVersion? {
        let servers = members.map { $0.flatMap { ClusterVersion($0) } }
        let oldest = servers.contains(nil) ? nil : servers.compactMap { $0 }.min()
        guard let current = ClusterVersion(current) else { return oldest ?? minimum }
        guard let oldest, oldest > current else { return nil }
        return oldest
    }
}
