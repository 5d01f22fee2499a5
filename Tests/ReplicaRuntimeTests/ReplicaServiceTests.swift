import Codec
import NIOCore
import Raft
import ReplicaCore
import ReplicaRuntime
import SQLite
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("A replica on a real directory")
struct ReplicaServiceTests {
    private let directory: TemporaryDirectory
    private var path: String { directory.file("data") }

    init() throws { directory = try TemporaryDirectory() }

    @Test("A new directory bootstraps a single-member cluster, which elects itself and publishes before serving")
    func newDirectoryBootstrapsSingleMemberCluster() async throws {
        let host = try await TestReplica(path)
        let status = try await host.status()
        #expect(status.isLeader && status.leader == status.memberID && status.term == 2)
        #expect(status.keysIndex == 3, "member, name and version each take an index")
        #expect(status.appliedIndex == 4 && status.commitIndex == 4)
        let members = try await host.onLoop { host.service.members }
        #expect(
            members == [
                MemberRecord(
                    id: 0x8e9e_05c5_2164_694d, name: "one", peerURLs: ["http://localhost:2380"],
                    clientURLs: ["http://localhost:2379"])
            ])
        #expect(host.eventLog.all.contains { $0.hasPrefix("founded") })
        try await host.stop()
    }

    @Test("A write returns its event, and every kind of read then sees it")
    func writeReturnsEventAndIsVisibleToAllReads() async throws {
        let host = try await TestReplica(path)
        let event = try await host.write(.set, "/a/b", "one")
        #expect(event.index == 4 && event.action == .set && event.previous == nil)
        #expect(try await host.value("/a/b") == "one")
        let cached = try await host.onLoop { host.service.cached("/a/b", recursive: false) }
        guard case .file(let node) = cached else {
            Issue.record("not cached")
            return
        }
        #expect(node == event.node)
        for quorum in [false, true] {
            let result = await host.read("/a/b", quorum: quorum)
            guard case .found(.file(let node)) = result.outcome else {
                Issue.record("\(result)")
                return
            }
            #expect(node == event.node && result.index == 4)
        }
        let rejected = await host.propose(Command(.create, "/a/b"))
        guard case .rejected(.keyAlreadyExists("/a/b"), index: 4) = rejected else {
            Issue.record("\(rejected)")
            return
        }
        guard case .rejected(.keyNotFound("/x")) = await host.read("/x/y", quorum: true).outcome else {
            Issue.record("/x/y unexpectedly exists")
            return
        }
        try await host.stop()
    }

    @Test("A restart preserves keys, TTLs, index, members and history, and advances the term")
    func restartPreservesStateAndAdvancesTerm() async throws {
        let first = try await TestReplica(path)
        for number in 1...50 { try await first.write(.set, TreePath("/d\(number % 5)/k\(number)"), "\(number)") }
        try await first.write(.delete, "/d1") { $0.isRecursive = true }
        let far = try await first.status().now + 3_600_000_000_000
        try await first.write(.set, "/ttl", "x") { $0.expiration = far }
        let before = try await first.everything()
        let term = try await first.status().term
        try await first.stop()

        let second = try await TestReplica(path)
        let after = try await second.everything()
        #expect(after.nodes == before.nodes && after.index == before.index)
        #expect(after.nodes.first { $0.path == "/ttl" }?.node.expiration == far)
        #expect(try await second.status().term == term + 1)
        let sink = try await second.watch("/d2/k2", since: 1)
        try await eventually { !sink.events.isEmpty }
        #expect(sink.events.first?.node.value == Array("2".utf8))
        try await second.stop()
    }

    @Test("A missing state database is rebuilt from the log")
    func missingStateDatabaseIsRebuiltFromLog() async throws {
        let first = try await TestReplica(path)
        for number in 1...30 { try await first.write(.set, TreePath("/k\(number)"), "\(number)") }
        let before = try await first.everything()
        try await first.stop()
        let data = DataDirectory(path: path)
        for file in [data.stateDatabase, data.stateDatabase + "-wal", data.stateDatabase + "-shm"] {
            try FileOperations.remove(file)
        }
        let second = try await TestReplica(path)
        let after = try await second.everything()
        #expect(after.nodes == before.nodes && after.index == before.index)
        #expect(second.eventLog.all.contains { $0.hasPrefix("treeRebuilt") })
        try await second.stop()
    }

    @Test("A state database without its log is rejected and left in place")
    func stateDatabaseWithoutLogIsRejectedAndKept() async throws {
        try await TestReplica(path).stop()
        let data = DataDirectory(path: path)
        for file in [data.log, data.log + "-wal", data.log + "-shm"] { try FileOperations.remove(file) }
        let error = await #expect(throws: StorageError.self) { try await TestReplica(path) }
        #expect(error?.description.contains("log.db is missing") == true)
        #expect(FileOperations.exists(data.stateDatabase))
    }

    @Test("Two replicas never share a directory")
    func secondReplicaCannotOpenSameDirectory() async throws {
        let host = try await TestReplica(path)
        let error = await #expect(throws: StorageError.self) { try await TestReplica(path) }
        #expect(error?.description.contains("in use by process") == true)
        try await host.write(.set, "/k")
        try await host.stop()
    }

    @Test("A write completes only after its entry is committed to the log file")
    func writeCompletesOnlyAfterLogCommit() async throws {
        let host = try await TestReplica(path)
        let missing = Shared<[String]>([])
        let log = DataDirectory(path: path).log
        let acknowledged = host.loop.makePromise(of: Void.self)
        let count = 40
        let remaining = Shared<Int>(count)
        host.loop.execute {
            for number in 0..<count {
                host.service.propose(Command(.set, TreePath("/k\(number)")), client: []) { result in
                    // Check inside the completion handler, before anything else can happen.
                    let found = try? Connection(log, as: .reader).integer(
                        "SELECT count(*) FROM log WHERE path = '/k\(number)'")
                    if found != 1 { missing.change { $0.append("\(number): \(result)") } }
                    let stillPending = remaining.change {
                        $0 -= 1
                        return $0
                    }
                    if stillPending == 0 { acknowledged.succeed(()) }
                }
            }
        }
        try await acknowledged.futureResult.get()
        #expect(missing.value == [])
        try await host.stop()
    }

    @Test("Acknowledged writes survive a crash at any moment", arguments: 1...3)
    func acknowledgedWritesSurviveCrash(round: Int) async throws {
        let host = try await TestReplica(path)
        let acknowledged = Shared<[Int]>([])
        let writer = Task {
            for number in 0..<400 where !Task.isCancelled {
                try await host.write(.set, TreePath("/k\(number)"), "\(number)")
                acknowledged.change { $0.append(number) }
            }
        }
        try await eventually { acknowledged.value.count > 60 * round }
        // Copy only the log, which must contain every write acknowledged so far. The state database could be newer than
        // the copied log.
        let known = acknowledged.value
        let crashed = DataDirectory(path: directory.file("crashed"))
        try FileOperations.makeDirectories(crashed.member)
        let source = DataDirectory(path: path)
        let main = try Files.read(source.log)
        try Files.write(try Files.read(source.log + "-wal"), to: crashed.log + "-wal")
        try Files.write(main, to: crashed.log)
        writer.cancel()
        _ = await writer.result
        let restarted = try await TestReplica(crashed.path)
        for number in known {
            #expect(try await restarted.value(TreePath("/k\(number)")) == "\(number)", "round \(round)")
        }
        try await restarted.stop()
        try await host.stop()
    }

    @Test("Proposals above the limit wait and are applied")
    func excessProposalsWaitAndAreApplied() async throws {
        let host = try await TestReplica(path) { $0.maxPendingProposals = 4 }
        let results = Shared<[String: Int]>([:])
        let done = host.loop.makePromise(of: Void.self)
        host.loop.execute {
            for number in 0..<50 {
                host.service.propose(Command(.set, TreePath("/k\(number)")), client: []) { result in
                    let kind =
                        switch result {
                        case .applied: "applied"
                        case .unavailable(.overloaded): "overloaded"
                        default: "\(result)"
                        }
                    let total = results.change {
                        $0[kind, default: 0] += 1
                        return $0.values.reduce(0, +)
                    }
                    if total == 50 { done.succeed(()) }
                }
            }
        }
        try await done.futureResult.get()
        #expect(results.value == ["applied": 50])
        try await host.write(.set, "/again")
        #expect(try await host.onLoop { host.service.counters.proposalsFailed } == 0)
        #expect(try await host.everything().nodes.count == 51)
        try await host.stop()
    }

    @Test("Stopping completes every pending request once")
    func stopCompletesEveryPendingRequestOnce() async throws {
        let host = try await TestReplica(path)
        let sink = try await host.watch("/k", recursive: true, isStream: true)
        let completions = Shared<[Int: Int]>([:])
        try await host.onLoop {
            for number in 0..<60 {
                host.service.propose(Command(.set, TreePath("/k\(number)")), client: []) { _ in
                    completions.change { $0[number, default: 0] += 1 }
                }
                host.service.read("/k", recursive: false, quorum: false, encoder: nil) { _ in
                    completions.change { $0[1000 + number, default: 0] += 1 }
                }
            }
            host.service.backup { result in
                completions.change { $0[2000, default: 0] += 1 }
                if case .success(let copy) = result { copy.done() }
            }
        }
        try await host.stop()
        let counts = completions.value
        #expect(counts.count == 121 && counts.values.allSatisfy { $0 == 1 })
        #expect(sink.calls.last == .ended)
        #expect(sink.calls.filter { $0 == .ended }.count == 1)
    }

    @Test("The log is compacted up to the durable state, and a restart continues from there")
    func logIsCompactedAndRestartContinuesFromState() async throws {
        let host = try await TestReplica(path) { $0.snapshotCount = 100 }
        for batch in 0..<12 {
            await withTaskGroup(of: Void.self) { group in
                for number in 0..<500 {
                    group.addTask { _ = await host.propose(Command(.set, TreePath("/b\(batch)/k\(number)"))) }
                }
            }
        }
        let log = DataDirectory(path: path).log
        // A pending compaction must run even though the writes have stopped.
        try await eventually(seconds: 20, "the log is compacted") {
            try (Connection(log, as: .reader).integer("SELECT max(\"index\") - min(\"index\") FROM log") ?? 0) <= 5_100
        }
        let before = try await host.everything(below: "/b7")
        let first = try Connection(log, as: .reader).integer("SELECT min(\"index\") FROM log") ?? 0
        let last = try Connection(log, as: .reader).integer("SELECT max(\"index\") FROM log") ?? 0
        #expect(last - first >= 4_999, "entries that a peer may need are retained")
        try await host.stop()
        let restarted = try await TestReplica(path)
        #expect(try await restarted.everything(below: "/b7").nodes == before.nodes && before.nodes.count == 500)
        try await restarted.stop()
        let tree = DataDirectory(path: path).stateDatabase
        for file in [tree, tree + "-wal", tree + "-shm"] { try FileOperations.remove(file) }
        let error = await #expect(throws: StorageError.self) { try await TestReplica(path) }
        #expect(error?.description.contains("no longer reaches back") == true)
    }
}
