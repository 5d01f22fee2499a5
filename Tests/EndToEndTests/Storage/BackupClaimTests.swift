import Foundation
import Testing

@Suite("No copy claims more than it has", .blocking)
struct BackupClaimTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    @Test func compactAfterACrashKeepsTheWholeHistory() throws {
        let server = try Server(testDir("data"))
        for number in 0..<50 { try #require(try V3JSONClient(port: server.port).put("/\(number)", "value") != nil) }
        server.kill()
        try #require(try Program.etcliteutl("compact", server.directory, "--into", testDir("new")).succeeded)
        try Server(testDir("new")).stop()
        let history = try Program.etcliteutl("history", testDir("new"), "/", "--prefix", "--v3", "--json").text
        #expect(history.split(separator: "\n").count { $0.hasPrefix("{") } == 50, "\(history)")
    }

    @Test func fileOfEtcdWithoutItsDigestIsNotPassedOffAsChecked() throws {
        let server = try Server(testDir("data"))
        for value in ["old", "new"] { try #require(try V3JSONClient(port: server.port).put("/key", value) != nil) }
        try #require(try Program.etcliteutl("export", server.directory, testDir("whole")).succeeded)
        let file = testDir("db")
        try Files.write(Array(Files.read(testDir("whole")).dropLast(32)), to: file)
        for line in [["verify", file], ["get", file, "/key"], ["restore", file, "--into", testDir("new")]] {
            let run = try Run(Program.offlineTool, line)
            #expect(!run.succeeded && run.text.contains("snapshot missing hash"), "\(run.text)")
        }
        let status = try Program.etcliteutl("snapshot", "status", file, "-w", "json")
        #expect(status.text.contains("it is not checked") && status.succeeded, "\(status.text)")
        #expect(try Program.etcliteutl("restore", file, "--into", testDir("new"), "--skip-hash-check").succeeded)
    }

    @Test func directoryOfOneOfSeveralEtcdMembersIsNotTakenForTheLatestState() throws {
        let etcd = try Etcd(in: testDir)
        let client = V3JSONClient(port: etcd.port)
        try #require(try client.put("/key", "value") != nil)
        try #require(try client.call("cluster/member/add", ["peerURLs": ["http://127.0.0.1:1"]]) != nil)
        etcd.stop()
        let restore = ["restore", testDir("etcd"), "--single-member", "--data-dir"]
        let doubted = try Run(Program.offlineTool, restore + [testDir("doubted")])
        #expect(doubted.termination == .exit(1) && doubted.text.contains("other members"), "\(doubted.text)")
        let vouched = try Run(Program.offlineTool, restore + [testDir("vouched"), "--bump-revision", "0"])
        #expect(vouched.succeeded, "\(vouched.text)")
        let refused = try Program.etcliteutl("dump", testDir("etcd"))
        #expect(refused.termination == .exit(1) && refused.text.contains("may have later writes"), "\(refused.text)")
        let accepted = try Program.etcliteutl("dump", testDir("etcd"), "--at", "now")
        #expect(accepted.succeeded && accepted.text.contains(#"{"key":"#), "\(accepted.text)")
    }

    @Test func memberStartsBesideALinkToItsDatabaseOrACopyButNotBesideABackup() throws {
        let server = try Server(testDir("data"))
        try #require(try server.client().put("/key", "value").isSuccess)
        try server.stop()
        try #require(try Program.etcliteutl("backup", server.directory, testDir("backup.db")).succeeded)
        let state = server.directory + "/member/tree.db"
        let marker = server.directory + "/member/snap/db"
        let text = try Files.read(marker)
        for tool in ["ln", "cp"] {
            try #require(try Run(tool, ["-f", state, marker]).succeeded)
            try server.restart()
            #expect(try server.client().request("GET", "/v2/keys/key").text.contains("value"))
            try server.stop()
            #expect(try Files.read(marker) == text)
        }
        try #require(try Run("cp", [testDir("backup.db"), marker]).succeeded)
        try server.respawn()
        #expect(
            server.child.wait(seconds: 60) == .exit(1) && server.log.contains("etcliteutl restore"), "\(server.log)")
    }

    @Test func idleClusterFeedsItsArchiveAndVerifyFailsForOneThatEndedLongAgo() throws {
        let archive = testDir("archive")
        let server = try Server(
            testDir("data"), flags: ["--archive-dir", archive, "--archive-interval", "1s"],
            environment: ["ETCLITE_IDLE_ENTRY_SECONDS": "1"])
        #expect(
            try eventually {
                try Program.etcliteutl("restore", "--archive", archive, "--to", "7", "--dry-run").succeeded
            })
        try server.stop()
        #expect(try Program.etcliteutl("verify", archive, "--since", "1s ago").succeeded)
        let later = ISO8601DateFormatter().string(from: Date(timeIntervalSinceNow: 3600))
        let run = try Program.etcliteutl("verify", archive, "--since", later)
        #expect(run.termination == .exit(1) && run.text.contains("long before --since"), "\(run.text)")
    }

    @Test func archiveDirectoryIsNotCreatedBelowAMissingMount() throws {
        let server = try Server(spawning: testDir("data"), flags: ["--archive-dir", testDir("mount/archive")])
        #expect(server.child.wait(seconds: 60) == .exit(1) && server.log.contains("mount its volume"), "\(server.log)")
        #expect(!Files.exists(testDir("mount")))
    }

    @Test func everyReaderNoticesADispute() throws {
        let archive = testDir("archive")
        let server = try Server(testDir("data"), flags: ["--archive-dir", archive])
        try #require(try V3JSONClient(port: server.port).put("/key", "given up") != nil)
        try server.stop()
        let timeline = try #require(FileManager.default.contentsOfDirectory(atPath: archive).first)
        try Files.write([], to: "\(archive)/\(timeline)/disputed.0.\(timeline).1")
        for line in [["get", archive, "/key"], ["dump", archive], ["history", archive, "/key"], ["log", archive]] {
            let run = try Run(Program.offlineTool, line)
            #expect(!run.succeeded && run.text.contains("is disputed"), "\(run.text)")
            let chosen = try Run(Program.offlineTool, line + ["--timeline", timeline])
            #expect(chosen.succeeded && chosen.text.contains("is disputed"), "\(chosen.text)")
        }
    }
}
