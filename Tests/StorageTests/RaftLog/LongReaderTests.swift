import Raft
import RaftLog
import SQLite
import StorageFiles
import TestSupport
import Testing

@Suite("The log with a long-running reader")
struct LongReaderTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("log.db")
    }

    /// A connection with an open read transaction.
    private func reader(_ path: String) throws -> Connection {
        let reader = try Connection(path, as: .reader)
        try reader.execute("BEGIN")
        _ = try reader.integer("SELECT count(*) FROM log")
        return reader
    }

    @Test("No commit or checkpoint waits for the reader, and checkpoint attempts back off")
    func readerBlocksNoCommitAndCheckpointsBackOff() throws {
        try LogStore.create(path, identity: Logs.identity)
        let store = try LogStore(path, checkpointBytes: 4 << 20)
        let reader = try reader(path)
        let hits = FailpointHits()
        var next: UInt64 = 1
        try Failpoint.$observer.withValue({ hits.record($0) }) {
            // 200 MiB of WAL. Waiting 100 ms at each of the later commits would take minutes.
            for _ in 0..<4000 {
                try store.write(nil, [Logs.entry(next, value: [UInt8](repeating: 0x76, count: 48_000))])
                try store.checkpointIfDue()
                next += 1
            }
        }
        #expect(store.blockedWALBytes > 190 << 20)
        #expect(hits.count(of: "log.checkpoint.begin") < 40)
        #expect(hits.count(of: "log.append.before-commit") == 4000)
        reader.close()
        for _ in 0..<400 where store.blockedWALBytes > 0 {
            try store.write(nil, [Logs.entry(next, value: [UInt8](repeating: 0x76, count: 48_000))])
            try store.checkpointIfDue()
            next += 1
        }
        #expect(store.blockedWALBytes == 0, "the checkpoint is no longer blocked")
        try store.write(nil, [Logs.entry(next)])
        #expect(Files.size(path + "-wal") <= 16 << 20, "the WAL is truncated")
    }
}

/// Counts the hits of each failpoint.
final class FailpointHits: @unchecked Sendable {
    // Used by one thread only.
    private var counts: [String: Int] = [:]
    func record(_ name: String) { counts[name, default: 0] += 1 }
    func count(of name: String) -> Int { counts[name] ?? 0 }
}
