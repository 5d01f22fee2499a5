import Foundation
import TestSupport
import Testing

/// People who look after a member and forget that it runs.
@Suite("Hands in the data directory", .blocking)
struct OperatorTests {
    /// What a careful person would not do, and what SQLite says to it.
    private static let meddling = [
        "BEGIN IMMEDIATE", "VACUUM", "CREATE TABLE notes(a)", "PRAGMA wal_checkpoint(TRUNCATE)", "PRAGMA journal_mode=DELETE",
    ]

    @Test("A shell that wants to write, or to tidy up, is told that the file is locked, and the member goes on", .enabled(if: Program.isInstalled("sqlite3")), arguments: ["log.db", "tree.db"])
    func meddling(name: String) throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        let client = server.client()
        #expect(try client.put("/before", "1").isSuccess)
        // So that the tree's file has had a change.
        usleep(500_000)
        for sql in Self.meddling {
            let run = try Program.sqlite3(server.directory + "/member/" + name, sql)
            #expect(["locked", "readonly", "1|-1|-1"].contains { run.text.contains($0) }, "\(sql): \(run.text)")
            #expect(try client.put("/meanwhile", "1").isSuccess)
        }
        #expect(try Program.sqlite3(server.directory + "/member/tree.db", "SELECT count(*) FROM keys").isClean)
        server.kill()
        try server.restart()
        #expect(try server.client().get("/meanwhile").answer().node?.value == "1")
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(try Program.etcliteutl("check", server.directory).isClean)
    }

    @Test("A shell that had a write transaction open before the member came is named, and waited for, or the start says what to do", .enabled(if: Program.isInstalled("sqlite3")), arguments: ["log.db"])
    func lockedBefore(name: String) throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        #expect(try server.client().put("/before", "1").isSuccess)
        #expect(try server.stop() == .signal(SIGTERM))
        let file = server.directory + "/member/" + name
        let shell = try Child(
            "sqlite3", ["-batch", "-init", "/dev/null", file, "BEGIN IMMEDIATE", ".shell touch \(place("holds")); sleep 6"], output: place("shell"))
        #expect(eventually(within: 10) { Files.exists(place("holds")) }, "\(shell.text)")
        try server.respawn()
        let isNamed = eventually { server.log.contains(" has a write transaction open on \(file); end it") }
        #expect(isNamed, "\(server.log)")
        if name == "log.db" { #expect(server.log.contains("process \(shell.pid) (sqlite3) has") && server.child.ended == nil, "\(server.log)") }
        #expect(shell.wait(seconds: 20) == .exit(0))
        if server.child.ended != nil { try server.respawn() }
        try server.waitUntilReady()
        #expect(try eventually(within: 10) { try server.client().put("/after", "1").isSuccess }, "\(server.log.suffix(1000))")
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(try Program.etcliteutl("check", server.directory).isClean)
    }

    @Test("Who removes the files under a running member hears of it, and nothing is acknowledged that would be lost", arguments: ["member", "member/log.db"])
    func removedFiles(name: String) throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        let client = server.client()
        #expect(try client.put("/before", "1").isSuccess)
        usleep(1_100_000)
        #expect(try Run("rm", ["-rf", server.directory + "/" + name]).isClean)
        let answer = try client.put("/lost", "1")
        #expect(try answer.answer().cause?.contains("the files of this member were removed") == true, "\(answer.text)")
        #expect(try client.get("/before").answer().node?.value == "1")
        #expect(try client.get("/lost").status == 404)
        #expect(eventually { server.log.contains("was removed while the server runs") })
        #expect(try server.stop() == .signal(SIGTERM))
    }
}
