import Codec
import History
import MVCC
import Raft
import StateStore
import TestSupport
import Testing
import V2Store

@testable import HistoryStore

/// Counts system calls, which do not depend on the machine's speed.
@Suite("Reads fetch only what they need")
struct ReadCostTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    private func puts(_ numbers: some Sequence<Int>, bytes: (Int) -> Int) -> MVCCCommand {
        let puts = numbers.map {
            PutRequest(key: Array("k\($0)".utf8), value: Array(repeating: UInt8($0 % 251), count: bytes($0)))
        }
        return .operation(.txn(Txn(success: puts.map { .put($0) })))
    }

    @Test func countAtAnOldRevisionReadsNoOldStates() throws {
        let store = try MVCCFixture(directory.file("tree.db"))
        try store.apply(puts(0..<500) { _ in 3000 })
        var request = RangeRequest(KeyRange([], .open))
        request.revision = store.model.current
        request.isCountOnly = true
        try store.apply(puts(0..<500) { _ in 3000 })
        try store.fixture.flush()
        var result: Result<OperationResult, MVCCError>?
        let calls = try readCalls { result = try store.read(request) }
        #expect(result == store.model.read(.range(request)))
        #expect(calls < 100)
    }

    @Test func searchOfEventsReadsOnlyTheValuesOfItsMatch() throws {
        let fixture = try StateFixture(directory.file("tree.db"))
        for index in 1...101 as ClosedRange<UInt64> {
            var command = Command(.set, index < 101 ? "/other" : "/watched")
            command.value = Array(repeating: UInt8(ascii: "v"), count: index < 101 ? 30_000 : 200)
            let payload = CommandCodec.encode(command, time: 1, client: [], request: index)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
        }
        try fixture.flush()
        let reader = try StateReader(path: directory.file("tree.db"), as: .reader)
        let calls = try readCalls {
            let event = try reader.firstEvent(of: "/watched", recursive: false, from: 1) { _ in true }
            #expect(event?.index == 101 && event?.node.value.count == 200)
        }
        #expect(calls < 50)
    }

    /// Records two rounds of transactions that put the same keys, and returns the history and its last index.
    private func record(keys: Int, bytes: (Int) -> Int) throws -> (RecordedHistory, last: UInt64) {
        let fixture = try StateFixture(directory.file("tree.db"))
        fixture.stateMachine.isRecording = true
        fixture.store.history = HistoryWriter(directory: directory.file("history"), identity: Logs.identity)
        var random = SeededGenerator(seed: 1)
        let numbers = (0..<keys).shuffled(using: &random) + (0..<keys).shuffled(using: &random)
        var index: UInt64 = 0
        for start in stride(from: 0, to: numbers.count, by: 100) {
            index += 1
            let payload = MVCCCodec.encode(
                puts(numbers[start..<start + 100], bytes: bytes), time: 1, client: [], request: index)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
        }
        try fixture.flush()
        return (try RecordedHistory(SegmentCatalog(directory: directory.file("history")).list().segments), index)
    }

    @Test func historyLocksAnOpenSegmentOnceForManyChanges() throws {
        let (history, last) = try record(keys: 1000) { _ in 100 }
        let keys = KeySelection(.v3, prefix: [])
        var count = 0
        let calls = try readCalls { count = try history.changes(of: keys, after: 0, upTo: last).count }
        #expect(count == 2000 && calls < 1000)
    }

    @Test func differencesAreCompleteWhenLaterValuesAreFarLargerThanTheFirst() throws {
        let size = { (number: Int) in "\(number)".hasPrefix("2") ? 5000 : 1 }
        let (history, last) = try record(keys: 300, bytes: size)
        let found = try history.allDifferences(
            of: KeySelection(.v3, prefix: []), after: last / 2, upTo: last, limit: PageLimit(bytes: 40_000))
        let expected = (0..<300).sorted { "\($0)" < "\($1)" }.map { Array(repeating: UInt8($0 % 251), count: size($0)) }
        #expect(found.map { $0.before?.value } == expected && found.map { $0.after?.value } == expected)
    }
}
