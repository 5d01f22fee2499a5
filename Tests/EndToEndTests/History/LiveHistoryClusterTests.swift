import Foundation
import Testing

@Suite("etclitectl history in a cluster", .blocking, .serialized)
struct LiveHistoryClusterTests {
    private func put(_ key: String, _ value: String, at member: LocalCluster.Member) throws {
        try #require(try V3JSONClient(port: member.port).put(key, value) != nil)
    }

    @Test func aReplacedMemberLeadsToTheHistoryOfTheOthers() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: ["--snapshot-count", "20", "--strict-reconfig-check=false"])
        for member in cluster.members { member.environment = ["ETCLITE_RETAINED_ENTRIES": "200"] }
        try cluster.start()
        let leader = try cluster.leader()
        try put("/k", "1", at: leader)
        let client = leader.client()
        let isCompacted = try eventually(within: 120) {
            for _ in 1...20 { try client.put("/filler", "x") }
            return cluster.members.allSatisfy { $0.compactedIndex > 20 }
        }
        try #require(isCompacted)
        let old = try #require(cluster.followers(of: leader).first)
        try cluster.remove(old, try old.id(), by: leader)
        let new = try cluster.add("d", by: leader)
        try new.start()
        try new.awaitLog("raft applied incoming snapshot")
        try put("/k", "2", at: new)

        let query = ["history", "/k", "--since", "1h ago"]
        #expect(try InspectOutput(port: new.port, query).changes() == ["put /k - 1", "put /k 1 2"])
        #expect(try InspectOutput(port: new.port, ["status"]).rows("members", "recording").count == 3)

        for member in cluster.running where member !== new { member.kill() }
        #expect(try InspectOutput(port: new.port, query).fails(saying: "--consistency s"))
        let alone = try InspectOutput(port: new.port, query + ["--consistency", "s"])
        #expect(
            alone.fails(saying: "beyond the retained history") && alone.printedChanges == ["put /k 1 2"],
            "\(alone.run.text)")
        #expect(alone.run.text.contains("connection refused"))
    }

    @Test func theWindowsOfSeveralMembersAreJoined() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        let a = try cluster["a"]
        let b = try cluster["b"]
        let c = try cluster["c"]
        c.flags += ["--history-retention", "0"]
        try cluster.start()
        /// Restarts a member that has applied everything, and changes its history in between.
        func restart(_ member: LocalCluster.Member, _ change: (_ history: String) throws -> Void) throws {
            _ = try member.files()
            try member.stop()
            try change(member.directory + "/member/history")
            try member.start()
            _ = try cluster.leader()
        }
        for key in ["/early", "/k"] { try put(key, "1", at: c) }
        try restart(b) { Files.remove($0) }
        try put("/k", "2", at: c)
        try restart(a) { try Files.copy($0, to: testDir("kept")) }
        for key in ["/k", "/late"] { try put(key, "3", at: c) }
        try restart(a) { history in
            Files.remove(history)
            try Files.copy(testDir("kept"), to: history)
        }

        for member in [a, b, c] {
            #expect(
                try InspectOutput(port: member.port, ["history", "/k"]).changes() == [
                    "put /k - 1", "put /k 1 2", "put /k 2 3",
                ])
            let diff = try InspectOutput(port: member.port, ["diff", "/", "--from", "1h ago"])
            #expect(try diff.changes() == ["added /early - 1", "added /k - 3", "added /late - 3"])
        }
        try b.stop()
        _ = try cluster.leader()
        #expect(try InspectOutput(port: a.port, ["diff", "/", "--from", "1h ago"]).fails(saying: "a gap after index"))
    }
}
