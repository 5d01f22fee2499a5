import Foundation
import SQLite
import Testing

@Suite("The last copy is never deleted, and what is unreadable is not taken for nothing", .blocking)
struct LastCopyTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    /// A stopped member that has overwritten one key.
    private func makeMember(_ flags: [String] = []) throws -> Server {
        let server = try Server(testDir("data"), flags: flags)
        for value in ["earlier", "precious"] { try #require(try server.client().put("/key", value).isSuccess) }
        try server.stop()
        return server
    }

    @Test func shortShortageOfSpaceKeepsAndContinuesTheHistory() throws {
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 100)
        let server = try Server(disk.path + "/data", environment: ["ETCLITE_LOW_DISK_SECONDS": "600"])
        let client = server.client()
        let history = HistoryFiles(of: server)
        try #require(try client.put("/key", "earlier").isSuccess && eventually { history.contains("earlier") })
        var status = statvfs()
        statvfs(disk.path, &status)
        try Files.write(
            [UInt8](repeating: 1, count: Int(status.f_bavail * status.f_frsize) - (12 << 20)), to: disk.path + "/filler"
        )
        try #require(try eventually { try client.metric("etclite_history_allowed_bytes") == 0 })
        try #require(try client.put("/other", "meanwhile").isSuccess)
        try server.stop()
        #expect(history.contains("earlier") && history.contains("meanwhile"))
    }

    @Test(arguments: ["history", "log.db.end"])
    func memberWithoutDatabasesDoesNotStart(remaining: String) throws {
        let server = try makeMember()
        for name in Files.names(testDir("data/member")) where name != remaining {
            Files.remove(testDir("data/member/" + name))
        }
        try server.respawn()
        try #require(throws: Failure.self) { try server.waitUntilReady() }
        try #require(server.messages.last?.contains("\(remaining) exists but") == true, "\(server.log)")
        guard remaining == "history" else { return }
        let advice = try #require(server.messages.last?.components(separatedBy: ", run: etcliteutl").last)
        try #require(try Run("/bin/sh", ["-c", Program.offlineTool + advice]).succeeded)
        #expect(try Server(testDir("data.restored")).files().files["/key"]?.value == "precious")
    }

    @Test func logWithoutWALAndEndMarkerStartsOnlyOnTheOperatorsWord() throws {
        let server = try makeMember()
        for name in ["log.db-wal", "log.db.end"] { Files.remove(testDir("data/member/" + name)) }
        #expect(try !Program.etcliteutl("check", server.directory).succeeded)
        #expect(try !Program.etcliteutl("compact", server.directory, "--into", testDir("compacted")).succeeded)
        for _ in 1...2 {
            try server.respawn()
            try #require(throws: Failure.self) { try server.waitUntilReady() }
        }
        let advice = try #require(server.messages.last?.components(separatedBy: "To confirm that, run: ").last)
        try #require(try Run("/bin/sh", ["-c", advice]).succeeded, "\(advice)")
        try server.restart()
        #expect(try server.client().get("/key").text.contains("precious"))
    }

    @Test func forcingASoleMemberStartsATimeline() throws {
        let server = try makeMember(["--archive-dir", testDir("archive")])
        try server.restart(moreFlags: ["--force-new-cluster"])
        try #require(try server.client().put("/key", "forced").isSuccess)
        try server.stop()
        #expect(HistoryFiles.timelines(in: testDir("archive")).count == 2)
    }

    @Test(arguments: [
        "gzip $T/*", "gzip $(ls $T/* | tail -1); rm -r $OLD", "tar cf $T.tar $T; rm -r $T",
        "rm -r $T; ln -s unmounted $T",
        "for f in $T/*; do mv $f $T.${f#*/}.age; done; rmdir $T",
    ])
    func unreadableNewestFilesFailVerifyAndRestore(command: String) throws {
        let archive = testDir("archive")
        let server = try makeMember(["--archive-dir", archive])
        let old = try #require(Files.names(archive).first)
        Files.remove(server.directory)
        for _ in 1...2 {
            try server.restart()
            try #require(try server.client().put("/key", "newer").isSuccess)
            try server.stop()
        }
        try #require(try Program.etcliteutl("verify", archive).succeeded)
        let new = try #require(Files.names(archive).first { $0 != old })
        try #require(
            try Run("/bin/sh", ["-ec", "cd \(archive); " + command], environment: ["T": new, "OLD": old]).succeeded)
        let verify = try Program.etcliteutl("verify", archive)
        #expect(verify.termination == .exit(1) && verify.text.contains(new), "\(verify.text)")
        #expect(try !Program.etcliteutl("restore", "--archive", archive, "--data-dir", testDir("new")).succeeded)
    }

    @Test(arguments: [
        "UPDATE changes SET previous_value = x'00' WHERE change = 2",
        "UPDATE changes SET key = x'2f78' WHERE change = 1",
        "DELETE FROM changes WHERE change = 2", "UPDATE log SET last_change = 0",
    ])
    func verifyFindsChangesThatDifferFromTheEntries(sql: String) throws {
        let history = HistoryFiles(of: try makeMember())
        try #require(try Program.etcliteutl("verify", history.path).succeeded)
        // This leaves valid page checksums.
        let connection = try Connection(history.path + "/" + #require(history.closed.first), as: .segmentWriter)
        try connection.execute(sql)
        connection.close()
        let verify = try Program.etcliteutl("verify", history.path)
        #expect(verify.termination == .exit(1) && verify.text.contains("table changes"), "\(verify.text)")
    }

    @Test func offlineCompactionKeepsTheHistory() throws {
        try #require(try Program.etcliteutl("compact", makeMember().directory, "--into", testDir("new")).succeeded)
        #expect(HistoryFiles(testDir("new/member/history")).contains("earlier"))
    }

    @Test func finishedDirectoryIsNotClearedAsWorkDirectory() throws {
        let source = try makeMember().directory
        try #require(try Program.etcliteutl("compact", source, "--into", testDir("new.partial")).succeeded)
        #expect(try !Program.etcliteutl("compact", source, "--into", testDir("new")).succeeded)
        #expect(Files.exists(testDir("new.partial/member/tree.db")))
    }

    @Test func scratchDirectoryOfAKilledCommandIsRemovedByTheNext() throws {
        let arguments = ["verify", HistoryFiles(of: try makeMember()).path, "--scratch-dir", testDir.path]
        _ = try Run(Program.offlineTool, arguments, environment: ["ETCLITE_FAILPOINT": "replay.flushed"])
        try #require(Files.names(testDir.path).count == 2)
        #expect(try Run(Program.offlineTool, arguments).succeeded)
        #expect(Files.names(testDir.path) == ["data"])
    }

    @Test(.enabled(if: PIDNamespace.isAvailable, "a PID namespace needs root"))
    func serverInAnotherContainerIsNotTakenForStopped() throws {
        let server = try Server(testDir("data"))
        let run = try Run(
            "unshare",
            PIDNamespace.flags + [Program.offlineTool, "compact", server.directory, "--into", testDir("new")])
        #expect(run.text.contains("a server is running"), "\(run.text)")
        server.kill()
    }
}
