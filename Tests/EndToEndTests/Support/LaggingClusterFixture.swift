import Foundation
import Synchronization

/// A three-member cluster whose member `c` was killed before many writes, so that the others have compacted the log
/// entries it needs. Built once and copied for each test. Only one copy can run at a time, because all copies use the
/// same ports.
final class LaggingClusterFixture {
    private let testDir: TestDirectory
    let cluster: LocalCluster
    private let ledgerSnapshot: Ledger.Snapshot

    private nonisolated(unsafe) static var cached: LaggingClusterFixture?
    private static let lock = Mutex<Void>(())

    /// Exceeds the number of entries that members retain after log compaction, and fills the event history, which gives
    /// the snapshot its size.
    private static let writes = LogRetention.entries + 1200

    /// Restores the data directories, with all members stopped and no network faults.
    static func freshCopy() throws -> (cluster: LocalCluster, ledger: Ledger) {
        try lock.withLock { _ in
            if cached == nil {
                atexit { LaggingClusterFixture.lock.withLock { _ in LaggingClusterFixture.cached = nil } }
            }
            let sample = try cached ?? LaggingClusterFixture()
            cached = sample
            for member in sample.cluster.members {
                member.kill()
                member.environment = [:]
                Files.remove(member.directory)
                try Files.copy(sample.testDir("kept-\(member.name)"), to: member.directory)
            }
            sample.cluster.network?.heal()
            return (sample.cluster, Ledger(sample.ledgerSnapshot))
        }
    }

    private init() throws {
        testDir = try TestDirectory()
        cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: ["--snapshot-count", "20", "--strict-reconfig-check=false"],
            usesFaultNetwork: true)
        for member in cluster.members { member.environment = LogRetention.environment }
        try cluster.start()
        let ledger = Ledger()
        let start = monotonicSeconds
        let first = Load(on: cluster.ports, ledger, .init(writers: 6, round: 1))
        _ = eventually { ledger.acknowledged > 60 }
        try first.stop()
        let lagging = try cluster["c"]
        // Killing the member leaves its latest state in the WAL files. Installing a snapshot must not pair the old
        // `tree.db` WAL with the new file.
        lagging.kill()
        // The log also has a few entries that are not writes.
        let missedIndex = ledger.acknowledged + 100
        try Self.writeV3Data(V3JSONClient(port: try cluster.leader().port))
        let load = Load(
            on: [try cluster.leader().port], ledger,
            .init(writers: 32, keysPerWriter: 8, maxValueBytes: 900, postEvery: 40, round: 2))
        let isCompacted = eventually(within: 180) { [cluster] in
            ledger.acknowledged >= Self.writes && cluster.running.allSatisfy { $0.compactedIndex > missedIndex }
        }
        try load.stop()
        guard isCompacted else {
            throw Failure(
                "no compaction in \(ledger.acknowledged) writes: \(cluster.members.map(\.log).joined(separator: "\n"))")
        }
        ledgerSnapshot = ledger.snapshot
        print("a lagging member: \(ledger.acknowledged) writes in \(Int(monotonicSeconds - start)) s")
        for member in cluster.running { member.child?.send(SIGTERM) }
        for member in cluster.running { try member.stop() }
        for member in cluster.members { try Files.copy(member.directory, to: testDir("kept-\(member.name)")) }
    }

    /// Writes revisions 2 to 7 and lease 7, and compacts at revision 3. `c` can only receive these in a snapshot.
    private static func writeV3Data(_ client: V3JSONClient) throws {
        func call(_ name: String, _ body: [String: Any]) throws {
            guard try client.call(name, body) != nil else { throw Failure("\(name) \(body) failed") }
        }
        try call("lease/grant", ["ID": "7", "TTL": "3600"])
        for (key, value, lease) in [
            ("/k", "1", "0"), ("/k", "2", "0"), ("/gone", "x", "0"), ("/k", "3", "0"), ("/leased", "x", "7"),
        ] {
            try call("kv/put", ["key": V3JSONClient.base64(key), "value": V3JSONClient.base64(value), "lease": lease])
        }
        try call("kv/deleterange", ["key": V3JSONClient.base64("/gone")])
        try call("kv/compaction", ["revision": "3"])
    }
}
