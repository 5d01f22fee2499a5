import Foundation
import Testing

@Suite("Members with diverged state", .blocking)
struct DivergenceTests {
    /// Stops the member and raises its revision in a way that no check of its own files can detect.
    private func injectDivergence(in member: LocalCluster.Member) throws {
        try member.stop()
        try Corruption.divergedState.apply(to: member.directory)
    }

    private func expectRejections(from member: LocalCluster.Member) throws {
        let key = V3JSONClient.base64("k")
        let calls = [
            "kv/range": "{\"key\":\"\(key)\",\"serializable\":true}", "kv/put": "{\"key\":\"\(key)\"}",
            "lease/leases": "{}",
            "watch": "{\"create_request\":{\"key\":\"\(key)\"}}", "maintenance/snapshot": "{}", "auth/user/list": "{}",
        ]
        for (path, body) in calls {
            #expect(
                try member.client().request("POST", "/v3/\(path)", json: body).text.contains("corrupt cluster"),
                "\(path)")
        }
        for path in ["/v2/keys/k", "/v2/keys/k?wait=true", "/v2/auth/users"] {
            #expect(try member.client().request("GET", path).text.contains("corrupt cluster"), "\(path)")
        }
        #expect(try !member.client().put("/k", "v").isSuccess)
        #expect(try member.client().request("GET", "/health").text.contains("ALARM CORRUPT"))
    }

    private func alarms(on member: LocalCluster.Member) throws -> [String] {
        let alarms =
            try V3JSONClient(port: member.port).call("maintenance/alarm", [:])?["alarms"] as? [[String: Any]] ?? []
        return alarms.map { "\($0["alarm"] ?? "") \(String(UInt64("\($0["memberID"] ?? "")") ?? 0, radix: 16))" }
    }

    @Test func divergedMemberRejectsClientsAcrossRestartWhileOthersServe() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let good = cluster.members[0]
        let other = cluster.members[1]
        let diverged = cluster.members[2]
        let id = try diverged.id()
        try #require(try V3JSONClient(port: diverged.port).put("k", "1") != nil)
        try injectDivergence(in: diverged)
        diverged.flags += ["--experimental-initial-corrupt-check"]
        try diverged.start()
        try diverged.awaitLog("differs from that of the majority")
        #expect(eventually { diverged.log.contains("in revision; the difference arose in the index range") })
        try expectRejections(from: diverged)
        for member in cluster.members {
            #expect(try eventually(within: 20) { try alarms(on: member) == ["CORRUPT \(id)"] })
        }
        try #require(eventually { Files.exists(diverged.directory + "/member/diverged") })
        // With one voter down, no majority could detect the divergence again.
        try other.stop()
        diverged.kill()
        try diverged.start()
        try expectRejections(from: diverged)
        #expect(try eventually(within: 30) { try V3JSONClient(port: good.port).put("k", "2") != nil })
        #expect(try good.client().put("/k", "2").isSuccess)
        #expect(try eventually(within: 20) { try good.client().request("GET", "/health").status == 200 })
        #expect(good.isLeader && !Files.exists(diverged.directory + "/member/damaged"))
    }

    @Test func twoDivergedMembersBothRejectClients() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        try cluster.start()
        try #require(try V3JSONClient(port: cluster.members[1].port).put("k", "1") != nil)
        try injectDivergence(in: cluster.members[1])
        try cluster.members[1].start()
        for member in cluster.members {
            try member.awaitLog("rejects clients. Start the missing members", within: 30)
            try expectRejections(from: member)
        }
        // docs/runbooks/corrupt-alarm.md tells the correct member in this way.
        for member in cluster.members { member.kill() }
        let replays = try cluster.members.map {
            try Program.etcliteutl("replay", $0.directory, "--into", $0.directory + ".replayed")
        }
        #expect(replays.map(\.succeeded) == [true, false], "\(replays.map(\.text))")
    }
}
