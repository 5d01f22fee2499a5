import Foundation
import Testing

/// The commands of etcd's offline tool, and the directories that a restore accepts.
@Suite("etcdutl", .blocking)
struct EtcdutlTests {
    private let testDir: TestDirectory
    private let server: Server
    private var snapshot: String { testDir("saved.db") }

    /// A running member at revision 5, and its snapshot.
    init() throws {
        testDir = try TestDirectory()
        server = try Server(testDir("data"))
        try FileManager.default.createSymbolicLink(atPath: testDir("etcdutl"), withDestinationPath: Program.server)
        for line in ["put a 1", "put b 2", "put a 3", "del b", "snapshot save \(snapshot)"] { try ctl(line) }
    }

    @discardableResult
    private func ctl(_ line: String, port: UInt16? = nil) throws -> String {
        let flags = ["--endpoints=127.0.0.1:\(port ?? server.port)", "--command-timeout=60s"]
        let run = try Run(Program.client, flags + line.split(separator: " ").map(String.init))
        guard run.succeeded else { throw Failure("\(line): \(run.text)") }
        return run.text
    }

    private func utl(_ arguments: String..., environment: [String: String] = [:]) throws -> Run {
        try Run(testDir("etcdutl"), arguments, environment: environment)
    }

    private func makeDirectory(_ name: String) throws {
        try FileManager.default.createDirectory(atPath: testDir(name), withIntermediateDirectories: true)
    }

    private func expectRestored(_ name: String) throws {
        let restored = try Server(testDir(name))
        defer { restored.kill() }
        #expect(try ctl("get a", port: restored.port) == "a\n3\n")
    }

    @Test func statusAndErrorsHaveEtcdutlsForm() throws {
        #expect(try utl("snapshot", "status", snapshot, "-w", "json").text.contains(#","revision":5,"totalKey":1,"#))
        #expect(try Program.etcliteutl("-w", "table", "snapshot", "status", snapshot).text.contains("| TOTAL KEYS |"))
        #expect(try utl("version").text.hasPrefix("etcdutl version: 3."))
        #expect(try utl("snapshot", "status").termination == .exit(128))
        #expect(try utl("snapshot", "status", testDir("none")).termination == .exit(1))
        #expect(try utl("snapshot", "status", snapshot, "-w", "yaml").termination == .exit(4))
        let migrate = try utl("migrate", "--data-dir", server.directory, "--target-version", "3.5")
        #expect(migrate.termination == .exit(1) && migrate.text.contains("etcliteutl export"), "\(migrate.text)")
    }

    @Test func statusMentionsTheV2KeysThatItDoesNotCount() throws {
        #expect(try !utl("snapshot", "status", snapshot).text.contains("v2"))
        try #require(try server.client().put("/k", "v").isSuccess)
        #expect(try utl("snapshot", "status", server.directory + "/member/snap/db").text.contains("v2 keys"))
    }

    @Test func hashOfABackupOrADirectoryIsTheServers() throws {
        for revision in [3, 5] {
            let live = try ctl("endpoint hashkv --rev \(revision)").split(separator: ", ")[1].dropLast()
            for file in [snapshot, server.directory + "/member/snap/db"] {
                #expect(try utl("hashkv", file, "--rev", "\(revision)").text == "\(live), \(revision), -1\n")
            }
        }
        #expect(try utl("hashkv", snapshot, "--rev", "6").text.contains("future revision"))
    }

