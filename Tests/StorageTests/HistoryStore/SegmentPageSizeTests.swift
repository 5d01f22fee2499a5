import Codec
import Foundation
import MVCC
import Raft
import TestSupport
import Testing

@testable import HistoryStore
@testable import StateStore

@Suite("The page size of segments")
struct SegmentPageSizeTests {
    private func pageBytes(_ header: [UInt8]) -> Int { Int(header[16]) << 8 | Int(header[17]) << 16 }

    @Test func secondLargeFlushInARowStartsANewSegment() throws {
        let temporary = try TemporaryDirectory()
        let fixture = try StateFixture(temporary.file("tree"))
        let directory = temporary.file("history")
        fixture.stateMachine.isRecording = true
        fixture.store.history = HistoryWriter(directory: directory, identity: Logs.identity)
        for (index, isLarge) in zip(UInt64(1)..., [false, true, false, true, true, true]) {
            let put = PutRequest(
                key: [1], value: [UInt8](repeating: 7, count: isLarge ? SegmentWriter.largeFlushBytes : 1))
            let payload = MVCCCodec.encode(.operation(.put(put)), time: 1, client: [], request: index)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
            try fixture.flush()
        }
        #expect(HistoryFile.all(in: directory).map(\.start).sorted() == [0, 4])
    }

    @Test func largeFlushGetsLargePagesWithChecksumsUntilTheLoadFalls() throws {
        let temporary = try TemporaryDirectory()
        let fixture = try StateFixture(temporary.file("tree"))
        let directory = temporary.file("history")
        fixture.stateMachine.isRecording = true
        fixture.store.history = HistoryWriter(directory: directory, identity: Logs.identity)
        for index in 1...10 as ClosedRange<UInt64> {
            let put = PutRequest(
                key: [1], value: [UInt8](repeating: 7, count: index == 1 ? SegmentWriter.largeFlushBytes : 1))
            let payload = MVCCCodec.encode(.operation(.put(put)), time: 1, client: [], request: index)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
            try fixture.flush()
        }
        let segments = SegmentCatalog(directory: directory).list().segments
        #expect(segments.map(\.header.end.index) == [2, 10])
        // The page size and the bytes reserved for the checksum (sqlite.org/fileformat2.html#the_database_header).
        let headers = try segments.map { [UInt8](try Data(contentsOf: URL(fileURLWithPath: $0.path)).prefix(100)) }
        #expect(headers.map { pageBytes($0) } == [65536, 4096] && headers.map { $0[20] } == [8, 8])
        for segment in segments { try segment.open().verify() }
    }

    @Test func flushOfLongKeysIsIndexedBeforeTheyAreTooManyToSort() throws {
        let temporary = try TemporaryDirectory()
        let fixture = try StateFixture(temporary.file("tree"))
        let directory = temporary.file("history")
        fixture.stateMachine.isRecording = true
        fixture.store.history = HistoryWriter(directory: directory, identity: Logs.identity)
        for index in 1...70 as ClosedRange<UInt64> {
            let put = PutRequest(key: [UInt8](repeating: UInt8(index), count: 1 << 20), value: [])
            let payload = MVCCCodec.encode(.operation(.put(put)), time: 1, client: [], request: index)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
        }
        try fixture.flush()
        let segments = SegmentCatalog(directory: directory).list().segments
        #expect(try segments.map { try $0.open().hasKeyIndex } == [true])
        for segment in segments { try segment.open().verify() }
    }

    @Test func largeDeletionStartsASegmentWithLargePages() throws {
        let temporary = try TemporaryDirectory()
        let fixture = try StateFixture(temporary.file("tree"))
        let directory = temporary.file("history")
        fixture.stateMachine.isRecording = true
        fixture.stateMachine.largeDeletionLimit = LargeDeletionLimit(RangeLimit(keys: 100))
        fixture.store.history = HistoryWriter(directory: directory, identity: Logs.identity)
        for index in 1...11 as ClosedRange<UInt64> {
            let puts = Txn(success: (0..<1000).map { .put(PutRequest(key: Array("\(index)/\($0)".utf8), value: [])) })
            let command = MVCCCommand.operation(index < 11 ? .txn(puts) : .delete(DeleteRequest(KeyRange([1], .open))))
            let payload = MVCCCodec.encode(command, time: 1, client: [], request: index)
            _ = try fixture.stateMachine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
            try fixture.flush()
        }
        let segments = SegmentCatalog(directory: directory).list().segments
        #expect(segments.map(\.header.end.index) == [10, 11])
        #expect(
            try segments.map { pageBytes([UInt8](try Data(contentsOf: URL(fileURLWithPath: $0.path)))) } == [
                4096, 65536,
            ])
        for segment in segments { try segment.open().verify() }
    }
}
