import Codec
import Raft
import SQLite
import TestSupport
import Testing
import V2Store

@testable import StateStore
@testable import StorageFiles

@Suite("Value log")
struct ValueLogTests {
    private let directory: TemporaryDirectory
    private let fixture: StateFixture

    init() throws {
        directory = try TemporaryDirectory()
        fixture = try StateFixture(directory.file("tree.db"), maxV2Events: 5)
    }

    private func apply(_ command: Command) throws {
        let index = fixture.stateMachine.applied.index.next
        let payload = CommandCodec.encode(command, time: Int64(index.value), client: [], request: 1)
        _ = try fixture.stateMachine.apply(LogEntry(index: index, term: 1, payload: payload))
    }

    private func set(_ path: TreePath, _ value: String) throws {
        var command = Command(.set, path)
        command.value = Array(value.utf8)
        try apply(command)
    }

    private func delete(_ path: TreePath) throws {
        var command = Command(.delete, path)
        command.isDirectory = true
        command.isRecursive = true
        try apply(command)
    }

    private func long(_ letter: Character, _ count: Int = ValueLog.maxInlineBytes + 1) -> String {
        String(repeating: letter, count: count)
    }

    /// Makes enough short changes to another key to push all earlier events out of the history.
    private func advanceHistory() throws {
        for _ in 0..<5 { try set("/other", "x") }
        try fixture.flush()
    }

    private func count(_ table: String = "change_values") throws -> Int64 {
        try integer("SELECT count(*) FROM \(table)")
    }

    private func integer(_ sql: String) throws -> Int64 {
        let connection = try Connection(fixture.path, as: .reader)
        defer { connection.close() }
        return try connection.integer(sql) ?? -1
    }

    private func problem() throws -> String? {
        let reader = try StateReader(path: fixture.path, as: .reader)
        defer { reader.close() }
        return try ValueLog.findProblem(reader)
    }

    private func value(_ path: TreePath) throws -> String? {
        let reader = try StateReader(path: fixture.path, as: .reader)
        defer { reader.close() }
        return try reader.node(at: path).map { String(decoding: $0.value, as: UTF8.self) }
    }

