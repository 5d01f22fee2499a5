import Codec
import MVCC
import Raft
import SQLite
import StateStore
import StorageFiles
import TestDoubles
import TestSupport
import Testing

/// An MVCC store on disk, and an in-memory model that receives the same commands.
final class MVCCFixture {
    let fixture: StateFixture
    private(set) var model = MVCCStore(table: MemoryMVCCTable())
    private var next: UInt64 = 1

    let path: String

    init(_ path: String) throws {
        self.path = path
        fixture = try StateFixture(path)
    }

    var stateMachine: StateMachine { fixture.stateMachine }

    func apply(_ command: MVCCCommand, wantsPrevious: Bool = false) throws {
        let payload = MVCCCodec.encode(
            command, time: Int64(next) * 1_000_000_000, client: Array("u@1.2.3.4:5".utf8), request: next)
        stateMachine.wantsPrevious = wantsPrevious
        let outcome = try stateMachine.apply(LogEntry(index: Index(next), term: 1, payload: payload))
        next += 1
        let expected = model.apply(command, wantsPrevious: wantsPrevious)
        guard case .mvcc(let result, let events, let revision) = outcome else {
            Issue.record("\(outcome)")
            return
        }
        #expect(result == expected.outcome, "\(command)")
        if stateMachine.largeDeletions.isEmpty { #expect(events == expected.events, "\(command)") }
        #expect(revision == model.current)
    }

    func openReader(now: @escaping () -> MonotonicTime = { .zero }, isRetained: Bool = false) throws -> RevisionReader {
        RevisionReader(
            try StateReader(path: path, as: .pooledReader), stateMachine.publishedBuffers, now: now,
            isRetained: { _ in isRetained })
    }

    /// Reads as the read pool does, without other work in between.
    func read(_ request: RangeRequest) throws -> Result<OperationResult, MVCCError>? {
        let file = try openReader()
        defer { file.close() }
        let read = SteppedRead(.range(request), self)
        while read.result == nil { stateMachine.learn(try read.step(on: file)) }
        return read.result
    }

    func compareReads(_ random: inout SeededGenerator, _ commands: RandomCommands) throws {
        let request = commands.range(&random, current: model.current, compacted: model.compacted)
        #expect(try stateMachine.read(.range(request)) == model.read(.range(request)), "\(request)")
        #expect(stateMachine.revisions == (model.current, model.compacted))
        #expect(
            stateMachine.leases.byID.elements.map(\.id) == model.table.leases.map(\.id)
                && stateMachine.leases.byID.elements.map(\.value.seconds) == model.table.leases.map(\.seconds))
        for lease in 1...4 as ClosedRange<Int64> {
            #expect(try stateMachine.keys(ofLease: lease) == model.table.keys(ofLease: lease))
        }
    }

    func compareHistory(_ random: inout SeededGenerator, _ commands: RandomCommands) throws {
        let first = Int64.random(in: max(2, model.compacted)...(model.current + 1), using: &random)
        let last = Int64.random(in: (first - 1)...max(first - 1, model.current), using: &random)
        let range = commands.keyRange(&random)
        let wantsPrevious = random.chance(50)
        var events: [MVCCEvent] = []
        var from: Int64 = first
        var attempts: Int = 0
        let maxChanges = 1 + random.below(20)
        while from <= last {
            let found = try stateMachine.changes(
                from: from, upTo: last, maxChanges: maxChanges, maxBytes: random.below(1000),
                wantsPrevious: wantsPrevious,
                in: [range])
            #expect(found.next > from && found.next <= last + 1)
            #expect(found.events.allSatisfy { (from..<found.next).contains($0.state.modified) })
            guard found.next > from else { return }
            events += found.events
            from = found.next
            attempts += 1
        }
        #expect(events == model.table.changes(from: first, upTo: last, in: range, wantsPrevious: wantsPrevious))
    }

    func compareEverything() throws {
        for revision in max(1, model.compacted)...model.current {
            var request = RangeRequest(KeyRange([], .open))
            request.revision = revision
            #expect(try stateMachine.read(.range(request)) == model.read(.range(request)))
        }
    }
}

/// A cursor that has its revision already, and the result that the model gives for it.
final class SteppedRead {
    let cursor: ReadCursor
    private(set) var expected: Result<OperationResult, MVCCError>
    private(set) var result: Result<OperationResult, MVCCError>?
    private let store: MVCCFixture
    private var assembler = ResultAssembler()

    init(_ operation: Operation, _ store: MVCCFixture) {
        cursor = ReadCursor(operation)
        expected = store.model.read(operation)
        self.store = store
        begin()
    }

    private func begin() {
        store.stateMachine.publish()
        cursor.begin(at: store.stateMachine.readableRevisions)
    }

