import Foundation
import TestSupport
import Testing

/// Snapshot transfer to members that need entries which the others have compacted.
@Suite("Clusters: snapshots", .blocking, .serialized)
struct ClusterSnapshotTests {
    private static let appliedSnapshotMessage = "raft applied incoming snapshot at index"
    private static let shortHistoryEvents = Soak.count(100, soak: 1000)

    @Test("A member that missed compacted entries catches up from a snapshot")
    func laggingMemberCatchesUpFromSnapshot() throws {
        let (cluster, ledger) = try LaggingClusterFixture.freshCopy()
        let lagging = try cluster["c"]
        try cluster["a"].spawn()
        try cluster["b"].spawn()
        _ = try cluster.leader()
        // Writes continue during the transfer.
        let load = Load(on: [try cluster["a"].port, try cluster["b"].port], ledger, .init(round: 3))
        load.throttle()
        try lagging.start()
        try lagging.awaitLog(Self.appliedSnapshotMessage)
        let metrics = try lagging.client().request("GET", "/metrics").text
        for line in [
            /etcd_network_snapshot_receive_success\{From="\w+"\} [1-9]/,
            /etcd_network_snapshot_receive_total_duration_seconds_count\{From="\w+"\} [1-9]/,
        ] {
            #expect(metrics.contains(line), "\(metrics)")
        }
        #expect(!metrics.contains(/snapshot_receive_inflights_total\{From="\w+"\} 1/))
        let before = ledger.acknowledged
        #expect(eventually { ledger.acknowledged > before + 50 })
        try load.stop()
        // The member participates again: without b, the quorum needs it.
        try cluster["b"].kill()
        #expect(try lagging.client().put("/with/c", "1").isSuccess)
        try cluster["b"].start()
        #expect(ledger.rejections == [:])
        try stopAndExpectConsistency(cluster, ledger)
    }

