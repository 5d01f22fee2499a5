/// The number that decides which schemas, log entries and peer messages a cluster uses. It rises only when that
/// prevents no rollback, or the operator says so. See docs/architecture/upgrades.md.
package enum FormatVersion {
    /// The format of a new cluster, whose members may run different releases.
    package static let initial = 1
    /// This program supports every format up to this one.
    package static let latest = 2
    /// The format that has the column `literals`, the times of permissions, and alarms that tell who has raised them. A
    /// cluster changes to it by itself; see `UpgradeStatus.finalizesItself`.
    package static let second: Int = 2

    /// The end of every message about a format above `latest`.
    package static let advice =
        "this release supports only formats up to \(latest), and a finalized upgrade cannot be rolled back. "
        + "Use the newer release. To see which one the other members have, run: etclitectl upgrade status"
}

/// The program that a member runs, as its handshake describes it.
package struct MemberProgram: Equatable, Sendable {
    /// The etclite release, such as `1.3.0`.
    package var release: String
    /// The etcd release that it follows, such as `3.7.1`.
    package var etcdVersion: String
    package var latestFormat: Int

    /// The oldest release that may run beside this one, which is the previous one. See docs/stability.md.
    package static let oldestPeer: (major: Int, minor: Int) = (1, 4)

    package init(release: String = "", etcdVersion: String, latestFormat: Int = FormatVersion.latest) {
        self.release = release
        self.etcdVersion = etcdVersion
        self.latestFormat = latestFormat
    }

    /// Whether `release` is before `oldestPeer`. Every old release names itself with numbers, so a name without them is not
    /// too old.
    package var isTooOldAsPeer: Bool { isRelease(atLeast: Self.oldestPeer) == false }

    /// Only the first two numbers count, so a release candidate is as good as its release. Nil for a name without them.
    package func isRelease(atLeast other: (major: Int, minor: Int)) -> Bool? {
        let parts: [Substring] = release.split(separator: ".")
        guard parts.count >= 2, let major = Int(parts[0]), let minor = Int(parts[1].prefix(while: \.isNumber)) else {
            return nil
        }
        return (major, minor) >= other
    }
}
