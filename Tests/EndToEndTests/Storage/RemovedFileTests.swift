import Foundation
import Testing

@Suite("Files that are removed, replaced or opened by sqlite3", .blocking)
struct RemovedFileTests {
    private func requireKeys(_ keys: [String], on server: Server) throws {
        for key in keys { #expect(try server.client().get(key).isSuccess, "\(key)") }
    }

    /// Returns the keys whose writes were acknowledged.
    private func write(_ prefix: String, to server: Server) throws -> [String] {
        try (0..<5).map { "/\(prefix)/\($0)" }.filter { try server.client().put($0, "v").isSuccess }
    }

    @Test(
        "An idle server notices a removed or replaced file, and loses no acknowledged write",
        arguments: [
            "rm log.db-wal", "rm log.db-shm", "rm tree.db-wal", "rm *-wal *-shm",
            "cp log.db x; mv x log.db", "cp tree.db x; mv x tree.db",
        ])
    func removedFileIsNoticedWithoutLoss(command: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let before = try write("before", to: server)
        #expect(try Run("/bin/sh", ["-c", "cd '\(server.directory)/member'; \(command)"]).succeeded)
        #expect(eventually { server.log.contains("was removed while the server runs") }, "\(server.log.suffix(500))")
        #expect(try write("after", to: server).isEmpty && server.client().request("GET", "/health").status == 503)
        if command.contains("log.db") { server.kill() } else { try server.stop() }
        try server.restart()
        try requireKeys(before, on: server)
        #expect(try before.count == 5 && write("again", to: server).count == 5)
    }

    /// `kubeadm reset` empties the directory before the member has stopped, and `kubeadm join` needs it empty.
    @Test func emptiedDataDirectoryStaysEmpty() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), environment: ["ETCLITE_FAILPOINT": "tree.write.begin:3000ms"])
        #expect(try write("unflushed", to: server).count == 5)
        server.child.send(SIGTERM)
        // Lets the last flush begin.
        Thread.sleep(forTimeInterval: 1)
        try FileManager.default.moveItem(atPath: server.directory + "/member", toPath: testDir("removed"))
        #expect(server.child.wait(seconds: 120) != nil)
        #expect(Files.names(server.directory) == [])
    }

    @Test(
        "A log WAL that is lost after a crash fails the check and the start",
        arguments: ["rm *-wal *-shm", ": > log.db-wal"])
    func lostLogWALFailsCheckAndStart(command: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        #expect(try write("lost", to: server).count == 5)
        server.kill()
        #expect(try Run("/bin/sh", ["-c", "cd '\(server.directory)/member'; \(command)"]).succeeded)
        // Twice, because opening the files creates empty WALs.
        for _ in 1...2 {
            let check = try Program.etcliteutl("check", server.directory)
            #expect(check.termination == .exit(1) && check.text.contains("log.db-wal"), "\(check.text)")
            try server.respawn()
            #expect(server.child.wait(seconds: 60) == .exit(1))
            #expect(
                server.messages.last?.contains("acknowledged writes or a vote are lost") == true,
                "\(server.log.suffix(500))")
        }
        #expect(try Program.etcliteutl("compact", server.directory, "--into", testDir("small")).termination == .exit(1))
    }

    @Test("A tree WAL that is removed after a crash fails the check")
    func removedTreeWALFailsCheck() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        server.kill()
        Files.remove(server.directory + "/member/tree.db-wal")
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.termination == .exit(1) && check.text.contains("it is missing although"), "\(check.text)")
    }

    @Test(
        "No sqlite3 command that leaves the rows of the log alone makes a start fail",
        .enabled(if: Program.isInstalled("sqlite3"), "needs sqlite3"),
        arguments: [
            "select * from log", "pragma wal_checkpoint(truncate)", "vacuum", "analyze", "pragma journal_mode=delete",
        ])
    func shellCommandOnLogIsHarmless(command: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let log = server.directory + "/member/log.db"
        var keys = try write("first", to: server)
        // The running server holds the write lock, so most commands fail here.
        _ = try Program.sqlite3(log, command)
        for isKilled in [true, false] {
            keys += try write("\(isKilled)", to: server)
            if isKilled { server.kill() } else { try server.stop() }
            #expect(try Program.sqlite3(log, command).succeeded)
            let check = try Program.etcliteutl("check", server.directory)
            #expect(check.succeeded, "\(check.text)")
            try server.restart()
            try requireKeys(keys, on: server)
        }
        #expect(keys.count == 15)
    }
}
