import Codec
import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing
import V2Store

/// A state database with `entries` keys.
private func makeStateDatabase(_ path: String, entries: UInt64 = 100) throws -> StateFixture {
    let fixture = try StateFixture(path)
    for entry in Logs.entries(1...entries) { _ = try fixture.stateMachine.apply(entry) }
    try fixture.flush()
    return fixture
}

@Suite("State database")
struct StateWriterTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("tree.db")
    }

    @Test("A flush writes all changes and the applied position")
    func flushWritesChangesAndAppliedPosition() throws {
        let fixture = try makeStateDatabase(path)
        let reader = try StateReader(path: path, as: .reader)
        #expect(try reader.state().applied == LogPosition(index: 100, term: 1))
        #expect(try reader.state().keysIndex == 100)
        #expect(try reader.state().hash == fixture.stateMachine.tree.table.hash)
        #expect(try reader.counts() == (101, 1))
        #expect(try reader.node(at: "/key/7")?.value == Array("value 7".utf8))
        #expect(fixture.store.state == fixture.stateMachine.state)
    }

    @Test("Only a complete checkpoint advances the durable position, and a reader blocks it")
    func onlyCompleteCheckpointAdvancesDurablePosition() throws {
        let fixture = try makeStateDatabase(path)
        #expect(fixture.store.durable == .origin)
        let reader = try StateReader(path: path, as: .reader)
        try reader.beginRead()
        _ = try reader.state()
        _ = try fixture.stateMachine.apply(Logs.entry(101))
        try fixture.flush()
        #expect(try !fixture.store.checkpointIfDue(force: true))
        #expect(fixture.store.durable == .origin)
        #expect(try !fixture.store.checkpointIfDue(), "too little was written for a checkpoint to be due")
        try reader.endRead()
        #expect(try fixture.store.checkpointIfDue(force: true))
        #expect(fixture.store.durable.index == 101)
    }

    @Test("A crash leaves the last committed flush")
    func crashLeavesLastCommittedFlush() throws {
        let fixture = try makeStateDatabase(path)
        let before = try DiskImage(of: path)
        for entry in Logs.entries(101...150) { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
        let after = try DiskImage(of: path)
        let crashed = directory.file("crashed.db")
        // A crash anywhere in the second transaction leaves the first, with matching nodes and position.
        for size in stride(from: before.wal.count, through: after.wal.count, by: 1000) {
            try DiskImage(main: after.main, wal: Array(after.wal[..<size])).restore(to: crashed)
            let reader = try StateReader(path: crashed, as: .reader)
            let state = try reader.state()
            #expect(state.applied.index == (size == after.wal.count ? 150 : 100), "\(size)")
            #expect(try StateSummary(reader).hash == state.hash, "\(size)")
        }
    }

    @Test("A crash between creating the schema and the state row is recovered")
    func crashBetweenSchemaAndStateRowIsRecovered() throws {
        let connection = try Connection(path, as: .stateWriter)
        _ = try Migrator.migrate(connection, Schema.state, upTo: 1)
        connection.close()
        #expect(try StateWriter(path, maxV2Events: 10).state == StateMetadata())
    }

    @Test("A file that has lost its state row is corrupt, not new")
    func missingStateRowIsCorruption() throws {
        try makeStateDatabase(path).close()
        let connection = try Connection(path, as: .stateWriter)
        try connection.execute("DELETE FROM state")
        connection.close()
        let error = try #require(throws: StorageError.self) { try StateWriter(path, maxV2Events: 10) }
        #expect(error.description.contains("table state"))
    }

    @Test("A file with a newer schema is rejected by the reader and the writer")
    func newerSchemaIsRejectedByReaderAndWriter() throws {
        try makeStateDatabase(path).close()
        let connection = try Connection(path, as: .stateWriter)
        try connection.execute("INSERT INTO schema_migrations VALUES (99, 'future', '')")
        connection.close()
        for open in [
            { _ = try StateWriter(self.path, maxV2Events: 10) }, { _ = try StateReader(path: self.path, as: .reader) },
        ] {
            let error = try #require(throws: StorageError.self) { try open() }
            guard case .newerFormat(let text) = error, text.contains("99"), text.contains(path) else {
                Issue.record("\(error)")
                return
            }
        }
    }

    @Test("A bit flip is reported with its page before it is served, or changes nothing", arguments: 1...3)
    func bitFlipIsReportedWithPageOrHarmless(seed: UInt64) throws {
        try makeStateDatabase(path, entries: 300).close()
        let intact = try DiskImage(of: path)
        let expected = try dump(path)
        var generator = SeededGenerator(seed: seed)
        let copy = directory.file("copy.db")
        var offsets = (0..<40).map { _ in Int.random(in: intact.main.indices, using: &generator) }
        offsets += (0..<10).map { _ in Int.random(in: 0..<100, using: &generator) }
        for offset in offsets {
            var image = intact
            image.main[offset] ^= UInt8(1) << UInt8.random(in: 0..<8, using: &generator)
            try image.restore(to: copy)
            do {
                let reader = try StateReader(path: copy, as: .reader)
                let summary = try StateSummary(reader)
                #expect(try summary.hash == reader.state().hash, "byte \(offset), seed \(seed)")
                #expect(try dump(copy) == expected, "byte \(offset), seed \(seed)")
            } catch let error as StorageError {
                guard case .corrupted(let file, _, let reason) = error else {
                    Issue.record("byte \(offset), seed \(seed): \(error)")
                    continue
                }
                #expect(file == copy)
                if offset >= 100 {
                    #expect(
                        reason == "the checksum of page \(offset / 4096 + 1) is wrong", "byte \(offset), seed \(seed)")
                }
            }
        }
    }

    @Test("A bit flip in the WAL after a checkpoint never mixes the states before and after its last transaction")
    func walBitFlipAfterCheckpointNeverMixesStates() throws {
        let fixture = try makeStateDatabase(path, entries: 300)
        // The next transaction restarts the WAL, so that it covers few pages.
        #expect(try fixture.store.checkpointIfDue(force: true))
        for entries in [301...302, 303...380] as [ClosedRange<UInt64>] {
            for entry in Logs.entries(entries) { _ = try fixture.stateMachine.apply(entry) }
            try fixture.flush()
        }
        #expect(try fixture.store.checkpointIfDue(force: true))
        let intact = try DiskImage(of: path)
        guard case .intact(let frames) = try WALFile.inspect(path + "-wal") else {
            Issue.record("the WAL is not intact")
            return
        }
        try fixture.close()
        let copy = directory.file("copy.db")
        var found = 0
        for frame in 0..<frames {
            var image = intact
            image.wal[32 + frame * (24 + 4096) + 24 + 1000] ^= 1
            try image.restore(to: copy)
            if try WALFile.inspect(copy + "-wal").isCorrupted { continue }
            do {
                let store = try StateWriter(copy, maxV2Events: 1000)
                let reader = try StateReader(path: copy, as: .reader)
                #expect(try StateSummary(reader).hash == reader.state().hash, "frame \(frame + 1) of \(frames)")
                reader.close()
                try store.close()
            } catch {
                guard case .corrupted = error else {
                    Issue.record("frame \(frame + 1) of \(frames): \(error)")
                    continue
                }
                found += 1
            }
        }
        #expect(found > 0)
    }

    private struct WALNotIntact: Error {}

    @Test("A bit flip in the WAL after a partial checkpoint never mixes two states")
    func walBitFlipAfterPartialCheckpointNeverMixesStates() throws {
        let fixture = try makeStateDatabase(path, entries: 300)
        #expect(try fixture.store.checkpointIfDue(force: true))
        for entry in Logs.entries(301...380) { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
        let before = try DiskImage(of: path)
        #expect(try fixture.store.checkpointIfDue(force: true))
        let after = try DiskImage(of: path)
        try fixture.close()
        let copy = directory.file("copy.db")
        var found = 0
        let pages = (0..<before.main.count / 4096).map { $0 * 4096..<($0 + 1) * 4096 }.filter {
            before.main[$0] != after.main[$0]
        }
        #expect(pages.count > 3)
        // A committed but corrupt transaction may have been checkpointed. Without a commit frame it is what a kill
        // leaves, whatever its pages contain.
        var crashImage = after
        try crashImage.restore(to: copy)
        guard case .intact(let frames) = try WALFile.inspect(copy + "-wal") else { throw WALNotIntact() }
        crashImage.wal[32 + 24 + 1000] ^= 1
        try crashImage.restore(to: copy)
        #expect(WALFile.hasCheckpointedDroppedFrames(copy))
        crashImage.wal.replaceSubrange(32 + (frames - 1) * 4120..<crashImage.wal.count, with: [])
        try crashImage.restore(to: copy)
        #expect(!WALFile.hasCheckpointedDroppedFrames(copy))
        for page in pages {
            var image = before
            image.main.replaceSubrange(page, with: after.main[page])
            // Corrupt the first frame, so that SQLite drops the whole transaction.
            image.wal[32 + 24 + 1000] ^= 1
            try image.restore(to: copy)
            do {
                let store = try StateWriter(copy, maxV2Events: 1000)
                let reader = try StateReader(path: copy, as: .reader)
                #expect(try StateSummary(reader).hash == reader.state().hash, "page \(page.lowerBound / 4096 + 1)")
                reader.close()
                try store.close()
            } catch {
                guard case .corrupted = error else { throw error }
                found += 1
            }
        }
        #expect(found > 0)
    }

    @Test("Verification after WAL corruption still rejects a page with a wrong checksum")
    func verificationRejectsPageWithWrongChecksum() throws {
        let fixture = try makeStateDatabase(path, entries: 300)
        #expect(try fixture.store.checkpointIfDue(force: true))
        try fixture.close()
        var image = try DiskImage(of: path)
        // Corrupt only the checksum, in the reserved bytes at the end of page 2; no node is affected.
        image.main[2 * 4096 - 1] ^= 1
        let copy = directory.file("copy.db")
        try image.restore(to: copy)
        let error = try #require(throws: StorageError.self) { try StateWriter.verify(copy) }
        guard case .corrupted = error else {
            Issue.record("\(error)")
            return
        }
    }

    @Test(
        "The sqlite3 shell reads the views",
        .enabled(if: Shell.path != nil, "needs the sqlite3 command (apt-get install sqlite3)"))
    func sqliteShellReadsViews() throws {
        let fixture = try makeStateDatabase(path, entries: 2)
        #expect(
            try Shell.run(path, "SELECT key, value, dir, createdIndex, modifiedIndex, ttl, expiration FROM v2_keys")
                == "/key||1|1|1||\n/key/1|value 1|0|1|1||\n/key/2|value 2|0|2|2||\n")
        #expect(
            try Shell.run(path, "SELECT modifiedIndex, action, key, value, time FROM v2_events WHERE modifiedIndex = 2")
                == "2|set|/key/2|value 2|1970-01-01T00:00:02.000000000Z\n")
        try fixture.close()
        let log = directory.file("log.db")
        try Logs.createSmall(log)
        let store = try LogStore(log)
        try store.write(nil, [Logs.entry(1)])
        #expect(
            try Shell.run(log, "SELECT * FROM entries")
                == "1|1|v2|set|/key/1|value 1|1970-01-01T00:00:01.000000000Z|1.2.3.4:5\n")
    }
}
