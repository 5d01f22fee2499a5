import Foundation
import Testing

@Suite("Replay, restore and verify with a member's history", .blocking)
struct PointInTimeRestoreTests {
    static let failpoints = ["replay.flushed", "restore.replayed"]

    private let testDir: TestDirectory
    private let server: Server
    /// The history directory has the layout of one timeline of an archive.
    private var archive: String { server.directory + "/member/history" }

    /// Writes the revisions 2 to 11, each with the value of its number, and a v2 key after each.
    init() throws {
        testDir = try TestDirectory()
        server = try Server(
            testDir("data"), flags: ["--snapshot-count", "5"], environment: ["ETCLITE_RETAINED_ENTRIES": "2"])
        for revision in 2...11 {
            if revision == 6 {
                server.kill()
                try server.restart(environment: ["ETCLITE_RETAINED_ENTRIES": "2"])
            }
            try #require(try V3JSONClient(port: server.port).put("/k", "\(revision)") == Int64(revision))
            try server.client().put("/v2", "\(revision)")
        }
        try server.stop()
    }

    private func succeed(_ arguments: String...) throws -> String {
        let run = try Run(Program.offlineTool, arguments)
        try #require(run.succeeded, "\(arguments): \(run.text)")
        return run.text
    }

    private func shell(_ command: String) throws -> Run {
        try Run(
            "sh", ["-c", "cd \(testDir("")) && \(command)"],
            environment: ["U": Program.offlineTool, "TMPDIR": testDir("")])
    }

    /// The first response to a watch of `/k` that has events or ends the watch.
    private func watch(port: UInt16, from revision: Int) throws -> String {
        let client = HTTPClient(port: port)
        let key = V3JSONClient.base64("/k")
        try client.startStream(
            "/v3/watch", json: #"{"create_request":{"key":"\#(key)","start_revision":"\#(revision)"}}"#)
        while let text = try client.nextChunk() {
            if text.contains("events") || text.contains("canceled") { return text }
        }
        throw Failure("the watch ended without a response")
    }

    @Test func restoreAndReplayRepeatNoRevision() throws {
        _ = try succeed("backup", server.directory, testDir("backup.db"))
        var seen: Int64 = 11
        let restore = ["restore", testDir("backup.db")]
        for (number, command) in [restore, restore, ["replay", server.directory, "--to", "@4"]].enumerated() {
            try #require(try Run(Program.offlineTool, command + ["--into", testDir("new\(number)")]).succeeded)
            let status = try succeed("status", testDir("new\(number)"), "--json")
            let revision = try #require(status.firstMatch(of: /"revision":(\d+)/).flatMap { Int64($0.1) })
            #expect(revision > seen, "\(command)")
            seen = revision
        }
    }

    /// Runs a member on the archive, and returns the times of all writes in its history.
    private func live(in directory: String, writing values: [String]) throws -> [String] {
        let member = try Server(testDir(directory), flags: ["--archive-dir", testDir("archive")])
        for value in values { try #require(try V3JSONClient(port: member.port).put("/t", value) != nil) }
        try member.stop()
        let lines = try succeed("history", member.directory, "/t", "--v3", "--json")
        return lines.matches(of: /"time":"([^"]+)"/).map { String($0.1) }
    }

    private func restore(to time: String) throws -> Run {
        try Program.etcliteutl("restore", "--archive", testDir("archive"), "--to", time, "--dry-run")
    }

    @Test func timeDoesNotChooseAmongTimelinesAndOnlyThoseThatNoneContinuesAreJudged() throws {
        let archive = testDir("archive")
        let old = try live(in: "old", writing: ["early", "kept", "given up"])
        let first = try #require(HistoryFiles.timelines(in: archive).first).path
        _ = try succeed("restore", "--archive", archive, "--to", "@3", "--data-dir", testDir("new"))
        let new = try live(in: "new", writing: ["later"])
        for time in [old[0], old[2]] + new { #expect(try restore(to: time).text.contains("has 2 timelines")) }
        let second = try #require(HistoryFiles.timelines(in: archive).first { $0.path != first }).path
        for (timeline, passes) in [(first, true), (second, false)] {
            try Files.write([], to: "\(timeline)/disputed.0.\(timeline.split(separator: "/").last ?? "").1")
            for command in ["status", "verify"] {
                #expect(try Program.etcliteutl(command, archive).succeeded == passes, "\(command) \(timeline)")
            }
        }
    }

    @Test(arguments: [SIGINT, SIGTERM, SIGHUP, SIGPIPE])
    func signalRemovesTheUnfinishedDirectoryAndItsParents(signal: Int32) throws {
        let command = try Child(
            Program.offlineTool, ["restore", "--archive", archive, "--data-dir", testDir("parent/new")],
            environment: ["ETCLITE_FAILPOINT": "restore.replayed:600000ms"], output: testDir("restore.log"))
        try #require(eventually { Files.exists(testDir("parent/new.partial/member/tree.db")) }, "\(command.text)")
        command.send(signal)
        #expect(command.wait(seconds: 60) == .signal(signal) && !Files.exists(testDir("parent")), "\(command.text)")
    }

    @Test func restoredClusterKeepsOldRevisionsAndRejectsDiscardedOnes() throws {
        let preview = try succeed(
            "restore", "--archive", archive, "--to", "@7", "--data-dir", testDir("dry"), "--dry-run")
        #expect(
            preview.contains(/7, bumped to \d{13}/) && preview.contains("revision 11")
                && !Files.exists(testDir("dry")))
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        for member in cluster.members {
            let text = try succeed(
                "restore", "--archive", archive, "--to", "@7", "--data-dir", member.directory, "--name", member.name,
                "--initial-cluster", member.initialCluster.joined(separator: ","))
            #expect(text.hasPrefix("timeline:") && text.contains("--to "), "\(text)")
        }
        try cluster.start()
        let client = V3JSONClient(port: cluster.ports[0])
        #expect(
            try client.range("/").states.map(\.value) == ["7"] && client.range("/", at: 4).states.map(\.value) == ["4"])
        #expect(try cluster.members[1].files().files["/v2"]?.value == "6")
        #expect(try client.call("kv/range", ["key": V3JSONClient.base64("/k"), "revision": "9"]) == nil)
        let new = try #require(try client.put("/k", "new"))
        #expect(new > 1_000_000_000_000)
        for port in cluster.ports {
            #expect(try watch(port: port, from: 3).contains(#""mod_revision":"3""#))
            #expect(try watch(port: port, from: 8).contains(#""mod_revision":"\#(new)""#))
            #expect(try watch(port: port, from: 12).contains(#""compact_revision":"\#(new - 1)""#))
        }
        #expect(try client.call("maintenance/hashkv", ["revision": "5"]) != nil)
        #expect(try client.call("kv/compaction", ["revision": "500"]) != nil)
        #expect(try client.range("/", at: new - 1).states.map(\.value) == ["7"])
        try cluster.stopAndExpectNoViolations()
    }

