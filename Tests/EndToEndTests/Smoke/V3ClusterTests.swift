import Foundation
import Synchronization
import TestSupport
import Testing

/// The MVCC store and leases on a three-member cluster with crashes.
@Suite("v3: crashes under load", .blocking)
struct V3ClusterTests {
    /// Six writers that each put a sequence of distinct keys, and switch members after a failure.
    private final class Writers: Sendable {
        private let state = Mutex((isStopping: false, puts: [String: Int64]()))
        private let group = DispatchGroup()

        /// The revisions of the acknowledged puts, by key.
        var puts: [String: Int64] { state.withLock { $0.puts } }

        init(on ports: [UInt16]) {
            for writer in 0..<6 {
                group.enter()
                Thread.detachNewThread {
                    self.write(ports, writer)
                    self.group.leave()
                }
            }
        }

        func stop() throws {
            state.withLock { $0.isStopping = true }
            guard group.wait(timeout: .now() + 60) == .success else { throw Failure("timed out waiting for a writer") }
        }

        private func write(_ ports: [UInt16], _ writer: Int) {
            var number = 0
            var client = V3JSONClient(port: ports[writer % ports.count], timeoutSeconds: 5)
            while !state.withLock({ $0.isStopping }) {
                number += 1
                let key = "/load/\(writer)/\(number)"
                if let revision = (try? client.put(key, "v\(number)")) ?? nil {
                    state.withLock { $0.puts[key] = revision }
                } else {
                    // The outcome is unknown, so the writer continues with another key.
                    client = V3JSONClient(port: ports[(writer + number) % ports.count], timeoutSeconds: 5)
                }
            }
        }
    }

    @Test(
        "After kill -9 of the leader, every acknowledged put exists at its revision, revisions are unique, and all members agree"
    )
    func leaderKillLosesNoAcknowledgedPut() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--snapshot-count", "500"])
        try cluster.start()
        let writers = Writers(on: cluster.ports)
        for _ in 1...Soak.count(2, soak: 3) {
            let before = writers.puts.count
            #expect(eventually(within: 20) { writers.puts.count > before + 60 })
            let victim = try cluster.leader()
            victim.kill()
            let then = writers.puts.count
            #expect(eventually(within: 20) { writers.puts.count > then + 30 }, "the surviving members make no progress")
            try victim.spawn()
            try victim.awaitReady()
        }
        try writers.stop()
        let puts = writers.puts
        #expect(Set(puts.values).count == puts.count, "a revision was assigned twice")
        var seen: [[V3JSONClient.KeyState]] = []
        for member in cluster.members {
            let found = try V3JSONClient(port: member.port).range("/load/").states
            let revisions = Dictionary(found.map { ($0.key, $0.modified) }) { first, _ in first }
            for (key, revision) in puts where revisions[key] != revision {
                Issue.record(
                    "\(member.name): \(key) was put at revision \(revision), but was found at \(revisions[key] ?? 0)")
            }
            seen.append(found)
        }
        #expect(seen.allSatisfy { $0 == seen[0] })
        print("kill -9 of the leader: \(puts.count) acknowledged puts checked")
    }

    @Test("An acknowledged lease grant, attachment or revocation is immediately visible on all members")
    func leaseChangesAreImmediatelyVisibleOnAllMembers() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let clients = cluster.ports.map { V3JSONClient(port: $0) }
        // The leader and the slowest member are random, so rotate the roles.
        for round in 1...Soak.count(45, soak: 300) {
            let first = clients[round % 3]
            let second = clients[(round + 1) % 3]
            let third = clients[(round + 2) % 3]
            let query: [String: Any] = ["ID": "\(round)", "keys": true]
            #expect(try first.call("lease/grant", ["ID": "\(round)", "TTL": 100]) != nil)
            let granted = try #require(try second.call("lease/timetolive", query))
            #expect(granted["grantedTTL"] as? String == "100", "round \(round): \(granted)")
            #expect(try third.put("/leased", "x", lease: "\(round)") != nil)
            let used = try #require(try first.call("lease/timetolive", query))
            #expect(used["keys"] as? [String] == [V3JSONClient.base64("/leased")], "round \(round): \(used)")
            #expect(try second.call("lease/revoke", ["ID": "\(round)"]) != nil)
            let revoked = try #require(try third.call("lease/timetolive", query))
            #expect(revoked["TTL"] as? String == "-1", "round \(round): \(revoked)")
        }
    }

    @Test("A lease granted right after start-up gets its TTL and no more")
    func leaseGrantedRightAfterStartIsNotExtended() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = V3JSONClient(port: server.port)
        let lease = try client.call("lease/grant", ["TTL": "100"])?["ID"] as? String ?? ""
        // Wait for the leader's next lease scan.
        Thread.sleep(forTimeInterval: 0.5)
        let left = try client.call("lease/timetolive", ["ID": lease])?["TTL"].flatMap { Int("\($0)") }
        #expect((left ?? 100) < 100)
    }

    @Test("A new leader restarts a lease's TTL, and the lease's keys later expire at one revision on all members")
    func leaderChangeRestartsLeaseTTLAndKeysExpireTogether() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        let other = cluster.followers(of: leader)[0]
        let client = V3JSONClient(port: other.port)
        // The TTL leaves several seconds for pauses of a loaded host, both before and after the kill.
        let granted = try #require(try client.call("lease/grant", ["TTL": "10"]))
        let lease = try #require(granted["ID"] as? String)
        for number in 1...5 { _ = try #require(try client.put("/leased/\(number)", "x", lease: lease)) }
        Thread.sleep(forTimeInterval: 5)
        leader.kill()
        // The original TTL has elapsed without a renewal, but the new leader has restarted it.
        Thread.sleep(forTimeInterval: 6)
        #expect(try client.range("/leased/").states.count == 5)
        let renewed = try #require(try client.call("lease/keepalive", ["ID": lease]))
        #expect((renewed["result"] as? [String: Any])?["TTL"] as? String == "10")
        let before = try client.range("/leased/").revision
        #expect(eventually(within: 30) { ((try? client.range("/leased/").states.isEmpty) ?? false) })
        #expect(try client.range("/leased/").revision == before + 1)
        try leader.spawn()
        try leader.awaitReady()
        #expect(
            eventually(within: 20) {
                ((try? V3JSONClient(port: leader.port).range("/leased/").states.isEmpty) ?? false)
            })
    }
}