    @Test("Long values are stored once and short ones inline; the SQL views show both alike")
    func longValuesAreStoredOnceAndShortOnesInline() throws {
        try set("/short", long("s", ValueLog.maxInlineBytes))
        try set("/long", long("l"))
        try set("/long", long("m"))
        try set("/d/huge", long("h", 1 << 20))
        try fixture.flush()
        #expect(try count() == 3)
        #expect(try integer("SELECT count(*) FROM nodes WHERE value_index = modified AND value = ''") == 2)
        #expect(try integer("SELECT count(*) FROM v2_keys WHERE key = '/long' AND value = '\(long("m"))'") == 1)
        #expect(
            try integer("SELECT sum(length(value)) FROM v2_keys") == Int64(2 * ValueLog.maxInlineBytes + 1 + 1 << 20))
        #expect(
            try integer("SELECT count(*) FROM v2_events WHERE value = '\(long("m"))' AND prevValue = '\(long("l"))'")
                == 1)
        for (path, expected) in [
            ("/short", long("s", ValueLog.maxInlineBytes)), ("/long", long("m")), ("/d/huge", long("h", 1 << 20)),
        ] {
            #expect(try value(TreePath(path)) == expected)
        }
        #expect(try value("/d") == "")
        let reader = try StateReader(path: fixture.path, as: .reader)
        try reader.beginRead()
        var lengths: [Int] = []
        let cursor = try reader.makeListingCursor(.root, recursive: true)
        while let line = try cursor.next() { lengths.append(line.node.value.count) }
        #expect(lengths == [0, 1 << 20, ValueLog.maxInlineBytes + 1, ValueLog.maxInlineBytes])
        #expect(try StateSummary(reader).hash == fixture.store.state.hash)
        var events: [[Int?]] = []
        try reader.events(from: 2) { event in
            events.append([event.node.value.count, event.previous?.value.count])
            return true
        }
        #expect(
            events == [
                [ValueLog.maxInlineBytes + 1, nil], [ValueLog.maxInlineBytes + 1, ValueLog.maxInlineBytes + 1],
                [1 << 20, nil],
            ])
    }

    @Test(
        "A value is deleted with its last reference: its node, its event, or the event that replaced it",
        arguments: ["together", "apart", "after a start"])
    func valueIsDeletedWithItsLastReference(flushing: String) throws {
        func next() throws {
            if flushing == "apart" { try fixture.flush() }
            if flushing == "after a start" { try fixture.restart() }
        }
        try set("/a", long("1"))
        try next()
        try set("/a", long("2"))
        try next()
        try delete("/a")
        try fixture.flush()
        #expect(try count() == 2 && problem() == nil)
        try set("/other", "x")
        try set("/other", "x")
        try set("/other", "x")
        try fixture.flush()
        // The first value's event is trimmed, but the event that replaced it remains.
        #expect(try count() == 2 && problem() == nil)
        try set("/other", "x")
        try fixture.flush()
        #expect(try count() == 1 && problem() == nil)
        try set("/other", "x")
        try fixture.flush()
        #expect(try count() == 0 && problem() == nil)
    }

    @Test("A value deleted with its directory is kept exactly as long as its event", arguments: [false, true])
    func valueDeletedWithDirectoryLastsAsLongAsItsEvent(inOneBuffer: Bool) throws {
        for path in ["/d/a", "/d/e/b", "/d!/x", "/d0"] { try set(TreePath(path), long("1")) }
        if !inOneBuffer { try fixture.flush() }
        try set("/d/a", long("2"))
        try delete("/d")
        try fixture.flush()
        #expect(try problem() == nil)
        // The first event of "/d/a" has left the history, but the event that replaced it still refers to its value.
        #expect(try count() == 5 && count("event_only_values") == 2)
        try advanceHistory()
        #expect(try count() == 2 && count("event_only_values") == 0 && problem() == nil)
        #expect(try value("/d!/x") == long("1") && value("/d0") == long("1") && value("/d/a") == nil)
    }

    @Test("A live node keeps its value after the history is trimmed, and after a refresh")
    func liveNodeKeepsValueAfterHistoryIsTrimmed() throws {
        try set("/a", long("1"))
        try fixture.flush()
        try advanceHistory()
        #expect(try count() == 1 && value("/a") == long("1") && problem() == nil)
        var refresh = Command(.set, "/a")
        refresh.isRefresh = true
        refresh.expiration = .max
        try apply(refresh)
        try fixture.flush()
        #expect(try value("/a") == long("1") && problem() == nil)
        try advanceHistory()
        #expect(try count() == 1 && value("/a") == long("1") && problem() == nil)
        try set("/a", "short")
        try fixture.flush()
        try advanceHistory()
        #expect(try count() == 0 && value("/a") == "short")
    }

    @Test("Random commands leave no orphaned or missing values", arguments: Soak.seeds(5, soak: 20))
    func randomCommandsLeaveNoOrphanedOrMissingValues(seed: UInt64) throws {
        var source = CommandSource(seed: seed)
        for round in 0..<12 {
            for _ in 0..<Int.random(in: 1...40, using: &source.generator) {
                _ = try fixture.stateMachine.apply(source.entry())
            }
            if round % 4 == 3 { try fixture.restart() } else { try fixture.flush() }
            #expect(try problem() == nil, "seed \(seed), round \(round)")
            let reader = try StateReader(path: fixture.path, as: .reader)
            #expect(
                try StateSummary(reader).hash == fixture.stateMachine.tree.table.hash, "seed \(seed), round \(round)")
            reader.close()
        }
        try delete("/a")
        try delete("/b")
        try delete("/c")
        for path in ["/_h", "/a0", "/a!"] as [TreePath] { try delete(path) }
        try advanceHistory()
        #expect(try count() == 0 && count("event_only_values") == 0, "seed \(seed)")
    }

    @Test(
        "A missing value row is reported as corruption, not read as an empty value",
        arguments: ["node", "children", "walk", "everything", "events", "previous"])
    func missingValueRowIsCorruption(readPath: String) throws {
        try set("/d/a", long("1"))
        try set("/d/a", readPath == "previous" ? "short" : long("2"))
        try fixture.close()
        let connection = try Connection(fixture.path, as: .stateWriter)
        if readPath == "previous" { try connection.execute("DELETE FROM events WHERE \"index\" = 1") }
        try connection.execute("DELETE FROM change_values")
        let reader = try StateReader(connection)
        let error = try #require(throws: StorageError.self) {
            switch readPath {
            case "node": _ = try reader.node(at: "/d/a")
            case "children": try reader.visitChildren(of: "/d") { _, _ in true }
            case "walk": _ = try reader.makeListingCursor("/d", recursive: false).next()
            case "events", "previous": try reader.events(from: 0) { _ in true }
            default: _ = try StateSummary(reader)
            }
        }
        guard case .corrupted(fixture.path, "table change_values", "a value is missing") = error else {
            Issue.record("\(error)")
            return
        }
    }

    @Test(
        "Orphaned rows and wrong references are reported",
        arguments: [
            ("INSERT INTO change_values VALUES (77, 'x')", "1 orphaned rows in change_values"),
            ("DELETE FROM change_values WHERE \"index\" = 1", "1 values are missing"),
            ("INSERT INTO event_only_values VALUES (77)", "1 orphaned rows in event_only_values"),
            (
                "UPDATE nodes SET value_index = 1 WHERE name = 'b'",
                "1 nodes refer to the wrong value or have two values"
            ),
            ("UPDATE nodes SET value = 'x' WHERE name = 'a'", "1 nodes refer to the wrong value or have two values"),
            ("UPDATE events SET value_index = 1 WHERE value_index = 2", "1 events refer to the wrong value"),
        ])
    func orphanedOrMisreferencedRowsAreReported(sql: String, expected: String) throws {
        try set("/a", long("1"))
        try set("/b", long("1"))
        try fixture.close()
        let connection = try Connection(fixture.path, as: .stateWriter)
        try connection.execute(sql)
        #expect(try ValueLog.findProblem(StateReader(connection)) == expected)
    }
}
