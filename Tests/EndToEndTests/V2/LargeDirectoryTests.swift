import Foundation
import TestSupport
import Testing

/// Operations that could block a member for seconds must not disrupt other requests or cause elections.
@Suite("Large listings and mass expiry", .blocking)
struct LargeDirectoryTests {
    /// Creates the keys `/big/k0` and up. The writers are concurrent, so that their writes share commits.
    ///
    /// - Parameter expiry: The time, in `monotonicSeconds`, at about which all keys expire.
    private func fill(_ member: LocalCluster.Member, keys: Int, expiry: Double? = nil) throws {
        let port = member.port
        let writers = 32
        try FaultHarness.runInThreads(writers) { writer in
            let client = HTTPClient(port: port)
            for number in stride(from: writer, to: keys, by: writers) {
                let form = expiry.map { ["ttl": "\(max(1, Int($0 - monotonicSeconds)))"] } ?? [:]
                let response = try client.put("/big/k\(number)", "v\(number)", form)
                guard response.isSuccess else { throw Failure("put: \(response.text)") }
            }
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
        // A listing of more than 4,096 nodes goes through a temporary file.
        let keyCount = Soak.count(4200, soak: 5000)
        try fill(leader, keys: keyCount)
        let expected = (0..<keyCount).map { "/big/k\($0)" }.sorted()
        let term = try leader.client().get("/big/k0").headers["x-raft-term"]
        for member in cluster.members {
            let index = try member.client().get("/big/k1", "quorum=true").headers["x-etcd-index"]
            for query in ["", "recursive=true", "recursive=true&sorted=true&quorum=true"] {
                let response = try member.client().get("/big", query)
                let keys = try response.decodeBody().node?.nodes?.map(\.key) ?? []
                #expect(
                    response.status == 200 && keys == expected,
                    "\(member.name) \(query): \(keys.count)")
                #expect(Int(response.headers["x-etcd-index"] ?? "") ?? 0 >= Int(index ?? "") ?? .max)
            }
            let none = try member.client().get("/big/none", "recursive=true")
            #expect(none.status == 404)
        }
        for _ in 0..<Soak.count(6, soak: 20) {
            let socket = try Socket(connectingTo: leader.port, timeoutSeconds: 20)
            try socket.send(Array("GET /v2/keys/big?recursive=true HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
            usleep(20_000)
            socket.close()
        }
        let child = try #require(leader.child)
        #expect(eventually(within: 20) { openTransferFileCount(child) == 0 })
        // An abandoned listing may start only now, and its file has a name for a moment before it is unlinked.
        #expect(eventually { Files.names(leader.directory + "/member/transfer").isEmpty })
        #expect(try leader.client().get("/big/k0").headers["x-raft-term"] == term)
        try cluster.stopAndExpectNoViolations()
    }

    @Test("Thousands of keys expire together on all members while writes continue, without an election")
    func massExpiryCausesNoElection() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--v2-max-events", "100000"])
        try cluster.start()
        let leader = try cluster.leader()
        let keys = Soak.count(2000, soak: 5000)
        let expiry = monotonicSeconds + Double(Soak.count(8, soak: 20))
        try fill(leader, keys: keys, expiry: expiry)
        let term = try leader.client().get("/").headers["x-raft-term"]
        let isGone = try eventually(within: 60) {
            guard try leader.client().put("/other", "1").isSuccess else { throw Failure("put") }
            guard monotonicSeconds > expiry - 1 else { return false }
            return try leader.client().get("/big").decodeBody().node?.nodes?.isEmpty ?? true
        }
        #expect(isGone)
        #expect(try leader.client().get("/").headers["x-raft-term"] == term)
        // Each key has its own event in the history of every member.
        for member in cluster.members {
            let event = try member.client().get("/big/k\(keys - 1)", "wait=true&waitIndex=\(keys / 2 + 8)")
            #expect(event.status == 200)
        }
        try cluster.stopAndExpectNoViolations()
    }
}
