import Raft
import Revisions
import SQLite
import Storage
import TestSupport
import Testing
import Wire

/// A store with revisions on files, beside one in memory that is told the same.
final class RevisionBench {
    let bench: TreeBench
    private(set) var model = RevisionStore(table: MemoryRevisionTable())
    private var next: UInt64 = 1

    init(_ path: String) throws { bench = try TreeBench(path) }

    var applier: EntryApplier { bench.applier }

    func apply(_ command: RevisionCommand, wantsPrevious: Bool = false) throws {
        let payload = RevisionCodec.encode(command, time: Int64(next) * 1_000_000_000, client: Array("u@1.2.3.4:5".utf8), request: next)
        applier.wantsPrevious = wantsPrevious
        let outcome = try applier.apply(LogEntry(index: Index(next), term: 1, payload: payload))
        next += 1
        let expected = model.apply(command, wantsPrevious: wantsPrevious)
        guard case .revisions(let result, let events, let revision) = outcome else {
            Issue.record("\(outcome)")
            return
        }
        #expect(result == expected.outcome, "\(command)")
        #expect(events == expected.events, "\(command)")
        #expect(revision == model.current)
    }

    /// As the apply thread does it: a few thousand keys at one go, and what comes between would be other requests.
    func read(_ request: RangeRequest) throws -> Result<OperationResult, RevisionRefusal>? {
        var turns = 0
        while true {
            if let found = try applier.read(.range(request), keysMax: 1100) { return found }
            turns += 1
            guard applier.isCountUnderWay, turns < 100 else { return nil }
        }
    }

    func compareReads(_ random: inout SeededGenerator, _ commands: RandomCommands) throws {
        let request = commands.range(&random, current: model.current, compacted: model.compacted)
        #expect(try applier.read(.range(request)) == model.read(.range(request)), "\(request)")
        #expect(applier.revisions == (model.current, model.compacted))
        #expect(applier.leases.map(\.id) == model.table.leases.map(\.id) && applier.leases.map(\.seconds) == model.table.leases.map(\.seconds))
        for lease in 1...4 as ClosedRange<Int64> { #expect(try applier.keys(ofLease: lease) == model.table.keys(ofLease: lease)) }
    }

    func compareHistory(_ random: inout SeededGenerator, _ commands: RandomCommands) throws {
        let first = Int64.random(in: max(2, model.compacted)...(model.current + 1), using: &random)
        let last = Int64.random(in: (first - 1)...max(first - 1, model.current), using: &random)
        let range = commands.keyRange(&random)
        let wantsPrevious = random.chance(50)
        var (events, from, turns): ([RevisionEvent], Int64, Int) = ([], first, 0)
        let changesMax = 1 + random.below(20)
        while from <= last {
            let found = try applier.changes(
                from: from, upTo: last, changesMax: changesMax, bytesMax: random.below(1000), wantsPrevious: wantsPrevious, in: [range])
            #expect(found.next > from && found.next <= last + 1)
            #expect(found.events.allSatisfy { (from..<found.next).contains($0.state.modified) })
            guard found.next > from else { return }
            events += found.events
            from = found.next
            turns += 1
        }
        #expect(events == model.table.changes(from: first, upTo: last, in: range, wantsPrevious: wantsPrevious))
    }

    func compareEverything() throws {
        for revision in max(1, model.compacted)...model.current {
            var request = RangeRequest(KeyRange([], .open))
            request.revision = revision
            #expect(try applier.read(.range(request)) == model.read(.range(request)))
        }
    }
}

@Suite("The store with revisions on disk")
struct RevisionStorageTests {
    private let directory: TemporaryDirectory
    private var path: String { directory.file("tree.db") }

    init() throws { directory = try TemporaryDirectory() }

    @Test("Random histories are those of memory, wherever layers are cut, written, compacted or opened again", arguments: 1...40)
    func agrees(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let commands = RandomCommands(keys: seed % 2 == 0 ? 8 : 40, valueBytes: 300)
        let store = try RevisionBench(path)
        for _ in 0..<600 {
            switch random.below(30) {
            case 0: store.bench.freeze()
            case 1: try store.bench.write()
            case 2: try store.bench.finishWriting()
            case 3: try store.bench.flush()
            case 4: if random.chance(20) { try store.bench.restart() }
            case 5:
                let readFrom = random.chance(30) ? Int64(random.below(Int(store.model.current))) : .max
                _ = try store.bench.store.compactSlice(upTo: readFrom, changesMax: 1 + random.below(30))
            case 6...10: try store.compareReads(&random, commands)
            case 11: try store.compareHistory(&random, commands)
            default:
                let command = commands.next(&random, current: store.model.current, compacted: store.model.compacted)
                try store.apply(command, wantsPrevious: random.chance(50))
            }
        }
        try store.compareEverything()
        try store.bench.restart()
        try store.compareEverything()

        while try store.bench.store.compactSlice(changesMax: 7) {}
        try store.compareEverything()
        let reader = try store.bench.store.reader()
        #expect(try TreeSummary(reader).hash == store.bench.store.state.hash)
        let connection = try Connection(path, as: .reader)
        #expect(try connection.integer("SELECT count(*) FROM revisions") == Int64(store.model.table.changesKept))
        try store.bench.close()
    }

