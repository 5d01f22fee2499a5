import Foundation
import Synchronization
import TestSupport
import Testing

/// Ranges that wait for the read pool while something else replaces the rows that they were going to read.
@Suite("Reads that wait for the read pool", .blocking)
struct V3PendingReadTests {
    private static let slowRanges = ["ETCLITE_FAILPOINT": "tree.read.scan:300ms"]
    private static let keys = (10..<30).map { "/k/\($0)" }

    /// Lists the keys continuously, from more clients than the pool has threads, so that some ranges are always queued.
    private final class Listers: Sendable {
        private let isStopped = Atomic(false)
        private let newestRevision = Atomic<Int64>(0)
        private let violations = Mutex<[String]>([])
        private let running = DispatchGroup()

        init(port: UInt16) {
            for _ in 0..<10 {
                running.enter()
                Thread.detachNewThread {
                    let client = V3JSONClient(port: port)
                    do {
                        while !self.isStopped.load(ordering: .relaxed) { try self.list(client) }
                    } catch {
                        self.violations.withLock { $0.append("\(error)") }
                    }
                    self.running.leave()
                }
            }
        }

        /// Every revision writes all keys, so a consistent list has all of them at the revision of its header.
        private func list(_ client: V3JSONClient) throws {
            let request: [String: Any] = [
                "key": V3JSONClient.base64("/k/"), "range_end": V3JSONClient.base64("/k0"), "serializable": true,
            ]
            guard let response = try client.call("kv/range", request), let revision = V3JSONClient.revision(response)
            else {
                throw Failure("a list failed")
            }
            let states = (response["kvs"] as? [[String: Any]] ?? []).map { V3JSONClient.KeyState($0) }
            guard states.map(\.key) == keys, states.allSatisfy({ $0.modified == revision }) else {
                throw Failure("the list at revision \(revision) has the revisions \(states.map(\.modified))")
            }
            newestRevision.max(revision, ordering: .relaxed)
        }

        func reach(_ revision: Int64) -> Bool {
            eventually(within: 120) {
                newestRevision.load(ordering: .relaxed) >= revision || !violations.withLock(\.isEmpty)
            }
        }

        /// Returns the failed and the inconsistent lists.
        @discardableResult
        func stop() -> [String] {
            isStopped.store(true, ordering: .relaxed)
            running.wait()
            return violations.withLock { $0 }
        }
    }

    /// Writes all keys in one revision, compacts the earlier ones, and returns that revision.
    private func overwriteAndCompact(_ client: V3JSONClient) throws -> Int64 {
        let puts = Self.keys.map {
            ["request_put": ["key": V3JSONClient.base64($0), "value": V3JSONClient.base64("v")]]
        }
        guard let revision = try client.call("kv/txn", ["success": puts]).flatMap(V3JSONClient.revision),
            try client.call("kv/compaction", ["revision": "\(revision)", "physical": true]) != nil
        else { throw Failure("a write failed") }
        return revision
    }

    @Test func listsStayConsistentWhileFlushesAndCompactionsOvertakeThem() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: Self.slowRanges)
        let client = V3JSONClient(port: server.port)
        var revision = try overwriteAndCompact(client)
        let listers = Listers(port: server.port)
        defer { listers.stop() }
        for _ in 0..<5 {
            try #require(listers.reach(revision))
            revision = try overwriteAndCompact(client)
        }
        #expect(listers.reach(revision))
        #expect(listers.stop() == [])
    }

    @Test func transactionOfManyPagesHasOneRevisionAndEndsDespiteCompactions() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: Self.slowRanges)
        let client = V3JSONClient(port: server.port)
        let port = server.port
        let large = (1...6).map { "/j/\($0)" }
        for key in large { _ = try #require(try client.put(key, String(repeating: "x", count: 400_000))) }
        _ = try overwriteAndCompact(client)
        defer { server.kill() }
        Thread.detachNewThread { while (try? overwriteAndCompact(V3JSONClient(port: port))) != nil {} }
        func range(_ order: String, by target: String) -> [String: Any] {
            [
                "request_range": [
                    "key": V3JSONClient.base64("/j"), "range_end": "AA==", "sort_order": order, "sort_target": target,
                ]
            ]
        }
        let nested = ["request_txn": ["success": [range("DESCEND", by: "KEY")]]]
        let response = try #require(try client.call("kv/txn", ["success": [nested, range("ASCEND", by: "MOD")]]))
        func states(_ json: Any?) -> [V3JSONClient.KeyState] {
            guard let json = json as? [String: Any] else { return [] }
            if let responses = json["responses"] as? [[String: Any]] {
                return responses.flatMap { states($0.values.first) }
            }
            return (json["kvs"] as? [[String: Any]] ?? []).map { V3JSONClient.KeyState($0) }
        }
        let found = states(response)
        #expect(found.map(\.key) == (large + Self.keys).reversed() + large + Self.keys)
        #expect(found.allSatisfy { $0.value.utf8.count == 400_000 || $0.modified == V3JSONClient.revision(response) })
    }

    @Test func listsStayConsistentWhileACompactedSnapshotReplacesTheFile() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: ["--snapshot-count", "20"], usesFaultNetwork: true)
        for member in cluster.members {
            member.environment = Self.slowRanges.merging(["ETCLITE_RETAINED_ENTRIES": "10"]) { one, _ in one }
        }
        try cluster.start()
        let leader = try cluster.leader()
        let follower = cluster.followers(of: leader)[0]
        let client = V3JSONClient(port: leader.port)
        var revision = try overwriteAndCompact(client)
        try #require(eventually { (try? V3JSONClient(port: follower.port).range("/k/").revision) == revision })

        cluster.network?.partition([follower.name], from: cluster.followers(of: follower).map(\.name))
        // Through the v2 API, which adds no revisions.
        try #require(
            try eventually(within: 120) { try leader.client().put("/v2", "v").isSuccess && leader.compactedIndex > 100 }
        )
        revision = try overwriteAndCompact(client)
        let listers = Listers(port: follower.port)
        defer { listers.stop() }
        try #require(listers.reach(1))
        cluster.network?.heal()

        #expect(listers.reach(revision))
        #expect(listers.stop() == [])
        #expect(eventually { follower.log.contains("applied incoming snapshot") }, "\(follower.log)")
    }
}
