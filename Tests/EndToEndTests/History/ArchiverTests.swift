import Foundation
import Testing

@Suite("The archive directory", .blocking)
struct ArchiverTests {
    static let failpoints = [
        "history.before-commit", "history.before-index-commit", "history.before-rename", "history.after-remove",
        "history.base-before-rename", "archive.before-sync", "archive.before-rename", "archive.after-rename",
        "archive.after-command",
    ]

    private func flags(_ testDir: TestDirectory) -> [String] {
        ["--archive-dir", testDir("archive"), "--archive-interval", "1s"]
    }

    private func expectVerified(_ archive: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
        let run = try Program.etcliteutl("verify", archive)
        #expect(run.succeeded, "\(run.text)", sourceLocation: sourceLocation)
    }

    @Test("Three members feed one archive, which restores every archived write after all of them are destroyed")
    func archiveOutlivesAllMembers() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: flags(testDir))
        try cluster.start()
        let ledger = Ledger()
        let load = Load(on: cluster.ports, ledger, .init(writers: 3, isPersistent: true))
        try #require(eventually { ledger.acknowledged > 100 })
        // The writes may take less time than the first segment needs to reach the archive, and a killed member adds
        // none.
        let hasEveryMemberArchived = eventually {
            let names = HistoryFiles.timelines(in: testDir("archive")).flatMap { $0.closed }
            return Set(names.compactMap { $0.split(separator: "-").last }).count == 3
        }
        try #require(hasEveryMemberArchived)
        try cluster.leader().kill()
        let before = ledger.acknowledged
        try #require(eventually { ledger.acknowledged > before + 100 })
        try load.stop()
        // The archive gets the last writes without a shutdown and without further writes.
        let client = try cluster.leader().client()
        try client.awaitArchived()
        #expect(try eventually { try client.metric("etclite_archive_lag_seconds{destination=\"dir\"}") == 0 })
        for member in cluster.members {
            member.kill()
            Files.remove(member.directory)
        }
        let timelines = HistoryFiles.timelines(in: testDir("archive"))
        try #require(timelines.count == 1)
        #expect(Set(timelines[0].closed.compactMap { $0.split(separator: "-").last }).count == 3)
        try expectVerified(testDir("archive"))
        try ledger.expectNoViolations(on: HistoryFiles.restore(testDir("archive"), into: testDir("restored")))
    }

    @Test func oneMemberArchivesAndAnotherTakesOverWithoutAGap() throws {
        let testDir = try TestDirectory()
        let archive = testDir("archive")
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: flags(testDir))
        try cluster.start()
        var count = 0
        func segments() -> Set<String> {
            Set(HistoryFiles.timelines(in: archive).flatMap(\.closed))
        }
        /// Returns the files that one more write adds.
        func write() throws -> Set<String> {
            let before = segments()
            count += 1
            try #require(try cluster.leader().client().put("/\(count)", "1").isSuccess)
            for member in cluster.running {
                try #require(try member.client().request("GET", "/v2/keys/\(count)?quorum=true").isSuccess)
                try member.client().awaitArchived()
            }
            return segments().subtracting(before)
        }
        var added: Set<String> = []
        for _ in 1...5 where added.count != 1 { added = try write() }
        let name = try #require(added.count == 1 ? added.first : nil, "\(added)")
        try #require(try cluster.members.first { name.hasSuffix("-\(try $0.id()).db.zst") }).kill()
        for _ in 1...2 { #expect(try !write().isEmpty) }
        for member in cluster.members { member.kill() }
        try expectVerified(archive)
        #expect(try HistoryFiles.restore(archive, into: testDir("restored")).files().files.count == count)
    }

    @Test func lagCountsAWriteThatWaitsForItsFlush() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: flags(testDir))
        try server.client().awaitArchived()
        try server.stop()
        try server.restart(environment: ["ETCLITE_FAILPOINT": "tree.write.begin:600000ms"])
        #expect(
            try eventually { try server.client().metric("etclite_archive_lag_seconds{destination=\"dir\"}") ?? 0 > 0 })
    }

    @Test func verifyAndRestoreRepeatAFailedFetchAndSayHowOldTheEndIs() throws {
        let testDir = try TestDirectory()
        try Server(testDir("data"), flags: flags(testDir)).stop()
        let files = try #require(HistoryFiles.timelines(in: testDir("archive")).first).path
        let failsFirst = "rmdir \(testDir("failed")) || { mkdir \(testDir("failed")); exit 1; }; "
        let remote = [
            "--list-command", failsFirst + "ls \(files)", "--restore-command", failsFirst + "cp \(files)/%f %p",
        ]
        for command in [["verify"], ["restore", "--data-dir", testDir("new")]] {
            let run = try Run(Program.offlineTool, command + remote)
            #expect(run.succeeded && run.text.contains(/archive ends.*s ago/), "\(run.text)")
        }
    }

    @Test func standbyOfRolledBackClusterDoesNotMixItsHistoryIn() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir, flags: ["--archive-dir", testDir("archive")])
        func run(writing value: String) throws {
            try cluster.start()
            for member in cluster.members { try #require(try member.client().put("/key", value).isSuccess) }
        }
        try run(writing: "first")
        let standby = try cluster["b"].id()
        for member in cluster.members { try member.stop() }
        for member in cluster.members { try Files.copy(member.directory, to: member.directory + ".old") }
        let files = try #require(HistoryFiles.timelines(in: testDir("archive")).first)
        let early = files.closed
        try run(writing: "archived")
        for member in cluster.members {
            try member.stop()
            Files.remove(member.directory)
            try Files.copy(member.directory + ".old", to: member.directory)
        }
        for name in files.closed where name.contains(standby) && !early.contains(name) {
            Files.remove(files.path + "/" + name)
        }
        try run(writing: "another history")
        for member in cluster.members { try member.stop() }
        try cluster["b"].awaitLog("has a different history for the same indexes")
    }

    @Test("After a kill at any step of the archiver, the archive gets every write", arguments: failpoints)
    func killAtFailpointLosesNothing(failpoint: String) throws {
        let testDir = try TestDirectory()
        // A command outlives a killed server, so it renames its copy: verify must not find a half-written file.
        let copy = testDir("copy.$$")
        let remote = testDir("remote")
        let command = "mkdir -p \(remote) && install %p \(copy) && mv \(copy) \(remote)/%f"
        let more = ["--history-retention", "1s", "--archive-command", command]
        let server = try Server(
            spawning: testDir("data"), flags: flags(testDir) + more,
            environment: ["ETCLITE_FAILPOINT": failpoint + ":2"])
        let ledger = Ledger()
        if (try? server.waitUntilReady()) != nil {
            let load = Load(on: server.port, ledger, .init(writers: 1))
            load.throttle()
            _ = server.child.wait(seconds: 40)
            try load.stop()
        }
        try #require(
            server.child.termination == .signal(SIGKILL), "the failpoint was never reached: \(server.log.suffix(500))")
        try server.restart()
        try server.client().awaitArchived("command")
        server.kill()
        #expect(!server.log.contains(" W | history"), "\(server.log)")
        try expectVerified(testDir("remote"))
        try ledger.expectNoViolations(on: HistoryFiles.restore(testDir("archive"), into: testDir("restored")))
    }

    @Test(
        "Without a retention, the archive gets a base when it is turned on later, and local files go once they are archived"
    )
    func archiveWithoutLocalHistoryIsRestorable() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--history-retention", "0"])
        try #require(try server.client().put("/early", "1").isSuccess)
        try server.stop()
        try server.restart(moreFlags: flags(testDir))
        try #require(try server.client().put("/late", "2").isSuccess)
        try server.client().awaitArchived()
        let history = HistoryFiles(of: server)
        #expect(eventually { (history.open + history.closed + history.bases).isEmpty })

        for timeline in HistoryFiles.timelines(in: testDir("archive")) { Files.remove(timeline.path) }
        try #require(try server.client().put("/last", "3").isSuccess)
        try server.client().awaitArchived()
        #expect(eventually { server.log.contains("has disappeared") })
        server.kill()
        #expect(try HistoryFiles.restore(testDir("archive"), into: testDir("restored")).files().files.count == 3)
    }

    @Test(
        "A large base snapshot is streamed beside writes, and the archive restores from it", arguments: [true, false])
    func streamedBaseSnapshotIsRestorable(isKeptLocally: Bool) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--history-retention", "0"])
        let value = String(repeating: "v", count: 100_000)
        for number in 0..<100 { try #require(try server.client().putWithoutEcho("/early/\(number)", value).isSuccess) }
        try server.stop()
        // A copy with VACUUM INTO would end the process.
        let environment = ["ETCLITE_COMPACTED_BASE_BYTES": "1", "ETCLITE_TREE_CHECKPOINT_BYTES": "65536"]
            .merging(["ETCLITE_FAILPOINT": "backup.copied"]) { one, _ in one }
        try server.restart(
            environment: environment, moreFlags: flags(testDir) + ["--history-retention", isKeptLocally ? "1h" : "0"])
        for number in 0..<100 { try #require(try server.client().put("/early/\(number)", "late").isSuccess) }
        try server.client().awaitArchived()
        #expect(!isKeptLocally || HistoryFiles(of: server).bases.count == 1)
        server.kill()
        let restored = try HistoryFiles.restore(testDir("archive"), into: testDir("restored")).files().files
        #expect(restored.count == 100 && restored.values.allSatisfy { $0.value == "late" })
    }

    @Test("A forced, a restored and a re-created cluster each get a restorable timeline of their own")
    func forksGetOwnTimelines() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir, flags: flags(testDir))
        var seen: Set<String> = []
        func expectNewTimeline(_ client: HTTPClient, _ name: String) throws -> String {
            try #require(try client.put("/" + name, "1").isSuccess)
            try client.awaitArchived()
            let new = HistoryFiles.timelines(in: testDir("archive")).map(\.path).filter { seen.insert($0).inserted }
            try #require(new.count == 1, "\(name): \(new)")
            return new[0]
        }
        try cluster.start()
        let member = try cluster["a"]
        let first = try expectNewTimeline(member.client(), "first")
        for member in cluster.members { member.kill() }
        member.flags.append("--force-new-cluster")
        try member.start()
        let forced = try expectNewTimeline(member.client(), "forced")
        member.kill()

        let restored = try HistoryFiles.restore(forced, into: testDir("restored"), flags: flags(testDir))
        let third = try expectNewTimeline(restored.client(), "restored")
        restored.kill()

        member.flags.removeLast()
        for member in cluster.members { Files.remove(member.directory) }
        try cluster.start()
        let again = try expectNewTimeline(member.client(), "again")
        for member in cluster.members { member.kill() }
        for (number, (timeline, keys)) in [
            (first, ["/first"]), (third, ["/first", "/forced", "/restored"]), (again, ["/again"]),
        ].enumerated() {
            #expect(
                try HistoryFiles.restore(timeline, into: testDir("copy\(number)")).files().files.keys.sorted() == keys)
        }
    }

    @Test("A member whose data directory was rolled back does not mix its new history into the archive")
    func rolledBackMemberIsRejected() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--archive-dir", testDir("archive")])
        try server.stop()
        try Files.copy(testDir("data"), to: testDir("old"))
        try server.restart()
        try #require(try server.client().put("/key", "archived at shutdown").isSuccess)
        try server.stop()
        Files.remove(testDir("data"))
        try Files.copy(testDir("old"), to: testDir("data"))
        try server.restart()
        try #require(try server.client().put("/key", "another history").isSuccess)
        try server.stop()
        #expect(eventually { server.log.contains("has a different history for the same indexes") }, "\(server.log)")
        let refused = try Program.etcliteutl("restore", "--archive", testDir("archive"), "--dry-run")
        #expect(refused.termination == .exit(1) && refused.text.contains("is disputed"), "\(refused.text)")
        let timeline = try #require(Files.names(testDir("archive")).first)
        let chosen = try Program.etcliteutl(
            "restore", "--archive", testDir("archive"), "--timeline", timeline, "--data-dir", testDir("restored"))
        try #require(chosen.succeeded, "\(chosen.text)")
        #expect(try Server(testDir("restored")).files().files["/key"]?.value == "archived at shutdown")
    }

    @Test("An unusable archive directory fails the start of a new member")
    func unusableDirectoryFailsStart() throws {
        let testDir = try TestDirectory()
        try Files.write([], to: testDir("archive"))
        let server = try Server(spawning: testDir("data"), flags: flags(testDir))
        #expect(server.child.wait(seconds: Server.startSeconds) == .exit(1))
        #expect(eventually { server.log.contains("choose another --archive-dir") }, "\(server.log)")
    }
}
