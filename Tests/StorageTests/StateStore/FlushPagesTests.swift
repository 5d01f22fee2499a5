import MVCC
import SQLite
import TestSupport
import Testing

@testable import StateStore
@testable import StorageFiles

@Suite("The pages that a flush writes")
struct FlushPagesTests {
    private let directory: TemporaryDirectory
    private let keys: MVCCFixture
    private var store: StateWriter { keys.fixture.store }

    init() throws {
        directory = try TemporaryDirectory()
        keys = try MVCCFixture(directory.file("tree.db"))
    }

    /// Puts keys of which about 16 fit in a page, and returns the bytes that their flush writes.
    private func flush(_ numbers: some Sequence<Int>) throws -> Int {
        for number in numbers {
            let key = Array("\(10_000 + number)".utf8) + [UInt8](repeating: 0, count: 200)
            try keys.apply(.operation(.put(PutRequest(key: key, value: [1]))))
        }
        let stateMachine = keys.stateMachine
        return try store.measureWrittenBytes { () throws(StorageError) in try stateMachine.flush(to: store) }
    }

    @Test("A flush of scattered keys is measured at a page for each, and one of adjacent keys at much less")
    func measurementCoversOneFlush() throws {
        _ = try flush(0..<2000)
        #expect(try flush(stride(from: 0, to: 2000, by: 25)) >= 80 * 4096)
        #expect((4096...30 * 4096).contains(try flush(0..<80)))
    }

    @Test("A transaction that exceeds the page cache spills, so its memory is bounded")
    func spillingIsOn() throws {
        #expect(try store.connection.integer("PRAGMA cache_spill") == 6144)
        try store.sizeCache(forDirtyBytes: 0, hasLargeDeletion: true)
        #expect((1...1000).contains(try #require(try store.connection.integer("PRAGMA cache_spill"))))
        try store.sizeCache(forDirtyBytes: 0)
        #expect(try store.connection.integer("PRAGMA cache_spill") == 6144)
    }

    @Test("The page cache grows beyond the dirty pages of a flush, up to a limit, and shrinks again")
    func cacheFollowsDirtyPages() throws {
        func cacheBytes(forDirtyBytes bytes: Int) throws -> Int64 {
            try store.sizeCache(forDirtyBytes: bytes)
            return try -1024 * #require(try store.connection.integer("PRAGMA cache_size"))
        }
        #expect(try cacheBytes(forDirtyBytes: 36 << 20) > 38 << 20)
        #expect(try cacheBytes(forDirtyBytes: 1 << 40) < 50 << 20)
        #expect(try cacheBytes(forDirtyBytes: 1 << 20) < 20 << 20)
    }
}
