import Codec
import Raft
import RaftLog
import SQLite
import StorageFiles
import TestSupport
import Testing

@Suite("Raft log on real files")
struct LogStoreTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("log.db")
        #expect(try !LogStore.hasIdentity(path))
        try LogStore.create(path, identity: Logs.identity, hardState: HardState(term: 5))
        #expect(try LogStore.hasIdentity(path))
    }

    @Test("A new log is empty, has its identity, and has a preallocated WAL")
    func newLogIsEmptyWithPreallocatedWAL() throws {
        let store = try LogStore(path)
        #expect(store.identity == Logs.identity)
        #expect(store.hardState == HardState(term: 5))
        #expect(store.compactionPoint == .origin && store.tail == .origin)
        #expect(try Logs.contents(of: store).isEmpty)
        let size = Files.size(path + "-wal")
        #expect(size > 7 << 20)
        try store.write(nil, [Logs.entry(1)])
        try store.checkpointIfDue()
        let once = Files.size(path + "-wal")
        for index: UInt64 in 2...50 { try store.write(nil, [Logs.entry(index)]) }
        #expect(once - size < 10 * 4120)
        #expect(Files.size(path + "-wal") == once, "commits overwrite the WAL in place")
        try store.close()
        #expect(Files.size(path + "-wal") == once)
        guard case .intact(let frames) = try WALFile.inspect(path + "-wal") else {
            throw StorageError.rejected("the WAL is not intact")
        }
        #expect(frames < 5, "a clean shutdown leaves almost nothing to recover")
    }

    @Test("Small commits stay within the preallocated WAL and are checkpointed")
    func smallCommitsStayWithinPreallocatedWAL() throws {
        let store = try LogStore(path)
        for index: UInt64 in 1...4000 {
            try store.write(
                HardState(term: 5, commit: Index(index)),
                [Logs.entry(index, value: [UInt8](repeating: 0x78, count: 500))])
            try store.checkpointIfDue()
        }
        let copied = try Connection(path, as: .immutable).integer("SELECT count(*) FROM log") ?? 0
        #expect(copied > 500)
        #expect(Files.size(path + "-wal") < 9 << 20)
        #expect(try store.entries(after: 0, limit: 5000).count == 4000)
    }

    @Test("A reader that blocks two checkpoints is noticed")
    func readerBlockingCheckpointsIsNoticed() throws {
        let store = try LogStore(path)
        let reader = try Connection(path, as: .reader)
        defer { reader.close() }
        try reader.execute("BEGIN; SELECT count(*) FROM log")
        for index: UInt64 in 1...1400 {
            let value = [UInt8](repeating: 0x78, count: index <= 1000 ? 500 : 50_000)
            try store.write(HardState(term: 5, commit: Index(index)), [Logs.entry(index, value: value)])
            try store.checkpointIfDue()
        }
        #expect(store.blockedWALBytes > 0)
    }

    @Test("Large entries are not checkpointed early, nor right after a start")
    func largeEntriesAreNotCheckpointedEarly() throws {
        func write(_ indexes: ClosedRange<UInt64>, bytes: Int) throws {
            let store = try LogStore(path, checkpointBytes: 16 << 20)
            for index in indexes {
                try store.write(nil, [Logs.entry(index, value: [UInt8](repeating: 0x78, count: bytes))])
                try store.checkpointIfDue()
            }
        }
        let file = try Files.read(path)
        try write(1...10, bytes: 1 << 20)
        try write(11...11, bytes: 1)
        try write(12...14, bytes: 1 << 20)
        let isUntouched = try Files.read(path) == file
        #expect(isUntouched)
    }

    @Test("Entries, the checksum chain and the hard state survive a close and a crash")
    func entriesAndHardStateSurviveCloseAndCrash() throws {
        let store = try LogStore(path)
        let odd = Logs.entry(4, term: 2, value: [0, 0xff, 0xfe, 0x27, 0])
        let large = Logs.entry(5, term: 2, value: [UInt8](repeating: 0x78, count: 300_000))
        let state = HardState(term: 6, vote: Logs.identity.member, commit: 3)
        try store.write(nil, Logs.entries(1...3))
        try store.write(state, [odd, large])
        let expected = Logs.entries(1...3) + [odd, large]
        let crashed = directory.file("crashed.db")
        try DiskImage(of: path).restore(to: crashed)
        let tail = store.tail
        try store.close()
        for file in [path, crashed] {
            let reopened = try LogStore(file)
            #expect(try Logs.contents(of: reopened) == expected)
            #expect(reopened.hardState == state)
            #expect(reopened.tail == tail && tail.position == LogPosition(index: 5, term: 2))
            try reopened.write(nil, [Logs.entry(6, term: 3)])
            #expect(try reopened.entries(after: 4, limit: 10).map(\.index) == [5, 6])
            #expect(try reopened.entries(after: 2, limit: 2).map(\.index) == [3, 4])
            #expect(try reopened.entries(after: 6, limit: 10).isEmpty)
            #expect(try reopened.entries(after: 2, limit: 10, bytes: 1).map(\.index) == [3], "at least one entry")
        }
    }

    @Test("Checkpoints keep the WAL size bounded")
    func checkpointsBoundWALSize() throws {
        let store = try LogStore(path, checkpointBytes: 4 << 20)
        let size = Files.size(path + "-wal")
        for batch: UInt64 in 0..<400 {
            try store.write(nil, (1...30).map { Logs.entry(batch * 30 + $0, value: [UInt8](repeating: 1, count: 600)) })
            try store.checkpointIfDue()
        }
        #expect(Files.size(path + "-wal") - size < 100 * 4120)
        #expect(store.tail.position.index == 12_000)
        try store.close()
        #expect(try LogStore(path).entries(after: 0, limit: .max).count == 12_000)
    }

    @Test(
        "Modified rows are detected, and their location is reported",
        arguments: [
            ("DELETE FROM log WHERE \"index\" = 7", "index 7"),
            ("UPDATE log SET value = 'x' WHERE \"index\" = 5", "index 5"),
            ("UPDATE log SET term = 0 WHERE \"index\" = 9", "index 9"),
            ("UPDATE log SET time = time + 1 WHERE \"index\" = 20", "index 20"),
            ("UPDATE log SET checksum = checksum + 1 WHERE \"index\" = 3", "index 3"),
            ("UPDATE log SET kind = 256 WHERE \"index\" = 4", "index 4"),
            ("UPDATE log SET checksum = -1 WHERE \"index\" = 6", "index 6"),
            ("UPDATE log SET \"index\" = 100 WHERE \"index\" = 20", "index 20"),
            ("DELETE FROM identity", "table identity"),
            ("UPDATE identity SET member_id = 'xyz'", "table identity"),
            ("UPDATE hard_state SET term = -1", "table hard_state"),
            ("DELETE FROM hard_state", "table hard_state"),
            ("INSERT INTO snapshots VALUES (5, 1, -7, '', 0)", "table snapshots"),
            ("INSERT INTO snapshots VALUES (5, 1, 12345, '', 0)", "table snapshots, index 5"),
            ("UPDATE hard_state SET term = 0", "table hard_state, checksum"),
            ("UPDATE hard_state SET \"commit\" = 21", "table hard_state, checksum"),
        ])
    func modifiedRowsAreDetectedAndLocated(sql: String, location: String) throws {
        let store = try LogStore(path)
        try store.write(nil, Logs.entries(1...20))
        try store.close()
        let connection = try Connection(path, as: .durableWriter)
        try connection.execute(sql)
        connection.close()
        let error = try #require(throws: StorageError.self) { try Logs.contents(of: LogStore(path)) }
        guard case .corrupted(let file, let named, _) = error else {
            Issue.record("\(error)")
            return
        }
        #expect(file == path)
        #expect(named.contains(location), "\(error)")
    }

    @Test("The start-up check reads only the end of the log; earlier corruption is found on read")
    func startupCheckIsBoundedAndOldCorruptionIsFoundOnRead() throws {
        let store = try LogStore(path)
        try store.write(nil, Logs.entries(1...(LogStore.quickCheckRows + 100)))
        try store.close()
        let connection = try Connection(path, as: .durableWriter)
        try connection.execute("UPDATE log SET value = 'x' WHERE \"index\" = 50")
        connection.close()
        let reopened = try LogStore(path)
        #expect(throws: StorageError.self) { try Logs.contents(of: reopened) }
        #expect(try reopened.entries(after: 50, limit: .max).count == Int(LogStore.quickCheckRows) + 50)
    }

    @Test("A file with a newer schema is rejected with its number")
    func newerSchemaIsRejectedWithItsNumber() throws {
        let connection = try Connection(path, as: .durableWriter)
        try connection.execute("INSERT INTO schema_migrations VALUES (99, 'future', '')")
        connection.close()
        let error = try #require(throws: StorageError.self) { try LogStore(path) }
        guard case .newerFormat(let text) = error else {
            Issue.record("\(error)")
            return
        }
        #expect(text.contains(path) && text.contains("99"))
    }

    @Test("A file that is not a database is rejected and left unchanged")
    func nonDatabaseFileIsRejectedAndLeftUnchanged() throws {
        let other = directory.file("other.db")
        try Files.write(Array(repeating: 0x41, count: 9000), to: other)
        let error = try #require(throws: StorageError.self) { try LogStore(other) }
        #expect(error.description.contains(other))
        #expect(try Files.read(other) == Array(repeating: 0x41, count: 9000))
    }
}

