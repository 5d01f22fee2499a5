import Codec
import Raft
import SQLite
import TestSupport
import Testing
import V2Store

@testable import RaftLog
@testable import StateStore
@testable import StorageFiles

@Suite("Reclaiming disk space")
struct SpaceTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("tree.db")
    }

    /// Writes 8 MiB of values and deletes nearly all of them.
    private func makeMostlyFreeDatabase() throws -> StateFixture {
        let fixture = try StateFixture(path, maxV2Events: 1)
        for index in UInt64(1)...2048 {
            _ = try fixture.stateMachine.apply(
                Logs.entry(index, value: Array(repeating: UInt8(ascii: "v"), count: 4096)))
            if index % 512 == 0 { try fixture.flush() }
        }
        for index in UInt64(1)...2000 {
            let payload = CommandCodec.encode(
                Command(.delete, TreePath("/key/\(index)")), time: 1, client: [], request: 1)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(2048 + index), term: 1, payload: payload))
        }
        try fixture.flush()
        return fixture
    }

    private func pages(_ store: StateWriter) throws -> (all: Int64, free: Int64) {
        (
            try store.connection.integer("PRAGMA page_count") ?? 0,
            try store.connection.integer("PRAGMA freelist_count") ?? 0
        )
    }

    @Test("When idle, free pages return to the file system in steps, and the contents do not change")
    func idleVacuumShrinksFileInSteps() throws {
        let fixture = try makeMostlyFreeDatabase()
        let store = fixture.store
        #expect(try store.truncateWAL())
        #expect(store.durable == store.state.applied)
        let before = FileOperations.size(path) ?? 0
        #expect(before > 8 << 20)
        let content = try dump(path)
        var steps = 0
        while try store.vacuumStep(isIdle: true) {
            steps += 1
            if steps % 3 == 0 { _ = try store.checkpointIfDue(force: true) }
        }
        #expect(steps > 4, "each step is small")
        #expect(try store.truncateWAL())
        #expect(FileOperations.size(path) ?? 0 < 2 << 20)
        #expect(FileOperations.size(path + "-wal") ?? 0 < 16 << 10)
        #expect(try dump(path) == content)
        #expect(try store.connection.text("PRAGMA integrity_check(1)") == "ok")
        // The database still accepts writes.
        _ = try fixture.stateMachine.apply(Logs.entry(4049))
        try fixture.restart()
        #expect(try StateSummary(fixture.reader).hash == fixture.store.state.hash)
    }

    @Test(arguments: [(1 << 20, true), (1 << 30, false)])
    func startupVacuumRunsOnlyFromItsThreshold(threshold: Int, shrinks: Bool) throws {
        let store = try makeMostlyFreeDatabase().store
        #expect(try store.truncateWAL())
        try store.vacuum(ifFreeBytesReach: threshold)
        #expect(((FileOperations.size(path) ?? 0) < 2 << 20) == shrinks)
    }

    @Test("Under load, free pages are kept for reuse")
    func freePagesAreKeptUnderLoad() throws {
        let store = try makeMostlyFreeDatabase().store
        #expect(try pages(store).free > pages(store).all / 2)
        #expect(try !store.vacuumStep(isIdle: false), "less than 16 MiB is free")
    }

    @Test("The WAL is truncated only after a blocking reader ends")
    func walIsTruncatedAfterReaderEnds() throws {
        let fixture = try makeMostlyFreeDatabase()
        let reader = try StateReader(path: path, as: .reader)
        try reader.beginRead()
        _ = try reader.state()
        _ = try fixture.stateMachine.apply(Logs.entry(4049))
        try fixture.flush()
        #expect(try !fixture.store.truncateWAL())
        try reader.endRead()
        #expect(try fixture.store.truncateWAL())
    }

    @Test("The log returns compacted pages to the file system in place, and keeps its entries")
    func compactedLogShrinksInPlace() throws {
        let path = directory.file("log.db")
        try LogStore.create(path, identity: Logs.identity, hardState: HardState(term: 5))
        let store = try LogStore(path, checkpointBytes: 4 << 20)
        for start in stride(from: UInt64(1), to: 6000, by: 500) {
            try store.write(
                nil,
                (start..<start + 500).map { Logs.entry($0, value: Array(repeating: UInt8(ascii: "v"), count: 4096)) })
            try store.checkpointIfDue()
        }
        #expect(try !store.hasSpaceToReclaim(maxFreePageBytes: 8 << 20))
        #expect(Files.size(path) > 16 << 20)
        while try !store.compactStep(upTo: 5900) {}
        #expect(try store.hasSpaceToReclaim(maxFreePageBytes: 8 << 20))
        let entries = try Logs.contents(of: store)
        store.budget = SpaceBudget(freeBytes: 0)
        try store.reclaimSpace(maxFreePageBytes: 8 << 20)
        #expect(Files.size(path) < 1 << 20)
        #expect(Files.size(path + "-wal") <= 1 << 20)
        #expect(try Logs.contents(of: store) == entries && entries.count == 100)
        try store.close()
    }
}
