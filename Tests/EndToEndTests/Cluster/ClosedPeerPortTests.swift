import Foundation
import Testing

@Suite("Clusters: a member that cannot be dialed", .blocking)
struct ClosedPeerPortTests {
    @Test func memberFoundsAClusterWithOneOther() throws {
        let testDir = try TestDirectory()
        let members = try ["a", "b"].map { try ManualMember($0, in: testDir) }
        try members[0].spawn(members)
        try members[1].spawn(members, flags: ["--listen-peer-urls", "http://127.0.0.1:\(try Ports.free())"])
        for member in members { try member.awaitReady() }
    }

    @Test("It joins over TLS by a snapshot, which has an alarm without a member, and serves as follower and as leader")
    func memberJoinsFollowsAndLeads() throws {
        let testDir = try TestDirectory()
        let first = try ManualMember("a", in: testDir)
        let hidden = try ManualMember("b", in: testDir)
        func url(_ port: UInt16) -> String { "https://127.0.0.1:\(port)" }
        func start(_ member: ManualMember, listeningOn port: UInt16, _ flags: [String]) throws {
            let common = [
                "--peer-auto-tls", "--listen-peer-urls", url(port), "--initial-advertise-peer-urls",
                url(member.peerPort),
                "--snapshot-count", "5",
            ]
            try member.spawn(bootstrapFlags: common + flags, environment: ["ETCLITE_RETAINED_ENTRIES": "5"])
            try member.awaitReady()
        }
        @discardableResult
        func call(_ member: ManualMember, _ name: String, _ body: [String: Any] = [:]) throws -> [String: Any] {
            var response: [String: Any]?
            _ = try eventually(within: 30) {
                response = try V3JSONClient(port: member.port).call(name, body)
                return response != nil
            }
            guard let response else { throw Failure("\(name) failed: \(member.log)") }
            return response
        }
        let put = ["key": V3JSONClient.base64("k")]
        try start(first, listeningOn: first.peerPort, ["--initial-cluster", "a=\(url(first.peerPort))"])
        let isCompacted = try eventually(within: 60) {
            try call(first, "kv/put", put)
            return first.log.contains(/compacted Raft logs|cutting the log/)
        }
        try #require(isCompacted, "\(first.log)")
        try call(first, "maintenance/alarm", ["action": "ACTIVATE", "alarm": "NOSPACE"])
        let added = try call(first, "cluster/member/add", ["peerURLs": [url(hidden.peerPort)], "isLearner": true])
        let id = try #require((added["member"] as? [String: Any])?["ID"] as? String)
        let cluster = "a=\(url(first.peerPort)),b=\(url(hidden.peerPort))"
        try start(
            hidden, listeningOn: try Ports.free(),
            ["--initial-cluster", cluster, "--initial-cluster-state", "existing"])
        try hidden.awaitLog("received and saved database snapshot")
        try call(first, "cluster/member/promote", ["ID": id])

        #expect(try call(hidden, "maintenance/alarm")["alarms"] as? [[String: String]] == [["alarm": "NOSPACE"]])
        try call(hidden, "maintenance/alarm", ["action": "DEACTIVATE", "alarm": "NOSPACE"])
        try call(hidden, "lease/grant", ["ID": "7", "TTL": "600"])
        #expect(try call(hidden, "lease/timetolive", ["ID": "7"])["grantedTTL"] as? String == "600")
        let isLeader = try eventually(within: 30) {
            _ = try V3JSONClient(port: first.port).call("maintenance/transfer-leadership", ["targetID": id])
            return hidden.isLeader()
        }
        #expect(isLeader)
        try call(first, "kv/put", put)
        #expect(try call(first, "lease/timetolive", ["ID": "7"])["grantedTTL"] as? String == "600")
    }
}
