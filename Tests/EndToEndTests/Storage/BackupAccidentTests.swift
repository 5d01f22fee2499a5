import Foundation
import SQLite
import Testing

@Suite("Backups and ordinary accidents", .blocking)
struct BackupAccidentTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    private func startWithKeys() throws -> Server {
        let server = try Server(testDir("data"))
        for number in 0..<5 { try #require(try V3JSONClient(port: server.port).put("/\(number)", "value") != nil) }
        return server
    }

    private func keyCount(in directory: String) throws -> String {
        try Program.sqlite3(directory + "/member/tree.db", "SELECT count(*) FROM v3_keys").text
    }

    @Test func shellCannotWriteToBackupsOrHistoryFiles() throws {
        try Program.skipUnlessInstalled("sqlite3")
        let server = try startWithKeys()
        try #require(
            try Program.etcliteutl("backup", "--endpoints", "127.0.0.1:\(server.port)", testDir("hot.db")).succeeded)
        let written = HistoryFiles(of: server)
        try #require(try server.client().put("/last", "the last write").isSuccess)
        try #require(try Program.etcliteutl("backup", server.directory, testDir("cold.db")).succeeded)
        try #require(eventually { written.contains("the last write") })
        let openSegment = written.path + "/" + (try #require(written.open.first))
        #expect(try Run("sqlite3", ["-cmd", ".timeout 10000", openSegment, "ANALYZE"]).text.contains("readonly"))
        try server.stop()
        // The history of a restored member begins with a base snapshot.
        try #require(try Program.etcliteutl("restore", testDir("cold.db"), "--data-dir", testDir("restored")).succeeded)
        let restored = try Server(
            testDir("restored"), flags: ["--archive-dir", testDir("archive"), "--archive-interval", "1s"])
        try restored.client().awaitArchived()
        try restored.stop()
        let history = HistoryFiles(of: restored)
        let recorded = try [#require(history.closed.first), #require(history.bases.first)].map {
            history.path + "/" + $0
        }
        for file in ["hot.db", "cold.db"].map({ testDir($0) }) + recorded {
            let before = try Files.read(file)
            for statement in ["ANALYZE", "VACUUM", "PRAGMA journal_mode=WAL"] {
                #expect(try Program.sqlite3(file, statement).text.contains("readonly"), "\(statement) in \(file)")
            }
            #expect(try Files.read(file) == before)
        }
        #expect(try Program.etcliteutl("restore", testDir("hot.db"), "--data-dir", testDir("new")).succeeded)
        #expect(try keyCount(in: testDir("new")) == "5\n")
    }