    @Test func replayWithoutStateDatabaseServesTheLastWrite() throws {
        for name in Files.names(server.directory + "/member") where name.hasPrefix("tree.db") {
            Files.remove(server.directory + "/member/" + name)
        }
        #expect(try succeed("replay", server.directory, "--into", testDir("new")).contains("recorded state hashes"))
        _ = try succeed("replay", server.directory, "--into", testDir("early"), "--to", "@4")
        for (name, value) in [("new", "11"), ("early", "4")] {
            let rebuilt = try Server(testDir(name))
            #expect(try V3JSONClient(port: rebuilt.port).range("/").states.map(\.value) == [value])
            try rebuilt.stop()
            #expect(try succeed("verify", testDir(name) + "/member/history").contains("ok: no problem found"))
        }
    }

    @Test(arguments: failpoints + ["restore.before-rename", "replay.before-rename"])
    func killedToolLeavesNothingInTheWayOfTheNextRun(failpoint: String) throws {
        let arguments =
            failpoint.hasPrefix("replay")
            ? ["replay", server.directory, "--into", testDir("new")]
            : ["restore", "--archive", archive, "--data-dir", testDir("new")]
        func files() throws -> [[UInt8]] { try Files.names(archive).map { try Files.read(archive + "/" + $0) } }
        let before = try files()
        let killed = try Run(Program.offlineTool, arguments, environment: ["ETCLITE_FAILPOINT": failpoint])
        #expect(killed.termination == .signal(SIGKILL) && !Files.exists(testDir("new")), "\(killed.text)")
        let again = try Run(Program.offlineTool, arguments)
        #expect(again.succeeded && !Files.exists(testDir("new.partial")), "\(again.text)")
        #expect(try succeed("get", testDir("new"), "--v3", "/k") == "11\n" && files() == before)
    }

    @Test func verifyExitsWithOneAndNamesATruncatedFile() throws {
        #expect(try succeed("verify", archive, "--json").contains(#""ok":true"#))
        let name = try #require(Files.names(archive).last { $0.hasPrefix("log-") && $0.hasSuffix(".db") })
        try Files.truncate(archive + "/" + name, to: 5000)
        let run = try Program.etcliteutl("verify", archive, "--json")
        #expect(
            run.termination == .exit(1) && run.text.contains(#""ok":false"#) && run.text.contains(name), "\(run.text)")
    }

    @Test func backupStreamsThroughPipes() throws {
        try server.restart()
        for source in ["data", "--endpoints http://127.0.0.1:\(server.port)"] {
            let run = try shell(
                "rm -rf new; $U backup \(source) - | tee b.db | $U restore - --data-dir new && $U verify - <b.db")
            #expect(
                run.succeeded && run.text.contains("source member:") && run.text.contains("ok: no problem"),
                "\(run.text)")
            #expect(try succeed("get", testDir("new"), "--v3", "/k") == "11\n")
        }
        #expect(try shell("head -c 9000 b.db | $U verify -").termination == .exit(1))
        #expect(try shell("$U backup data - >/dev/full").termination == .exit(2))
        #expect(!Files.names(testDir("")).contains { $0.hasPrefix("etclite.") })
    }
}