    @Test(.enabled(if: Program.isInstalled("etcd"), "needs etcd"))
    func etcdsOwnDatabaseHasEtcdsHashAndIsRestoredOnlyWithSkipHashCheck() throws {
        let port = try Ports.free()
        let peer = "http://127.0.0.1:\(try Ports.free())"
        let url = "http://127.0.0.1:\(port)"
        let etcd = try Child(
            "etcd",
            [
                "--data-dir", testDir("etcd"), "--listen-client-urls", url, "--advertise-client-urls", url,
                "--listen-peer-urls",
                peer,
                "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=\(peer)",
            ], output: testDir("etcd.log"))
        for line in ["put a 1", "put b 2", "put c 3", "compaction 3 --physical", "del b", "put a 3"] {
            try ctl(line, port: port)
        }
        let live = try Run("etcdctl", ["--endpoints", url, "--command-timeout=60s", "endpoint", "hashkv"]).text
        etcd.send(SIGTERM)
        try #require(etcd.wait(seconds: 60) != nil)
        let file = testDir("etcd/member/snap/db")
        let hash = try utl("hashkv", file).text
        #expect(
            hash.hasSuffix("\n" + live.dropFirst(url.count + 2).dropLast() + ", 6, 3\n") && hash.contains("not checked")
        )
        let rejected = try utl("snapshot", "restore", file, "--data-dir", testDir("new"))
        #expect(rejected.text.contains("snapshot missing hash") && !Files.exists(testDir("new")), "\(rejected.text)")
        #expect(try utl("snapshot", "restore", file, "--data-dir", testDir("new"), "--skip-hash-check").succeeded)
        // The order of words in Kubernetes' documentation.
        #expect(try utl("--data-dir", testDir("first"), "snapshot", "restore", file, "--skip-hash-check").succeeded)
        try expectRestored("new")
    }

    @Test func defragRejectsARunningMemberAndKeepsAStoppedOnesData() throws {
        let running = try utl("defrag", "--data-dir", server.directory)
        #expect(running.termination == .exit(1) && running.text.contains("a server is running"), "\(running.text)")
        try server.stop()
        let stopped = try utl("defrag", "--data-dir", server.directory)
        #expect(stopped.succeeded && stopped.text.contains("finished defragmenting"), "\(stopped.text)")
        #expect(try Program.etcliteutl("check", server.directory).succeeded)
        try expectRestored("data")
    }

    @Test func everyCommandBuildsInsideAnEmptyDirectoryAndBelowMissingParents() throws {
        try server.stop()
        let commands = [
            ["snapshot", "restore", snapshot, "--data-dir"], ["restore", snapshot, "--data-dir"],
            ["replay", server.directory, "--into"],
            ["compact", server.directory, "--into"], ["salvage", server.directory, "--into"],
        ]
        for (number, command) in commands.enumerated() {
            let volume = testDir("volume\(number)")
            try makeDirectory("volume\(number)/lost+found")
            chmod(volume, 0o750)
            var before = stat()
            var after = stat()
            stat(volume, &before)
            for target in [volume, testDir("missing\(number)/parents/data")] {
                let run = try Run(Program.offlineTool, command + [target])
                #expect(
                    run.succeeded && Files.names(target).filter { $0 != "lost+found" } == ["member"],
                    "\(command): \(run.text)")
            }
            stat(volume, &after)
            #expect(before.st_ino == after.st_ino && before.st_mode == after.st_mode)
            #expect(try Run(Program.offlineTool, command + [volume]).text.contains("is not empty"))
        }
        try expectRestored("volume0")
        #expect(
            try !utl("snapshot", "restore", testDir("none"), "--data-dir", testDir("x/y/z")).succeeded
                && !Files.exists(testDir("x")))
    }

    @Test func killedRestoreCannotBeServedAndCanBeRepeated() throws {
        try makeDirectory("volume")
        for failpoint in ["restore.copied", "restore.before-rename"] {
            let killed = try utl(
                "snapshot", "restore", snapshot, "--data-dir", testDir("volume"),
                environment: ["ETCLITE_FAILPOINT": failpoint])
            #expect(killed.termination == .signal(SIGKILL) && Files.names(testDir("volume")) == ["member.partial"])
        }
        let early = try Server(spawning: testDir("volume"))
        #expect(
            early.child.wait(seconds: 60) == .exit(1) && early.child.text.contains("was interrupted"),
            "\(early.child.text)")
        #expect(try utl("snapshot", "restore", snapshot, "--data-dir", testDir("volume")).succeeded)
        #expect(Files.names(testDir("volume")) == ["member"])
        try expectRestored("volume")
    }

    @Test(.enabled(if: geteuid() == 0, "needs root"))
    func rootGivesTheFilesToTheOwnerOfTheDirectory() throws {
        try makeDirectory("volume")
        try #require(chown(testDir("volume"), 65534, 65534) == 0 && chmod(testDir.path, 0o755) == 0)
        #expect(try utl("snapshot", "restore", snapshot, "--data-dir", testDir("volume")).succeeded)
        #expect(try utl("defrag", "--data-dir", testDir("volume")).succeeded)
        #expect(try Run("find", [testDir("volume"), "!", "-uid", "65534"]).text.isEmpty)
    }

    @Test(.enabled(if: geteuid() == 0, "needs root"))
    func rootGivesARebuiltDirectoryToTheOwnerOfItsSource() throws {
        try server.stop()
        try #require(try Run("chown", ["-R", "65534:65534", server.directory]).succeeded)
        for command in ["replay", "compact", "salvage"] {
            #expect(try Program.etcliteutl(command, server.directory, "--into", testDir(command)).succeeded)
            #expect(try Run("find", [testDir(command), "!", "-uid", "65534"]).text == "")
        }
    }

    @Test func intoAndDataDirBothNameTheNewDirectory() throws {
        #expect(try Program.etcliteutl("restore", snapshot, "--into", testDir("restored")).succeeded)
        for command in ["replay", "compact", "salvage"] {
            #expect(try Program.etcliteutl(command, testDir("restored"), "--data-dir", testDir(command)).succeeded)
            #expect(Files.names(testDir(command)) == ["member"])
        }
    }

    @Test func statusReadsABackupAndCallsAnotherFileAUsageError() throws {
        #expect(try Program.etcliteutl("status", snapshot).text.contains(/revision: +5\n/))
        #expect(try Program.etcliteutl("status", snapshot, "--json").text.contains(#""revision":5,"#))
        #expect(try Program.etcliteutl("status", Program.server).termination == .exit(2))
    }
}
