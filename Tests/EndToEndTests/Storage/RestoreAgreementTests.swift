import Foundation
import Testing

/// `Tests/Models/restores.py` combines these cases at random, with every command.
@Suite("Several restored hosts agree at their first start", .blocking)
struct RestoreAgreementTests {
    private let testDir: TestDirectory
    private let cluster: LocalCluster
    private let a: LocalCluster.Member
    private let b: LocalCluster.Member
    private let c: LocalCluster.Member

    init() throws {
        testDir = try TestDirectory()
        let source = try Server(testDir("source"))
        try #require(try source.client().put("/key", "saved").isSuccess)
        try #require(try Program.etcliteutl("backup", source.directory, testDir("backup.db")).succeeded)
        cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        a = try cluster["a"]
        b = try cluster["b"]
        c = try cluster["c"]
    }

    private func restore(_ members: LocalCluster.Member..., flags: [String] = []) throws {
        for member in members {
            member.kill()
            try? FileManager.default.removeItem(atPath: member.directory)
            let run = try Run(
                Program.client,
                [
                    "snapshot", "restore", testDir("backup.db"), "--data-dir", member.directory, "--name", member.name,
                    "--initial-advertise-peer-urls", member.peerURL, "--initial-cluster",
                    member.initialCluster.joined(separator: ","),
                ] + flags, environment: ["ETCDCTL_API": "3"])
            try #require(run.succeeded && run.text.contains("added member"), "\(run.text)")
            try member.spawn()
        }
    }

    private func expectValue(_ value: String, on members: LocalCluster.Member...) throws {
        for member in members {
            try member.awaitReady()
            #expect(try member.client().request("GET", "/v2/keys/key?quorum=true").text.contains(value))
        }
    }

    @Test func lateHostJoinsOnceAndRestoringOneHostAtATimeEndsWithTheBackup() throws {
        try restore(a, b)
        try a.awaitReady()
        try #require(try a.client().put("/key", "later").isSuccess)
        try restore(c, flags: ["--bump-revision", "5"])
        try c.awaitLog("a was restored from another backup or with other flags")
        try restore(c)
        try expectValue("later", on: c)
        try restore(c)
        try c.awaitLog("in which this member has run before")
        try restore(b)
        try expectValue("saved", on: b, c)
        try a.awaitLog("Each restore makes a new cluster", within: 60)
        try restore(a)
        try expectValue("saved", on: a)
    }

    @Test func hostThatNeverRanGivesNoQuorumToALeftoverMember() throws {
        try restore(a, b)
        try a.awaitReady()
        try #require(try a.client().put("/key", "given up").isSuccess)
        b.kill()
        try restore(c)
        try c.awaitLog("which does not serve", within: 60)
        try restore(b)
        try expectValue("saved", on: b, c)
    }

    @Test func logMovesToItsOwnDirectoryAndForceNeedsNoMajority() throws {
        a.flags += ["--wal-dir", testDir("wal"), "--force-new-cluster"]
        try restore(a, flags: ["--wal-dir", testDir("wal")])
        try expectValue("saved", on: a)
        #expect(Files.exists(testDir("wal/log.db")) && !Files.exists(a.directory + "/member/provisional.db"))
    }

    @Test func copiesOfAStoppedMemberAreDoubtfulAndItsBackupNeedsAMemberList() throws {
        try restore(a, b)
        try a.awaitReady()
        let revision = try #require(try V3JSONClient(port: a.port).put("/key", "later"))
        try #require(try Program.etcliteutl("backup", a.directory, testDir("running.db")).succeeded)
        try a.stop()
        for (number, command) in ["backup", "backup --tree-only", "export", "replay --to now --into", "salvage --into"]
            .enumerated()
        {
            let words = command.components(separatedBy: " ")
            let run = try Run(
                Program.offlineTool, [words[0], a.directory] + words.dropFirst() + [testDir("copy\(number)")])
            #expect(
                run.termination == .exit(1) && run.text.contains("other voters")
                    && Files.exists(testDir("copy\(number)")), "\(run.text)")
        }
        let history = try Program.etcliteutl(
            "restore", "--archive", a.directory + "/member/history", "--into", testDir("h"))
        #expect(history.termination == .exit(1) && history.text.contains("other voters"), "\(history.text)")
        #expect(
            try Program.etcliteutl("replay", a.directory, "--to", "@\(revision)", "--into", testDir("earlier"))
                .succeeded)
        let restore = ["restore", testDir("copy0"), "--data-dir", testDir("new")]
        #expect(try Run(Program.offlineTool, restore).text.contains("--single-member") && !Files.exists(testDir("new")))
        #expect(try Run(Program.offlineTool, restore + ["--single-member"]).succeeded)
    }
}