    /// etcd's `etcdctl` saves such a backup from a member of 1.3.
    @Test func salvageRecoversUnsealedBackupThatShellHasWrittenTo() throws {
        try Program.skipUnlessInstalled("sqlite3")
        let server = try startWithKeys()
        var bytes = try server.client().request("GET", "/etclite/backup").body
        server.kill()
        // The write version in the header is the seal.
        bytes[18] = 1
        bytes.withUnsafeMutableBytes {
            PageChecksum.set(UnsafeMutableRawBufferPointer(rebasing: $0[..<4096]), number: 1)
        }
        let accidents: [(sql: String, problem: String?)] = [
            ("ANALYZE", nil), ("VACUUM", nil), ("PRAGMA journal_mode=WAL", nil),
            ("UPDATE newest SET version = 7; VACUUM", "do not match the state hash"),
            ("UPDATE members SET name = 'other'; VACUUM", "users and roles are unverified"),
        ]
        for (number, accident) in accidents.enumerated() {
            let file = testDir("\(number).db")
            let new = testDir("new\(number)")
            try Files.write(bytes, to: file)
            try #require(try Program.sqlite3(file, accident.sql).succeeded)
            let run = try Program.etcliteutl("salvage", file, "--into", new)
            #expect(run.succeeded == (accident.problem == nil), "\(accident.sql): \(run.text)")
            #expect(
                run.text.contains(accident.problem ?? "nothing was lost") && run.text.contains("read unverified"),
                "\(run.text)")
            #expect(try keyCount(in: new) == "5\n")
        }
        #expect(
            try Program.etcliteutl("restore", testDir("0.db"), "--data-dir", testDir("no")).text.contains("salvage"))
    }

    @Test func fullTargetDiskIsNamedAndLeftEmpty() throws {
        try Program.skipUnlessInstalled("zstd")
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 1)
        let server = try Server(testDir("data"))
        let value = String(repeating: "v", count: 300_000)
        for number in 0..<4 { try #require(try server.client().putWithoutEcho("/\(number)", value).isSuccess) }
        let source = server.directory
        let backup = testDir("backup.db")
        let target = disk.path + "/new"
        func expectFailure(_ arguments: String...) throws {
            let run = try Run(Program.offlineTool, arguments)
            #expect(run.termination == .exit(2) && run.text.contains("choose another"), "\(arguments): \(run.text)")
            #expect(run.text.contains(target) && !run.text.contains(source), "\(arguments): \(run.text)")
            #expect(Files.names(disk.path) == [], "\(arguments)")
        }
        try expectFailure("backup", source, target)
        try server.stop()
        try #require(try Program.etcliteutl("backup", source, backup).succeeded)
        try expectFailure("backup", source, target)
        try expectFailure("export", source, target)
        try expectFailure("restore", backup, "--data-dir", target)
        for command in ["compact", "replay", "salvage"] { try expectFailure(command, source, "--into", target) }
        let history = HistoryFiles(of: server)
        let segment = try #require(history.closed.first)
        mkdir(testDir("archive"), 0o700)
        try #require(
            try Run("zstd", [history.path + "/" + segment, "-o", testDir("archive/\(segment).zst")]).succeeded)
        let run = try Program.etcliteutl("verify", testDir("archive"), "--scratch-dir", disk.path)
        #expect(run.termination == .exit(2) && run.text.contains("another place with --scratch-dir"), "\(run.text)")
    }

    @Test(.enabled(if: geteuid() == 0 && Program.isInstalled("setpriv"), "needs root and setpriv"))
    func snapshotIsSavedIntoDirectoryThatCannotBeListed() throws {
        let server = try startWithKeys()
        mkdir(testDir("drop"), 0o700)
        chmod(testDir("drop"), 0o733)
        // Without these capabilities, root has only the permissions of the mode.
        chown(testDir("drop"), 65534, 65534)
        let run = try Run(
            "setpriv",
            [
                "--bounding-set=-dac_override,-dac_read_search", Program.client, "--endpoints",
                "127.0.0.1:\(server.port)",
                "snapshot", "save", testDir("drop/today.db"),
            ], environment: ["ETCDCTL_API": "3"])
        #expect(run.succeeded && Files.names(testDir("drop")) == ["today.db"], "\(run.text)")
    }

    @Test func restoreTakesTheServersSpellingsOfItsOwnURL() throws {
        let server = try startWithKeys()
        try server.stop()
        try #require(try Program.etcliteutl("backup", server.directory, testDir("backup.db")).succeeded)
        // The resolver turns 127.1 into 127.0.0.1, as it does a name.
        let spellings = ["http://127.0.0.1:2380", " HTTP://127.0.0.1:2380\n", "http://127.1:2380"]
        var clusters: Set<String> = []
        for (number, url) in spellings.enumerated() {
            for command in [["restore"], ["snapshot", "restore"]] {
                let flags = [
                    "--data-dir", testDir("\(command[0])\(number)"), "--name", "a", "--initial-advertise-peer-urls",
                    url,
                    "--initial-cluster", "a=http://127.0.0.1:2380,b=http://127.0.0.2:2380", "--bump-revision", "5",
                ]
                let run = try Run(Program.offlineTool, command + [testDir("backup.db")] + flags)
                clusters.insert(
                    String(try #require(run.text.firstMatch(of: /(?:cluster: +|to cluster )(\w+)/), "\(run.text)").1))
            }
        }
        #expect(clusters.count == 1)
    }

    @Test func memberThatIsRestoredAloneSaysSoAndWarnsAtItsStart() throws {
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        try cluster.start()
        let member = cluster.members[0]
        try #require(
            try Program.etcliteutl("backup", "--endpoints", "127.0.0.1:\(member.port)", testDir("backup.db")).succeeded)
        for member in cluster.members { member.kill() }
        #expect(!member.log.contains("only member"))
        Files.remove(member.directory)
        let run = try Program.etcliteutl("snapshot", "restore", testDir("backup.db"), "--data-dir", member.directory)
        #expect(run.succeeded && run.text.contains("only member of the new cluster"), "\(run.text)")
        try member.start()
        try member.awaitLog("--initial-cluster lists 2 members, but this is the only member")
    }

    @Test func initialRestoreNeverRepeatsRevisions() throws {
        let archiving = ["--archive-dir", testDir("archive"), "--archive-interval", "1s"]
        var seen: Int64 = 0
        func live(in name: String, _ flags: [String]) throws {
            let server = try Server(testDir(name), flags: ["--auto-join"] + flags)
            let revision = try #require(try V3JSONClient(port: server.port).put("/key", name))
            #expect(revision > seen && revision < 100_000_000_000_000, "\(name)")
            seen = revision
            if flags.contains("--archive-dir") { try server.client().awaitArchived() }
            try server.stop()
        }
        try live(in: "first", archiving)
        let timeline = try #require(HistoryFiles.timelines(in: testDir("archive")).first).path
        try #require(try Program.etcliteutl("backup", testDir("first"), testDir("backup.db")).succeeded)
        for name in ["file", "same-file"] { try live(in: name, ["--initial-restore", testDir("backup.db")]) }
        // A timeline whose revisions are ahead of the clock.
        let ahead = ["restore", testDir("backup.db"), "--data-dir", testDir("ahead"), "--bump-revision", "\(2 * seen)"]
        try #require(try Run(Program.offlineTool, ahead).succeeded)
        try live(in: "ahead", archiving)
        try live(in: "file-with-archive", ["--initial-restore", testDir("backup.db")] + archiving)
        try live(in: "timeline", ["--initial-restore", timeline])
    }

    @Test func initialRestoreOfAFileStartsAboveTheRemoteArchiveOrFails() throws {
        let backup = testDir("backup.db")
        try Server(testDir("first")).stop()
        try #require(try Program.etcliteutl("backup", testDir("first"), backup).succeeded)
        // Release 1.2.0 gave a restored cluster such revisions, which are far ahead of the clock.
        let long: Int64 = 1_800_000_000_000_000
        let ahead = ["restore", backup, "--data-dir", testDir("ahead"), "--bump-revision", "\(long)"]
        try #require(try Run(Program.offlineTool, ahead).succeeded)
        let remote = "--archive-remote=:local:" + testDir("bucket")
        let earlier = try Server(testDir("ahead"), flags: [remote, "--archive-interval=1s"])
        let seen = try #require(try V3JSONClient(port: earlier.port).put("/key", "earlier"))
        try earlier.client().awaitArchived("remote")
        try earlier.stop()

        let restoring = ["--auto-join", "--initial-restore", backup]
        let blind = try Server(spawning: testDir("later"), flags: restoring + ["--archive-remote=unknown:bucket"])
        #expect(blind.child.wait(seconds: 120) == .exit(1))
        let later = try Server(testDir("later"), flags: restoring + [remote])
        #expect(try #require(try V3JSONClient(port: later.port).put("/key", "later")) > seen)
    }
}
