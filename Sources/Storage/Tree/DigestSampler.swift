import Access
import Keyspace
import Raft
import Wire

/// Keeps the state digests that members compare, at indexes that all members choose alike.
///
/// Members apply in different batches and are seldom at the same index under load. So each keeps, for every power of two, the
/// digest at the latest multiple of it. At any write rate, some of these stay long enough for every member to report them.
struct DigestSampler {
    /// Ascending by index, and descending by the number of trailing zero bits of the index.
    private var kept: [StateDigest] = []
    /// Nil after a change, until they are needed.
    private var accessSum: UInt64?
    private var membersSum: UInt64?

    /// Finer steps would cost more and find nothing sooner: at a low write rate, members meet at their applied index.
    static func isSampled(_ index: Index) -> Bool { index.value % 4 == 0 }

    mutating func noteAccessChanged() { accessSum = nil }

    mutating func noteMembersChanged() { membersSum = nil }

    /// Adds the parts that change seldom.
    mutating func complete(_ digest: inout StateDigest, access: AccessState, members: [Member]) {
        digest.access = accessSum ?? UInt64(StateChecksum([], access).seldom)
        digest.members = membersSum ?? Self.sum(of: members)
        (accessSum, membersSum) = (digest.access, digest.members)
    }

    mutating func keep(_ digest: StateDigest) {
        let level = digest.position.index.value.trailingZeroBitCount
        while let last = kept.last, last.position.index.value.trailingZeroBitCount <= level { kept.removeLast() }
        kept.append(digest)
    }

    func digests(with current: StateDigest?) -> [StateDigest] {
        guard let current, current.position.index > kept.last?.position.index ?? 0 else { return kept }
        return kept + [current]
    }

    private static func sum(of members: [Member]) -> UInt64 {
        var writer = ByteWriter()
        for member in members {
            writer.write(member.id.value)
            writer.writeVarint((member.isLearner ? 1 : 0) | (member.isRemoved ? 2 : 0))
            // Until a member publishes its name, each founder knows it by the name in its own --initial-cluster.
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
