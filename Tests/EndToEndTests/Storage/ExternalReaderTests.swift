import Foundation
import Testing

/// A stock `sqlite3` shell that holds a read transaction open, like a forgotten session or one whose output is blocked.
final class OpenReader {
    private let child: Child
    private let input: Int32
    private let output: String

    var pid: pid_t { child.pid }

    init(_ database: String, _ query: String, in testDir: TestDirectory) throws {
        let fifo = testDir("reader-\(UUID().uuidString)")
        let output = testDir("reader-\(UUID().uuidString).out")
        guard mkfifo(fifo, 0o600) == 0 else { throw Failure("mkfifo") }
        self.output = output
        // Open for reading and writing, so that `open` does not block waiting for the other end.
        input = open(fifo, O_RDWR | O_CLOEXEC)
        child = try Child(
            "/bin/sh", ["-c", "exec sqlite3 -batch -init /dev/null \"$0\" < \"$1\"", database, fifo], output: output)
        try send("begin; \(query)")
        guard eventually(within: 20, { !outputLines.isEmpty }) else {
            throw Failure("the shell did not run the query: \(child.text)")
        }
    }

    deinit { close(input) }

    var outputLines: [String] { child.text.split(separator: "\n").map(String.init) }

    func send(_ text: String) throws {
        let bytes = Array((text + "\n").utf8)
        guard write(input, bytes, bytes.count) == bytes.count else { throw Failure("cannot write to the shell") }
    }

    /// Exits the shell cleanly, so that it closes the database as its last connection would.
    func quit() throws {
        try send(".quit")
        guard child.wait(seconds: 20) == .exit(0) else { throw Failure("the shell did not exit: \(child.text)") }
    }
}

@Suite("Long-running external readers", .blocking, .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
struct ExternalReaderTests {
    struct ReadTarget: Sendable, CustomTestStringConvertible {
        let name: String
        let query: String
        var testDescription: String { name }
    }

    static let targets = [
        ReadTarget(name: "log.db", query: "select count(*) from log;"),
        ReadTarget(name: "tree.db", query: "select count(*) from nodes;"),
    ]

    private static let limits = [
        "ETCLITE_READER_WARNING_BYTES": "\(8 << 20)", "ETCLITE_LOG_CHECKPOINT_BYTES": "\(4 << 20)",
        "ETCLITE_TREE_CHECKPOINT_BYTES": "\(4 << 20)",
    ]

    /// Uses large values, so that the WALs grow quickly.
    private func load(_ server: Server, _ ledger: Ledger, _ round: Int) -> Load {
        Load(
            on: server.port, ledger,
            .init(writers: 8, keysPerWriter: 30, maxValueBytes: 60_000, postEvery: 0, round: round))
    }

    private func inode(_ path: String) -> UInt64 {
        var status = stat()
        return stat(path, &status) == 0 ? UInt64(status.st_ino) : 0
    }

    private func pinnedBytes(_ server: Server, _ target: ReadTarget) throws -> Int? {
        let lines = try server.client().request("GET", "/metrics").text.split(separator: "\n")
        let line = lines.first { $0.hasPrefix("etclite_wal_pinned_bytes{file=\"\(target.name)\"}") }
        return line?.split(separator: " ").last.flatMap { Int($0) }
    }

    @Test(
        "A long-running reader is reported in the log and the metrics, and the file is never replaced",
        arguments: targets)
    func longReaderIsReportedAndFileIsNotReplaced(target: ReadTarget) throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        let server = try Server(directory, environment: Self.limits)
        let file = directory + "/member/" + target.name
        let before = inode(file)
        let reader = try OpenReader(file, target.query, in: testDir)
        let load = load(server, ledger, 1)
        load.throttle(pauseSeconds: 0.5)
        // A v3 value makes the WALs grow at a fraction of the cost of the load, whose responses repeat its values.
        let filler = Data(repeating: 1, count: 500_000)
        let isPinned = try eventually(within: 120) {
            try #require(try GRPCWriter(port: server.port).put("/filler", filler) != nil)
            return try (pinnedBytes(server, target) ?? 0) > 17_000_000
        }
        #expect(isPinned)
        try load.stop()
        #expect(
            eventually { server.log.contains("process \(reader.pid) (sqlite3) keeps a read transaction") },
            "\(server.log)")
        #expect(inode(file) == before && ledger.rejections.isEmpty)

        try reader.quit()
        #expect(
            try eventually(within: 60) {
                try pinnedBytes(server, target) == 0 && Files.size(file + "-wal") < 17_000_000
            })
        server.kill()
        let check = try Program.etcliteutl("check", directory)
        #expect(check.succeeded, "\(check.text)")
        try server.restart()
        try ledger.expectNoViolations(on: server)
    }

    @Test("When a pinned WAL fills the disk, writes are rejected until the reader ends", arguments: targets)
    func pinnedWALFillsDiskUntilReaderEnds(target: ReadTarget) throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 48)
        let server = try Server(disk.path + "/data", flags: ["--v2-max-events", "10"] + SmallDisk.withoutQuota)
        let reader = try OpenReader(server.directory + "/member/" + target.name, target.query, in: testDir)
        let ledger = Ledger()
        let load = Load(
            on: server.port, ledger,
            .init(writers: 4, keysPerWriter: 15, maxValueBytes: 100_000, postEvery: 0, toleratesRejections: true))
        #expect(eventually(within: 180) { !ledger.rejections.isEmpty })
        try load.stop()
        #expect(
            eventually { server.log.contains("process \(reader.pid) (sqlite3) keeps a read transaction") },
            "\(server.log)")
        try reader.quit()
        #expect(
            try eventually(within: 60) { try server.client().put("/after", "1").isSuccess },
            "\(server.log.suffix(1000))")
        try ledger.expectNoViolations(on: server)
    }
}
