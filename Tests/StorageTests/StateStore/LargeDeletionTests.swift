import Codec
import MVCC
import Raft
import SQLite
import Synchronization
import TestDoubles
import TestSupport
import Testing

@testable import StateStore
@testable import StorageFiles

/// Two stores that receive the same commands and flushes: one treats nearly every deletion as large, the other none.
private final class Twins {
    let large: StateFixture
    let ordinary: StateFixture
    private(set) var model = MVCCStore(table: MemoryMVCCTable())
    private(set) var largeDeletions = 0
    var clock: @Sendable () -> MonotonicTime = { .zero }
    private let directory: TemporaryDirectory
    private var next: UInt64 = 1

    init() throws {
        directory = try TemporaryDirectory()
        large = try StateFixture(directory.file("large.db"))
        ordinary = try StateFixture(directory.file("ordinary.db"))
        record()
    }

    func record() {
        for fixture in [large, ordinary] {
            fixture.stateMachine.isRecording = true
            fixture.store.history = HistoryWriter(directory: fixture.path + ".history", identity: Logs.identity)
        }
    }

    func both(_ body: (StateFixture) throws -> Void) rethrows {
        for fixture in [large, ordinary] { try body(fixture) }
    }

    func apply(_ command: MVCCCommand, largeFrom keys: Int = 1, wantsPrevious: Bool = false) throws {
        let payload = MVCCCodec.encode(command, time: Int64(next), client: Array("u@\(next)".utf8), request: next)
        let expected = model.apply(command)
        large.stateMachine.largeDeletionLimit = LargeDeletionLimit(RangeLimit(keys: keys), now: clock)
        try both { fixture in
            fixture.stateMachine.wantsPrevious = wantsPrevious
            let outcome = try fixture.stateMachine.apply(LogEntry(index: Index(next), term: 1, payload: payload))
            guard case .mvcc(let result, let events, let revision) = outcome else {
                throw StorageError.failed("\(outcome)")
            }
            try #require(result == expected.outcome && revision == model.current, "\(command)")
            let deletions = fixture.stateMachine.largeDeletions
            #expect(deletions.reduce(events.count) { $0 + Int($1.count) } == expected.events.count)
            for event in expected.events where !events.contains(where: { $0.state == event.state }) {
                #expect(
                    deletions.contains { $0.revision == event.state.modified && $0.range.contains(event.state.key) })
            }
        }
        largeDeletions += large.stateMachine.largeDeletions.count
        next += 1
    }

    func compare(_ request: RangeRequest) throws {
        try #require(try large.stateMachine.read(.range(request)) == model.read(.range(request)), "\(request)")
    }

    /// - Returns: The number of keys that were examined.
    @discardableResult
    func compareKeys(ofLease lease: Int64, outside ranges: [KeyRange]) throws -> Int {
        var visited = [KeyBytes]()
        var examined = 0
        func range(around key: [UInt8]) -> KeyRange? { ranges.first { $0.contains(key) } }
        try large.stateMachine.mvccTable.visitKeys(ofLease: lease) { key in
            examined += 1
            return range(around: key)
        } _: { key in
            visited.append(KeyBytes(key))
            return true
        }
        #expect(visited.sorted().map(\.bytes) == model.table.keys(ofLease: lease).filter { range(around: $0) == nil })
        return examined
    }

    /// Reads the history as a watcher does, and calls `meanwhile` between the queries.
    func compareHistory(_ random: inout SeededGenerator, _ ranges: [KeyRange], meanwhile: (Int) throws -> Void) throws {
        let first = max(2, model.compacted, model.current - Int64(random.below(20)))
        let wantsPrevious = random.chance(50)
        var events: [MVCCEvent] = []
        var from: Int64 = first
        var cursor: RevisionCursor? = nil
        for _ in 0..<10_000 where from <= model.current {
            let found = try large.stateMachine.catchUp(
                from: from, cursor: cursor, in: ranges, wantsPrevious: wantsPrevious, maxChanges: 1 + random.below(10),
                maxBytes: 1000, pieceLimit: RangeLimit(keys: 1 + random.below(4)))
            let revisions = cursor.map { $0.revision..<$0.revision + 1 } ?? from..<found.next
            #expect(
                found.events.allSatisfy { revisions.contains($0.state.modified) }
                    && (cursor == nil || found.events.count <= 4))
            events = events + found.events
            from = found.next
            cursor = found.rest
            try meanwhile(random.below(60))
        }
        let all = model.table.changes(
            from: first, upTo: model.current, in: KeyRange([], .open), wantsPrevious: wantsPrevious)
        try #require(events == all.filter { event in ranges.contains { $0.contains(event.state.key) } }, "\(ranges)")
    }

    /// - Parameter withPointers: They differ in any store if a compacted deletion is swept while its key is cached.
    func compareFiles(withPointers: Bool) throws {
        try both { try $0.close() }
        let files = try [large, ordinary].map { fixture in
            #expect(try FastPass(StateReader(path: fixture.path, as: .reader)) != nil, "the check needs the join")
            let pointers = withPointers ? ["previous"] : []
            let columns =
                ["change", "revision", "key", "created", "version", "lease", "time", "client", "value"] + pointers
            var lines = try dump(fixture.path) + dump(fixture.path, tables: ["newest", "deleted", "leases"])
            let rows = try Connection(fixture.path, as: .reader)
            let row = columns.map { "quote(\($0))" }.joined(separator: " || ',' || ")
            lines.append(try rows.text("SELECT group_concat(\(row), ';') FROM revisions") ?? "")
            // A large deletion restarts the jump pointers of its keys, so they are checked instead of compared.
            let wrongJumps = """
                SELECT count(*) FROM revisions AS one LEFT JOIN revisions AS target ON target.change = one.jump
                WHERE one.jump <> 0 AND (target.key IS NOT one.key OR one.jump > one.previous OR target.depth >= one.depth)
                """
            if withPointers { #expect(try rows.integer(wrongJumps) == 0) }
            let history = fixture.path + ".history"
            let segments = FileOperations.names(in: history).filter { !$0.hasSuffix("-journal") }.sorted()
            #expect(!segments.isEmpty && fixture.store.history?.progress.interruptions == 0)
            for name in segments { lines += try dump(history + "/" + name, tables: ["states", "log", "changes"]) }
            return lines
        }
        #expect(files[0].count == files[1].count)
        for (one, other) in zip(files[0], files[1]) { try #require(one == other) }
    }
}

@Suite("Large v3 deletions")
struct LargeDeletionTests {
    private func put(_ key: [UInt8], lease: Int64 = 0, bytes: Int = 1) -> Operation {
        var request = PutRequest(key: key, value: [UInt8](repeating: 7, count: bytes))
        request.lease = lease
        return .put(request)
    }

    @Test(
        "Responses, reads, events, rows and recorded history are those of ordinary deletions",
        arguments: Soak.seeds(4, soak: 200)
    )
    func largeDeletionsAgreeWithOrdinaryOnes(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let commands = RandomCommands(keys: seed % 4 < 2 ? 8 : 30, valueBytes: 300)
        let twins = try Twins()
        let sweeps = seed % 2 == 1
        func flush(_ step: Int) throws {
            switch step {
            case 0, 1: twins.both { $0.freeze() }
            case 2: try twins.both { try $0.write() }
            case 3: try twins.both { try $0.finishWriting() }
            case 4 where sweeps: try twins.both { _ = try $0.store.compactStep() }
            default: break
            }
        }
        for _ in 0..<700 {
            let current = twins.model.current
            let compacted = twins.model.compacted
            let lease = Int64(1 + random.below(4))
            var command: MVCCCommand?
            switch random.below(40) {
            case let step where step < 5: try flush(step)
            case 5 where random.chance(20):
                try twins.both { try $0.restart() }
                twins.record()
            case 6...8:
                let ranges = (0...random.below(3)).map { _ in commands.keyRange(&random) }
                try twins.compareHistory(&random, ranges, meanwhile: flush)
            case 9...12:
                for back in 0...Int64(random.below(8)) {
                    var request = commands.range(&random, current: current, compacted: compacted)
                    request.revision = max(0, current - back)
                    try twins.compare(request)
                    request = RangeRequest(commands.keyRange(&random))
                    request.isCountOnly = true
                    try twins.compare(request)
                }
                #expect(try twins.large.stateMachine.keys(ofLease: lease) == twins.model.table.keys(ofLease: lease))
                try twins.compareKeys(ofLease: lease, outside: (0..<3).map { _ in commands.keyRange(&random) })
            case 13...15: command = .operation(.delete(DeleteRequest(commands.keyRange(&random))))
            case 16, 17: command = .revoke(leases: [lease, 1], isExpiry: random.chance(50))
            case 18...21: command = .grant(lease: lease, seconds: 5)
            case 22...28:
                let leases = [0] + twins.model.table.leases.map(\.id)
                let puts = (0..<4).map { _ in
                    put(commands.key(&random), lease: random.pick(leases), bytes: random.below(300))
                }
                for put in puts { try twins.apply(.operation(put)) }
            default: command = commands.next(&random, current: current, compacted: compacted)
            }
            if let command {
                try twins.apply(command, largeFrom: 1 + random.below(3), wantsPrevious: random.chance(30))
            }
            let machine = twins.large.stateMachine
            if !machine.isHashStale {
                try #require(machine.digests().last == twins.ordinary.stateMachine.digests().last)
            }
        }
        for revision in max(1, twins.model.compacted, twins.model.current - 100)...twins.model.current {
            var request = RangeRequest(KeyRange([], .open))
            request.revision = revision
            try twins.compare(request)
        }
        #expect(twins.largeDeletions > 10)
        try twins.compareFiles(withPointers: !sweeps)
    }

    @Test(arguments: [false, true])
    func oneKeyOfEachSkippedRangeIsExamined(isFlushed: Bool) throws {
        let twins = try Twins()
        try twins.apply(.grant(lease: 1, seconds: 5))
        try twins.apply(.operation(.txn(Txn(success: (0..<100).map { put([$0], lease: 1) }))))
        if isFlushed { try twins.both { try $0.flush() } }
        #expect(try twins.compareKeys(ofLease: 1, outside: [KeyRange([0], .before([50])), KeyRange([51], .open)]) == 3)
    }

    @Test("A small deletion counts as large only if its own batch has crowded the buffer", arguments: [false, true])
    func crowdingIsMeasuredWithinABatch(isNewBatch: Bool) throws {
        let twins = try Twins()
        try twins.apply(.operation(.txn(Txn(success: (0..<100).map { put([$0]) }))))
        if isNewBatch { twins.large.stateMachine.beginBatch() }
        try twins.apply(.operation(.delete(DeleteRequest(KeyRange([1], .before([4]))))), largeFrom: 10)
        #expect(twins.largeDeletions == (isNewBatch ? 0 : 1))
    }

    @Test(arguments: [(keys: UInt8(100), isSlow: true, large: 1), (100, false, 0), (10, true, 0)], [false, true])
    func mediumDeletionIsLargeOnlyIfReadingItIsSlow(row: (keys: UInt8, isSlow: Bool, large: Int), isLease: Bool) throws
    {
        let twins = try Twins()
        let time = Atomic<Int64>(0)
        let step = row.isSlow ? LargeDeletionLimit.maxReadNanoseconds / 100 : 1
        twins.clock = { MonotonicTime(time.add(step, ordering: .relaxed).newValue) }
        try twins.apply(.grant(lease: 1, seconds: 5))
        try twins.apply(.operation(.txn(Txn(success: (0..<row.keys).map { put([$0], lease: 1) }))))
        let all = MVCCCommand.operation(.delete(DeleteRequest(KeyRange([0], .open))))
        try twins.apply(isLease ? .revoke(leases: [1], isExpiry: false) : all, largeFrom: 1000, wantsPrevious: !isLease)
        #expect(twins.largeDeletions == row.large)
    }

    @Test("Thousands of deleted keys take no room in the write buffer, and counts stay exact until they are flushed")
    func manyKeysAreNotBufferedAndCountsStayExact() throws {
        let twins = try Twins()
        func key(_ number: Int) -> [UInt8] { Array("k\(10_000 + number)".utf8) }
        func compareCounts() throws {
            for range in [
                KeyRange([], .open), KeyRange(key(500), .before(key(7000))), KeyRange(key(2000), .before(key(2100))),
            ] {
                var request = RangeRequest(range)
                request.limit = 3
                try twins.compare(request)
            }
        }
        try twins.apply(.grant(lease: 1, seconds: 5))
        for start in stride(from: 0, to: 8000, by: 100) {
            try twins.apply(
                .operation(.txn(Txn(success: (start..<start + 100).map { put(key($0), lease: Int64($0 % 2)) }))))
        }
        try twins.both { try $0.flush() }
        try compareCounts()
        try twins.apply(.operation(.delete(DeleteRequest(KeyRange(key(1000), .before(key(5500)))))), largeFrom: 1000)
        try compareCounts()
        try twins.apply(.operation(put(key(2050))))
        try twins.apply(.revoke(leases: [1], isExpiry: true), largeFrom: 1000)
        #expect(twins.largeDeletions == 2 && twins.large.stateMachine.bufferedChanges == 1)
        try compareCounts()
        twins.both { $0.freeze() }
        // The flush spills pages before it commits.
        try twins.large.store.connection.execute("PRAGMA cache_size=10; PRAGMA cache_spill=10")
        try twins.both { try $0.write() }
        try compareCounts()
        twins.both { $0.completeFlush() }
        try compareCounts()
        try twins.compareFiles(withPointers: true)
    }
}
