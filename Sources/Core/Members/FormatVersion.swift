/// The number that decides which schemas, log entries and peer messages a cluster uses. Only the operator raises it, so
/// that a new program can be rolled back until then. See docs/architecture/upgrades.md.
package enum FormatVersion {
    /// The format of a new cluster, whose members may run different releases.
    package static let initial = 1
    /// This program supports every format up to this one.
    package static let latest = 1

    /// The end of every message about a format above `latest`.
    package static let advice =
        "this release supports only formats up to \(latest), and a finalized upgrade cannot be rolled back. "
        + "Use the newer release. To see which one the other members have, run: etclitectl upgrade status"
}

/// The program that a member runs, as its handshake describes it.
package struct MemberProgram: Equatable, Sendable {
    /// The etclite release, only for display.
    package var release: String
    /// The etcd release that it follows, such as `3.7.1`.
    package var etcdVersion: String
    package var latestFormat: Int
    /// Whether it knows the messages for early commits, as all releases from 1.2 on do.
    package var commitsEarly: Bool

    package init(
        release: String = "", etcdVersion: String, latestFormat: Int = FormatVersion.latest, commitsEarly: Bool = true
    ) {
        self.release = release
        self.etcdVersion = etcdVersion
        self.latestFormat = latestFormat
        self.commitsEarly = commitsEarly
    }
}
