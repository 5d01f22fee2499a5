import CSQLite
import Codec
import MVCC
import Raft
import TestSupport
import Testing

@testable import HistoryStore
@testable import SQLite
@testable import StateStore

@Suite("Closing a segment")
struct SegmentClosingTests {
    /// Tries to index a segment, as closing does, right before one statement of its reader.
    private final class Indexer {
        private let writer: Connection
        private var statementsLeft: Int

        init(beforeStatement number: Int, of reader: Connection) throws {
            writer = try Connection(reader.path, as: .segmentWriter)
            statementsLeft = number
            try writer.execute("PRAGMA busy_timeout=0; DROP INDEX IF EXISTS changes_key")
            sqlite3_trace_v2(
                reader.handle, UInt32(SQLITE_TRACE_STMT),
                { _, context, _, _ in
                    if let context { Unmanaged<Indexer>.fromOpaque(context).takeUnretainedValue().countStatement() }
                    return 0
                }, Unmanaged.passUnretained(self).toOpaque())
        }

        var hasTried: Bool { statementsLeft <= 0 }

        private func countStatement() {
            statementsLeft -= 1
            // The reader may hold a lock.
            if statementsLeft == 0 { try? writer.execute(SegmentWriter.keyIndexSQL) }
        }
    }

    @Test func segmentThatIsIndexedWhileItIsOpenedIsNotCorrupt() throws {
        let temporary = try TemporaryDirectory()
        let fixture = try StateFixture(temporary.file("tree"))
        let directory = temporary.file("history")
        fixture.stateMachine.isRecording = true
        fixture.store.history = HistoryWriter(directory: directory, identity: Logs.identity)
        let payload = MVCCCodec.encode(
            .operation(.put(PutRequest(key: [1], value: [2]))), time: 1, client: [], request: 1)
        _ = try fixture.stateMachine.apply(LogEntry(index: 1, term: 1, payload: payload))
        try fixture.flush()
        let file = try #require(HistoryFile.all(in: directory).first)

        var sawIndex: Set<Bool> = []
        for number in 1... {
            let reader = try Connection(directory + "/" + file.name, as: .reader)
            let indexer = try Indexer(beforeStatement: number, of: reader)
            defer { withExtendedLifetime(indexer) { reader.close() } }
            sawIndex.insert(try #require(try Segment(reader, file)).hasKeyIndex)
            if !indexer.hasTried { break }
        }
        #expect(sawIndex == [true, false])
    }
}
