import Foundation
import MVCC
import StateStore
import StorageFiles
import TestSupport
import Testing

@Suite("Reads that do not wait for the disk")
struct ReadWithoutWaitingTests {
    private let directory: TemporaryDirectory
    private let store: MVCCFixture

    init() throws {
        directory = try TemporaryDirectory()
        store = try MVCCFixture(directory.file("tree.db"))
    }

    private func key(_ number: Int) -> [UInt8] { Array("/a-key-that-fills-the-pages-quickly/\(number)".utf8) }

    private func put(_ numbers: Range<Int>, bytes: Int, _ byte: UInt8 = 7) throws {
        let puts = numbers.map { Operation.put(PutRequest(key: key($0), value: Array(repeating: byte, count: bytes))) }
        try store.apply(.operation(.txn(Txn(success: puts))))
    }

    private func get(_ number: Int, at revision: Int64 = 0) -> MVCC.Operation {
        var request = RangeRequest(KeyRange(key(number)))
        request.revision = revision
        return .range(request)
    }

    /// Reads as a loop does, and then as the pool does if need be. Returns whether the loop has answered.
    private func check(_ operation: MVCC.Operation, on file: RevisionReader, maxPages: Int32 = 64) throws -> Bool {
        let read = SteppedRead(operation, store)
        guard let step = file.stepWithoutWaiting(read.cursor, maxPages: maxPages) else {
            while read.result == nil { try read.step(on: file) }
            #expect(read.result == read.expected, "after \(maxPages) pages")
            return false
        }
        var assembler = ResultAssembler()
        #expect(try assembler.add(step.page.get()) == read.expected.get())
        return true
    }

    @Test func missAtEachPageBesideFlushesGivesTheRightResult() throws {
        try put(0..<300, bytes: 300)
        try put(300..<301, bytes: 20_000)
        let old = store.model.current
        try put(0..<150, bytes: 300, 8)
        try store.apply(.operation(.delete(DeleteRequest(KeyRange(key(200))))))
        try store.fixture.flush()
        let txn = Txn(
            compares: [Compare(KeyRange(key(9)), .equal, .version(2))], success: [get(160), get(300), get(7)])
        for operation in [get(299), get(300), get(999), get(100, at: old), get(200, at: old), .txn(txn)] {
            var misses = 0
            for maxPages: Int32 in 0..<24 {
                let file = try store.openReader()
                defer { file.close() }
                try file.beginRead()
                try put(400..<401, bytes: 10, UInt8(maxPages))
                if maxPages % 2 == 1 { try store.fixture.flush() }
                if try !check(operation, on: file, maxPages: maxPages), maxPages % 2 == 0 { misses += 1 }
            }
            #expect(misses > 0)
        }
    }

    @Test func parkedReaderSeesEachLaterWriteOrDeclines() throws {
        try put(0..<10, bytes: 300)
        try store.fixture.flush()
        let file = try store.openReader()
        defer { file.close() }
        #expect(try !check(get(1), on: file), "it may not begin a transaction")
        #expect(try check(get(1), on: file, maxPages: 0), "SQLite has cached the pages")
        try put(1..<2, bytes: 5)
        #expect(try check(get(1), on: file, maxPages: 0), "it sorts a few changes")
        try put(10..<400, bytes: 5)
        #expect(try !check(get(1), on: file), "it leaves a long sort to the pool")
        try put(1..<2, bytes: 6)
        try store.fixture.flush()
        #expect(try !check(get(1), on: file), "the change has left the write buffers")
    }

    @Test func readerIsNotLentAgainAfterAMiss() throws {
        try put(0..<300, bytes: 300)
        try store.fixture.flush()
        let file = try store.openReader()
        defer { file.close() }
        #expect(try !check(get(1), on: file))
        #expect(file.stepWithoutWaiting(SteppedRead(get(299), store).cursor, maxPages: 0) == nil)
        #expect(!file.isReading && file.stepWithoutWaiting(SteppedRead(get(1), store).cursor, maxPages: 64) == nil)
    }

    @Test func corruptPageIsLeftToThePoolWhichReportsIt() throws {
        try put(0..<1, bytes: 20_000, 0x5a)
        try store.fixture.restart()
        try store.fixture.flush()
        try store.fixture.close()
        var bytes = try Data(contentsOf: URL(fileURLWithPath: store.path))
        let value = try #require(bytes.range(of: Data(repeating: 0x5a, count: 4000)))
        bytes[value.lowerBound + 100] ^= 1
        try bytes.write(to: URL(fileURLWithPath: store.path))
        let file = try store.openReader()
        defer { file.close() }
        try file.beginRead()
        let read = SteppedRead(get(0), store)
        #expect(file.stepWithoutWaiting(read.cursor, maxPages: 64) == nil)
        let error = #expect(throws: StorageError.self) { try read.step(on: file) }
        #expect(error?.description.contains("checksum") == true)
    }
}
