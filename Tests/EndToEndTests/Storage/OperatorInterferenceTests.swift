import Foundation
import TestSupport
import Testing

/// Operators who modify the data directory of a running member.
@Suite("Interference with the data directory", .blocking)
struct OperatorInterferenceTests {
    /// Statements that need write access to the database.
    private static let writeStatements = [
        "BEGIN IMMEDIATE", "VACUUM", "CREATE TABLE notes(a)", "PRAGMA wal_checkpoint(TRUNCATE)",
        "PRAGMA journal_mode=DELETE",
    ]

    @Test(
        "A shell that tries to write or vacuum gets a lock error, and the member keeps running",
        .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"), arguments: ["log.db", "tree.db"])
    func shellCannotWriteWhileServerRuns(name: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        #expect(try client.put("/before", "1").isSuccess)
        // Wait until the write has been flushed to `tree.db`.
        usleep(500_000)
        for sql in Self.writeStatements {
            let run = try Program.sqlite3(server.directory + "/member/" + name, sql)
            #expect(["locked", "readonly", "1|-1|-1"].contains { run.text.contains($0) }, "\(sql): \(run.text)")
            #expect(try client.put("/meanwhile", "1").isSuccess)
        }
        #expect(try Program.sqlite3(server.directory + "/member/tree.db", "SELECT count(*) FROM v2_keys").succeeded)
        server.kill()
        try server.restart()
        #expect(try server.client().get("/meanwhile").decodeBody().node?.value == "1")
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(try Program.etcliteutl("check", server.directory).succeeded)
    }

    @Test(
        "At start-up, the member names a shell that holds a write transaction and waits for it",
        .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"), arguments: ["log.db"])
    func startupReportsAndWaitsForExternalWriteTransaction(name: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        #expect(try server.client().put("/before", "1").isSuccess)
        #expect(try server.stop() == .signal(SIGTERM))
        let file = server.directory + "/member/" + name
        // The shell keeps its transaction until the marker is removed, however long the server takes to start.
        let hold = ".shell touch \(testDir("holds")); while test -e \(testDir("holds")); do sleep 0.1; done"
        let shell = try Child(
            "sqlite3", ["-batch", "-init", "/dev/null", file, "BEGIN IMMEDIATE", hold], output: testDir("shell"))
        #expect(eventually(within: 10) { Files.exists(testDir("holds")) }, "\(shell.text)")
        try server.respawn()
        let isNamed = eventually { server.log.contains(" has a write transaction open on \(file); end it") }
        #expect(isNamed, "\(server.log)")
        if name == "log.db" {
            #expect(
                server.log.contains("process \(shell.pid) (sqlite3) has") && server.child.termination == nil,
                "\(server.log)")
        }
        Files.remove(testDir("holds"))
        #expect(shell.wait(seconds: 20) == .exit(0))
        if server.child.termination != nil { try server.respawn() }
        try server.waitUntilReady()
        #expect(
            try eventually(within: 10) { try server.client().put("/after", "1").isSuccess },
            "\(server.log.suffix(1000))")
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(try Program.etcliteutl("check", server.directory).succeeded)
    }

    @Test(
        "A running member reports that its files were removed, and acknowledges no write that would be lost",
        arguments: ["member", "member/log.db"])
    func removedFilesAreReportedAndWritesRejected(name: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        #expect(try client.put("/before", "1").isSuccess)
        usleep(1_100_000)
        // rm fails if the history creates a file meanwhile.
        #expect(try eventually { try Run("rm", ["-rf", server.directory + "/" + name]).succeeded })
        let response = try client.put("/lost", "1")
        #expect(
            try response.decodeBody().cause?.contains("the files of this member were removed") == true,
            "\(response.text)")
        #expect(try client.get("/before").decodeBody().node?.value == "1")
        #expect(try client.get("/lost").status == 404)
        #expect(eventually { server.log.contains("was removed while the server runs") })
        #expect(try server.stop() == .signal(SIGTERM))
    }
}
