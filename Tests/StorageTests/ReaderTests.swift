import Raft
import SQLite
import Storage
import TestSupport
import Testing

@Suite("Files with a reader that holds on")
struct ReaderTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("log.db")
    }

    /// A connection with a transaction open since now.
    private func reader(_ path: String) throws -> Connection {
        let reader = try Connection(path, as: .reader)
        try reader.execute("BEGIN")
        _ = try reader.integer("SELECT count(*) FROM log")
        return reader
    }

    @Test("No commit and no checkpoint waits for it, and checkpoints are tried ever more seldom")
    func nobodyWaits() throws {
        try LogStore.create(path, identity: Logs.identity)
        let store = try LogStore(path, checkpointBytes: 4 << 20)
        let reader = try reader(path)
        let passages = Passages()
        var next: UInt64 = 1
        try Failpoint.$observer.withValue({ passages.note($0) }) {
            // 200 MiB of WAL. A wait of 100 ms for each of the later ones came to minutes.
            for _ in 0..<4000 {
                try store.write(nil, [Logs.entry(next, value: [UInt8](repeating: 0x76, count: 48_000))])
                try store.checkpointIfDue()
                next += 1
            }
        }
        #expect(store.bytesHeldUp > 190 << 20)
        #expect(passages.count(of: "log.checkpoint.begin") < 40)
        #expect(passages.count(of: "log.append.before-commit") == 4000)
        reader.close()
        for _ in 0..<400 where store.bytesHeldUp > 0 {
            try store.write(nil, [Logs.entry(next, value: [UInt8](repeating: 0x76, count: 48_000))])
            try store.checkpointIfDue()
            next += 1
        }
        #expect(store.bytesHeldUp == 0, "nobody is in the way any more")
        try store.write(nil, [Logs.entry(next)])
        #expect(Files.size(path + "-wal") <= 16 << 20, "and the WAL is cut")
    }
}

/// How often each failpoint was passed.
final class Passages: @unchecked Sendable {
    // One thread.
    private var counts: [String: Int] = [:]
    func note(_ name: String) { counts[name, default: 0] += 1 }
    func count(of name: String) -> Int { counts[name] ?? 0 }
}
