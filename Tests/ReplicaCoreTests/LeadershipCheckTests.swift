import Raft
import ReplicaCore
import Testing

@Suite("Leadership checks")
struct LeadershipCheckTests {
    @Test(arguments: 1...5)
    func checkIsReleasedOnlyOnLeaderAndAfterItsIndexIsCommitted(seed: UInt64) {
        var cluster = Cluster(3, seed: seed)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        cluster.handle(follower, .leadershipCheckRequested(1, committed: 0))
        cluster.handle(
            leader, .leadershipCheckRequested(2, committed: cluster.members[leader].machine.core.last.index.next))
        cluster.handle(leader, .leadershipCheckRequested(3, committed: 0))
        #expect(cluster.members[leader].released.isEmpty, "no quorum has acknowledged the round")
        #expect(cluster.run { !$0.members[leader].released.isEmpty })
        #expect(cluster.members[leader].released.map { $0.number } == [3])
        cluster.handle(leader, .proposed([Cluster.set(1)]))
        #expect(cluster.run { $0.members[leader].released.count == 2 })
        #expect(cluster.members[follower].released.isEmpty)
    }

    @Test(arguments: 1...5)
    func checkOfDeposedLeaderIsNotConfirmedByItsSuccessor(seed: UInt64) {
        var cluster = Cluster(3, seed: seed)
        let old = cluster.elect()
        cluster.isolated = [cluster.members[old].id]
        cluster.handle(old, .leadershipCheckRequested(1, committed: 0))
        let others = [(old + 1) % 3, (old + 2) % 3]
        #expect(cluster.run { state in others.contains { state.members[$0].machine.core.role == .leader } })
        cluster.isolated = []
        cluster.handle(old, .readRequested(2))
        #expect(cluster.run { !$0.members[old].released.isEmpty })
        #expect(cluster.members[old].released.map { $0.number } == [2])
    }
}
