import Foundation
import Testing

/// Basic replication between three processes over real sockets.
@Suite("Clusters of real processes", .blocking)
struct ClusterTests {
    @Test("Three members accept and replicate writes, survive a kill of the leader, and end with the same state")
    func threeMembersReplicateWritesAndSurviveLeaderKill() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        // If a member joins late on a busy host, the cluster version is raised separately, which takes one more index.
        let first = cluster.members[0]
        #expect(
            try eventually { try first.client().request("GET", "/version").text.contains(#""etcdcluster":"3.7.0""#) })
        for member in cluster.members {
            let response = try member.client().put("/from/\(member.name)", member.name)
            #expect(response.status == 201, "\(member.name): \(response.text)")
            // The first seven indexes record three members, their three names and the cluster version.
            if member === first {
                let index = try response.decodeBody().node?.modifiedIndex
                if index == 9 { try first.awaitLog("updated the cluster version") } else { #expect(index == 8) }
            }
            #expect(
                try member.client().get("/from/\(member.name)").decodeBody().node?.value == member.name,
                "a member must read its own write")
        }
        try expectEverywhere(cluster.members, ["/from/a": "a", "/from/b": "b", "/from/c": "c"])
        let quorum = try cluster.members[1].client().get("/from/c", "quorum=true")
        #expect(try quorum.decodeBody().node?.value == "c", "\(quorum.text)")

        let leader = try cluster.leader()
        leader.kill()
        let rest = cluster.members.filter { $0 !== leader }
        // The write waits for the next leader and succeeds.
        let start = monotonicSeconds
        let after = try rest[0].client().put("/after", "1")
        print("kill -9 of the leader to the next write: \(Int((monotonicSeconds - start) * 1000)) ms")
        #expect(after.isSuccess, "\(after.text)")
        #expect(try rest[1].client().put("/after", "2").isSuccess)
        try leader.spawn()
        try leader.awaitReady()
        try expectEverywhere(cluster.members, ["/after": "2", "/from/a": "a"])
        #expect(try leader.client().put("/after", "3").isSuccess)
        try expectEverywhere(cluster.members, ["/after": "3"])

        for member in cluster.members { member.child?.send(SIGTERM) }
        for member in cluster.members { #expect(try member.stop() == .signal(SIGTERM)) }
        let hashes = try cluster.members.map { try $0.stateHash() }
        #expect(Set(hashes).count == 1, "\(hashes)")
        #expect(hashes.first?.isEmpty == false)
    }

    private func expectEverywhere(_ members: [LocalCluster.Member], _ values: [String: String]) throws {
        for member in members {
            let client = member.client()
            for (key, value) in values.sorted(by: { $0.key < $1.key }) {
                let isThere = try eventually { try client.get(key).decodeBody().node?.value == value }
                #expect(isThere, "\(member.name) does not show \(key)=\(value)")
            }
        }
    }
}
