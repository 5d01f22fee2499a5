import Foundation
import Testing

/// Complete, one-way and partial network partitions.
@Suite("Clusters: partitions", .blocking)
struct ClusterPartitionTests {
    private struct PartitionFixture {
        let testDir = try? TestDirectory()
        let cluster: LocalCluster
        let network: FaultNetwork
        let leader: LocalCluster.Member
        let others: [LocalCluster.Member]
        let ledger = Ledger()

        init() throws {
            cluster = try LocalCluster(["a", "b", "c"], in: try #require(testDir), usesFaultNetwork: true)
            network = try #require(cluster.network)
            try cluster.start()
            leader = try cluster.leader()
            others = cluster.followers(of: leader)
        }

        var names: [String] { others.map(\.name) }

        func load(round: Int = 0, on members: [LocalCluster.Member]? = nil) -> Load {
            Load(
                on: (members ?? cluster.members).map(\.port), ledger,
                .init(writers: 4, isPersistent: true, timeoutSeconds: 10, round: round))
        }

        func expectProgress(_ context: String) {
            let before = ledger.acknowledged
            #expect(eventually(within: 25) { ledger.acknowledged > before + 30 }, "no progress: \(context)")
        }
    }

    @Test(
        "A partitioned leader is replaced, fails requests that need a quorum, serves non-quorum reads, and later catches up"
    )
    func partitionedLeaderServesOnlyLocalReadsAndCatchesUp() throws {
        let fixture = try PartitionFixture()
        let leader = fixture.leader
        let others = fixture.others
        #expect(try leader.client().put("/value", "old").isSuccess)
        for other in others {
            #expect(try eventually { try other.client().get("/value").decodeBody().node?.value == "old" })
        }
        fixture.network.partition([leader.name], from: fixture.names)

        // Send these concurrently, because each runs into the request timeout.
        let requests = ConcurrentRequests()
        requests.start("quorum read", leader.port) { try $0.get("/value", "quorum=true") }
        requests.start("write", leader.port) { try $0.put("/minority", "1") }
        requests.start("member", leader.port) {
            try $0.request("POST", "/v2/members", json: "{\"peerURLs\":[\"http://127.0.0.1:1\"]}")
        }
        let start = monotonicSeconds
        let written = try others[0].client().put("/value", "new")
        #expect(written.isSuccess, "\(written.text)")
        #expect(try others[1].client().get("/value", "quorum=true").decodeBody().node?.value == "new")
        #expect(try leader.client().get("/value").decodeBody().node?.value == "old", "a non-quorum read is local")
        let isUnhealthy = try eventually { try leader.client().request("GET", "/health").status == 503 }
        #expect(isUnhealthy, "/health")
        let hasNoLeader = try eventually { try leader.client().request("GET", "/v2/members/leader").status == 503 }
        #expect(hasNoLeader, "/v2/members/leader")
        #expect(!leader.isLeader)
        #expect(try leader.client().request("GET", "/v2/members").status == 200)
        #expect(try others[0].client().request("GET", "/health").status == 200)

        for (context, response) in try requests.awaitResponses(within: 40) {
            if context == "member" {
                #expect(response.status == 500, "\(response.text)")
                continue
            }
            let body = try response.decodeBody()
            #expect(response.status == 500 && body.errorCode == 300, "\(context): \(response.text)")
            #expect(body.cause?.hasPrefix("etcdserver: request timed out") == true, "\(context): \(response.text)")
            #expect(response.index == 0 && body.message == "Raft Internal Error")
        }
        #expect(monotonicSeconds - start > 4, "the requests failed before the request timeout")

        fixture.network.heal()
        let hasCaughtUp = try eventually(within: 20) {
            try leader.client().get("/value").decodeBody().node?.value == "new"
        }
        #expect(hasCaughtUp)
        #expect(try leader.client().put("/value", "newer").isSuccess)
        try fixture.cluster.stopAndExpectNoViolations()
    }

    @Test("Writes that wait during a total partition complete when it heals")
    func pendingWritesCompleteAfterTotalPartitionHeals() throws {
        let fixture = try PartitionFixture()
        let all = fixture.cluster.members.map(\.name)
        for (index, name) in all.enumerated() {
            fixture.network.partition([name], from: Array(all[(index + 1)...]), .stall)
        }
        let requests = ConcurrentRequests()
        let follower = fixture.others[0]
        for number in 1...5 { requests.start("\(number)", follower.port) { try $0.put("/waited/\(number)", "1") } }
        let isUnhealthy = try eventually { try follower.client().request("GET", "/health").status == 503 }
        #expect(isUnhealthy)
        fixture.network.heal()
        for (context, response) in try requests.awaitResponses(within: 40) {
            #expect(response.isSuccess, "\(context): \(response.text)")
        }
        try fixture.cluster.stopAndExpectNoViolations()
    }

    enum LinkFault: String, CaseIterable, Sendable {
        /// The leader receives messages, but its own are not delivered.
        case leaderCannotSend
        /// The leader's messages are delivered, but it receives none.
        case leaderCannotReceive
        /// One follower can reach the other follower but not the leader.
        case partialPartition
        /// All links are delayed.
        case slow
    }

    @Test("Writes continue on degraded links, and none is lost", arguments: LinkFault.allCases)
    func writesContinueOnDegradedLinks(fault: LinkFault) throws {
        let fixture = try PartitionFixture()
        let load = fixture.load()
        load.throttle()
        fixture.expectProgress("before")
        let network = fixture.network
        switch fault {
        case .leaderCannotSend: for name in fixture.names { network.set(.stall, from: fixture.leader.name, to: name) }
        case .leaderCannotReceive:
            for name in fixture.names { network.set(.stall, from: name, to: fixture.leader.name) }
        case .partialPartition: network.partition([fixture.leader.name], from: [fixture.names[0]], .stall)
        case .slow:
            for from in fixture.cluster.members {
                for to in fixture.cluster.members where to !== from {
                    network.set(.delay(milliseconds: 15), from: from.name, to: to.name)
                }
            }
        }
        fixture.expectProgress("with the fault")
        usleep(1_500_000)
        fixture.expectProgress("later")
        network.heal()
        fixture.expectProgress("afterwards")
        try load.stop()
        try fixture.cluster.stopAndExpectNoViolations(fixture.ledger)
    }
}