    @Test("Many keys are counted exactly while they come and go, in stretches that are known and that are not", arguments: 1...3)
    func counts(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let store = try RevisionBench(path)
        func key(_ number: Int) -> [UInt8] { Array("d\(number % 5)/k\(number)".utf8) }
        func put(_ numbers: Range<Int>) throws {
            try store.apply(.operation(.txn(Txn(success: numbers.map { .put(PutRequest(key: key($0), value: [1])) }))))
        }
        for start in stride(from: 0, to: 12_000, by: 500) { try put(start..<(start + 500)) }
        for _ in 0..<250 {
            switch random.below(8) {
            case 0: store.bench.freeze()
            case 1: try store.bench.write()
            case 2: try store.bench.finishWriting()
            case 3: if random.chance(10) { try store.bench.restart() }
            case 4:
                let start = random.below(14_000)
                try put(start..<(start + random.below(1500)))
            case 5:
                let start = key(random.below(14_000))
                try store.apply(.operation(.delete(DeleteRequest(KeyRange(start, .before(start.dropLast(2) + [0x7f]))))))
            default:
                let (one, other) = (key(random.below(14_000)), key(random.below(14_000)))
                let whole = Array("d\(random.below(6))/".utf8)
                // Now and then as it was some revisions ago.
                let revision = random.chance(30) ? max(2, store.model.current - Int64(random.below(5))) : 0
                for range in [KeyRange(whole, .before(whole.dropLast() + [0x30])), KeyRange(one.lexicographicallyPrecedes(other) ? one : other, .before(one.lexicographicallyPrecedes(other) ? other : one)), KeyRange([], .open), KeyRange(one)] {
                    var request = RangeRequest(range)
                    (request.isCountOnly, request.revision) = (true, revision)
                    #expect(try store.read(request) == store.model.read(.range(request)), "\(range)")
                }
            }
        }
        try store.bench.close()
    }

    @Test("A key that was changed ten thousand times is found at any revision in few steps")
    func manyChanges() throws {
        let store = try RevisionBench(path)
        for number in 1...10_000 {
            try store.apply(.operation(.put(PutRequest(key: [1], value: Array("\(number)".utf8)))))
            if number % 700 == 0 { try store.bench.flush() }
        }
        try store.bench.restart()
        let connection = try Connection(path, as: .reader)
        let pointers = try connection.prepare("SELECT previous, jump FROM revisions WHERE change = ?")
        var stepsMax = 0
        for wanted in stride(from: Int64(1), through: 10_000, by: 37) {
            var (change, steps): (Int64, Int) = (10_000, 0)
            while change > wanted {
                try pointers.bind(1, change)
                _ = try pointers.step()
                change = pointers.integer(1) >= wanted ? pointers.integer(1) : pointers.integer(0)
                pointers.reset()
                steps += 1
            }
            #expect(change == wanted)
            stepsMax = max(stepsMax, steps)
        }
        #expect(stepsMax <= 40)
        var request = RangeRequest(KeyRange([1]))
        request.revision = 5001
        #expect(try store.applier.read(.range(request)) == store.model.read(.range(request)))
    }

    @Test("A plain shell reads keys, history and leases")
    func views() throws {
        let store = try RevisionBench(path)
        try store.apply(.grant(lease: 0x2a, seconds: 60))
        var request = PutRequest(key: Array("/registry/ä".utf8), value: Array("{}\n".utf8))
        request.lease = 0x2a
        try store.apply(.operation(.put(request)))
        try store.apply(.operation(.put(PutRequest(key: [0x61, 0], value: [0xff]))))
        try store.apply(.operation(.delete(DeleteRequest(KeyRange([0x61, 0])))))
        try store.bench.close()
        let connection = try Connection(path, as: .reader)
        func text(_ sql: String) throws -> String? { try connection.text(sql) }
        #expect(try text("SELECT key || value || modified || version || lease FROM v3_keys") == "/registry/ä{}\n" + "21" + "000000000000002a")
        #expect(
            try text("SELECT group_concat(revision || action || key || ifnull(value, '-') || time || client, ' ') FROM v3_history WHERE revision > 2")
                == "3putX'6100'X'FF'1970-01-01T00:00:03.000000000Zu@1.2.3.4:5 4deleteX'6100'-1970-01-01T00:00:04.000000000Zu@1.2.3.4:5")
        #expect(try text("SELECT lease || seconds || keys FROM v3_leases") == "000000000000002a601")
        #expect(try text("SELECT revision || compacted || removed FROM v3_compaction") == "400")
    }
}
