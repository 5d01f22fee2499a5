import Foundation
import Testing

/// A plain sqlite3 that holds a transaction open, as a forgotten one does, or one whose output nobody reads.
private final class OpenReader {
    private let child: Child
    private let input: Int32
    private let output: String

    var pid: pid_t { child.pid }

    init(_ database: String, _ query: String, in place: Workplace) throws {
        let (fifo, output) = (place("reader-\(UUID().uuidString)"), place("reader-\(UUID().uuidString).out"))
        guard mkfifo(fifo, 0o600) == 0 else { throw Failure("mkfifo") }
        self.output = output
        // Both ways, so that it opens without anybody at the other end.
        input = open(fifo, O_RDWR | O_CLOEXEC)
        child = try Child("/bin/sh", ["-c", "exec sqlite3 -batch -init /dev/null \"$0\" < \"$1\"", database, fifo], output: output)
        try say("begin; \(query)")
        guard eventually(within: 20, { !answers.isEmpty }) else { throw Failure("it does not read: \(child.text)") }
    }

    deinit { close(input) }

    var answers: [String] { child.text.split(separator: "\n").map(String.init) }

    func say(_ text: String) throws {
        let bytes = Array((text + "\n").utf8)
        guard write(input, bytes, bytes.count) == bytes.count else { throw Failure("nobody reads") }
    }

    /// In order, so that it closes its file as its last user would.
    func quit() throws {
        try say(".quit")
        guard child.wait(seconds: 20) == .exit(0) else { throw Failure("it does not end: \(child.text)") }
    }
}

@Suite("Readers that hold on", .blocking, .enabled(if: Program.isInstalled("sqlite3")))
struct ReaderTests {
    struct Book: Sendable, CustomTestStringConvertible {
        let name: String
        let query: String
        var testDescription: String { name }
    }

    static let books = [Book(name: "log.db", query: "select count(*) from log;"), Book(name: "tree.db", query: "select count(*) from nodes;")]

    private static let bounds = [
        "ETCLITE_READER_WARNING_BYTES": "\(8 << 20)", "ETCLITE_LOG_CHECKPOINT_BYTES": "\(4 << 20)",
        "ETCLITE_TREE_CHECKPOINT_BYTES": "\(4 << 20)",
    ]

    /// Large values, so that the WALs grow quickly.
    private func load(_ server: Server, _ ledger: Ledger, _ round: Int) -> Load {
        Load(on: server.port, ledger, .init(writers: 8, keysOfWriter: 30, valueBytesMax: 60_000, postEvery: 0, round: round))
    }

    private func inode(_ path: String) -> UInt64 {
        var status = stat()
        return stat(path, &status) == 0 ? UInt64(status.st_ino) : 0
    }

    private func pinnedBytes(_ server: Server, _ book: Book) throws -> Int? {
        let lines = try server.client().request("GET", "/metrics").text.split(separator: "\n")
        let line = lines.first { $0.hasPrefix("etclite_wal_pinned_bytes{file=\"\(book.name)\"}") }
        return line?.split(separator: " ").last.flatMap { Int($0) }
    }

    @Test("A long reader is named and counted, and the file is never replaced", arguments: books)
    func longReaderIsReportedAndFileStays(book: Book) throws {
        let place = try Workplace()
        let (directory, ledger) = try Sample.short().copy(to: place("data"))
        let server = try Server(directory, environment: Self.bounds)
        let file = directory + "/member/" + book.name
        let before = inode(file)
        let reader = try OpenReader(file, book.query, in: place)
        let load = load(server, ledger, 1)
        #expect(try eventually(within: 120) { try (pinnedBytes(server, book) ?? 0) > 17_000_000 })
        try load.stop()
        #expect(eventually { server.log.contains("process \(reader.pid) (sqlite3) keeps a read transaction") }, "\(server.log)")
        #expect(inode(file) == before && ledger.refusals.isEmpty)

        try reader.quit()
        #expect(try eventually(within: 60) { try pinnedBytes(server, book) == 0 && Files.size(file + "-wal") < 17_000_000 })
        server.kill()
        let check = try Program.etcliteutl("check", directory)
        #expect(check.isClean, "\(check.text)")
        try server.restart()
        try ledger.requireNoComplaints(about: server)
    }

    @Test("A WAL that fills the disk refuses writes until its reader ends", arguments: books)
    func pinnedWALFillsDiskUntilReaderEnds(book: Book) throws {
        let place = try Workplace()
        guard let disk = try SmallDisk(place("disk"), megabytes: 48) else { return print("not tested: a reader on a small disk") }
        let server = try Server(disk.path + "/data", flags: ["--history-events", "10"])
        let reader = try OpenReader(server.directory + "/member/" + book.name, book.query, in: place)
        let ledger = Ledger()
        let load = Load(
            on: server.port, ledger,
            .init(writers: 4, keysOfWriter: 15, valueBytesMax: 100_000, postEvery: 0, toleratesRefusals: true))
        #expect(eventually(within: 180) { !ledger.refusals.isEmpty })
        try load.stop()
        #expect(eventually { server.log.contains("process \(reader.pid) (sqlite3) keeps a read transaction") }, "\(server.log)")
        try reader.quit()
        #expect(try eventually(within: 60) { try server.client().put("/after", "1").isSuccess }, "\(server.log.suffix(1000))")
        try ledger.requireNoComplaints(about: server)
    }
}
