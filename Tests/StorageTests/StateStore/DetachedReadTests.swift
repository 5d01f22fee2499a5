import Codec
import MVCC
import Raft
import SQLite
import TestSupport
import Testing

@testable import StateStore
@testable import StorageFiles

@Suite("Reads on other connections")
struct DetachedReadTests {
    private let directory: TemporaryDirectory
    private let store: MVCCFixture

    init() throws {
        directory = try TemporaryDirectory()
        store = try MVCCFixture(directory.file("tree.db"))
    }

    private func open(now: @escaping () -> MonotonicTime = { .zero }, isRetained: Bool = false) throws -> RevisionReader
    {
        try store.openReader(now: now, isRetained: isRetained)
    }

    private func put(_ key: UInt8, _ value: UInt8) throws {
        try store.apply(.operation(.put(PutRequest(key: [key], value: [UInt8](repeating: value, count: 200)))))
    }

    private func result(of read: SteppedRead, on file: RevisionReader) throws -> Result<OperationResult, MVCCError>? {
        try read.step(on: file)
        return read.result
    }

    @Test(
        "A read has the result of its revision, however writes, flushes and compactions overtake it, even between its rows",
        arguments: Soak.seeds(8, soak: 200))
    func delayedReadsAgreeWithModel(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let commands = RandomCommands(keys: seed % 2 == 0 ? 8 : 30, valueBytes: 300)
        func change() throws {
            switch random.below(16) {
            case 0: store.fixture.freeze()
            case 1: try store.fixture.write()
            case 2: try store.fixture.finishWriting()
            case 3: _ = try store.fixture.store.compactStep(maxChanges: 1 + random.below(30))
            default:
                store.stateMachine.largeDeletionLimit =
                    random.chance(50) ? LargeDeletionLimit(RangeLimit(keys: 1 + random.below(3))) : nil
                try store.apply(commands.next(&random, current: store.model.current, compacted: store.model.compacted))
            }
        }
        var now = MonotonicTime.zero
        let file = try open {
            if random.chance(10) { #expect(throws: Never.self) { try change() } }
            now += Int64(random.below(3_000_000))
            return now
        }
        var pending: [SteppedRead] = []
        var findings = [BucketCounts]()
        var finished = 0
        for _ in 0..<700 {
            let request = commands.range(&random, current: store.model.current, compacted: store.model.compacted)
            switch random.below(16) {
            case 0, 1:
                pending.append(SteppedRead(.range(request), store))
            case 2:
                let compare = Compare(commands.keyRange(&random), .less, .version(Int64(random.below(4))))
                let txn = Operation.txn(
                    Txn(compares: [compare], success: [.range(request)], failure: [.range(RangeRequest(compare.range))])
                )
                pending.append(SteppedRead(txn, store))
            case 7...12 where !pending.isEmpty:
                let read = pending.remove(at: random.below(pending.count))
                read.cursor.pageLimit = RangeLimit(keys: 1 + random.below(6))
                findings.append(try read.step(on: file))
                if read.result == nil { pending.append(read) } else { finished += 1 }
                try #require(read.result ?? read.expected == read.expected, "\(read.cursor.operation)")
            // A stale count in the index would change the results of later reads and deletions.
            case 6 where !findings.isEmpty: store.stateMachine.learn(findings.remove(at: random.below(findings.count)))
            default: try change()
            }
        }
        #expect(finished > 50)
        try file.endRead()
        try store.compareEverything()
    }

    @Test(arguments: [KeyRange([1]), KeyRange([0], .open)])
    func missingValueIsCorruptionAndNotAnEmptyValue(range: KeyRange) throws {
        try put(1, 1)
        try store.fixture.flush()
        let read = SteppedRead(.range(RangeRequest(range)), store)
        try store.fixture.close()
        let writer = try Connection(store.path, as: .stateWriter)
        defer { writer.close() }
        try writer.execute("DELETE FROM revisions")
        let error = #expect(throws: StorageError.self) { try read.step(on: open()) }
        guard case .corrupted = error else { throw StorageError.failed("\(String(describing: error))") }
    }

    @Test(arguments: [(2, 3), (3, 3), (2, 4)] as [(Int64, Int64)])
    func missingOldChangeIsCorruptionAndNotAnAbsentKeyOrEvent(revision: Int64, missing: Int64) throws {
        for _ in 1...3 { try put(1, 1) }
        try store.fixture.flush()
        var request = RangeRequest(KeyRange([1]))
        request.revision = revision
        let read = SteppedRead(.range(request), store)
        try store.fixture.close()
        let writer = try Connection(store.path, as: .stateWriter)
        defer { writer.close() }
        try writer.execute("DELETE FROM revisions WHERE revision = \(missing)")
        #expect(throws: StorageError.self) { try read.step(on: open()) }
        let history = BufferedMVCCTable.RevisionRequest(
            first: revision, last: 4, ranges: [KeyRange([1])], wantsPrevious: false, compacted: 0, maxChanges: 9,
            maxBytes: .max)
        #expect(throws: StorageError.self) { try open().changes(history) }
    }

    @Test(arguments: [false, true])
    func missingPreviousStateIsCorruptionAndNotAnEventWithoutIt(isFlushed: Bool) throws {
        // A short value is also in table `newest`, so the second put succeeds.
        let put = MVCCCommand.operation(.put(PutRequest(key: [1], value: [1])))
        for _ in 1...(isFlushed ? 2 : 1) { try store.apply(put) }
        try store.fixture.flush()
        try store.fixture.close()
        let writer = try Connection(store.path, as: .stateWriter)
        try writer.execute("DELETE FROM revisions WHERE revision = 2")
        writer.close()
        let machine = try StateMachine(reader: StateReader(path: store.path, as: .pooledReader), maxV2Events: 10)
        if !isFlushed {
            _ = try machine.apply(
                LogEntry(index: 2, term: 1, payload: MVCCCodec.encode(put, time: 2, client: [], request: 2)))
        }
        func events(wantsPrevious: Bool) throws -> Int {
            try machine.changes(
                from: 3, upTo: 3, maxChanges: 9, maxBytes: .max, wantsPrevious: wantsPrevious, in: [KeyRange([1])]
            ).events.count
        }
        #expect(try events(wantsPrevious: false) == 1)
        #expect(throws: StorageError.self) { try events(wantsPrevious: true) }
    }

    @Test func flushedKeysOfALeaseAreCurrentAndNilOnceItIsRevoked() throws {
        let file = try open()
        var request = PutRequest(key: [1], value: [])
        request.lease = 7
        let steps: [(MVCCCommand, [[UInt8]]?)] = [
            (.grant(lease: 7, seconds: 5), []), (.operation(.put(request)), [[1]]),
            (.revoke(leases: [7], isExpiry: false), nil),
        ]
        for (command, expected) in steps {
            try store.apply(command)
            try store.fixture.flush()
            var remaining = RangeLimit.none
            let keys = try file.flushedKeys(ofLease: 7, remaining: &remaining)
            #expect(keys == expected)
        }
    }

    @Test(arguments: [RangeLimit(keys: 2), RangeLimit(bytes: 2)])
    func flushedKeysOfALeaseEndAtTheLimit(limit: RangeLimit) throws {
        let file = try open()
        try store.apply(.grant(lease: 7, seconds: 5))
        for key: UInt8 in 1...3 {
            var request = PutRequest(key: [key], value: [])
            request.lease = 7
            try store.apply(.operation(.put(request)))
        }
        try store.fixture.flush()
        var remaining = limit
        let keys = try file.flushedKeys(ofLease: 7, remaining: &remaining)
        #expect(keys == [[1], [2]] && remaining.isExhausted)
    }

    @Test func compactionRestartsReadUnlessItsRowsAreRetained() throws {
        try put(1, 1)
        try store.fixture.flush()
        let operation = Operation.range(RangeRequest(KeyRange([1])))
        let read = SteppedRead(operation, store)
        let overtaken = SteppedRead(operation, store)
        try put(1, 2)
        try store.apply(.compact(revision: store.model.current))
        try store.fixture.flush()
        #expect(try result(of: read, on: open(isRetained: true)) == read.expected)
        while try store.fixture.store.compactStep() {}
        #expect(try result(of: overtaken, on: open()) == nil)
        #expect(try result(of: overtaken, on: open()) == store.model.read(operation))
    }

    @Test func transactionFromBeforeFlushIsNotShared() throws {
        let file = try open()
        let operation = Operation.range(RangeRequest(KeyRange([1])))
        for value in 1...2 as ClosedRange<UInt8> {
            try put(1, value)
            try store.fixture.flush()
            #expect(try result(of: SteppedRead(operation, store), on: file) == store.model.read(operation))
        }
    }

    @Test func readSeesNoChangeAfterItsRevisionWhetherOrNotThatIsPublished() throws {
        try put(1, 1)
        let operation = Operation.range(RangeRequest(KeyRange([1], .open)))
        let early = SteppedRead(operation, store)
        let late = SteppedRead(operation, store)
        try put(1, 2)
        try put(2, 2)
        // A range on the apply thread shares the new changes too.
        _ = try store.stateMachine.read(operation)
        #expect(try result(of: early, on: open()) == early.expected)
        store.stateMachine.publish()
        #expect(try result(of: late, on: open()) == early.expected)
    }

    @Test func readFromBeyondTheStateStartsAgain() throws {
        let cursor = ReadCursor(.range(RangeRequest(KeyRange([1]))))
        cursor.begin(at: ReadableRevisions(current: 9, compacted: 0))
        _ = try open().step(cursor)
        #expect(!cursor.hasBegun)
    }

    @Test func countIndexServesAReadThatWritesHaveOvertaken() throws {
        let puts = (0..<3000).map { Operation.put(PutRequest(key: [1, UInt8($0 / 100), UInt8($0 % 100)], value: [])) }
        try store.apply(.operation(.txn(Txn(success: puts))))
        try store.fixture.flush()
        var request = RangeRequest(KeyRange([], .open))
        request.isCountOnly = true
        store.stateMachine.learn(try SteppedRead(.range(request), store).step(on: open()))
        let read = SteppedRead(.range(request), store)
        for key in 2...4 as ClosedRange<UInt8> { try put(key, 1) }
        try store.apply(.operation(.delete(DeleteRequest(KeyRange([1, 5, 5])))))
        store.stateMachine.publish()
        #expect(try read.step(on: open()).isEmpty, "no key was counted in the file")
        #expect(read.result == read.expected)
    }

    @Test func pageLeavesTheCountForTheNextOne() throws {
        for key in 1...100 as ClosedRange<UInt8> { try put(key, key) }
        var request = RangeRequest(KeyRange([1], .open))
        request.limit = 10
        _ = try store.read(request)
        request.revision = store.model.current
        request.range.start = [10, 0]
        try put(200, 1)
        let read = SteppedRead(.range(request), store)
        #expect(store.stateMachine.mvccTable.snapshot().pageCounts.count(of: request.range, at: request.revision) == 90)
        #expect(try result(of: read, on: open()) == store.model.read(.range(request)))
    }

    @Test func countFillsTheIndexEvenIfAFlushHasOvertakenIt() throws {
        let puts = (0..<3000).map { Operation.put(PutRequest(key: [1, UInt8($0 / 100), UInt8($0 % 100)], value: [])) }
        try store.apply(.operation(.txn(Txn(success: puts))))
        var request = RangeRequest(KeyRange([], .open))
        request.isCountOnly = true
        let read = SteppedRead(.range(request), store)
        try put(2, 1)
        try store.fixture.flush()
        let findings = try read.step(on: open())
        try put(3, 1)
        store.stateMachine.learn(findings)
        let known = try #require(store.stateMachine.mvccTable.snapshot().countIndex.count(request.range))
        #expect(read.result == read.expected && known.count == 3002 && known.rest.isEmpty)
    }

    @Test func prefetchAcceptsAnyEntry() throws {
        for value in 1...5 as ClosedRange<UInt8> { try put(1, value) }
        try store.fixture.flush()
        let file = try open()
        let txn = Txn(success: [.put(PutRequest(key: [1], value: [1])), .delete(DeleteRequest(KeyRange([], .open)))])
        var payload = MVCCCodec.encode(.operation(.txn(txn)), time: 0, client: [], request: 0)
        for options in [payload.options, [0xff, 0xff], []] {
            payload.options = options
            for kind in 0...8 as ClosedRange<UInt8> {
                payload.kind = kind
                #expect(throws: Never.self) { try file.prefetch(for: payload) }
            }
        }
    }
}
