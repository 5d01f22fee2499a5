import Foundation
import Testing

/// The server as `etclite.service` runs it: as an unprivileged user, under the unit's system call filter.
@Suite(
    "The sandbox of the systemd unit", .blocking,
    .enabled(
        if: Program.isInstalled("systemd-analyze") && Program.python.has("ctypes"), "needs systemd-analyze and Python"))
struct SandboxTests {
    static let sandbox = [
        Program.python.path, Repository.endToEndTests + "/Clients/sandbox.py",
        Repository.root + "/tools/packaging/etclite.service",
    ]

    private let testDir: TestDirectory

    init() throws {
        testDir = try TestDirectory()
        chmod(testDir.path, 0o777)
    }

    /// A launcher that runs `command` in place of the server.
    static func launcher(_ command: [String]) -> [String] {
        ["/bin/sh", "-c", "exec " + command.map { "'\($0)'" }.joined(separator: " ") + " \"$@\""]
    }

    private func makeCluster(flags: [String] = []) throws -> LocalCluster {
        // The user may have no access to the build directory.
        try Files.copy(URL(fileURLWithPath: Program.server).resolvingSymlinksInPath().path, to: testDir("etclite"))
        chmod(testDir("etclite"), 0o755)
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: flags)
        for member in cluster.members { member.launcher = Self.launcher(Self.sandbox + [testDir("etclite")]) }
        return cluster
    }

    private func expectValue(on member: LocalCluster.Member) throws {
        func hasValue() -> Bool {
            (try? member.client(timeoutSeconds: 5).get("/key").decodeBody().node?.value) == Corruption.value
        }
        _ = eventually(within: 60) { !member.isRunning || hasValue() }
        try #require(hasValue(), "\(String(describing: member.child?.termination)): \(member.log.suffix(2000))")
    }

    @Test func forbiddenCallKillsTheProcess() throws {
        let run = try Run(Self.sandbox[0], Self.sandbox.dropFirst() + ["/bin/chown", "+1", testDir.path])
        #expect(run.termination == .signal(SIGSYS), "\(run.text)")
    }

    @Test func memberInstallsSnapshotHealsAndSendsBackup() throws {
        let cluster = try makeCluster(flags: ["--snapshot-count", "20", "--snapshot-catchup-entries", "5"])
        try cluster.start()
        let leader = try cluster.leader()
        let member = cluster.followers(of: leader)[0]
        try member.stop()
        try #require(eventually { try leader.client().put("/key", Corruption.value).isSuccess })
        try #require(
            eventually(within: 90) {
                _ = try leader.client().put("/other", "1")
                return cluster.running.allSatisfy { $0.compactedIndex > 40 }
            })
        try member.spawn()
        try expectValue(on: member)

        try member.stop()
        try Corruption.missingFile.apply(to: member.directory)
        try member.spawn()
        try expectValue(on: member)
        try member.awaitLog("healed")
        #expect(try eventually { try member.client().request("GET", "/etclite/backup").status == 200 })
        try cluster.stopAndExpectNoViolations()
    }

    @Test func membersUseWALDirectoriesAndAnArchive() throws {
        let cluster = try makeCluster(flags: ["--archive-dir", testDir("archive"), "--archive-interval", "1s"])
        for member in cluster.members { member.flags += ["--wal-dir", member.directory + ".wal"] }
        try cluster.start()
        try #require(eventually { try cluster.leader().client().put("/key", Corruption.value).isSuccess })
        #expect(
            try eventually(within: 60) {
                try Program.etcliteutl("get", testDir("archive"), "/key").text.contains("precious")
            })
        try cluster.stopAndExpectNoViolations()
    }

    @Test(.enabled(if: Program.isEtcd34("etcd"), "needs etcd 3.4"))
    func etcdClusterIsImported() throws {
        let cluster = try makeCluster(flags: ["--enable-v2"])
        let sandboxed = cluster.members[0].launcher
        let user = geteuid() == 0 ? ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] : []
        for member in cluster.members { member.launcher = Self.launcher(user + ["etcd"]) }
        try cluster.start()
        try #require(eventually { try cluster.leader().client().put("/key", Corruption.value).isSuccess })
        let leader = try cluster.leader()
        for member in cluster.followers(of: leader) + [leader] {
            try member.stop()
            member.launcher = sandboxed
            member.flags.append("--import-etcd")
        }
        try cluster.start()
        for member in cluster.members { try expectValue(on: member) }
        try cluster.stopAndExpectNoViolations()
    }
}
