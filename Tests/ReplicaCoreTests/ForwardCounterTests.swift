import Codec
import Raft
import Replication
import TestSupport
import Testing

@Suite("Exhaustion of the forward counter")
struct ForwardCounterTests {
    private static func makeCluster(limit: UInt64, seed: UInt64 = 1) -> Cluster {
        var settings = ReplicaSettings()
        settings.maxForwardsPerIncarnation = limit
        return Cluster(3, seed: seed, settings: settings)
    }

    /// Proposes the requests one at a time, each after the previous one is applied.
    private func write(_ requests: ClosedRange<UInt64>, on slot: Int, in cluster: inout Cluster) {
        for request in requests {
            cluster.handle(slot, .proposed([Cluster.set(request)]))
            #expect(cluster.run { $0.isApplied([request]) }, "request \(request)")
        }
    }

    @Test(
        "A follower keeps forwarding within one term, and delayed copies of its forwards are ignored",
        arguments: UInt64(1)...3)
    func followerKeepsForwardingWithinOneTerm(limit: UInt64) {
        var cluster = Self.makeCluster(limit: limit)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        let term = cluster.members[leader].machine.core.term
        cluster.network = []
        cluster.handle(follower, .proposed([Cluster.set(1)]))
        let copies = cluster.network
        write(2...10, on: follower, in: &cluster)
        cluster.network += copies
        write(11...12, on: follower, in: &cluster)
        #expect(cluster.members[leader].machine.core.term == term)
        #expect(cluster.members[leader].history == Array(1...12))
        #expect(cluster.violations.isEmpty)
    }

    @Test("The next incarnation waits until the lost last forwards of the previous one are acknowledged")
    func nextIncarnationWaitsForLostForwards() {
        var cluster = Self.makeCluster(limit: 2)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        for request: UInt64 in 1...2 { cluster.handle(follower, .proposed([Cluster.set(request)])) }
        cluster.network = []
        cluster.handle(follower, .proposed([Cluster.set(3)]))
        #expect(!cluster.network.contains { if case .message(.forward) = $0 { true } else { false } })
        #expect(cluster.run { $0.isApplied(1...3) })
        #expect(cluster.members[leader].history == [1, 2, 3])
        #expect(cluster.violations.isEmpty)
    }

    @Test("A member that restarts below the incarnation that it had reached is accepted")
    func restartBelowReachedIncarnationIsAccepted() {
        var cluster = Self.makeCluster(limit: 2)
        let follower = (cluster.elect() + 1) % 3
        // The first run reaches incarnation 5, and the second one starts at 2.
        write(1...10, on: follower, in: &cluster)
        cluster.crash(follower)
        cluster.boot(follower)
        let leader = cluster.elect()
        write(11...15, on: follower, in: &cluster)
        #expect(cluster.members[leader].history == Array(1...15))
        #expect(cluster.violations.isEmpty)
    }

    @Test(
        "With lost, duplicated and reordered messages, each proposal is applied exactly once",
        arguments: Soak.seeds(3, soak: 10))
    func proposalsApplyExactlyOnceOnLossyNetwork(seed: UInt64) {
        var cluster = Self.makeCluster(limit: 1 + seed % 3, seed: seed)
        _ = cluster.elect()
        cluster.isLossy = true
        for request: UInt64 in 1...90 {
            cluster.handle(Int(request % 3), .proposed([Cluster.set(request)]))
            cluster.run(steps: 20) { _ in false }
        }
        cluster.isLossy = false
        #expect(cluster.run { $0.isApplied(1...90) }, "seed \(seed)")
        #expect(cluster.violations.isEmpty, "seed \(seed): \(cluster.violations)")
    }
}