    @discardableResult
    func step(on file: RevisionReader) throws -> BucketCounts {
        let (page, counts) = try file.step(cursor)
        do { result = assembler.add(try page.get()).map { .success($0) } } catch { result = .failure(error) }
        if !cursor.hasBegun {
            #expect(cursor.oldestRevision < store.model.compacted)
            expected = store.model.read(cursor.operation)
        }
        if result == nil { begin() }
        return counts
    }
}

@Suite("MVCC store on disk")
struct MVCCStorageTests {
    private let directory: TemporaryDirectory
    private var path: String { directory.file("tree.db") }

    init() throws { directory = try TemporaryDirectory() }

    @Test(
        "Random histories agree with the model across flushes, compactions and restarts",
        arguments: Soak.seeds(6, soak: 40))
    func randomHistoriesAgreeWithModel(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let commands = RandomCommands(keys: seed % 2 == 0 ? 8 : 40, valueBytes: 300)
        let store = try MVCCFixture(path)
        for _ in 0..<600 {
            switch random.below(30) {
            case 0: store.fixture.freeze()
            case 1: try store.fixture.write()
            case 2: try store.fixture.finishWriting()
            case 3: try store.fixture.flush()
            case 4: if random.chance(20) { try store.fixture.restart() }
            case 5:
                let readFrom = random.chance(30) ? Int64(random.below(Int(store.model.current))) : .max
                _ = try store.fixture.store.compactStep(upTo: readFrom, maxChanges: 1 + random.below(30))
            case 6...10: try store.compareReads(&random, commands)
            case 11: try store.compareHistory(&random, commands)
            case 12:
                try StateCheck.run(store.path)
                #expect(try FastPass(StateReader(path: store.path, as: .reader)) != nil, "it needs the join")
            default:
                let command = commands.next(&random, current: store.model.current, compacted: store.model.compacted)
                try store.apply(command, wantsPrevious: random.chance(50))
            }
        }
        try store.compareEverything()
        try store.fixture.restart()
        try store.compareEverything()

        while try store.fixture.store.compactStep(maxChanges: 7) {}
        try store.compareEverything()
        let reader = try store.fixture.store.reader()
        #expect(try StateSummary(reader).hash == store.fixture.store.state.hash)
        let connection = try Connection(path, as: .reader)
        #expect(
            try connection.integer("SELECT count(*) FROM revisions") == Int64(store.model.table.retainedChangeCount))
        try store.fixture.close()
    }

    @Test(
        "Large counts stay exact while keys are created and deleted, in counted and uncounted buckets",
        arguments: Soak.seeds(1, soak: 3))
    func largeCountsStayExactUnderChanges(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let store = try MVCCFixture(path)
        func key(_ number: Int) -> [UInt8] { Array("d\(number % 5)/k\(number)".utf8) }
        func put(_ numbers: Range<Int>) throws {
            try store.apply(.operation(.txn(Txn(success: numbers.map { .put(PutRequest(key: key($0), value: [1])) }))))
        }
        for start in stride(from: 0, to: 12_000, by: 500) { try put(start..<(start + 500)) }
        for _ in 0..<250 {
            switch random.below(8) {
            case 0: store.fixture.freeze()
            case 1: try store.fixture.write()
            case 2: try store.fixture.finishWriting()
            case 3: if random.chance(10) { try store.fixture.restart() }
            case 4:
                let start = random.below(14_000)
                try put(start..<(start + random.below(1500)))
            case 5:
                let start = key(random.below(14_000))
                try store.apply(
                    .operation(.delete(DeleteRequest(KeyRange(start, .before(start.dropLast(2) + [0x7f]))))))
            default:
                let one = key(random.below(14_000))
                let other = key(random.below(14_000))
                let whole = Array("d\(random.below(6))/".utf8)
                // Occasionally count at a recent revision.
                let revision = random.chance(30) ? max(2, store.model.current - Int64(random.below(5))) : 0
                for range in [
                    KeyRange(whole, .before(whole.dropLast() + [0x30])),
                    KeyRange(
                        one.lexicographicallyPrecedes(other) ? one : other,
                        .before(one.lexicographicallyPrecedes(other) ? other : one)), KeyRange([], .open),
                    KeyRange(one),
                ] {
                    var request = RangeRequest(range)
                    request.isCountOnly = true
                    request.revision = revision
                    #expect(try store.read(request) == store.model.read(.range(request)), "\(range)")
                }
            }
        }
        try store.fixture.close()
    }

    @Test("Any revision of a key with ten thousand changes is found in few steps")
    func oldRevisionOfHotKeyIsFoundInFewSteps() throws {
        let store = try MVCCFixture(path)
        for number in 1...10_000 {
            try store.apply(.operation(.put(PutRequest(key: [1], value: Array("\(number)".utf8)))))
            if number % 700 == 0 { try store.fixture.flush() }
        }
        try store.fixture.restart()
        let connection = try Connection(path, as: .reader)
        let pointers = try connection.prepare("SELECT previous, jump FROM revisions WHERE change = ?")
        var maxSteps = 0
        for wanted in stride(from: Int64(1), through: 10_000, by: 37) {
            var change: Int64 = 10_000
            var steps: Int = 0
            while change > wanted {
                try pointers.bind(1, change)
                _ = try pointers.step()
                change = pointers.integer(1) >= wanted ? pointers.integer(1) : pointers.integer(0)
                pointers.reset()
                steps += 1
            }
            #expect(change == wanted)
            maxSteps = max(maxSteps, steps)
        }
        #expect(maxSteps <= 40)
        var request = RangeRequest(KeyRange([1]))
        request.revision = 5001
        #expect(try store.stateMachine.read(.range(request)) == store.model.read(.range(request)))
    }

    @Test func compactionStepEndsEarlyWhenAskedAndResumes() throws {
        let store = try MVCCFixture(path)
        for _ in 1...200 { try store.apply(.operation(.put(PutRequest(key: [1], value: [2])))) }
        try store.apply(.compact(revision: 201))
        try store.fixture.flush()
        let writer = store.fixture.store
        while writer.compactedRows == 0 { try #require(try writer.compactStep { true }) }
        #expect((1..<50).contains(writer.compactedRows) && !writer.isCompacted(upTo: 201))
        while try writer.compactStep(shouldStop: { true }) {}
        #expect(writer.compactedRows == 199 && writer.isCompacted(upTo: 201))
    }

    @Test func compactionWritesEachPageAboutOnce() throws {
        let store = try MVCCFixture(path)
        for number in Array(0..<2000) + (0..<2000).map({ $0 * 617 % 2000 }) {
            try store.apply(
                .operation(.put(PutRequest(key: Array("\(number)".utf8), value: Array(repeating: 1, count: 200)))))
        }
        try store.apply(.compact(revision: 4001))
        try store.fixture.flush()
        let writer = store.fixture.store
        let bytes = try writer.measureWrittenBytes { () throws(StorageError) in
            while try writer.compactStep(maxChanges: 100) {}
        }
        #expect(writer.compactedRows == 2000 && (1..<400).contains(bytes / 4096), "\(bytes / 4096) pages")
    }

    @Test func pacedThreadPausesInFlushesCheckpointsAndCopies() throws {
        let store = try MVCCFixture(path)
        func countPauses(_ body: () throws -> Void) throws -> Int {
            var count = 0
            try DiskPacing.run(pause: { count += 1 }, body)
            return count
        }
        try store.apply(.operation(.put(PutRequest(key: [1], value: Array(repeating: 1, count: 4 << 20)))))
        #expect((5...7).contains(try countPauses { try store.fixture.flush() }))
        #expect((5...7).contains(try countPauses { _ = try store.fixture.store.checkpointIfDue(force: true) }))
        #expect(try countPauses { try FileOperations.copy(path, to: path + ".copy") } == 5)
    }

    @Test func pacedThreadThatIsBehindDoesNotSyncEachSlice() throws {
        let store = try MVCCFixture(path)
        try store.apply(.operation(.put(PutRequest(key: [1], value: Array(repeating: 1, count: 4 << 20)))))
        var syncs = 0
        _ = try DiskPacing.run(pause: { syncs += 1 }, isBehind: { true }, { try store.fixture.flush() })
        #expect(syncs == 0)
    }

    @Test("The SQL views show keys, history and leases")
    func sqlViewsShowKeysHistoryAndLeases() throws {
        let store = try MVCCFixture(path)
        try store.apply(.grant(lease: 0x2a, seconds: 60))
        var request = PutRequest(key: Array("/registry/ä".utf8), value: Array("{}\n".utf8))
        request.lease = 0x2a
        try store.apply(.operation(.put(request)))
        try store.apply(.operation(.put(PutRequest(key: [0x61, 0], value: [0xff]))))
        try store.apply(.operation(.delete(DeleteRequest(KeyRange([0x61, 0])))))
        try store.fixture.close()
        let connection = try Connection(path, as: .reader)
        func text(_ sql: String) throws -> String? { try connection.text(sql) }
        #expect(
            try text("SELECT key || value || mod_revision || version || lease FROM v3_keys") == "/registry/ä{}\n" + "21"
                + "000000000000002a")
        #expect(
            try text(
                "SELECT group_concat(revision || type || key || ifnull(value, '-') || time || client, ' ') FROM v3_revisions WHERE revision > 2"
            )
                == "3PUTX'6100'X'FF'1970-01-01T00:00:03.000000000Zu@1.2.3.4:5 4DELETEX'6100'-1970-01-01T00:00:04.000000000Zu@1.2.3.4:5"
        )
        #expect(try text("SELECT id || ttl || keys FROM v3_leases") == "000000000000002a601")
        #expect(try text("SELECT revision || compact_revision || purged_revision FROM v3_compaction") == "400")
    }
}
