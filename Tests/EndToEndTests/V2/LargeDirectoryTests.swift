import Foundation
import Testing

/// Operations that could block a member for seconds must not disrupt other requests or cause elections.
@Suite("Large listings and mass expiry", .blocking)
struct LargeDirectoryTests {
    private func fill(_ member: LocalCluster.Member, _ keys: Range<Int>, _ prefix: String, ttl: Int? = nil) throws {
        let client = member.client()
        for number in keys {
            let response = try client.put("\(prefix)/k\(number)", "v\(number)", ttl.map { ["ttl": "\($0)"] } ?? [:])
            guard response.isSuccess else { throw Failure("put: \(response.text)") }
        }
    }

    /// The number of unlinked temporary files in `transfer` that the process holds open.
    private func openTransferFileCount(_ child: Child) -> Int {
        Files.names("/proc/\(child.pid)/fd").count { name in
            let target = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(child.pid)/fd/\(name)")
            return target?.contains("/transfer/") == true
        }
    }

    @Test(
        "A listing of thousands of keys is complete and sorted on every member, causes no election, and leaks no file when abandoned"
    )
    func largeListingIsCompleteAndCausesNoElection() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        try fill(leader, 0..<5000, "/big")
        let term = try leader.client().get("/big/k0").headers["x-raft-term"]
        for member in cluster.members {
            let index = try member.client().get("/big/k1", "quorum=true").headers["x-etcd-index"]
            for query in ["", "recursive=true", "recursive=true&sorted=true&quorum=true"] {
                let response = try member.client().get("/big", query)
                let keys = try response.decodeBody().node?.nodes?.map(\.key) ?? []
                #expect(
                    response.status == 200 && keys == (0..<5000).map { "/big/k\($0)" }.sorted(),
                    "\(member.name) \(query): \(keys.count)")
                #expect(Int(response.headers["x-etcd-index"] ?? "") ?? 0 >= Int(index ?? "") ?? .max)
            }
            let none = try member.client().get("/big/none", "recursive=true")
            #expect(none.status == 404)
        }
        for _ in 0..<20 {
            let socket = try Socket(connectingTo: leader.port, timeoutSeconds: 20)
            try socket.send(Array("GET /v2/keys/big?recursive=true HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
            usleep(20_000)
            socket.close()
        }
        let child = try #require(leader.child)
        #expect(eventually(within: 20) { openTransferFileCount(child) == 0 })
        #expect(Files.names(leader.directory + "/member/transfer").isEmpty)
        #expect(try leader.client().get("/big/k0").headers["x-raft-term"] == term)
        #expect(try cluster.stopAndFindViolations() == [])
    }

    @Test("Thousands of keys expire together on all members while writes continue, without an election")
    func massExpiryCausesNoElection() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--history-events", "100000"])
        try cluster.start()
        let leader = try cluster.leader()
        let seconds = 12
        let start = monotonicSeconds
        try fill(leader, 0..<2500, "/big", ttl: seconds)
        // Give later keys shorter TTLs, so that all expire at about the same time.
        for number in 2500..<5000 {
            let ttl = max(1, seconds - Int(monotonicSeconds - start))
            guard try leader.client().put("/big/k\(number)", "v", ["ttl": "\(ttl)"]).isSuccess else { throw Failure("put") }
        }
        let term = try leader.client().get("/").headers["x-raft-term"]
        let isGone = try eventually(within: 60) {
            guard try leader.client().put("/other", "1").isSuccess else { throw Failure("put") }
            return try leader.client().get("/big").decodeBody().node?.nodes?.isEmpty ?? true
        }
        #expect(isGone)
        #expect(try leader.client().get("/").headers["x-raft-term"] == term)
        // Each key has its own event in the history of every member.
        for member in cluster.members {
            let event = try member.client().get("/big/k4999", "wait=true&waitIndex=\(2500 + 8)")
            #expect(event.status == 200)
        }
        #expect(try cluster.stopAndFindViolations() == [])
    }
}
