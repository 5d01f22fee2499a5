import Foundation
import Testing

/// TTLs follow the cluster's time, not the clock of any one member.
@Suite("Clusters: time", .blocking)
struct ClusterTimeTests {
    @Test("A leader change neither shortens nor restarts a TTL")
    func leaderChangeNeitherShortensNorRestartsTTL() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        let other = try #require(cluster.followers(of: leader).first)
        let sentAt = monotonicSeconds
        #expect(try other.client().put("/short", "1", ["ttl": "9"]).isSuccess)
        #expect(try other.client().put("/long", "1", ["ttl": "600"]).isSuccess)
        let acknowledgedAt = monotonicSeconds
        usleep(5_500_000)
        leader.kill()
        #expect(try other.client().put("/after", "1").isSuccess)
        #expect(
            try other.client().get("/short").status == 200 || monotonicSeconds > sentAt + 9, "the key expired early")
        // A response only shows that the key existed when the request was sent. The test may have paused since then.
        var lastSeenAt = acknowledgedAt
        var askedAt = monotonicSeconds
        while try other.client().get("/short").status == 200, monotonicSeconds < acknowledgedAt + 30 {
            lastSeenAt = askedAt
            usleep(20_000)
            askedAt = monotonicSeconds
        }
        #expect(monotonicSeconds > sentAt + 9, "the key expired early")
        // A restarted TTL would take at least 14.5 s in total.
        #expect(lastSeenAt < acknowledgedAt + 13.5, "the key expired \(lastSeenAt - acknowledgedAt) s after it was set")
        let remaining = try other.client().get("/long").decodeBody().node?.ttl ?? 0
        #expect((500...595).contains(remaining), "\(remaining)")
        try leader.start()
        #expect(try eventually { try leader.client().get("/short").status == 404 })
        try cluster.stopAndExpectNoViolations()
    }

    @Test("TTLs are unaffected when one member's wall clock is stepped by an hour", arguments: [3600, -3600])
    func wallClockStepDoesNotAffectTTLs(seconds: Int) throws {
        try Program.skipUnlessInstalled("clang")
        let testDir = try TestDirectory()
        let clock = try WrongClock()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        let skewed = try cluster["a"]
        skewed.environment = clock.environment
        try cluster.start()
        let others = cluster.followers(of: skewed)
        let sentAt = monotonicSeconds
        for member in cluster.members {
            #expect(try member.client().put("/ttl/\(member.name)", "1", ["ttl": "300"]).isSuccess)
        }
        func expectAlive(_ context: String) throws {
            for member in cluster.running {
                let nodes = try member.client().get("/ttl", "recursive=true&quorum=true").decodeBody().node?.nodes ?? []
                let remaining = nodes.compactMap(\.ttl)
                let age = Int(monotonicSeconds - sentAt)
                #expect(nodes.count == 3, "\(context): \(nodes)")
                #expect(
                    remaining.allSatisfy { (300 - age - 5...301).contains($0) },
                    "\(context), \(age) s later at \(member.name): \(remaining)")
            }
        }
        try expectAlive("at first")

        // Step the clock while the member is running, whichever member is the leader.
        try clock.set(seconds: seconds)
        #expect(try skewed.client().put("/stepped", "1").isSuccess)
        try expectAlive("stepped")

        // Restart the member with the skewed clock and make it the leader.
        skewed.kill()
        #expect(try others[0].client().put("/without", "1").isSuccess)
        try skewed.start()
        try makeLeader(skewed, of: cluster)
        #expect(try skewed.client().put("/led", "1").isSuccess)
        usleep(700_000)
        try expectAlive("with the skewed member as leader")
        // Move leadership to another member again.
        skewed.kill()
        #expect(try others[0].client().put("/back", "1").isSuccess)
        try skewed.start()
        usleep(700_000)
        try expectAlive("with another leader again")
        #expect(try others[0].client().put("/brief", "1", ["ttl": "1"]).isSuccess)
        // A local read could miss the key because it has not arrived yet. It would then expire while the members stop.
        #expect(try eventually(within: 15) { try skewed.client().get("/brief", "quorum=true").status == 404 })
        try cluster.stopAndExpectNoViolations()
    }

    private func makeLeader(_ target: LocalCluster.Member, of cluster: LocalCluster) throws {
        for number in 1...5 {
            let leader = try cluster.leader()
            if leader === target { return }
            // A leader transfers leadership to the most up-to-date follower, so make the third member miss an entry.
            let third = cluster.members.first { $0 !== leader && $0 !== target }
            third?.child?.send(SIGSTOP)
            defer { third?.child?.send(SIGCONT) }
            #expect(try leader.client().put("/handover", "\(number)").isSuccess)
            try leader.stop()
            third?.child?.send(SIGCONT)
            try leader.start()
        }
        throw Failure("\(target.name) did not become leader")
    }
}
