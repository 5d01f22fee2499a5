import Foundation
import Testing

@Suite("Erasing secrets", .blocking, .serialized)
struct ErasureTests {
    private let testDir: TestDirectory
    private let secret = "GONE-SECRET"

    init() throws { testDir = try TestDirectory() }

    private func ctl(_ port: UInt16, _ line: String, answer: String = "y") throws -> Run {
        let command = "echo \(answer) | \"$0\" --endpoints 127.0.0.1:\(port) --command-timeout 120s \(line)"
        return try Run("sh", ["-c", command, Program.client], environment: ["ETCDCTL_API": "3"], seconds: 180)
    }

    @discardableResult
    private func require(_ port: UInt16, _ line: String) throws -> String {
        let run = try ctl(port, line)
        guard run.succeeded else { throw Failure("\(line): \(run.text)") }
        return run.text
    }

    /// Leaves secrets in cells, overflow pages and free pages, between keys that stay. Returns the revision of their
    /// deletion.
    @discardableResult
    private func writeAndDeleteSecrets(_ port: UInt16, compacts: Bool = true) throws -> Int64 {
        let client = V3JSONClient(port: port)
        for number in 0..<30 {
            try #require(
                try client.put("/secret/\(number)", String(repeating: secret, count: [1, 20, 900][number % 3])) != nil)
            try #require(try client.put("/kept/\(number)", "kept") != nil)
        }
        // A query waits for the flush.
        try require(port, "du")
        try require(port, "del /secret/ --prefix")
        let revision = try client.range("/kept/").revision
        if compacts { try require(port, "compaction \(revision)") }
        return revision
    }

    private func files(_ directory: String, named name: String = "member/") throws -> [String] {
        try Files.containing(secret, below: directory).filter { $0.contains(name) }
    }

    private func expectIntactAfterKill(_ server: Server) throws {
        server.kill()
        try server.restart()
        #expect(try V3JSONClient(port: server.port).range("/kept/").states.count == 30)
        #expect(!Files.exists(server.directory + "/member/damaged"))
        try server.stop()
        let check = try Run(Program.offlineTool, ["check", server.directory])
        #expect(check.succeeded, "\(check.text)")
    }

    @Test(arguments: [true, false])
    func defragErasesCompactedValuesFromTheState(isOnline: Bool) throws {
        let server = try Server(testDir("data"), flags: ["--history-retention", "0"])
        try writeAndDeleteSecrets(server.port)
        if !isOnline { try server.stop() }
        try #require(try files(server.directory, named: "tree.db") != [])
        try require(server.port, isOnline ? "defrag" : "defrag --data-dir \(server.directory)")
        #expect(try files(server.directory, named: "tree.db") == [])
        try expectIntactAfterKill(server)
    }

    @Test func forgetDoesNotWaitForAPausedMember() throws {
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        cluster.followers(of: leader)[0].child?.send(SIGSTOP)
        let run = try ctl(leader.port, "forget --before now --wait 1s --command-timeout 1h")
        #expect(run.termination == .exit(1) && run.text.contains("not every member has finished"), "\(run.text)")
    }

    @Test func retentionErasesTheLogOfAQuietMember() throws {
        let server = try Server(testDir("data"), flags: ["--history-retention", "2s"])
        try writeAndDeleteSecrets(server.port)
        #expect(try eventually(within: 40) { try files(server.directory, named: "log.db").isEmpty })
        try expectIntactAfterKill(server)
    }

    @Test(.enabled(if: Program.isInstalled("clang"), "needs clang"))
    func retentionErasesEntriesThatAreDatedInTheFuture() throws {
        let clock = try WrongClock(seconds: 365 * 86400)
        defer { extendLifetime(clock) }
        let server = try Server(testDir("data"), environment: clock.environment)
        try writeAndDeleteSecrets(server.port)
        try server.stop()
        try server.restart(moreFlags: ["--history-retention", "2s"])
        #expect(try eventually(within: 40) { try files(server.directory, named: "log.db").isEmpty })
    }

    @Test func forgetAsksNeedsRootAndNamesWhatRemains() throws {
        let server = try Server(testDir("data"), flags: ["--archive-dir", testDir("archive"), "--bcrypt-cost", "4"])
        for value in [secret, String(repeating: secret, count: 50), "kept"] {
            try #require(try server.client().put("/v2", value).isSuccess)
        }
        let revision = try writeAndDeleteSecrets(server.port, compacts: false)
        for line in ["user add root:a", "user add bob:b", "auth enable"] { try require(server.port, line) }
        #expect(try ctl(server.port, "--user bob:b forget --before now").text.contains("permission denied"))
        #expect(try server.client().request("POST", "/etclite/forget", json: #"{"upTo":9}"#).status == 401)
        let declined = try ctl(server.port, "--user root:a forget --before now", answer: "n")
        for text in ["Nothing was erased", "revisions before \(revision)", "v2 events", testDir("archive")] {
            #expect(declined.text.contains(text), "\(declined.text)")
        }
        #expect(!declined.succeeded && !server.log.contains("forgetting"))

        try require(server.port, "--user root:a forget --before now")
        #expect(try ctl(server.port, "--user root:a get /secret/0 --rev \(revision - 1)").text.contains("compacted"))
        try require(server.port, "--user root:a auth disable")
        #expect(try server.client().get("/v2", "wait=true&waitIndex=1").text.contains(#""errorCode":401"#))
        #expect(try server.client().get("/v2").text.contains("kept"))
        try server.stop()
        #expect(try Run(Program.offlineTool, ["check", server.directory]).succeeded)
        #expect(try files(server.directory) == [])
        let restore = try Run(
            Program.offlineTool, ["restore", "--archive", testDir("archive"), "--to", "@5", "--dry-run"])
        #expect(restore.succeeded, "the archive got the segment before it was removed: \(restore.text)")
    }

    @Test func v2RootCompactsAndForgets() throws {
        let server = try Server(testDir("data"), flags: ["--bcrypt-cost", "4"])
        try writeAndDeleteSecrets(server.port, compacts: false)
        for (path, json) in [("users/root", #"{"user":"root","password":"a"}"#), ("enable", "")] {
            try #require(try server.client().request("PUT", "/v2/auth/" + path, json: json).isSuccess)
        }
        try require(server.port, "--user root:a forget --v2 --before now")
        #expect(try files(server.directory) == [])
    }

    @Test func forgetKeepsLaterSegmentsAndFilesThatAreSetAsideAfterwards() throws {
        let server = try Server(testDir("data"))
        try writeAndDeleteSecrets(server.port)
        let client = V3JSONClient(port: server.port)
        let revision = try #require(try client.put("/mark", "1"))
        try server.stop()
        try server.restart()
        try require(server.port, "put /later recent")
        try require(server.port, "forget --before @\(revision)")
        #expect(try files(server.directory) == [])
        #expect(try require(server.port, "history /later").contains("recent"))

        try server.stop()
        try Files.write([1], to: server.directory + "/member/history/later.rejected")
        try server.restart()
        try require(server.port, "defrag")
        #expect(!server.log.contains("forgetting") && Files.exists(server.directory + "/member/history/later.rejected"))
    }

    @Test(arguments: ["999999", "garbled"])
    func invalidRecordNeitherRepeatsAForgetNorCoversTheNext(record: String) throws {
        let server = try Server(testDir("data"))
        try require(server.port, "forget --before now")
        try server.stop()
        try Files.write(Array(record.utf8), to: server.directory + "/member/forgotten")
        try server.restart(environment: ["ETCLITE_FAILPOINT": "log.erase.after-truncate"])
        try writeAndDeleteSecrets(server.port)
        try #require(
            server.log.contains("run etclitectl forget again") && !server.log.contains("forgetting"), "\(server.log)")
        _ = try ctl(server.port, "forget --before now")
        try #require(server.child.wait(seconds: 20) == .signal(SIGKILL))
        try server.restart()
        try #require(eventually { server.log.contains("forgot the history") }, "\(server.log)")
        #expect(try files(server.directory) == [])
    }

    @Test func forgetRemovesTheLeftoversOfAHistoryThatIsOff() throws {
        let server = try Server(testDir("data"), flags: ["--history-retention", "0"])
        try writeAndDeleteSecrets(server.port)
        try FileManager.default.createDirectory(
            atPath: server.directory + "/member/history", withIntermediateDirectories: true)
        try Files.write(Array(secret.utf8), to: server.directory + "/member/history/log-1.db")
        #expect(try ctl(server.port, "forget --before @5").text.contains("use --before now"))
        try require(server.port, "forget --before now")
        #expect(try files(server.directory) == [])
    }

    @Test func forgettingBeyondTheLogIsLimitedInARequestAndRejectedInAFile() throws {
        let server = try Server(testDir("data"))
        #expect(try server.client().request("POST", "/etclite/forget", json: #"{"upTo":\#(Int64.max)}"#).status == 200)
        try #require(eventually { server.log.contains("forgot the history") }, "\(server.log)")
        try server.stop()
        for change in ["forget_up_to = 999", "forget_entry = 999"] {
            try ExternalEdit.run("UPDATE state SET \(change)", on: server.directory + "/member/tree.db")
            let check = try Run(Program.offlineTool, ["check", server.directory])
            #expect(check.text.contains("out of range"), "\(check.text)")
        }
    }

    @Test func forgetContinuesOnceAFullDiskHasSpace() throws {
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 64)
        let server = try Server(disk.path + "/data", flags: ["--history-retention", "0"])
        let client = V3JSONClient(port: server.port)
        // Their compaction writes far more than the space that is left.
        for number in 0..<1000 {
            _ = try client.put(
                (number % 2 == 0 ? "/secret/a" : "/a") + "\(number)", String(repeating: "v", count: 1500))
        }
        let revision = try writeAndDeleteSecrets(server.port, compacts: false)
        try require(server.port, "defrag")
        try disk.fill("filler")
        try Files.truncate(disk.path + "/filler", to: Files.size(disk.path + "/filler") - 300_000)
        try require(server.port, "compaction \(revision)")
        try #require(
            try eventually { try ctl(server.port, "forget --before now --wait 3s").text.contains("has accepted") },
            "\(server.log)")
        Files.remove(disk.path + "/filler")
        try #require(eventually(within: 60) { server.log.contains("forgot the history") }, "\(server.log)")
        #expect(try files(server.directory) == [])
        try expectIntactAfterKill(server)
        extendLifetime(disk)
    }

    @Test func memberThatReturnsBySnapshotForgetsToo() throws {
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        let absent = cluster.followers(of: leader)[0]
        try writeAndDeleteSecrets(absent.port, compacts: false)
        absent.kill()
        try FileManager.default.createDirectory(
            atPath: absent.directory + "/member/damaged", withIntermediateDirectories: true)
        for name in ["damaged/tree.db", "history/old.db.rejected"] {
            try Files.write(Array(secret.utf8), to: absent.directory + "/member/" + name)
        }
        try require(leader.port, "compaction \(try V3JSONClient(port: leader.port).range("/kept/").revision)")
        let run = try ctl(leader.port, "forget --before now")
        #expect(!run.succeeded && run.text.contains("not every member has finished"), "\(run.text)")
        #expect(run.text.contains(try Regex("Warning: .*:\(absent.port)")), "\(run.text)")
        for member in cluster.running { #expect(try files(member.directory) == []) }
        try absent.start()
        try absent.awaitLog("forgot the history", within: 60)
        #expect(absent.log.contains("applied incoming snapshot"), "\(absent.log)")
        #expect(try files(absent.directory) == [])
        try cluster.stopAndExpectNoViolations()
    }

    static let failpoints = [
        "tree.erase.after-commit", "log.cut.after-commit", "log.erase.after-truncate", "log.erase.after-vacuum",
        "history.after-remove", "forget.before-record",
    ]

    @Test(arguments: failpoints)
    func forgetContinuesAfterAKill(at failpoint: String) throws {
        let server = try Server(testDir("data"), environment: ["ETCLITE_FAILPOINT": failpoint])
        try writeAndDeleteSecrets(server.port)
        #expect(try !ctl(server.port, "forget --before now").succeeded)
        try #require(server.child.wait(seconds: 20) == .signal(SIGKILL))
        try server.restart()
        try #require(eventually(within: 60) { server.log.contains("forgot the history") }, "\(server.log)")
        #expect(try files(server.directory) == [])
        try expectIntactAfterKill(server)
    }
}
