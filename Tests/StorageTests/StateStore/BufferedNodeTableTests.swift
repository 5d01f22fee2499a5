import Codec
import Members
import Raft
import StateStore
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("The buffered v2 table compared with an in-memory model")
struct BufferedNodeTableTests {
    /// Applies the same commands to an in-memory tree.
    private struct Model {
        var tree = KeyTree(table: MemoryNodeTable(), index: 0)
        var watched = WatchedPaths()

        var hash: StateHash {
            var hash = StateHash()
            for (path, node) in tree.table.all { hash.add(path, node) }
            return hash
        }

        mutating func apply(_ entry: LogEntry) throws -> [Event] {
            let command = try #require(CommandCodec.decode(entry.payload))
            if command.operation == .expire { return tree.expire(at: entry.payload.time, watched: watched) }
            switch tree.apply(command, at: entry.payload.time, watched: watched) {
            case .success(let event): return [event]
            case .failure(let rejection):
                lastRejection = rejection
                return []
            }
        }

        var lastRejection: V2StoreError?
    }

    private func compare(_ fixture: StateFixture, _ model: Model, _ source: inout CommandSource, _ context: String)
        throws
    {
        if !fixture.stateMachine.isHashStale {
            #expect(fixture.stateMachine.tree.table.hash == model.hash, "\(context)")
        }
        #expect(fixture.stateMachine.tree.index == model.tree.index, "\(context)")
        for path in [TreePath.root, source.path(), source.path(maxDepth: 2)] {
            for recursive in [false, true] {
                #expect(
                    try fixture.stateMachine.tree.get(path, recursive: recursive)
                        == model.tree.get(path, recursive: recursive),
                    "\(path.text), \(context)")
            }
            #expect(
                try fixture.stateMachine.tree.table.hasChildren(path) == model.tree.table.hasChildren(path),
                "\(path.text), \(context)")
        }
        let time = (source.now + Int64.random(in: -10...30, using: &source.generator)) * 1_000_000_000
        let due = try fixture.stateMachine.tree.table.due(at: time)
        let expected = model.tree.table.due(at: time)
        #expect(
            due.map(\.path) == expected.map(\.path) && due.map(\.expiration) == expected.map(\.expiration),
            "due, \(context)")
        let earliest = expected.first?.expiration ?? model.tree.table.due(at: .max).first?.expiration
        if let earliest {
            #expect(
                (try fixture.stateMachine.tree.table.earliestExpiration() ?? .max) <= earliest,
                "must be a lower bound, \(context)")
        }
    }

    @Test(
        "Random commands agree with the model when buffers are frozen, written and dropped at random points",
        arguments: Soak.seeds(6, soak: 36))
    func randomCommandsAgreeWithModelAcrossFlushes(seed: UInt64) throws {
        let directory = try TemporaryDirectory()
        // Also defer hashing removed subtrees to the writer: for all of them, and for the larger ones.
        let fixture = try StateFixture(directory.file("tree.db"), maxHashedSubtreeNodes: [nil, 0, 3][Int(seed % 3)])
        var model = Model()
        var source = CommandSource(seed: seed)
        for path in ["/a", "/a/b", "/a/b/c", "/b/_h", "/c/c"] as [TreePath] {
            fixture.stateMachine.watched.add(path)
            model.watched.add(path)
        }
        for step in 0..<400 {
            let context = "seed \(seed), step \(step)"
            let entry = source.entry()
            let expected = try model.apply(entry)
            switch try fixture.stateMachine.apply(entry) {
            case .event(let event): #expect([event] == expected, "\(context)")
            case .expired(let events): #expect(events == expected, "\(context)")
            case .rejected(let rejection, let index):
                #expect(expected.isEmpty && rejection == model.lastRejection && index == model.tree.index, "\(context)")
            case .nothing, .membership, .membershipRejected, .v2Auth, .v2AuthRejected, .v3Auth, .mvcc, .denied:
                Issue.record("\(context)")
            }
            switch Int.random(in: 0..<24, using: &source.generator) {
            case 0...2: fixture.freeze()
            case 3...4: try fixture.finishWriting()
            case 5:
                // Read after the commit, but before the state machine is notified.
                if fixture.stateMachine.isFlushing {
                    try fixture.write()
                    try compare(fixture, model, &source, context + ", written")
                    fixture.completeFlush()
                }
            case 6: try fixture.flush()
            case 7 where source.chance(20): try fixture.restart()
            case 7...9: try compare(fixture, model, &source, context)
            default: break
            }
        }
        try fixture.flush()
        try compare(fixture, model, &source, "seed \(seed), end")
        let summary = try StateSummary(StateReader(path: fixture.path, as: .reader))
        #expect(summary.hash == model.hash, "the file, seed \(seed)")
        #expect(fixture.store.state.hash == model.hash && fixture.stateMachine.state.hash == model.hash, "seed \(seed)")
        #expect(summary.nodes == model.tree.table.count && summary.orphans.isEmpty, "seed \(seed)")
    }

    @Test(
        "A directory that is removed and recreated agrees with the model for every flush pattern",
        arguments: Array(stride(from: 0, to: 81, by: Soak.count(4, soak: 1))), [nil, 0, 2])
    func recreatedDirectoryAgreesWithModelForEveryFlushPattern(pattern: Int, maxHashedSubtreeNodes: Int?) throws {
        let directory = try TemporaryDirectory()
        let fixture = try StateFixture(directory.file("tree.db"), maxHashedSubtreeNodes: maxHashedSubtreeNodes)
        var model = Model()
        var index: UInt64 = 0
        func applyToBoth(_ operation: Command.Operation, _ path: TreePath) throws {
            index += 1
            var command = Command(operation, path)
            command.isRecursive = true
            command.value = operation == .set ? Array("\(index)".utf8) : []
            if operation == .set, index % 2 == 0 { command.expiration = Int64(index) }
            let entry = LogEntry(
                index: Index(index), term: 1, payload: CommandCodec.encode(command, time: 1, client: [], request: index)
            )
            _ = try model.apply(entry)
            _ = try fixture.stateMachine.apply(entry)
        }
        let steps: [(Command.Operation, TreePath)] = [
            (.set, "/d/x/1"), (.set, "/d/x/2"), (.set, "/d/y"), (.set, "/d0/z"), (.delete, "/d/x"), (.set, "/d/x/3"),
            (.delete, "/d"),
            (.set, "/d/x/1"),
        ]
        var remainingPattern = pattern
        for (number, (operation, path)) in steps.enumerated() {
            try applyToBoth(operation, path)
            guard number % 2 == 1 else { continue }
            switch remainingPattern % 3 {
            case 0: break
            case 1: fixture.freeze()
            default: try fixture.flush()
            }
            remainingPattern /= 3
            for path in ["/", "/d", "/d/x"] as [TreePath] {
                #expect(
                    try fixture.stateMachine.tree.get(path, recursive: true) == model.tree.get(path, recursive: true),
                    "pattern \(pattern), step \(number)")
                #expect(
                    try fixture.stateMachine.tree.table.hasChildren(path) == model.tree.table.hasChildren(path),
                    "pattern \(pattern)")
            }
            #expect(
                try fixture.stateMachine.tree.table.due(at: 100).map(\.path)
                    == model.tree.table.due(at: 100).map(\.path),
                "pattern \(pattern)")
            if !fixture.stateMachine.isHashStale {
                #expect(fixture.stateMachine.tree.table.hash == model.hash, "pattern \(pattern), step \(number)")
            }
        }
        try fixture.flush()
        #expect(try StateSummary(StateReader(path: fixture.path, as: .reader)).hash == model.hash, "pattern \(pattern)")
        #expect(
            fixture.store.state.hash == model.hash && fixture.stateMachine.state.hash == model.hash,
            "pattern \(pattern)")
    }

    @Test("Removing a large directory visits few nodes on the apply thread", arguments: [true, false])
    func removingLargeDirectoryVisitsFewNodes(isStored: Bool) throws {
        let directory = try TemporaryDirectory()
        let fixture = try StateFixture(directory.file("tree.db"), maxHashedSubtreeNodes: 100)
        var index: UInt64 = 0
        func apply(_ operation: Command.Operation, _ path: TreePath, recursive: Bool = false) throws -> AppliedOutcome {
            index += 1
            var command = Command(operation, path)
            command.isRecursive = recursive
            command.isDirectory = operation == .delete
            return try fixture.stateMachine.apply(
                LogEntry(
                    index: Index(index), term: 1,
                    payload: CommandCodec.encode(command, time: 1, client: [], request: index))
            )
        }
        for number in 0..<5000 { _ = try apply(.set, TreePath("/d/\(number % 50)/\(number)")) }
        _ = try apply(.set, "/e")
        if isStored { try fixture.flush() }
        // A non-recursive delete removes only an empty directory.
        guard case .rejected(.directoryNotEmpty("/d"), _) = try apply(.delete, "/d") else {
            Issue.record("the directory was removed")
            return
        }
        guard case .event(let event) = try apply(.delete, "/d", recursive: true) else {
            Issue.record("the directory was not removed")
            return
        }
        #expect(event.path == "/d")
        #expect(fixture.stateMachine.isHashStale)
        #expect(try fixture.stateMachine.tree.table.node(at: "/d/7/7") == nil)
        #expect(fixture.stateMachine.bufferedChanges < (isStored ? 10 : 15_000))
        try fixture.flush()
        #expect(!fixture.stateMachine.isHashStale)
        let summary = try StateSummary(StateReader(path: fixture.path, as: .reader))
        #expect(
            summary.nodes == 1 && summary.hash == fixture.store.state.hash
                && summary.hash == fixture.stateMachine.state.hash)
    }

    @Test("The same log gives the same rows regardless of flush boundaries", arguments: Soak.seeds(2, soak: 6))
    func sameLogGivesSameRowsRegardlessOfFlushes(seed: UInt64) throws {
        let directory = try TemporaryDirectory()
        var source = CommandSource(seed: seed &* 7919)
        var entries = (0..<500).map { _ in source.entry() }
        let changes: [MembershipChange] = [
            .add(Member(id: MemberID(0xab), peerURLs: ["http://h:2380"])),
            .add(Member(id: MemberID(0x9), peerURLs: ["http://i:2380"])),
            .publish(MemberID(0xab), name: "one", clientURLs: ["http://h:2379"]), .remove(MemberID(0x9)),
            .clusterVersion("3.4.0"),
        ]
        for (number, change) in changes.enumerated() {
            entries[number * 90].payload = MembershipCodec.encode(
                change, time: entries[number * 90].payload.time, request: 1)
        }
        var dumps: [[String]] = []
        for period in [500, 1, 7, 100] {
            let path = directory.file("tree-\(period).db")
            let fixture = try StateFixture(path, maxV2Events: 60)
            for (number, entry) in entries.enumerated() {
                _ = try fixture.stateMachine.apply(entry)
                if number % period == period - 1 {
                    if period == 7 {
                        try fixture.finishWriting()
                        fixture.freeze()
                    } else {
                        try fixture.flush()
                    }
                }
            }
            try fixture.close()
            dumps.append(try dump(path))
        }
        #expect(dumps[0].count > 65)
        for other in dumps.dropFirst() { #expect(other == dumps[0], "seed \(seed)") }
    }

    @Test("Members, including removed ones, and the cluster version survive a restart")
    func membersAndClusterVersionSurviveRestart() throws {
        let directory = try TemporaryDirectory()
        let fixture = try StateFixture(directory.file("tree.db"))
        let one = Member(
            id: MemberID(0xab), name: "one", peerURLs: ["http://h:2380", "http://h:2381"], clientURLs: ["http://h:2379"]
        )
        let two = Member(id: MemberID(0x9), name: "", peerURLs: ["http://i:2380"], isLearner: true)
        let changes: [MembershipChange] = [
            .add(one), .add(two), .clusterVersion("3.4.0"), .remove(MemberID(0x9)), .remove(MemberID(0x77)),
        ]
        for (number, change) in changes.enumerated() {
            let payload = MembershipCodec.encode(change, time: 5, request: 1)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(UInt64(number) + 1), term: 1, payload: payload))
        }
        try fixture.restart()
        var removed = two
        removed.isRemoved = true
        #expect(fixture.stateMachine.members == [removed, one])
        #expect(fixture.stateMachine.clusterVersion == "3.4.0")
        #expect(fixture.stateMachine.tree.index == 4, "each successful change consumes a v2 index")
        #expect(fixture.stateMachine.applied == LogPosition(index: 5, term: 1))
    }

    @Test("An entry of unknown kind or format stops the state machine instead of being skipped")
    func unknownEntryStopsStateMachine() throws {
        let directory = try TemporaryDirectory()
        let fixture = try StateFixture(directory.file("tree.db"))
        var entry = Logs.entry(1)
        entry.payload.kind = 9
        #expect(throws: StorageError.self) { try fixture.stateMachine.apply(entry) }
        entry = Logs.entry(1)
        entry.payload.version = 2
        #expect(throws: StorageError.self) { try fixture.stateMachine.apply(entry) }
        #expect(fixture.stateMachine.applied == .origin)
        _ = try fixture.stateMachine.apply(LogEntry(index: 1, term: 1, payload: .empty))
        #expect(fixture.stateMachine.applied.index == 1 && fixture.stateMachine.tree.index == 0)
    }
}
