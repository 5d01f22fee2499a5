import Foundation
import Testing

/// The cause reported for a request that times out. The follower that receives the request has a leader and receives
/// its messages throughout.
@Suite("Clusters: causes of error 300", .blocking)
struct ClusterTimeoutTests {
    private static let connectionLost = "etcdserver: request timed out, possibly due to connection lost"
    private static let leaderLost = "etcdserver: request timed out, possibly due to previous leader failure"

    /// With these, a request times out (5 s and two election timeouts) before the follower goes out of service (three).
    private static let slowElections = ["--election-timeout", "8000"]

    private func expect(_ cause: String, _ requests: ConcurrentRequests) throws {
        for (context, response) in try requests.awaitResponses(within: 40) {
            #expect(response.status == 500, "\(context): \(response.text)")
            guard context != "member" else {
                #expect(response.text.contains(cause), "\(context): \(response.text)")
                continue
            }
            let body = try response.decodeBody()
            #expect(
                body.errorCode == 300 && body.message == "Raft Internal Error" && body.cause == cause,
                "\(context): \(response.text)")
            #expect(response.index == 0)
        }
    }

    @Test(
        "A follower that receives from the leader but cannot send to it reports a lost connection, and then goes out of service"
    )
    func unreachableLeaderIsReportedAsConnectionLost() throws {
        let testDir = try TestDirectory()
        let flags = ["--strict-reconfig-check=false"] + Self.slowElections
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: flags, usesFaultNetwork: true)
        let network = try #require(cluster.network)
        try cluster.start()
        let leader = try cluster.leader()
        let follower = cluster.followers(of: leader)[0]
        #expect(try follower.client().put("/before", "1").isSuccess)
        network.set(.cut, from: follower.name, to: leader.name)

        let requests = ConcurrentRequests()
        requests.start("write", follower.port) { try $0.put("/lost", "1") }
        requests.start("quorum read", follower.port) { try $0.get("/before", "quorum=true") }
        requests.start("member", follower.port) {
            try $0.request("POST", "/v2/members", json: "{\"peerURLs\":[\"http://127.0.0.1:1\"]}")
        }
        try expect(Self.connectionLost, requests)
        #expect(leader.isLeader, "the leader must not change")
        #expect(try follower.client().request("GET", "/v2/members/leader").status == 200)

        try follower.awaitLog("the leader does not hear this member")
        #expect(try follower.client().request("GET", "/readyz").status == 503)
        #expect(eventually { follower.looksDead })

        network.heal()
        #expect(eventually(within: 20) { (try? follower.client().put("/after", "1").isSuccess) == true })
        try cluster.stopAndExpectNoViolations()
    }

    @Test(
        "If the leader changes soon after a request that reaches neither leader, the cause is a previous leader failure"
    )
    func leaderChangeIsReportedAsPreviousLeaderFailure() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: Self.slowElections, usesFaultNetwork: true)
        let network = try #require(cluster.network)
        try cluster.start()
        let leader = try cluster.leader()
        let others = cluster.followers(of: leader)
        let follower = others[0]
        let third = others[1]
        #expect(try follower.client().put("/before", "1").isSuccess)
        // The follower receives from both peers but cannot send to either.
        for other in [leader, third] { network.set(.stall, from: follower.name, to: other.name) }
        // The follower cannot acknowledge this entry, so leadership will be transferred to the third member.
        #expect(try leader.client().put("/meanwhile", "1").isSuccess)
        let requests = ConcurrentRequests()
        requests.start("quorum read", follower.port) { try $0.get("/before", "quorum=true") }
        requests.start("write", follower.port) { try $0.put("/lost", "1") }
        // Both must arrive before the leader changes. Only the write shows in a metric, so the read is sent first.
        #expect(try eventually { try follower.client().metric("etcd_server_proposals_pending") == 1 })
        usleep(200_000)
        try leader.stop()
        try leader.start()
        #expect(third.isLeader, "\(third.log)")
        try expect(Self.leaderLost, requests)

        network.heal()
        #expect(eventually(within: 20) { (try? follower.client().put("/after", "1").isSuccess) == true })
        try cluster.stopAndExpectNoViolations()
    }
}
