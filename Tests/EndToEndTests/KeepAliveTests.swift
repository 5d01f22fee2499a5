import Foundation
import Testing

@Suite("Keep-alives of leases", .blocking)
struct KeepAliveTests {
    private struct Position: Equatable {
        let committed: Int
        let applied: Int

        init(_ client: RevisionClient) throws {
            let status = try client.call("maintenance/status", [:]) ?? [:]
            guard let committed = Int(status["raftIndex"] as? String ?? ""), let applied = Int(status["raftAppliedIndex"] as? String ?? "") else {
                throw Failure("no indexes in \(status)")
            }
            self.committed = committed
            self.applied = applied
        }
    }

    /// Behind a layer that is never written only so much is applied: puts until the time of one runs out.
    private func fill(_ client: RevisionClient) throws -> Position {
        let value = String(repeating: "v", count: 500_000)
        for number in 1...200 where try client.put("/long/\(number)", value) == nil { return try Position(client) }
        throw Failure("applying does not come to stand still")
    }

    @Test("Each member answers them without the log, while applying stands still", arguments: [["a"], ["a", "b", "c"]])
    func withoutApplying(_ names: [String]) throws {
        let place = try Workplace()
        // The leader must stay: a new one answers only when it has applied its first entry.
        let cluster = try LocalCluster(names, in: place, flags: ["--election-timeout", "2500"])
        for member in cluster.members { member.environment["ETCLITE_FAILPOINT"] = "tree.write.begin:600000ms" }
        try cluster.start()
        let leader = RevisionClient(port: try cluster.leader().port)
        try #require(try leader.call("lease/grant", ["ID": "7", "TTL": "1000"]) != nil)
        let before = try fill(leader)
        // A member by itself hears of a commit together with what it did.
        try #require(names.count == 1 || before.applied < before.committed)
        for member in cluster.members {
            for _ in 1...20 {
                let renewed = try #require(try RevisionClient(port: member.port).call("lease/keepalive", ["ID": "7"]))
                let seconds = (renewed["result"] as? [String: Any])?["TTL"] as? String
                try #require(seconds == "1000", "\(member.name): \(renewed)")
            }
        }
        #expect(try Position(leader) == before, "nothing is committed or applied meanwhile")
    }
}