@Suite("Log compaction")
struct LogCompactionTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("log.db")
        try Logs.createSmall(path)
    }

    @Test("A crash after any compaction step leaves a shorter log with a valid checksum chain")
    func crashAfterAnyStepLeavesValidShorterLog() throws {
        let store = try LogStore(path)
        let total = 2 * LogStore.compactionStepRows + 500
        try store.write(nil, Logs.entries(1...total))
        let target = Index(2 * LogStore.compactionStepRows + 100)
        var steps = 0
        var isDone = false
        while !isDone {
            isDone = try store.compactStep(upTo: target)
            steps += 1
            let crashed = directory.file("crashed-\(steps).db")
            try DiskImage(of: path).restore(to: crashed)
            let reopened = try LogStore(crashed)
            #expect(reopened.compactionPoint == store.compactionPoint)
            #expect(
                reopened.compactionPoint.position.index.value
                    == min(UInt64(steps) * LogStore.compactionStepRows, target.value))
            #expect(reopened.tail == store.tail)
            #expect(
                try Logs.contents(of: reopened)
                    == Logs.entries((reopened.compactionPoint.position.index.value + 1)...total))
            try reopened.write(nil, [Logs.entry(total + 1)])
            // Compaction can resume where it stopped.
            while try !reopened.compactStep(upTo: target) {}
            #expect(reopened.compactionPoint.position.index == target)
        }
        #expect(steps == 3)
        #expect(try store.compactStep(upTo: 5), "an earlier target is already compacted")
        #expect(store.compactionPoint.position.index == target)
        #expect(throws: StorageError.self) { try store.entries(after: 10, limit: 1) }
    }

    @Test(arguments: [0, 200_000])
    func compactionStepEndsEarlyOnceItHasFreedEnough(minBytes: Int) throws {
        let store = try LogStore(path)
        let entries = (UInt64(1)...200).map { Logs.entry($0, value: Array(repeating: 7, count: 10_000)) }
        try store.write(nil, entries)
        #expect(try !store.compactStep(upTo: 190) { $0 >= minBytes })
        let deleted = Int(store.compactionPoint.position.index.value)
        #expect((minBytes / 10_000...minBytes / 5000 + 2).contains(deleted))
        #expect(try Logs.contents(of: store) == Array(entries[deleted...]))
        while try !store.compactStep(upTo: 190, shouldStop: { _ in true }) {}
        #expect(try Logs.contents(of: store) == Array(entries[190...]))
    }

    @Test("A fully compacted log continues after its compaction point, also after a restart")
    func fullyCompactedLogContinuesAfterRestart() throws {
        var store = try LogStore(path)
        try store.write(nil, Logs.entries(1...10, term: 3))
        let tail = store.tail
        #expect(try store.compactStep(upTo: 1000))
        #expect(store.compactionPoint == tail)
        try store.close()
        store = try LogStore(path)
        #expect(store.tail == tail && store.compactionPoint == tail)
        try store.write(nil, [Logs.entry(11, term: 3)])
        try store.close()
        store = try LogStore(path)
        #expect(try Logs.contents(of: store).map(\.index) == [11])
    }
}
