import Foundation
import Testing

@Suite("The Raft log in a separate directory", .blocking)
struct WALDirectoryTests {
    static let failpoints = ["wal-dir.copied", "wal-dir.committed", "wal-dir.source-removed"]

    private let testDir: TestDirectory
    private let data: String
    private let wal: String

    init() throws {
        testDir = try TestDirectory()
        data = testDir("data")
        wal = testDir("wal")
    }

    private func flags(_ walDirectory: String?) -> [String] { walDirectory.map { ["--wal-dir", $0] } ?? [] }

    /// Starts a member, requires the keys of `expected`, writes `key`, and kills the member.
    private func run(
        _ directory: String, _ walDirectory: String?, expecting expected: [String] = [], writing key: String
    ) throws {
        let server = try Server(directory, flags: flags(walDirectory))
        #expect(try server.files().files.keys.sorted() == expected.sorted())
        try #require(try server.client().put(key, "v").isSuccess)
        server.kill()
    }

    private func expectRejection(
        _ directory: String, _ walDirectory: String?, _ text: String, sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let server = try Server(spawning: directory, flags: flags(walDirectory))
        #expect(server.child.wait(seconds: 60) == .exit(1), sourceLocation: sourceLocation)
        #expect(server.log.contains(text), "\(server.log)", sourceLocation: sourceLocation)
    }

    private func shell(_ command: String) throws {
        let run = try Run("/bin/sh", ["-ec", "cd '\(testDir.path)'; \(command)"])
        try #require(run.succeeded, "\(run.text)")
    }

