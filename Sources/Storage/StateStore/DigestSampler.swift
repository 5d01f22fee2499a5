import Auth
import Codec
import Members
import Raft
import V2Store

/// Samples the state digests that members compare, at indexes that are the same on all members.
///
/// Members apply in different batches and are rarely at the same index under load. So each keeps, for every power of
/// two, the digest at the latest multiple of it. At any write rate, some of these last long enough for every member to
/// report them.
struct DigestSampler {
    /// Ascending by index, and descending by the number of trailing zero bits of the index.
    private var samples: [StateDigest] = []
    /// Cached; nil after a change until next needed.
    private var accessSum: UInt64?
    private var membersSum: UInt64?

    /// Finer steps would cost more and find nothing sooner: at a low write rate, members meet at their applied index.
    static func isSampled(_ index: Index) -> Bool { index.value % 4 == 0 }

    mutating func invalidateAuthSum() { accessSum = nil }

    mutating func invalidateMembersSum() { membersSum = nil }

    /// Adds the parts that rarely change.
    mutating func complete(_ digest: inout StateDigest, access: AuthStores, members: [Member]) {
        digest.access = accessSum ?? UInt64(StateChecksum([], access).cachedPart)
        digest.members = membersSum ?? Self.sum(of: members)
        accessSum = digest.access
        membersSum = digest.members
    }

    mutating func record(_ digest: StateDigest) {
        let level = digest.position.index.value.trailingZeroBitCount
        while let last = samples.last, last.position.index.value.trailingZeroBitCount <= level { samples.removeLast() }
        samples.append(digest)
    }

    func digests(with current: StateDigest?) -> [StateDigest] {
        guard let current, current.position.index > samples.last?.position.index ?? 0 else { return samples }
        return samples + [current]
    }

    private static func sum(of members: [Member]) -> UInt64 {
        var writer = ByteWriter()
        for member in members {
            writer.write(member.id.value)
            writer.writeVarint(
                (member.isLearner ? 1 : 0) | (member.isRemoved ? 2 : 0) | (member.hasOperatorAlarm ? 4 : 0))
            // Until a member publishes its name, each initial member knows it by the name in its own --initial-cluster.
            writer.write(member.clientURLs.isEmpty ? [] : Array(member.name.utf8))
            for list in [member.peerURLs, member.clientURLs, member.alarms.map(\.rawValue)] {
                // Split as the table `members` does, so that a restart does not change the sum.
                let items = list.joined(separator: ",").split(separator: ",").sorted()
                writer.write(Array(items.joined(separator: ",").utf8))
            }
        }
        return StateHash.sum(of: writer.bytes)
    }
}
