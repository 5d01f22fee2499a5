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

    private static let bufferBytes = 400_000

    /// Stalls apply at the same entry on all members, because one that stalled alone would go out of service.
    ///
    /// The first put fills the write buffer, which starts the blocked flush unless a timer has done so. The second
    /// overfills it in either case. The puts use the v2 API, because an unoptimized build is slow to parse large JSON
    /// requests.
    private func stallApply(in cluster: LocalCluster) throws -> Position {
        let leader = try cluster.leader()
        let client = leader.client(timeoutSeconds: 60)
        for bytes in [Self.bufferBytes, 2 * Self.bufferBytes] {
            try #require(try client.putWithoutEcho("/long/\(bytes)", String(repeating: "v", count: bytes)).isSuccess)
            let applied = try Position(V3JSONClient(port: leader.port)).applied
            for member in cluster.members {
                try #require(
                    try eventually(within: 30) { try Position(V3JSONClient(port: member.port)).applied >= applied })
            }
        }
        try #require(try !client.putWithoutEcho("/stalled", "v").isSuccess, "apply did not stall")
        return try Position(V3JSONClient(port: leader.port))
    }

    @Test(
        "Every member serves keep-alives without using the log while apply is stalled",
        arguments: [["a"], ["a", "b", "c"]])
    func keepAliveSucceedsWhileApplyIsStalled(_ names: [String]) throws {
        let testDir = try TestDirectory()
        // The leader must not change, because a new one responds only after applying its first entry.
        let cluster = try LocalCluster(names, in: testDir, flags: ["--election-timeout", "2500"])
        for member in cluster.members {
            member.environment["ETCLITE_FAILPOINT"] = "tree.write.begin:600000ms"
            member.environment["ETCLITE_WRITE_BUFFER_BYTES"] = "\(Self.bufferBytes)"
        }
        try cluster.start()
        let leader = V3JSONClient(port: try cluster.leader().port)
        try #require(try leader.call("lease/grant", ["ID": "7", "TTL": "1000"]) != nil)
        let before = try stallApply(in: cluster)
        // A single member learns of a commit together with the result of applying it, so its two indexes do not differ.
        try #require(names.count == 1 || before.applied < before.committed)
        for member in cluster.members {
            try #require(
                try Position(V3JSONClient(port: member.port)) == before, "\(member.name) did not stall with the leader")
            for _ in 1...20 {
                let renewed = try #require(try V3JSONClient(port: member.port).call("lease/keepalive", ["ID": "7"]))
                let seconds = (renewed["result"] as? [String: Any])?["TTL"] as? String
                try #require(seconds == "1000", "\(member.name): \(renewed)")
            }
        }
        #expect(try Position(leader) == before, "keep-alives must not commit or apply entries")
    }
}
