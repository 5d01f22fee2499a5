import Foundation
import Testing

/// `--quota-backend-bytes`: what etcd's users fear most is the alarm that locks them out.
@Suite("The store's quota", .blocking)
struct StoreQuotaTests {
    private func fill(_ client: RevisionClient) throws -> Int {
        let value = String(repeating: "v", count: 100_000)
        for number in 0..<200 where try client.put("/full/\(number)", value) == nil { return number }
        throw Failure("20 MB fit into 4")
    }

    private func health(_ server: Server) throws -> String { try server.client().request("GET", "/health").text }

    @Test("Full: nothing is added, deletes and compactions go, and then writes go on by themselves")
    func comesAndGoes() throws {
        let place = try Workplace()
        let server = try Server(place("data"), flags: ["--quota-backend-bytes", "4000000"])
        let client = RevisionClient(port: server.port)
        let count = try fill(client)
        #expect(count > 30 && count < 150, "\(count)")
        // What has no room is refused at once, and the alarm follows through the log.
        #expect(try eventually(within: 10) { try health(server).contains("ALARM NOSPACE") })
        let alarms = try client.call("maintenance/alarm", ["action": "GET"])?["alarms"] as? [[String: Any]]
        #expect(alarms?.first?["alarm"] as? String == "NOSPACE")
        #expect(try server.client().put("/a", "1").text.contains("database space exceeded"))
        let gone = try client.call("kv/deleterange", ["key": RevisionClient.bytes("/full/"), "range_end": RevisionClient.bytes("/full0")])
        let revision = try #require(gone.flatMap(RevisionClient.revision))
        #expect(try client.call("kv/compaction", ["revision": "\(revision)"]) != nil)
        #expect(try eventually(within: 20) { try client.put("/after", "1") != nil }, "\(server.log)")
        #expect(try health(server).contains("true"))
    }

    @Test func v2WritesStopAtTheQuotaAndResumeAfterADelete() throws {
        let place = try Workplace()
        let server = try Server(place("data"), flags: ["--quota-backend-bytes", "4000000"])
        let client = server.client()
        let value = String(repeating: "v", count: 100_000)
        let refused = try #require(try (0..<200).first { try !client.put("/full/\($0)", value).isSuccess })
        #expect(refused > 20 && refused < 150, "\(refused)")
        #expect(try eventually(within: 10) { try health(server).contains("ALARM NOSPACE") })
        #expect(try client.put("/small", "1").text.contains("database space exceeded"))
        // One by one, so that each event of the history holds a deleted value.
        for number in 0..<refused { #expect(try client.request("DELETE", "/v2/keys/full/\(number)").isSuccess) }
        #expect(try eventually(within: 30) { try client.put("/after", value).isSuccess }, "\(server.log)")
    }

    @Test("With --strict-alarms somebody has to disarm it, as in etcd")
    func strict() throws {
        let place = try Workplace()
        let server = try Server(place("data"), flags: ["--quota-backend-bytes", "4000000", "--strict-alarms"])
        let client = RevisionClient(port: server.port)
        _ = try fill(client)
        let gone = try client.call("kv/deleterange", ["key": RevisionClient.bytes("/full/"), "range_end": RevisionClient.bytes("/full0")])
        let revision = try #require(gone.flatMap(RevisionClient.revision))
        _ = try client.call("kv/compaction", ["revision": "\(revision)"])
        _ = try client.call("maintenance/defragment", [:])
        #expect(try client.put("/after", "1") == nil)
        let status = try #require(try client.call("maintenance/status", [:]))
        let disarm = ["action": "DEACTIVATE", "memberID": "\((status["header"] as? [String: Any])?["member_id"] ?? "")", "alarm": "NOSPACE"]
        #expect(try client.call("maintenance/alarm", disarm) != nil)
        #expect(try client.put("/after", "1") != nil)
    }
}
