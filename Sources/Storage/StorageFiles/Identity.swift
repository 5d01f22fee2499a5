import Codec
import Raft

/// The member and cluster that a data directory belongs to. It never changes.
package struct Identity: Equatable, Sendable {
    package var member: MemberID
    package var cluster: ClusterID
    /// A description of how the directory was created.
    package var origin: String

    /// The origins of a member that was created without data. `etcliteutl replay` appends to an origin.
    package static let bootstrapOrigin = "new cluster", joinedOrigin = "joined"

    package var hasJoined: Bool { origin.hasPrefix(Self.joinedOrigin) }
    /// Whether a restore, an import or a recorder has created the directory.
    package var beganWithData: Bool { !hasJoined && !origin.hasPrefix(Self.bootstrapOrigin) }

    package init(member: MemberID, cluster: ClusterID, origin: String) {
        self.member = member
        self.cluster = cluster
        self.origin = origin
    }

    /// Stored with the row, because neither the entry chain nor a page checksum covers it, and a flipped bit would
    /// change the member's identity.
    package var checksum: UInt32 {
        var checksum = CRC32C()
        for text in [member.description, cluster.description, origin] { checksum.update(Array(text.utf8) + [0]) }
        return checksum.value
    }
}
