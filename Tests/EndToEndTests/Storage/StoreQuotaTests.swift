import Foundation
import Testing

/// `--quota-backend-bytes` and the NOSPACE alarm, which in etcd blocks writes until an operator disarms it.
@Suite("Backend quota", .blocking)
struct StoreQuotaTests {
    private func fill(_ client: V3JSONClient) throws -> Int {
        let value = String(repeating: "v", count: 100_000)
        for number in 0..<200 where try client.put("/full/\(number)", value) == nil { return number }
        throw Failure("20 MB were accepted despite a quota of 4 MB")
    }

    private func health(_ server: Server) throws -> String { try server.client().request("GET", "/health").text }

    @Test("At the quota, puts are rejected but deletes and compactions succeed, and writes then resume automatically")
    func alarmClearsAfterDeleteAndCompaction() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--quota-backend-bytes", "4000000"])
        let client = V3JSONClient(port: server.port)
        let count = try fill(client)
        #expect(count > 30 && count < 150, "\(count)")
        // The write that exceeds the quota is rejected immediately. The alarm follows through the log.
        #expect(try eventually(within: 10) { try health(server).contains("ALARM NOSPACE") })
        let alarms = try client.call("maintenance/alarm", ["action": "GET"])?["alarms"] as? [[String: Any]]
        #expect(alarms?.first?["alarm"] as? String == "NOSPACE")
        #expect(try server.client().put("/a", "1").text.contains("database space exceeded"))
        let gone = try client.call(
            "kv/deleterange", ["key": V3JSONClient.base64("/full/"), "range_end": V3JSONClient.base64("/full0")])
        let revision = try #require(gone.flatMap(V3JSONClient.revision))
        #expect(try client.call("kv/compaction", ["revision": "\(revision)"]) != nil)
        #expect(try eventually(within: 20) { try client.put("/after", "1") != nil }, "\(server.log)")
        #expect(try health(server).contains("true"))
    }

    @Test func v2WritesStopAtTheQuotaAndResumeAfterADelete() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--quota-backend-bytes", "4000000"])
        let client = server.client()
        let value = String(repeating: "v", count: 100_000)
        let firstRejected = try #require(try (0..<200).first { try !client.put("/full/\($0)", value).isSuccess })
        #expect(firstRejected > 20 && firstRejected < 150, "\(firstRejected)")
        #expect(try eventually(within: 10) { try health(server).contains("ALARM NOSPACE") })
        #expect(try client.put("/small", "1").text.contains("database space exceeded"))
        // Delete the keys one by one, so that each event in the history holds a deleted value.
        for number in 0..<firstRejected { #expect(try client.request("DELETE", "/v2/keys/full/\(number)").isSuccess) }
        #expect(try eventually(within: 30) { try client.put("/after", value).isSuccess }, "\(server.log)")
    }

    @Test("With --strict-alarms the alarm must be disarmed explicitly, as in etcd")
    func strictAlarmMustBeDisarmed() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--quota-backend-bytes", "4000000", "--strict-alarms"])
        let client = V3JSONClient(port: server.port)
        _ = try fill(client)
        try #require(try eventually(within: 10) { try health(server).contains("ALARM NOSPACE") })
        let gone = try client.call(
            "kv/deleterange", ["key": V3JSONClient.base64("/full/"), "range_end": V3JSONClient.base64("/full0")])
        let revision = try #require(gone.flatMap(V3JSONClient.revision))
        _ = try client.call("kv/compaction", ["revision": "\(revision)"])
        _ = try client.call("maintenance/defragment", [:])
        #expect(try client.put("/after", "1") == nil)
        let status = try #require(try client.call("maintenance/status", [:]))
        let disarm = [
            "action": "DEACTIVATE", "memberID": "\((status["header"] as? [String: Any])?["member_id"] ?? "")",
            "alarm": "NOSPACE",
        ]
        #expect(try client.call("maintenance/alarm", disarm) != nil)
        #expect(try client.put("/after", "1") != nil)
    }

    @Test func alarmWithoutAMemberIsKeptAndEnforcedUntilItIsDisarmed() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        _ = try V3JSONClient(port: server.port).call("maintenance/alarm", ["action": "ACTIVATE", "alarm": "NOSPACE"])
        try server.stop()
        #expect(try Program.etcliteutl("check", testDir("data")).succeeded)
        try server.restart()
        let client = V3JSONClient(port: server.port)
        #expect(try client.call("maintenance/alarm", [:])?["alarms"] as? [[String: String]] == [["alarm": "NOSPACE"]])
        #expect(try (client.call("cluster/member/list", [:])?["members"] as? [Any])?.count == 1)
        #expect(try client.put("/a", "1") == nil)
        let disarm = try Run(
            Program.client, ["--endpoints", "http://127.0.0.1:\(server.port)", "alarm", "disarm"],
            environment: ["ETCDCTL_API": "3"])
        #expect(disarm.text.hasPrefix("alarm:NOSPACE"), "\(disarm.text)")
        #expect(try client.put("/a", "1") != nil)
    }

    @Test func rejectedLargeWriteRaisesTheAlarmWhileSpaceRemains() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--quota-backend-bytes", "1500000"])
        let client = V3JSONClient(port: server.port)
        try #require(try client.put("/first", String(repeating: "v", count: 500_000)) != nil)
        // As in etcd, a write is certain to count only once it is in the database file, for which this waits.
        try #require(try client.call("maintenance/defragment", [:]) != nil)
        try #require(try client.put("/second", String(repeating: "v", count: 1_200_000)) == nil)
        #expect(try eventually(within: 10) { try health(server).contains("ALARM NOSPACE") })
    }
}
