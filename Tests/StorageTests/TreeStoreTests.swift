import Keyspace
import Raft
import SQLite
import Storage
import TestSupport
import Testing
import Wire

/// A tree file with a hundred keys in it.
private func makeTree(_ path: String, entries: UInt64 = 100) throws -> TreeBench {
    let bench = try TreeBench(path)
    for entry in Logs.entries(1...entries) { _ = try bench.applier.apply(entry) }
    try bench.flush()
    return bench
}

@Suite("The tree file")
struct TreeStoreTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("tree.db")
    }

    @Test("A layer is written whole, with the position it has come to")
    func layer() throws {
        let bench = try makeTree(path)
        let reader = try TreeReader(path: path, as: .reader)
        #expect(try reader.state().applied == LogPosition(index: 100, term: 1))
        #expect(try reader.state().keysIndex == 100)
        #expect(try reader.state().hash == bench.applier.tree.table.hash)
        #expect(try reader.counts() == (101, 1))
        #expect(try reader.node(at: "/key/7")?.value == Array("value 7".utf8))
        #expect(bench.store.state == bench.applier.state)
    }

    @Test("Only what a complete checkpoint has copied counts as durable; a reader in the way holds it back")
    func durable() throws {
        let bench = try makeTree(path)
        #expect(bench.store.durable == .origin)
        let reader = try TreeReader(path: path, as: .reader)
        try reader.hold()
        _ = try reader.state()
        _ = try bench.applier.apply(Logs.entry(101))
        try bench.flush()
        #expect(try !bench.store.checkpointIfDue(force: true))
        #expect(bench.store.durable == .origin)
        #expect(try !bench.store.checkpointIfDue(), "little was written, so none is due by itself")
        try reader.release()
        #expect(try bench.store.checkpointIfDue(force: true))
        #expect(bench.store.durable.index == 101)
    }

    @Test("A crash leaves the last layer that was committed")
    func crash() throws {
        let bench = try makeTree(path)
        let before = try DiskImage(of: path)
        for entry in Logs.entries(101...150) { _ = try bench.applier.apply(entry) }
        try bench.flush()
        let after = try DiskImage(of: path)
        let crashed = directory.file("crashed.db")
        // Anywhere within the second transaction the first one counts, and the tree and its position agree.
        for size in stride(from: before.wal.count, through: after.wal.count, by: 1000) {
            try DiskImage(main: after.main, wal: Array(after.wal[..<size])).restore(to: crashed)
            let reader = try TreeReader(path: crashed, as: .reader)
            let state = try reader.state()
            #expect(state.applied.index == (size == after.wal.count ? 150 : 100), "\(size)")
            #expect(try TreeSummary(reader).hash == state.hash, "\(size)")
        }
    }

    @Test("A start that ended between the schema and the first row is made good")
    func crashWhileMaking() throws {
        let connection = try Connection(path, as: .viewWriter)
        _ = try Migrator.migrate(connection, Schema.tree)
        connection.close()
        #expect(try TreeStore(path, historyEvents: 10).state == TreeState())
    }

    @Test("A file that has lost its one row of state is damaged, not new")
    func lostState() throws {
        try makeTree(path).close()
        let connection = try Connection(path, as: .viewWriter)
        try connection.execute("DELETE FROM state")
        connection.close()
        let error = try #require(throws: StorageError.self) { try TreeStore(path, historyEvents: 10) }
        #expect(error.description.contains("table state"))
    }

    @Test("A file of a newer version is refused, by reader and writer")
    func newer() throws {
        try makeTree(path).close()
        let connection = try Connection(path, as: .viewWriter)
        try connection.execute("INSERT INTO schema_migrations VALUES (99, 'future', '')")
        connection.close()
        for open in [{ _ = try TreeStore(self.path, historyEvents: 10) }, { _ = try TreeReader(path: self.path, as: .reader) }] {
            let error = try #require(throws: StorageError.self) { try open() }
            guard case .refused(let text) = error, text.contains("99"), text.contains(path) else {
                Issue.record("\(error)")
                return
            }
        }
    }

    @Test("A flipped bit is found before it is served, or everything is as it was; the page is named", arguments: 1...3)
    func flippedByte(seed: UInt64) throws {
        try makeTree(path, entries: 300).close()
        let sound = try DiskImage(of: path)
        let expected = try dump(path)
        var generator = SeededGenerator(seed: seed)
        let copy = directory.file("copy.db")
        var places = (0..<40).map { _ in Int.random(in: sound.main.indices, using: &generator) }
        places += (0..<10).map { _ in Int.random(in: 0..<100, using: &generator) }
        for place in places {
            var image = sound
            image.main[place] ^= UInt8(1) << UInt8.random(in: 0..<8, using: &generator)
            try image.restore(to: copy)
            do {
                let reader = try TreeReader(path: copy, as: .reader)
                let summary = try TreeSummary(reader)
                #expect(try summary.hash == reader.state().hash, "byte \(place), seed \(seed)")
                #expect(try dump(copy) == expected, "byte \(place), seed \(seed)")
            } catch let error as StorageError {
                guard case .damaged(let file, _, let reason) = error else {
                    Issue.record("byte \(place), seed \(seed): \(error)")
                    continue
                }
                #expect(file == copy)
                if place >= 100 {
                    #expect(reason == "the checksum of page \(place / 4096 + 1) is wrong", "byte \(place), seed \(seed)")
                }
            } catch let error as SQLiteError {
                #expect(error.isDamage, "byte \(place), seed \(seed): \(error)")
            }
        }
    }

    @Test("A bit that flips in the WAL after a checkpoint never mixes the states before and after its last transaction")
    func flippedBitBehindACheckpoint() throws {
        let bench = try makeTree(path, entries: 300)
        // The next transaction begins the WAL anew, so that it shows few pages.
        #expect(try bench.store.checkpointIfDue(force: true))
        for entries in [301...302, 303...380] as [ClosedRange<UInt64>] {
            for entry in Logs.entries(entries) { _ = try bench.applier.apply(entry) }
            try bench.flush()
        }
        #expect(try bench.store.checkpointIfDue(force: true))
        let sound = try DiskImage(of: path)
        guard case .sound(let frames) = try WALFile.inspect(path + "-wal") else {
            Issue.record("the WAL is not sound")
            return
        }
        try bench.close()
        let copy = directory.file("copy.db")
        var found = 0
        for frame in 0..<frames {
            var image = sound
            image.wal[32 + frame * (24 + 4096) + 24 + 1000] ^= 1
            try image.restore(to: copy)
            if try WALFile.inspect(copy + "-wal").isDamaged { continue }
            do {
                let store = try TreeStore(copy, historyEvents: 1000)
                let reader = try TreeReader(path: copy, as: .reader)
                #expect(try TreeSummary(reader).hash == reader.state().hash, "frame \(frame + 1) of \(frames)")
                reader.close()
                try store.close()
            } catch {
                guard case .damaged = error else {
                    Issue.record("frame \(frame + 1) of \(frames): \(error)")
                    continue
                }
                found += 1
            }
        }
        #expect(found > 0)
    }

    private struct Unsound: Error {}

    @Test("Nor does one in the WAL behind a checkpoint that has copied a part of it")
    func flippedBitBehindPartOfACheckpoint() throws {
        let bench = try makeTree(path, entries: 300)
        #expect(try bench.store.checkpointIfDue(force: true))
        for entry in Logs.entries(301...380) { _ = try bench.applier.apply(entry) }
        try bench.flush()
        let before = try DiskImage(of: path)
        #expect(try bench.store.checkpointIfDue(force: true))
        let after = try DiskImage(of: path)
        try bench.close()
        let copy = directory.file("copy.db")
        var found = 0
        let pages = (0..<before.main.count / 4096).map { $0 * 4096..<($0 + 1) * 4096 }.filter { before.main[$0] != after.main[$0] }
        #expect(pages.count > 3)
        // Complete and broken, it may have been copied; without an end it is what a kill leaves, whatever its pages are like.
        var whole = after
        try whole.restore(to: copy)
        guard case .sound(let frames) = try WALFile.inspect(copy + "-wal") else { throw Unsound() }
        whole.wal[32 + 24 + 1000] ^= 1
        try whole.restore(to: copy)
        #expect(WALFile.isDroppedAndCopied(copy))
        whole.wal.replaceSubrange(32 + (frames - 1) * 4120..<whole.wal.count, with: [])
        try whole.restore(to: copy)
        #expect(!WALFile.isDroppedAndCopied(copy))
        for page in pages {
            var image = before
            image.main.replaceSubrange(page, with: after.main[page])
            // In the first frame: nothing of the transaction is shown then.
            image.wal[32 + 24 + 1000] ^= 1
            try image.restore(to: copy)
            do {
                let store = try TreeStore(copy, historyEvents: 1000)
                let reader = try TreeReader(path: copy, as: .reader)
                #expect(try TreeSummary(reader).hash == reader.state().hash, "page \(page.lowerBound / 4096 + 1)")
                reader.close()
                try store.close()
            } catch {
                guard case .damaged = error else { throw error }
                found += 1
            }
        }
        #expect(found > 0)
    }

    @Test("A proof for the sake of the WAL does not forgive a page with a wrong checksum")
    func proofAndChecksums() throws {
        let bench = try makeTree(path, entries: 300)
        #expect(try bench.store.checkpointIfDue(force: true))
        try bench.close()
        var image = try DiskImage(of: path)
        // A checksum alone, in the reserved bytes at the end of page 2; no node is touched.
        image.main[2 * 4096 - 1] ^= 1
        let copy = directory.file("copy.db")
        try image.restore(to: copy)
        let error = try #require(throws: StorageError.self) { try TreeStore.prove(copy) }
        guard case .damaged = error else {
            Issue.record("\(error)")
            return
        }
    }

    @Test(
        "The views are for a plain shell", .enabled(if: Shell.path != nil, "needs the sqlite3 command (apt-get install sqlite3)"))
    func shell() throws {
        let bench = try makeTree(path, entries: 2)
        #expect(
            try Shell.run(path, "SELECT path, value, dir, created, modified, ttl, expiration FROM keys")
                == "/key||1|1|1||\n/key/1|value 1|0|1|1||\n/key/2|value 2|0|2|2||\n")
        #expect(
            try Shell.run(path, "SELECT \"index\", action, path, value, time FROM history WHERE \"index\" = 2")
                == "2|set|/key/2|value 2|1970-01-01T00:00:02.000000000Z\n")
        try bench.close()
        let log = directory.file("log.db")
        try Logs.createSmall(log)
        let store = try LogStore(log)
        try store.write(nil, [Logs.entry(1)])
        #expect(
            try Shell.run(log, "SELECT * FROM entries")
                == "1|1|keys|set|/key/1|value 1|1970-01-01T00:00:01.000000000Z|1.2.3.4:5\n")
    }
}
