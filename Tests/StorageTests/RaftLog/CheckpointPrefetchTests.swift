import Glibc
import Raft
import SQLite
import TestSupport
import Testing

@testable import RaftLog

@Suite("Prefetching for the log's checkpoints")
struct CheckpointPrefetchTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory(onDisk: true)
        path = directory.file("log.db")
        try LogStore.create(path, identity: Logs.identity, hardState: HardState(term: 5))
    }

    private func append(_ indexes: ClosedRange<UInt64>, to store: LogStore) throws {
        try store.write(nil, indexes.map { Logs.entry($0, value: [UInt8](repeating: 0x78, count: 20_000)) })
    }

    @Test func walIndexGivesThePageOfEachFrame() throws {
        let store = try LogStore(path)
        try append(1...500, to: store)
        let frames = try #require(store.connection.walEnd).position.frames
        try #require(frames > 2 * 4096, "three regions of the index")
        let wal = try Files.read(path + "-wal")
        let expected = (0..<frames).map {
            wal[(32 + $0 * Logs.frameBytes)...].prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
        }
        #expect(store.connection.pages(ofFrames: 0..<frames) == expected)
        #expect(store.connection.pages(ofFrames: 4100..<frames) == Array(expected[4100...]))
    }

    /// The bytes that this thread has requested from the disk.
    private var bytesRead: Int {
        var usage = rusage()
        let thread: Int32 = 1
        getrusage(__rusage_who_t(thread), &usage)
        return usage.ru_inblock * 512
    }

    @Test func reusedPagesAreRequestedBeforeTheCheckpoint() throws {
        var store = try LogStore(path)
        try append(1...200, to: store)
        while try !store.compactStep(upTo: 199) {}
        try store.close()
        let file = open(path, O_RDONLY)
        posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED)
        var before = bytesRead
        var byte = UInt8(0)
        try #require(pread(file, &byte, 1, off_t(Files.size(path) - 1)) == 1 && close(file) == 0)
        guard bytesRead > before else { try Test.cancel("needs a file system that counts disk reads") }

        store = try LogStore(path, checkpointBytes: 8 << 20)
        store.startPrefetching()
        try append(201...300, to: store)
        before = bytesRead
        try store.checkpointIfDue()
        #expect(store.connection.walEnd?.isCheckpointed == false)
        // Of 2 MB, some has come with the freelist's pages.
        #expect(bytesRead - before > 500_000)
        try store.close()
    }
}
