import Foundation
import Testing

/// Runtime membership changes.
@Suite("Clusters: members", .blocking)
struct ClusterMemberTests {
    private static let removalMessage = "the member has been permanently removed from the cluster"

    @Test(
        "The strict reconfiguration check rejects a removal if a peer stays disconnected, but not if it is only reconnecting",
        arguments: [false, true])
    func strictCheckRejectsRemovalOnlyForLastingDisconnect(reconnects: Bool) throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, usesFaultNetwork: true)
        let network = try #require(cluster.network)
        try cluster.start()
        let leader = try cluster.leader()
        let others = cluster.followers(of: leader)
        let leaving = others[0]
        let third = others[1]
        let id = try leaving.id()
        #expect(try third.client().put("/known", "1").isSuccess)

        network.set(.cut, from: leader.name, to: third.name)
        let requests = ConcurrentRequests()
        requests.start("remove", leader.port) { try $0.request("DELETE", "/v2/members/\(id)") }
        usleep(150_000)
        if reconnects { network.heal() }
        for (_, response) in try requests.awaitResponses(within: 20) {
            if reconnects {
                #expect(response.status == 204, "\(response.status) \(response.text)")
            } else {
                #expect(
                    response.status == 500 && response.text.contains("too few members would be connected"),
                    "\(response.text)")
            }
        }
        network.heal()
        if reconnects { #expect(leaving.child?.wait(seconds: 20) == .exit(0)) } else { #expect(leaving.isRunning) }
    }

    @Test("Members are added, removed and replaced under load, and a removed member logs its removal and exits with 0")
    func membersAreAddedRemovedAndReplacedUnderLoad() throws {
        let testDir = try TestDirectory()
        // Disable the strict check, which would delay each change until all members have been connected for five
        // seconds.
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--strict-reconfig-check=false"])
        try cluster.start()
        let ledger = Ledger()
        let a = try cluster["a"]
        let b = try cluster["b"]
        let c = try cluster["c"]
        let load = Load(on: [a.port, b.port], ledger, .init(writers: 4, isPersistent: true, timeoutSeconds: 10))
        load.throttle()
        func expectProgress(_ context: String) {
            let before = ledger.acknowledged
            #expect(eventually(within: 20) { ledger.acknowledged > before + 30 }, "no progress: \(context)")
        }

        // Add a member.
        let d = try cluster.add("d", by: a)
        try d.start()
        #expect(try d.client().put("/by/d", "1").isSuccess)
        expectProgress("with four members")
        // The name of `d` is an entry that `d` proposed, and all the writes above may have gone through `b`.
        #expect(try eventually { try names(a) == ["a", "b", "c", "d"] })
        #expect(try eventually { try names(d) == ["a", "b", "c", "d"] })

        // Remove a running member.
        let idOfC = try c.id()
        try cluster.remove(c, idOfC, by: d)
        try expectExitAfterRemoval(c)
        expectProgress("without c")
        // The removal is permanent: the member exits again when it is restarted.
        try c.spawn()
        try expectExitAfterRemoval(c)
        let again = try a.client().request("DELETE", "/v2/members/\(idOfC)")
        #expect(
            again.status == 410 && again.text == "{\"message\":\"Member permanently removed: \(idOfC)\"}",
            "\(again.text)")

        // Replace a member that has lost its disk.
        let idOfD = try d.id()
        d.kill()
        Files.remove(d.directory)
        try cluster.remove(d, idOfD, by: b)
        let e = try cluster.add("e", by: b)
        try e.start()
        expectProgress("after replacing d with e")

        // Remove the leader.
        let leader = try cluster.leader()
        let other = try #require(cluster.followers(of: leader).first)
        try cluster.remove(leader, try leader.id(), by: other)
        try expectExitAfterRemoval(leader)
        expectProgress("after removing the leader")
        #expect(try cluster.leader() !== leader)
        try load.stop()
        #expect(
            ledger.rejections.keys.allSatisfy { $0.contains("stopped") || $0.contains("timed out") },
            "\(ledger.rejections)")
        try cluster.stopAndExpectNoViolations(ledger)
    }

    private func expectExitAfterRemoval(_ member: LocalCluster.Member) throws {
        #expect(member.child?.wait(seconds: 20) == .exit(0), "\(member.log.suffix(1000))")
        #expect(member.log.contains(Self.removalMessage), "\(member.log.suffix(1000))")
        #expect(eventually { member.log.contains("the data-dir used by this member must be removed.") })
        #expect(eventually { member.log.contains(", run: mv \(member.directory) \(member.directory).removed") })
    }

    private func names(_ member: LocalCluster.Member) throws -> [String] {
        let text = try member.client().request("GET", "/v2/members").text
        return text.matches(of: /"name":"([^"]*)"/).map { String($0.1) }.sorted()
    }

    @Test("A single-member cluster grows to three members")
    func singleMemberClusterGrowsToThree() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a"], in: testDir)
        try cluster.start()
        let a = try cluster["a"]
        #expect(try a.client().put("/first", "1").isSuccess)
        for name in ["b", "c"] {
            let new = try cluster.add(name, by: a)
            try new.start()
            #expect(try new.client().get("/first", "quorum=true").decodeBody().node?.value == "1")
            #expect(try new.client().put("/by/\(name)", "1").isSuccess)
        }
        // All three are voters: any two form a quorum.
        for member in cluster.members {
            member.kill()
            #expect(try #require(cluster.running.first).client().put("/without/\(member.name)", "1").isSuccess)
            try member.start()
        }
        try cluster.stopAndExpectNoViolations()
    }

    @Test(
        "The strict check rejects an add while a member is down, and a member that lost its data cannot rejoin under its old ID"
    )
    func strictCheckRejectsAddWhileMemberIsDown() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let a = try cluster["a"]
        let c = try cluster["c"]
        let id = try c.id()
        c.kill()
        let response = try a.client().request("POST", "/v2/members", json: "{\"peerURLs\":[\"http://127.0.0.1:1\"]}")
        #expect(response.status == 500 && response.text.contains("unhealthy cluster"), "\(response.text)")
        // The member may have voted before it lost its data, and must not vote again.
        Files.remove(c.directory)
        try c.spawn()
        #expect(c.child?.wait(seconds: 20) == .exit(1))
        #expect(c.log.contains("member \(id) has already been bootstrapped"), "\(c.log)")
        // A dead member can always be removed, after which a replacement can be added.
        try cluster.remove(c, id, by: a)
        try c.spawn()
        #expect(c.child?.wait(seconds: 20) == .exit(1))
        #expect(c.log.contains("member \(id) was removed from the cluster"), "\(c.log)")
        let d = try cluster.add("d", by: a)
        try d.start()
        #expect(try d.client().put("/by/d", "1").isSuccess)
        try cluster.stopAndExpectNoViolations()
    }

    private func changePeerURL(_ member: LocalCluster.Member, by other: LocalCluster.Member) throws {
        let url = "http://127.0.0.1:\(try Ports.free())"
        let response = try other.client().request(
            "PUT", "/v2/members/\(try member.id())", json: "{\"peerURLs\":[\"\(url)\"]}")
        #expect(response.status == 204, "\(response.text)")
        try member.stop()
        member.flags += ["--listen-peer-urls", url]
        try member.start()
    }

    @Test("A member moves to another peer URL")
    func memberRejoinsAtNewPeerURL() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let a = try cluster["a"]
        let c = try cluster["c"]
        try changePeerURL(c, by: a)
        // Without b, the quorum needs the moved member.
        try cluster["b"].kill()
        #expect(try a.client().put("/moved", "1").isSuccess)
        #expect(try c.client().get("/moved", "quorum=true").decodeBody().node?.value == "1")
        try cluster["b"].start()
        try cluster.stopAndExpectNoViolations()
    }

    @Test("A member accepts a leader that was added while it was down")
    func memberAcceptsLeaderAddedWhileItWasDown() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--strict-reconfig-check=false"])
        try cluster.start()
        let a = try cluster["a"]
        let b = try cluster["b"]
        let c = try cluster["c"]
        b.kill()
        let d = try cluster.add("d", by: a)
        try d.start()
        // With these three as the quorum, a stopping leader transfers leadership to one of the other two.
        for _ in 0..<40 {
            let leader = try cluster.leader()
            if leader === d { break }
            try leader.stop()
            try leader.start()
        }
        #expect(try cluster.leader() === d)
        try b.start()
        #expect(try b.client().put("/found", "1").isSuccess)
        #expect(try c.client().get("/found", "quorum=true").decodeBody().node?.value == "1")
        try cluster.stopAndExpectNoViolations()
    }

    @Test("A member finds a peer that moved while it was down, even if no other member is running")
    func memberFindsPeerThatMovedWhileItWasDown() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let a = try cluster["a"]
        let b = try cluster["b"]
        let c = try cluster["c"]
        b.kill()
        try changePeerURL(c, by: a)
        a.kill()
        try b.start()
        #expect(try b.client().put("/found", "1").isSuccess)
        try a.start()
        try cluster.stopAndExpectNoViolations()
    }
}
