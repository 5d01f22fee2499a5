import MVCC
import RaftLog
import Repair
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing

@Suite("The scrub")
struct ScrubTests {
    private func makeState(_ path: String) throws -> StateFixture {
        let fixture = try StateFixture(path)
        var source = CommandSource(seed: 1)
        for _ in 0..<200 { _ = try fixture.stateMachine.apply(source.entry()) }
        try fixture.flush()
        return fixture
    }

    /// Returns the bytes of the file afterwards.
    private func edit(_ path: String, _ sql: String) throws -> [UInt8] {
        let connection = try Connection(path, as: .stateWriter)
        try connection.execute(sql)
        try connection.checkpoint(.truncate)
        connection.close()
        return try Files.read(path)
    }

    @Test func everyPageOfEveryTableAndIndexIsRead() throws {
        let temporary = try TemporaryDirectory()
        let path = temporary.file("tree.db")
        try makeState(path).close()
        let original = try edit(path, "PRAGMA incremental_vacuum")
        _ = try StateCheck.run(path)
        for page in 1..<original.count / 4096 {
            var bytes = original
            bytes[page * 4096 + 2000] ^= 1
            let copy = temporary.file("copy-\(page).db")
            try Files.write(bytes, to: copy)
            let error = #expect(throws: StorageError.self, "page \(page + 1)") {
                try StateCheck.run(copy, tolerating: Leftovers())
            }
            #expect(error?.description.contains("the checksum of page \(page + 1) is wrong") == true)
        }
    }

    @Test func staleFreelistIsFoundBeforeItHandsOutAPageInUse() throws {
        let temporary = try TemporaryDirectory()
        let path = temporary.file("tree.db")
        try makeState(path).close()
        let earlier = try edit(
            path,
            "ALTER TABLE state ADD filler BLOB; UPDATE state SET filler = zeroblob(80000); UPDATE state SET filler = NULL"
        )
        var bytes = try edit(path, "UPDATE state SET filler = zeroblob(20000)")
        try StateCheck.run(path)
        // The header has the number of the first trunk page of the freelist at offset 32.
        let trunk = (Int(bytes[35]) - 1) * 4096..<Int(bytes[35]) * 4096
        bytes[trunk] = earlier[trunk]
        try Files.write(bytes, to: path)
        #expect(throws: StorageError.self) { try StateCheck.run(path, tolerating: Leftovers()) }
    }

    @Test func pagesThatALostWriteOfTheHeaderTookOffTheFreelistAreFound() throws {
        let temporary = try TemporaryDirectory()
        let path = temporary.file("tree.db")
        try makeState(path).close()
        let earlier = try edit(
            path,
            "ALTER TABLE state ADD filler BLOB; UPDATE state SET filler = zeroblob(20000); PRAGMA incremental_vacuum")
        var bytes = try edit(path, "UPDATE state SET filler = NULL")
        try StateCheck.run(path)
        bytes[..<4096] = earlier[..<4096]
        try Files.write(bytes, to: path)
        let error = #expect(throws: StorageError.self) { try StateCheck.run(path) }
        #expect(error?.isCorruption == true)
        let leftovers = Leftovers()
        try StateCheck.run(path, tolerating: leftovers)
        #expect(leftovers.pages != nil)
    }

    @Test(arguments: [
        ("INSERT INTO change_values VALUES (0, 'x')", true), ("INSERT INTO event_only_values VALUES (0)", true),
        ("UPDATE state SET purged_change = 2", true), ("UPDATE state SET purged_change = 4", false),
        ("INSERT INTO change_values VALUES (1, 'the next write would get this')", false),
        ("UPDATE state SET purged_change = 2; UPDATE revisions SET previous = 0 WHERE change = 4", false),
    ])
    func onlyRowsThatCannotChangeAnAnswerAreLeftovers(change: String, isHarmless: Bool) throws {
        let temporary = try TemporaryDirectory()
        let store = try MVCCFixture(temporary.file("tree.db"))
        for key: UInt8 in [1, 1, 2, 1] { try store.apply(.operation(.put(PutRequest(key: [key], value: [1])))) }
        try store.apply(.compact(revision: 4))
        try store.fixture.flush()
        try store.fixture.close()
        _ = try edit(store.path, change)
        let leftovers = Leftovers()
        let state = try? StateCheck.run(store.path, tolerating: leftovers)
        #expect((state != nil) == isHarmless)
        guard isHarmless else { return }
        try StateCopy.checkAndRemoveLeftovers(store.path)
        #expect(try StateCheck.run(store.path) == state && !leftovers.isEmpty)
    }

    /// A wrong count would make a sound member heal. The sizes lie around the second page of the pointer map, number
    /// 820.
    @Test func soundFileOfAnySizePassesTheCountOfPages() throws {
        let temporary = try TemporaryDirectory()
        let connection = try Connection(temporary.file("pages.db"), as: .stateWriter)
        defer { connection.close() }
        try connection.checkIntegrity()
        try connection.execute(
            "CREATE TABLE t(v); CREATE VIEW w AS SELECT 1; INSERT INTO t VALUES (zeroblob(810 * 4084))")
        var sizes: Set<Int64> = []
        for sql in ["INSERT INTO t VALUES (zeroblob(3000))", "DELETE FROM t WHERE rowid = (SELECT max(rowid) FROM t)"] {
            for _ in 0..<12 {
                try connection.execute(sql)
                try connection.checkIntegrity()
                sizes.insert(try #require(try connection.integer("PRAGMA page_count")))
            }
        }
        #expect(sizes.isSuperset(of: [819, 821]))
    }

    @Test(arguments: ["DBstat", "pragma_page_count"])
    func operatorsTableWithABuiltInNameIsNoCorruption(name: String) throws {
        let temporary = try TemporaryDirectory()
        let path = temporary.file("tree.db")
        try makeState(path).close()
        _ = try edit(path, "CREATE TABLE \(name)(note)")
        try StateCheck.run(path)
    }

    @Test func duplicateRowInTheStateDatabaseLeadsToHealing() {
        let directory = DataDirectory(path: "/data")
        let error = StorageError(extendedCode: 1555, message: "UNIQUE constraint failed", file: directory.stateDatabase)
        #expect(error.isCorruption(inStateOf: directory))
    }

    @Test func frozenStateIsSoundWhileWritesAndCheckpointsGoOn() throws {
        let temporary = try TemporaryDirectory()
        let fixture = try makeState(temporary.file("tree.db"))
        let frozen = try #require(try fixture.store.freeze(savingIn: temporary.path))
        var source = CommandSource(seed: 2, firstIndex: 201)
        for _ in 0..<200 { _ = try fixture.stateMachine.apply(source.entry()) }
        try fixture.flush()
        try #require(try fixture.store.truncateWAL())
        try StateCheck.run(frozen, CancellationToken())
    }

    @Test(
        "A wrong v3 row is found although its page has a valid checksum",
        arguments: [
            "UPDATE revisions SET value = zeroblob(500) WHERE change = 2",
            "UPDATE revisions SET value = x'07' WHERE change = 1",
            "UPDATE newest SET version = 9", "DELETE FROM revisions WHERE change = 2",
            "DELETE FROM newest WHERE key = x'02'",
        ])
    func wrongV3RowIsFound(change: String) throws {
        let temporary = try TemporaryDirectory()
        let store = try MVCCFixture(temporary.file("tree.db"))
        try store.apply(.operation(.put(PutRequest(key: [1], value: [1]))))
        try store.apply(.operation(.put(PutRequest(key: [2], value: [UInt8](repeating: 2, count: 500)))))
        try store.fixture.flush()
        try store.fixture.close()
        _ = try StateCheck.run(store.path)
        let connection = try Connection(store.path, as: .stateWriter)
        try connection.execute(change)
        #expect(connection.changes > 0)
        connection.close()
        let error = #expect(throws: StorageError.self) { try StateCheck.run(store.path, tolerating: Leftovers()) }
        #expect(error?.isCorruption == true)
    }

    @Test func logScrubFollowsCompactionAndFindsChangedEntry() throws {
        let temporary = try TemporaryDirectory()
        let path = temporary.file("log.db")
        try Logs.createSmall(path)
        let log = try LogStore(path)
        try log.write(nil, Logs.entries(1...100))
        var scrub = LogScrub(path)
        #expect(try !scrub.step { _ in false })
        _ = try log.compactStep(upTo: 30)
        try log.write(nil, truncateFrom: 90, [])
        #expect(try scrub.step { _ in true })
        try log.close()

        try Connection(path, as: .durableWriter).execute("UPDATE log SET value = 'x' WHERE \"index\" = 50")
        scrub = LogScrub(path)
        let error = #expect(throws: StorageError.self) { try scrub.step { _ in true } }
        #expect(error?.description.contains("index 50") == true)
    }
}
