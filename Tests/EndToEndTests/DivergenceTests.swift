import Foundation
import Storage
import Testing

@Suite("Members whose state differs", .blocking)
struct DivergenceTests {
    /// Stops the member and raises its revision, in a way that no check of its own files can notice.
    private func plantDivergence(in member: LocalCluster.Member) throws {
        try member.stop()
        let store = try TreeStore(DataDirectory(path: member.directory).tree, historyEvents: 1000)
        var layer = TreeLayer()
        layer.state = store.state
        layer.state.revisions.current += 1000
        layer.state.revisions.change += 1000
        try store.write(layer)
        try store.close()
    }

    private func expectRefusals(from member: LocalCluster.Member) throws {
        let key = RevisionClient.bytes("k")
        let calls = [
            "kv/range": "{\"key\":\"\(key)\",\"serializable\":true}", "kv/put": "{\"key\":\"\(key)\"}", "lease/leases": "{}",
            "watch": "{\"create_request\":{\"key\":\"\(key)\"}}", "maintenance/snapshot": "{}", "auth/user/list": "{}",
        ]
        for (path, body) in calls {
            #expect(try member.client().request("POST", "/v3/\(path)", json: body).text.contains("corrupt cluster"), "\(path)")
        }
        for path in ["/v2/keys/k", "/v2/keys/k?wait=true", "/v2/auth/users"] {
            #expect(try member.client().request("GET", path).text.contains("corrupt cluster"), "\(path)")
        }
        #expect(try !member.client().put("/k", "v").isSuccess)
        #expect(try member.client().request("GET", "/health").text.contains("ALARM CORRUPT"))
    }

    private func alarms(on member: LocalCluster.Member) throws -> [String] {
        let alarms = try RevisionClient(port: member.port).call("maintenance/alarm", [:])?["alarms"] as? [[String: Any]] ?? []
        return alarms.map { "\($0["alarm"] ?? "") \(String(UInt64("\($0["memberID"] ?? "")") ?? 0, radix: 16))" }
    }

    @Test func divergedMemberRefusesClientsAcrossRestartWhileOthersServe() throws {
        let place = try Workplace()
        let cluster = try LocalCluster(["a", "b", "c"], in: place)
        try cluster.start()
        let (good, other, odd) = (cluster.members[0], cluster.members[1], cluster.members[2])
        let id = try odd.id()
        try #require(try RevisionClient(port: odd.port).put("k", "1") != nil)
        try plantDivergence(in: odd)
        odd.flags += ["--experimental-initial-corrupt-check"]
        try odd.start()
        try odd.awaitLog("differs from that of the majority")
        #expect(odd.log.contains("in revision; the difference arose in the index range"))
        try expectRefusals(from: odd)
        for member in cluster.members { #expect(try eventually(within: 20) { try alarms(on: member) == ["CORRUPT \(id)"] }) }
        // With one voter down, no majority could find the difference again.
        try other.stop()
        odd.kill()
        try odd.start()
        try expectRefusals(from: odd)
        #expect(try eventually(within: 30) { try RevisionClient(port: good.port).put("k", "2") != nil })
        #expect(try good.client().put("/k", "2").isSuccess)
        #expect(try eventually(within: 20) { try good.client().request("GET", "/health").status == 200 })
        #expect(good.isLeader)
    }

    @Test func twoMembersThatDifferBothRefuseClients() throws {
        let place = try Workplace()
        let cluster = try LocalCluster(["a", "b"], in: place)
        try cluster.start()
        try #require(try RevisionClient(port: cluster.members[1].port).put("k", "1") != nil)
        try plantDivergence(in: cluster.members[1])
        try cluster.members[1].start()
        for member in cluster.members {
            try member.awaitLog("refuses clients. Start or upgrade the missing members", within: 30)
            try expectRefusals(from: member)
        }
    }
}