    @Test("A snapshot includes the v3 keys, their uncompacted history, and leases with their keys")
    func snapshotIncludesV3KeysHistoryAndLeases() throws {
        let (cluster, ledger) = try LaggingClusterFixture.freshCopy()
        try cluster.start()
        let lagging = try cluster["c"]
        try lagging.awaitLog(Self.appliedSnapshotMessage)
        let client = V3JSONClient(port: lagging.port)
        func states(at revision: Int64) throws -> [String] {
            try client.range("/", at: revision).states.map { "\($0.key)=\($0.value) \($0.created) \($0.modified)" }
        }
        #expect(try client.range("/").revision == 7)
        #expect(try states(at: 0) == ["/k=3 2 5", "/leased=x 6 6"])
        #expect(try states(at: 4) == ["/gone=x 4 4", "/k=2 2 3"])
        let early = try lagging.client().request("POST", "/v3/kv/range", json: #"{"key":"L2s=","revision":"2"}"#)
        #expect(early.text.contains("required revision has been compacted"), "\(early.text)")
        // The member lists leases from its own state, whereas it would forward a TTL query to the leader.
        let leases = try lagging.client().request("POST", "/v3/lease/leases", json: "{}")
        #expect(leases.text.contains(#""leases":[{"ID":"7"}]"#), "\(leases.text)")
        #expect(try client.call("lease/revoke", ["ID": "7"]) != nil)
        #expect(try states(at: 0) == ["/k=3 2 5"])
        try stopAndExpectConsistency(cluster, ledger)
    }

    @Test("A joining member receives a snapshot")
    func joiningMemberReceivesSnapshot() throws {
        let (cluster, ledger) = try LaggingClusterFixture.freshCopy()
        try cluster.start()
        let load = Load(on: [try cluster["a"].port, try cluster["b"].port], ledger, .init(writers: 3, round: 3))
        load.throttle()
        let new = try cluster.add("d\(cluster.members.count)", by: try cluster["a"])
        try new.start()
        try new.awaitLog(Self.appliedSnapshotMessage)
        #expect(try new.client().put("/by/joiner", "1").isSuccess)
        try load.stop()
        #expect(ledger.rejections == [:])
        try stopAndExpectConsistency(cluster, ledger)
        cluster.forget(new)
    }

    enum Interruption: String, CaseIterable, Sendable {
        case receiverDies, senderDies, linkDies
    }

    @Test(
        "An interrupted transfer leaves no files behind, and it resumes or the next one succeeds",
        arguments: Interruption.allCases)
    func interruptedTransferIsCleanedUpAndRetried(by interruption: Interruption) throws {
        let (cluster, ledger) = try LaggingClusterFixture.freshCopy()
        let network = try #require(cluster.network)
        let lagging = try cluster["c"]
        try cluster["a"].spawn()
        try cluster["b"].spawn()
        let leader = try cluster.leader()
        let others = cluster.followers(of: leader)
        // Slow the transfer down, so that it is still in flight when it is inspected.
        for other in cluster.running { network.set(.delay(milliseconds: 100), from: other.name, to: "c") }
        try lagging.spawn()
        try lagging.awaitLog("receiving database snapshot")
        let transfer = lagging.directory + "/member/transfer"
        let isInFlight = eventually { Files.names(transfer).contains { Files.size(transfer + "/" + $0) > 0 } }
        // Hold the transfer, so that it cannot finish while the checks below take their time.
        network.set(.stall, from: leader.name, to: "c")
        #expect(isInFlight)
        #expect(
            !lagging.log.contains(Self.appliedSnapshotMessage), "the transfer finished before it could be interrupted")
        #expect(
            try lagging.client().request("GET", "/metrics").text.contains(
                /snapshot_receive_inflights_total\{From="\w+"\} 1/))
        switch interruption {
        case .receiverDies: lagging.kill()
        case .senderDies: leader.kill()
        case .linkDies:
            network.set(.cut, from: leader.name, to: "c")
            network.heal()
            try leader.awaitLog("resumes at byte")
        }
        network.heal()
        for member in cluster.members where !member.isRunning { try member.spawn() }
        for member in cluster.members { try member.awaitReady() }
        try lagging.awaitLog(Self.appliedSnapshotMessage)
        #expect(try others[0].client().put("/after", "1").isSuccess)
        try stopAndExpectConsistency(cluster, ledger)
    }

    /// The failpoints that the receiver passes while it installs a snapshot.
    private static let installFailpoints = [
        "install.staged", "install.before-commit", "install.log-reset", "install.old-removed", "install.swapped",
        "install.finished",
    ]

    @Test(
        "A receiver that crashes at any point of the installation has either the old state or the new one",
        arguments: installFailpoints)
    func receiverCrashDuringInstallLeavesOldOrNewState(at point: String) throws {
        let (cluster, ledger) = try LaggingClusterFixture.freshCopy()
        let lagging = try cluster["c"]
        try cluster["a"].spawn()
        try cluster["b"].spawn()
        lagging.environment = ["ETCLITE_FAILPOINT": point]
        try lagging.spawn()
        #expect(
            lagging.child?.wait(seconds: 30) == .signal(SIGKILL),
            "the failpoint was never reached: \(lagging.log.suffix(500))")
        lagging.environment = [:]
        try lagging.start()
        try stopAndExpectConsistency(cluster, ledger)
    }

    @Test("The transfer succeeds after a sender crashes while it prepares the snapshot")
    func transferSucceedsAfterSenderCrash() throws {
        let (cluster, ledger) = try LaggingClusterFixture.freshCopy()
        let lagging = try cluster["c"]
        let senders = [try cluster["a"], try cluster["b"]]
        for sender in senders {
            sender.environment = ["ETCLITE_FAILPOINT": "snapshot.copied"]
            try sender.spawn()
        }
        try lagging.spawn()
        #expect(eventually(within: 30) { senders.contains { $0.child?.termination == .signal(SIGKILL) } })
        for sender in senders {
            sender.kill()
            sender.environment = [:]
            try sender.spawn()
        }
        for member in cluster.members { try member.awaitReady() }
        try lagging.awaitLog(Self.appliedSnapshotMessage)
        try stopAndExpectConsistency(cluster, ledger)
    }

    @Test(
        "Watches that are open during a snapshot installation receive the missed events, or end if the history no longer has them",
        arguments: [shortHistoryEvents, 20_000])
    func openWatchesCatchUpOrEndAfterSnapshotInstall(maxV2Events: Int) throws {
        let testDir = try TestDirectory()
        // A member that takes three election timeouts to catch up ends its watches.
        let flags = ["--snapshot-count", "20", "--v2-max-events", "\(maxV2Events)", "--election-timeout", "4000"]
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: flags, usesFaultNetwork: true)
        let network = try #require(cluster.network)
        for member in cluster.members { member.environment = LogRetention.environment }
        try cluster.start()
        // Isolate a follower. Isolating the leader would stall the other members.
        let isolated = try #require(cluster.followers(of: try cluster.leader()).first)
        let others = cluster.members.filter { $0 !== isolated }
        #expect(try isolated.client().put("/old", "1").isSuccess)
        let once = isolated.client(timeoutSeconds: 60)
        let never = isolated.client(timeoutSeconds: 60)
        let stream = isolated.client(timeoutSeconds: 60)
        for (watcher, key, query) in [(once, "/missed", ""), (never, "/never", ""), (stream, "/old", "stream=true")] {
            #expect(try watcher.watch(key, query).status == 200)
        }
        #expect(try isolated.client().put("/read", "before").isSuccess)
        #expect(try isolated.client().get("/read").decodeBody().node?.value == "before")
        network.partition([isolated.name], from: others.map(\.name))
        #expect(try others[0].client().put("/read", "after").isSuccess)
        let missed = try others[0].client().put("/missed", "1").decodeBody()
        #expect(try others[0].client().put("/missed", "2").isSuccess)
        let ledger = Ledger()
        let load = Load(
            on: [try cluster.leader().port], ledger, .init(writers: 32, keysPerWriter: 5, postEvery: 40, round: 1))
        // Overflow the shorter history, and compact the entries that the isolated member needs. Counting acknowledged
        // writes is not enough: a snapshot holds only the flushed ones, which include all compacted ones.
        let overflowIndex = Self.shortHistoryEvents + 100
        #expect(eventually(within: 180) { others.allSatisfy { $0.compactedIndex > overflowIndex } })
        try load.stop()
        #expect(
            try isolated.client().get("/read").decodeBody().node?.value == "before",
            "the isolated member keeps serving its local state")
        network.heal()
        try isolated.awaitLog(Self.appliedSnapshotMessage)

        if maxV2Events > Self.shortHistoryEvents {
            let event = try #require(try once.nextEvent())
            #expect(event.node?.value == "1" && event.node?.modifiedIndex == missed.node?.modifiedIndex)
            #expect(try others[1].client().put("/never", "now").isSuccess)
            #expect(try never.nextEvent()?.node?.value == "now", "the watch must stay open")
        } else {
            #expect(try once.nextEvent() == nil)
            #expect(try never.nextEvent() == nil, "the watch must end because it may have missed an event")
        }
        // A stream watch ends in both cases, because it would receive only one event from the history.
        #expect(try stream.nextEvent() == nil)
        // The caches were invalidated, and new watches work normally.
        #expect(try isolated.client().get("/read").decodeBody().node?.value == "after")
        let again = isolated.client()
        #expect(try again.watch("/missed", "").status == 200)
        #expect(try others[1].client().put("/missed", "later").isSuccess)
        #expect(try again.nextEvent()?.node?.value == "later")
        try cluster.stopAndExpectNoViolations(ledger)
    }

    private func stopAndExpectConsistency(_ cluster: LocalCluster, _ ledger: Ledger) throws {
        try cluster.stopAndExpectNoViolations(ledger)
        let check = try Program.etcliteutl("check", try cluster["c"].directory)
        #expect(check.succeeded, "\(check.text)")
        for member in cluster.members {
            let left = Files.names(member.directory + "/member").filter { $0.contains("incoming") }
            #expect(left == [] && Files.names(member.directory + "/member/transfer") == [], "\(member.name)")
        }
    }
}
