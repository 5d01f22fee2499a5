import Foundation
import Testing

@Suite("Lease keep-alives", .blocking)
struct KeepAliveTests {
    private struct Position: Equatable {
        let committed: Int
        let applied: Int

        init(_ client: V3JSONClient) throws {
            let status = try client.call("maintenance/status", [:]) ?? [:]
            guard let committed = Int(status["raftIndex"] as? String ?? ""),
                let applied = Int(status["raftAppliedIndex"] as? String ?? "")
            else {
                throw Failure("no indexes in \(status)")
            }
            self.committed = committed
            self.applied = applied
        }
    }

    /// Sends puts until one times out. Apply stalls once the write buffer is full and its flush is blocked.
    /// The puts use the v2 API, because an unoptimized build is slow to parse large JSON requests.
    private func fill(_ member: LocalCluster.Member) throws -> Position {
        let client = member.client(timeoutSeconds: 60)
        let value = String(repeating: "v", count: 500_000)
        for number in 1...200 where try !client.putWithoutEcho("/long/\(number)", value).isSuccess {
            return try Position(V3JSONClient(port: member.port))
        }
        throw Failure("apply did not stall")
    }

    @Test("Every member serves keep-alives without using the log while apply is stalled", arguments: [["a"], ["a", "b", "c"]])
    func keepAliveSucceedsWhileApplyIsStalled(_ names: [String]) throws {
        let testDir = try TestDirectory()
        // The leader must not change, because a new one responds only after applying its first entry.
        let cluster = try LocalCluster(names, in: testDir, flags: ["--election-timeout", "2500"])
        for member in cluster.members { member.environment["ETCLITE_FAILPOINT"] = "tree.write.begin:600000ms" }
        try cluster.start()
        let leader = V3JSONClient(port: try cluster.leader().port)
        try #require(try leader.call("lease/grant", ["ID": "7", "TTL": "1000"]) != nil)
        let before = try fill(try cluster.leader())
        // A single member learns of a commit together with the result of applying it, so its two indexes do not differ.
        try #require(names.count == 1 || before.applied < before.committed)
        for member in cluster.members {
            for _ in 1...20 {
                let renewed = try #require(try V3JSONClient(port: member.port).call("lease/keepalive", ["ID": "7"]))
                let seconds = (renewed["result"] as? [String: Any])?["TTL"] as? String
                try #require(seconds == "1000", "\(member.name): \(renewed)")
            }
        }
        #expect(try Position(leader) == before, "keep-alives must not commit or apply entries")
    }
}
