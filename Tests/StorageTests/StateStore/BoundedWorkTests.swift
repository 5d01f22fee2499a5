import Codec
import MVCC
import Raft
import StateStore
import TestSupport
import Testing
import V2Store

/// Limits on apply thread work that would otherwise be unbounded.
@Suite("Large listings, mass expiration and long history searches")
struct BoundedWorkTests {
    private let directory: TemporaryDirectory
    private let fixture: StateFixture
    private static let second: Int64 = 1_000_000_000

    init() throws {
        directory = try TemporaryDirectory()
        fixture = try StateFixture(directory.file("tree.db"), maxV2Events: 10_000)
    }

    @discardableResult
    private func apply(_ command: Command, at time: Int64) throws -> AppliedOutcome {
        let payload = CommandCodec.encode(command, time: time, client: [], request: 1)
        return try fixture.stateMachine.apply(
            LogEntry(index: fixture.stateMachine.applied.index.next, term: 1, payload: payload))
    }

    private func set(_ path: TreePath, _ value: String = "v", expiration: Int64? = nil, at time: Int64 = 1) throws {
        var command = Command(.set, path)
        command.value = Array(value.utf8)
        command.expiration = expiration
        try apply(command, at: time)
    }

    @Test(
        "The listing cursor agrees with a get, including hidden and empty directories",
        arguments: Soak.seeds(4, soak: 12))
    func listingCursorAgreesWithGet(seed: UInt64) throws {
        var source = CommandSource(seed: seed)
        for _ in 0..<400 { _ = try fixture.stateMachine.apply(source.entry()) }
        var deep = TreePath.root
        for name in ["d", "_e", "f", "g", "h"] {
            deep = deep.child(Array(name.utf8))
            try set(deep.child(Array("x".utf8)))
        }
        var empty = Command(.create, "/d/empty")
        empty.isDirectory = true
        try apply(empty, at: 1)
        try fixture.flush()
        let reader = try StateReader(path: fixture.path, as: .reader)
        defer { reader.close() }
        try reader.beginRead()
        for path in [.root, "/a", "/a/b", "/d", "/d/_e", "/d/empty", "/d/x"] as [TreePath] {
            for recursive in [false, true] {
                guard
                    case .success(.directory(_, let expected)) = try fixture.stateMachine.tree.get(
                        path, recursive: recursive)
                else { continue }
                let cursor = try reader.makeListingCursor(path, recursive: recursive)
                var lines: [ListedNode] = []
                while let line = try cursor.next() { lines.append(line) }
                #expect(lines == expected, "\(path.text), recursive \(recursive), seed \(seed)")
            }
        }
    }

