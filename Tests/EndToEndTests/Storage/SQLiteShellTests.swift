import Foundation
import Testing

/// The stock `sqlite3` shell can read the data directory at any time without harming it.
@Suite("Access with the sqlite3 shell", .blocking, .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"))
struct SQLiteShellTests {
    private func keys(_ directory: String) throws -> Set<String> {
        let run = try Program.sqlite3(
            directory + "/member/tree.db", "select key, value, dir, createdIndex, modifiedIndex, ttl from v2_keys")
        #expect(run.succeeded, "\(run.text)")
        return Set(run.text.split(separator: "\n").map(String.init))
    }

    private func entries(_ directory: String) throws -> [String] {
        let run = try Program.sqlite3(
            directory + "/member/log.db",
            "select \"index\", term, kind, operation, key, value, time, client from entries order by 1")
        #expect(run.succeeded, "\(run.text)")
        return run.text.split(separator: "\n").map(String.init)
    }

    @Test("The shell reads keys and entries of a running, stopped or killed server, and the server starts afterwards")
    func shellReadsRunningStoppedAndKilledServer() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let index = try server.client().put("/a/b", "hello").index
        let start = monotonicSeconds
        try server.client().put("/t", "x", ["ttl": "1000"])
        let expected = "/a/b|hello|0|\(index)|\(index)|"
        // `tree.db` is flushed shortly after the log is written.
        #expect(try eventually { try keys(server.directory).contains(expected) })
        #expect(try keys(server.directory).contains("/a||1|\(index)|\(index)|"))
        // The view counts the TTL down, and a loaded host may take seconds for the flush.
        let hasRemainingTTL = try eventually {
            let row = try keys(server.directory).first { $0.hasPrefix("/t|x|0|") } ?? ""
            guard let last = row.split(separator: "|").last, let ttl = Int(last) else { return false }
            let lowest: Double = min(999, 1000 - (monotonicSeconds - start))
            return ttl <= 1000 && Double(ttl) >= lowest
        }
        #expect(hasRemainingTTL)
        let year = Calendar(identifier: .gregorian).component(.year, from: Date())
        let entry = try entries(server.directory).first { $0.contains("|/a/b|") } ?? ""
        #expect(entry.contains("|v2|set|/a/b|hello|\(year)-") && entry.contains("|127.0.0.1:"), "\(entry)")

        // After the kill all data is in the WAL. The shell is the only connection, so it is the last to close the
        // files.
        server.kill()
        #expect(try keys(server.directory).contains(expected))
        #expect(try entries(server.directory).contains(entry))
        try server.restart()
        #expect(try server.client().get("/a/b").decodeBody().node?.value == "hello")
        try server.client().put("/a/b", "again")

        try server.stop()
        #expect(try keys(server.directory).contains { $0.hasPrefix("/a/b|again|") })
        #expect(try entries(server.directory).contains(entry))
        try server.restart()
        #expect(try server.client().get("/a/b").decodeBody().node?.value == "again")
        server.kill()
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.succeeded, "\(check.text)")
    }

    @Test("No acknowledged write is lost when a shell is the last to close both files after a kill")
    func shellClosingFilesAfterKillLosesNothing() throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        let server = try Server(directory)
        for round in 1...3 {
            let load = Load(on: server.port, ledger, .init(round: 700 + round))
            usleep(400_000)
            server.kill()
            try load.stop()
            _ = try keys(directory)
            _ = try entries(directory)
            #expect(!Files.exists(directory + "/member/log.db-wal"), "the shell was not the last to close it")
            let check = try Program.etcliteutl("check", directory)
            #expect(check.succeeded, "\(check.text)")
            for command in [
                ["status"], ["ls"], ["backup", testDir("b\(round)")], ["compact", "--into", testDir("c\(round)")],
            ] {
                let run = try Run(Program.offlineTool, [command[0], directory] + command.dropFirst())
                #expect(run.succeeded, "\(command): \(run.text)")
            }
            try server.restart()
            try ledger.expectNoViolations(on: server)
        }
    }

    @Test("A shell cannot modify tree.db of a stopped member")
    func shellCannotWriteStateDatabase() throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        let edit = try Program.sqlite3(
            directory + "/member/tree.db", "update nodes set value = 'forged' where name = 'k1'")
        #expect(!edit.succeeded && edit.text.contains("readonly"), "\(edit.text)")
        let server = try Server(directory)
        try ledger.expectNoViolations(on: server)
    }
}