    @Test("The log is in the WAL directory, and the tools find it from the data directory")
    func toolsFindTheLog() throws {
        try shell("mkdir -p wal/lost+found")
        try run(data, wal, writing: "/a")
        #expect(Set(Files.names(wal)).isSuperset(of: ["log.db", "log.db-wal", "log.db.end", "lost+found"]))
        try shell("test -z \"$(find wal/log.db wal/log.db-wal -perm /077)\"")
        #expect(Files.names(data + "/member").filter { $0.hasPrefix("log.db") } == ["log.db"])
        #expect(
            try Program.sqlite3(data + "/member/log.db", "SELECT count(*) FROM log WHERE path = '/a'").text == "1\n")
        for words in [["check"], ["status"], ["log"]] {
            let run = try Run(Program.offlineTool, words + [data])
            #expect(run.succeeded, "\(run.text)")
        }
        #expect(try Program.etcliteutl("backup", data, testDir("backup.db")).succeeded)
        try run(data, wal, expecting: ["/a"], writing: "/b")
    }

    @Test("A member whose WAL directory is missing or empty does not start, with or without the flag")
    func missingLogIsRejected() throws {
        try run(data, wal, writing: "/a")
        try shell("mv wal unmounted")
        try expectRejection(data, wal, "Mount that disk")
        #expect(!Files.exists(wal))
        try shell("mkdir wal; rm data/member/tree.db*")
        for requested in [wal, nil, testDir("other")] { try expectRejection(data, requested, "Mount that disk") }
        #expect(Files.names(wal).isEmpty)
        #expect(try Program.etcliteutl("check", data).text.contains("Mount that disk"))
        try shell("rmdir wal; mv unmounted wal")
        try run(data, wal, expecting: ["/a"], writing: "/b")
    }

    @Test("A WAL directory serves one data directory only")
    func foreignLogIsRejected() throws {
        let server = try Server(data, flags: flags(wal))
        try #require(try server.client().put("/a", "v").isSuccess)
        try expectRejection(testDir("second"), wal, "give each member its own --wal-dir")
        #expect(!Files.exists(testDir("second")))
        server.kill()
        try run(testDir("second"), testDir("wal2"), writing: "/other")
        try expectRejection(testDir("second"), wal, "give each member its own --wal-dir")
        try run(data, wal, expecting: ["/a"], writing: "/b")
        Files.remove(data)
        try expectRejection(data, wal, "to set its log aside")
    }

    @Test("A lock that any reader can take on the WAL directory keeps no member out", arguments: [LOCK_SH, LOCK_EX])
    func strangersLockIsIgnored(mode: Int32) throws {
        try run(data, wal, writing: "/a")
        let stranger = open(wal, O_RDONLY | O_CLOEXEC)
        defer { close(stranger) }
        try #require(flock(stranger, mode | LOCK_NB) == 0)
        try run(data, wal, expecting: ["/a"], writing: "/b")
    }

    @Test("The WAL of an etcd stops a new member, and is left alone by an existing one")
    func etcdWALIsPreserved() throws {
        try shell("mkdir wal; echo etcd > wal/0000000000000000-0000000000000000.wal")
        try expectRejection(data, wal, "holds the WAL of an etcd member")
        try run(data, nil, writing: "/a")
        try run(data, wal, expecting: ["/a"], writing: "/b")
        try run(data, nil, expecting: ["/a", "/b"], writing: "/c")
        #expect(Files.names(wal) == ["0000000000000000-0000000000000000.wal"])
    }

    @Test("The log follows the flag, also if the move is killed", arguments: failpoints)
    func moveSurvivesKill(at failpoint: String) throws {
        try run(data, nil, writing: "/0")
        var keys = ["/0"]
        for place in [wal, testDir("wal2"), nil] {
            let killed = try Server(spawning: data, flags: flags(place), environment: ["ETCLITE_FAILPOINT": failpoint])
            #expect(killed.child.wait(seconds: 60) == .signal(SIGKILL), "\(killed.log)")
            try run(data, place, expecting: keys, writing: "/\(keys.count)")
            keys.append("/\(keys.count)")
            #expect(Files.exists((place ?? data + "/member") + "/log.db-wal"))
            #expect(Files.exists(data + "/member/log.db-wal") == (place == nil))
        }
        #expect(try Program.etcliteutl("check", data).succeeded)
    }

    @Test("A copy never uses the original's log, but both directories can be copied or renamed")
    func copiesAreIndependent() throws {
        try run(data, wal, writing: "/a")
        try shell("cp -a data copy; cp -a wal wal-copy; cp -a wal wal-stale")
        for requested in [wal, nil] { try expectRejection(testDir("copy"), requested, "is a copy of") }
        try run(data, wal, expecting: ["/a"], writing: "/original")
        try run(testDir("copy"), testDir("wal-copy"), expecting: ["/a"], writing: "/copy")
        try expectRejection(data, testDir("wal-stale"), "outdated copy")
        try shell("mv data renamed; mv wal wal-renamed")
        try run(testDir("renamed"), testDir("wal-renamed"), expecting: ["/a", "/original"], writing: "/b")
    }

    @Test("A WAL directory inside the data directory is copied with it", arguments: ["/wal", "/member/wal"])
    func innerDirectoryIsCopiedAlong(inner: String) throws {
        try run(data, data + inner, writing: "/a")
        try shell("cp -a data copy")
        #expect(try Program.etcliteutl("check", testDir("copy")).succeeded)
        try run(testDir("copy"), testDir("copy") + inner, expecting: ["/a"], writing: "/copy")
        try run(data, data + inner, expecting: ["/a"], writing: "/b")
    }

    @Test(
        "A rebuilt directory takes the WAL directory once the old log is set aside", arguments: ["compact", "replay"])
    func rebuiltDirectoryReplacesTheOld(command: String) throws {
        try run(data, wal, writing: "/a")
        #expect(try Program.etcliteutl(command, data, "--into", testDir("new")).succeeded)
        try shell("mv data old; mv new data")
        let rejected = try Server(spawning: data, flags: flags(wal))
        #expect(rejected.child.wait(seconds: 60) == .exit(1))
        try shell(String(try #require(rejected.log.firstMatch(of: /run: (mv .*)/), "\(rejected.log)").1))
        try run(data, wal, expecting: ["/a"], writing: "/b")
        #expect(try Program.etcliteutl("check", testDir("old")).text.contains("holds another log now"))
    }

    @Test("snapshot restore puts the log in its --wal-dir, which must not have one")
    func restoreUsesWALDirectory() throws {
        try run(data, wal, writing: "/a")
        try #require(try Program.etcliteutl("backup", data, testDir("backup.db")).succeeded)
        func restore(_ walDirectory: String) throws -> Run {
            try Run(
                Program.client,
                ["snapshot", "restore", testDir("backup.db"), "--data-dir", testDir("new"), "--wal-dir", walDirectory],
                environment: ["ETCDCTL_API": "3"])
        }
        #expect(try !restore(wal).succeeded && !Files.exists(testDir("new")))
        #expect(try restore(testDir("disk/wal")).succeeded && Files.exists(testDir("disk/wal/log.db")))
        try run(testDir("new"), testDir("disk/wal"), expecting: ["/a"], writing: "/b")
    }

    @Test("A removed WAL directory stops writes, and a lost WAL is noticed at the next start")
    func removedFilesAreNoticed() throws {
        let server = try Server(data, flags: flags(wal))
        try #require(try server.client().put("/a", "v").isSuccess)
        server.kill()
        try shell("mkdir kept; mv wal/log.db-wal wal/log.db-shm kept")
        try expectRejection(data, wal, "acknowledged writes or a vote are lost")
        try shell("mv kept/* wal")
        try server.restart()
        Files.remove(wal)
        #expect(eventually { server.log.contains("was removed while the server runs") })
        #expect(try !server.client().put("/b", "v").isSuccess)
    }

    @Test("A member restarts on a full log disk, and takes writes when there is space again")
    func fullLogDiskIsSurvived() throws {
        let disk = try SmallDisk.mount(wal, megabytes: 24)
        try run(data, wal, writing: "/a")
        let server = try Server(data, flags: flags(wal))
        try server.stop()
        Files.remove(wal + "/log.db-shm")
        try disk.fill("filler")
        try server.restart()
        #expect(try server.client().get("/a").isSuccess)
        Files.remove(wal + "/filler")
        #expect(try eventually { try server.client().put("/b", "v").isSuccess })
    }

    @Test("A member with a WAL directory installs a snapshot, heals, and forces a new cluster")
    func clusterOperationsUseTheLog() throws {
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--snapshot-count", "20"])
        for member in cluster.members {
            member.flags += flags(testDir("wal-" + member.name))
            member.environment = ["ETCLITE_RETAINED_ENTRIES": "20"]
        }
        try cluster.start()
        let lagging = try cluster["c"]
        lagging.kill()
        var count = 0
        let isCompacted = eventually(within: 120) {
            count += 1
            _ = try? cluster.leader().client().put("/k", "\(count)")
            return cluster.running.allSatisfy { $0.compactedIndex > 40 }
        }
        try #require(isCompacted && eventually { (try? cluster.leader().client().put("/last", "v").isSuccess) == true })
        func awaitLastKey() throws {
            try #require(
                eventually(within: 60) { (try? lagging.client().get("/last").isSuccess) == true }, "\(lagging.log)")
        }
        try lagging.start()
        try awaitLastKey()
        try lagging.stop()
        try Corruption.missingFile.apply(to: lagging.directory)
        try lagging.start()
        try awaitLastKey()
        for member in cluster.members { member.kill() }
        lagging.flags.append("--force-new-cluster")
        try lagging.start()
        try awaitLastKey()
        #expect(
            try lagging.client().put("/alone", "v").isSuccess && !Files.exists(lagging.directory + "/member/log.db-wal")
        )
    }
}