    @Test("A listing over its budget is abandoned, whether stored or buffered, deep or wide, by nodes or by bytes")
    func listingOverBudgetIsAbandoned() throws {
        func isWithin(_ path: TreePath, recursive: Bool = true, nodes: Int = .max, bytes: Int = .max) throws -> Bool {
            var budget = ListingBudget(nodes: nodes, bytes: bytes)
            return try fixture.stateMachine.tree.get(path, recursive: recursive, within: &budget) != nil
        }
        for number in 0..<20 { try set(TreePath("/wide/k\(number)"), String(repeating: "v", count: 100)) }
        for number in 0..<20 { try set(TreePath("/deep/d\(number)/k")) }
        for _ in 0..<2 {
            #expect(try isWithin("/wide", nodes: 20) && !isWithin("/wide", nodes: 19))
            #expect(try isWithin("/deep", nodes: 40) && !isWithin("/deep", nodes: 39))
            #expect(
                try isWithin("/deep", recursive: false, nodes: 20) && !isWithin("/deep", recursive: false, nodes: 19))
            #expect(try isWithin("/wide", bytes: 20 * 110) && !isWithin("/wide", bytes: 20 * 100))
            #expect(try isWithin("/wide/k1", nodes: 0, bytes: 0), "a single key is not a listing")
            try fixture.flush()
        }
        // Half of the keys are changed in the write buffer.
        for number in 0..<10 { try set(TreePath("/wide/k\(number)"), "w") }
        for number in 20..<30 { try set(TreePath("/wide/k\(number)"), "w") }
        #expect(!(try isWithin("/wide", nodes: 29)))
        guard case .success(.directory(_, let all)) = try fixture.stateMachine.tree.get("/wide", recursive: true) else {
            Issue.record("no directory")
            return
        }
        #expect(all.count == 30)
    }

    @Test("Expiration batches remove each node once, keep equal timestamps together, and include backdated nodes")
    func expirationBatchesRemoveEachNodeOnce() throws {
        let start = 1000 * Self.second
        // Spread the nodes over the database and both write buffers. Each three share an expiration time.
        for number in 0..<300 {
            try set(TreePath("/k\(number)"), expiration: start + Int64(number / 3), at: 1)
            if number == 150 { try fixture.flush() }
            if number == 220 { fixture.freeze() }
        }
        try set("/later", expiration: start + 1_000_000, at: 1)
        var expiredPaths: [String] = []
        var batches = 0
        let now = start + 1000
        while let earliest = try fixture.stateMachine.tree.table.earliestExpiration(), earliest <= now {
            let end = try fixture.stateMachine.tree.table.endOfExpiryBatch(20, upTo: now)
            #expect(end >= earliest && end <= now)
            guard case .expired(let events) = try apply(Command(.expire, .root), at: end) else {
                Issue.record("not expired")
                return
            }
            // The database and the buffers may each contribute a full batch, plus nodes with the same time. The
            // backdated node makes the table rescan stored rows that are already removed, and such a batch is empty.
            #expect((!events.isEmpty || batches > 3) && events.count <= 2 * 20 + 4, "\(events.count)")
            expiredPaths += events.map(\.path.text)
            batches += 1
            if batches == 3 { try fixture.finishWriting() }
            if batches == 4 {
                // Already expired when applied, like a write that was proposed earlier.
                try set("/late", expiration: start - 5, at: 1)
                fixture.freeze()
            }
            guard batches < 100 else { break }
        }
        #expect(expiredPaths.count == 301 && Set(expiredPaths).count == 301 && expiredPaths.contains("/late"))
        #expect(batches >= 300 / 44 && batches < 100)
        #expect(fixture.stateMachine.earliestExpiration == start + 1_000_000)
        try fixture.flush()
        #expect(try fixture.reader.earliestExpiration() == start + 1_000_000)
        #expect(try fixture.stateMachine.tree.table.endOfExpiryBatch(20, upTo: now) == now)
    }

    @Test(arguments: [false, true]) func expirationBatchEndsAfterLargeValues(isFlushed: Bool) throws {
        let value = String(repeating: "v", count: 1_000_000)
        for number: Int64 in 1...8 { try set(TreePath("/k\(number)"), value, expiration: Self.second + number) }
        if isFlushed { try fixture.flush() }
        #expect(try fixture.stateMachine.tree.table.endOfExpiryBatch(20, upTo: 2 * Self.second) == Self.second + 5)
    }

    @Test func importAppliesTransactionThatKeepsMoreThanTheLimit() throws {
        let new = try StateImport(directory.file("new.db"))
        var txn = Txn()
        for key: UInt8 in 1...20 {
            try new.apply(.operation(.put(PutRequest(key: [key], value: [UInt8](repeating: key, count: 1 << 20)))))
            var put = PutRequest(key: [key], value: [])
            put.keepsValue = true
            txn.success.append(.put(put))
        }
        try new.apply(.operation(.txn(txn)))
        #expect(new.revision == 22)
    }

    @Test("A history search stops at its limit, which does not count buffered events")
    func historySearchStopsAtLimitOfStoredEvents() throws {
        for number in 0..<100 { try set(TreePath("/k\(number % 10)"), "\(number)") }
        try fixture.flush()
        try set("/new")
        func searchEvents(_ path: TreePath, since: UInt64, _ maxEvents: Int) throws -> String {
            switch try fixture.stateMachine.searchEvents(of: path, recursive: false, since: since, maxEvents: maxEvents)
            {
            case nil: "too much"
            case .nothing: "nothing"
            case .event(let event): "\(event.path.text) \(event.index)"
            case .cleared: "cleared"
            }
        }
        #expect(try searchEvents("/k3", since: 1, 10) == "/k3 4")
        #expect(try searchEvents("/k9", since: 1, 9) == "too much")
        #expect(try searchEvents("/none", since: 1, 99) == "too much")
        #expect(try searchEvents("/none", since: 51, 51) == "nothing")
        #expect(try searchEvents("/new", since: 51, 51) == "/new 101")
        #expect(try searchEvents("/new", since: 101, 1) == "/new 101")
    }

    @Test("The flushed position advances only after the commit")
    func flushedPositionAdvancesOnlyAfterCommit() throws {
        #expect(fixture.stateMachine.flushed == .origin)
        try set("/a")
        fixture.freeze()
        try set("/b")
        #expect(fixture.stateMachine.flushed == .origin)
        try fixture.finishWriting()
        #expect(fixture.stateMachine.flushed.index == 1 && fixture.stateMachine.applied.index == 2)
        try fixture.flush()
        #expect(fixture.stateMachine.flushed.index == 2)
    }
}
