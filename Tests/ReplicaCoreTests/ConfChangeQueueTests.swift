import Codec
import Raft
import Replication
import Testing

@Suite("The leader's queue of membership changes")
struct ConfChangeQueueTests {
    @Test(
        "Changes that do not fit are logged as void at once, and do not delay the queued ones",
        arguments: [false, true])
    func changesBeyondLimitAreVoidedWithoutQueueing(isForwarded: Bool) {
        var settings = ReplicaSettings()
        settings.maxWaitingChanges = 2
        var cluster = Cluster(3, settings: settings)
        let leader = cluster.elect()
        let core = cluster.members[leader].machine.core
        let peer = cluster.members[(leader + 1) % 3].id
        let payloads = (UInt64(1)...10).map {
            MembershipCodec.encode(.publish(peer, name: "n\($0)", clientURLs: []), time: 1, request: $0)
        }
        let forward = PeerMessage.forward(
            from: peer, to: core.id, term: core.term, number: 7 << 24 | 1, payloads: payloads)
        cluster.handle(leader, isForwarded ? .received(forward) : .proposed(payloads))
        let appendedCount = cluster.members[leader].machine.core.last.index.value - core.last.index.value
        #expect(appendedCount == 9, "eight void entries and the first queued change")
        #expect(cluster.run { $0.isApplied(1...10) })
        let voided = cluster.members[leader].log.map(\.payload).filter(MembershipCodec.isVoid).map(\.request)
        #expect(voided == Array(3...10))
        #expect(cluster.violations.isEmpty)
    }
}
