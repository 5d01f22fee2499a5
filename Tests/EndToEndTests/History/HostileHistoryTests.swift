import Foundation
import Testing

@Suite("History: hostile files and values, and file modes", .blocking)
struct HostileHistoryTests {
    /// Stops the member, and returns the directory of its only timeline.
    private func archive(of server: Server, in testDir: TestDirectory) throws -> HistoryFiles {
        try #require(try server.client().put("/a", "1").isSuccess)
        try server.stop()
        return try #require(HistoryFiles.timelines(in: testDir("archive")).first)
    }

    @Test func aForgedJournalInAnArchiveDeletesNoOtherFile() throws {
        let testDir = try TestDirectory()
        let files = try archive(of: Server(testDir("data"), flags: ["--archive-dir", testDir("archive")]), in: testDir)
        let closed = try #require(files.closed.first)
        let member = try #require(closed.split(separator: "-").last).dropLast(".zst".count)
        let segment = files.path + "/log-0000000000000099-open1-\(member)"
        try Files.write(Array(#require(files.contents(of: closed))), to: segment)
        let victim = testDir("victim")
        try Files.write(Array("precious".utf8), to: victim)

        // A hot journal without pages, followed by the name of its super-journal (sqlite.org/fileformat2.html).
        func numbers(_ values: Int...) -> [UInt8] {
            values.flatMap { value in [24, 16, 8, 0].map { (shift: Int) in UInt8(truncatingIfNeeded: value >> shift) } }
        }
        let magic: [UInt8] = [0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7]
        let name = Array(victim.utf8)
        var journal = magic + numbers(0, 0, Files.size(segment) / 4096, 512, 4096)
        journal += [UInt8](repeating: 0, count: 512 - journal.count)
        for part in [numbers(262_145), name, numbers(name.count, name.reduce(0) { $0 + Int($1) }), magic] {
            journal += part
        }
        try Files.write(journal, to: segment + "-journal")

        let run = try Program.etcliteutl("verify", testDir("archive"))
        #expect(run.termination == .exit(1) && run.text.contains("open1"), "\(run.text)")
        #expect(Files.exists(victim))
    }

    @Test func aTruncatedArchivedFileIsNamedByVerifyAndRestore() throws {
        let testDir = try TestDirectory()
        let files = try archive(of: Server(testDir("data"), flags: ["--archive-dir", testDir("archive")]), in: testDir)
        let path = files.path + "/" + (try #require(files.closed.last))
        try Files.truncate(path, to: Files.size(path) - 1)
        for run in [
            try Program.etcliteutl("verify", testDir("archive")),
            try Program.etcliteutl("restore", "--archive", testDir("archive"), "--data-dir", testDir("new")),
        ] {
            #expect(
                !run.succeeded && run.text.contains("\(path) is corrupt at its zstd frame: it is truncated"),
                "\(run.text)")
        }
    }

    @Test func fileNamesAndValuesCannotControlTheTerminal() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--archive-dir", testDir("archive")])
        try #require(try V3JSONClient(port: server.port).put("/k", "\u{9b}2J") != nil)
        let files = try archive(of: server, in: testDir)
        try Files.write([], to: files.path + "/x\u{1b}[2J.db")
        for (run, escaped) in [
            (try Program.etcliteutl("verify", testDir("archive")), #"x\u001b[2J.db"#),
            (try Program.etcliteutl("log", testDir("archive"), "--json"), #"\u009b2J"#),
        ] {
            #expect(run.text.contains(escaped), "\(run.text)")
            #expect(!run.text.unicodeScalars.contains { $0 == "\u{1b}" || $0 == "\u{9b}" })
        }
    }

    @Test func anArchiveCommandReceivesAFileThatOnlyItsOwnerCanRead() throws {
        let testDir = try TestDirectory()
        let modes = testDir("modes")
        let server = try Server(
            testDir("data"), flags: ["--archive-interval", "1s", "--archive-command", "stat -c %a %p >> \(modes)"])
        try #require(try server.client().put("/a", "1").isSuccess)
        try server.client().awaitArchived("command")
        #expect(Set(try String(contentsOfFile: modes, encoding: .utf8).split(separator: "\n")) == ["600"])
    }
}
