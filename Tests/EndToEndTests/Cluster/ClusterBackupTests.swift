import Foundation
import Testing

@Suite("Backups of a cluster", .blocking)
struct ClusterBackupTests {
    private let testDir: TestDirectory
    private let warning = "may lack acknowledged writes"

    init() throws { testDir = try TestDirectory() }

    /// Runs each command that downloads a backup.
    private func backUp(_ member: LocalCluster.Member, as name: String = UUID().uuidString) throws -> [Run] {
        let target = testDir(name)
        let endpoint = ["--endpoints", member.clientURL]
        return [
            try Run(Program.offlineTool, ["backup", target + ".db"] + endpoint),
            try Run(
                Program.client, endpoint + ["--dial-timeout=20s", "snapshot", "save", target + ".snapshot"],
                environment: ["ETCDCTL_API": "3"]),
            try Run(Program.client, endpoint + ["backup", "--backup-dir", target], environment: ["ETCDCTL_API": "2"]),
        ]
    }

    @Test func backupWithoutQuorumIsKeptButFailsAndDoesNotCountAsRecent() throws {
        // A base snapshot of the history would count as a backup.
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir, flags: ["--history-retention=0"])
        try cluster.start()
        let member = try cluster.leader()
        let others = cluster.followers(of: member)
        func hasRecentBackup() throws -> Bool {
            try member.client().metric("etclite_backup_age_seconds")?.isFinite == true
        }

        for other in others { other.kill() }
        try Files.write([1], to: testDir("stale.snapshot"))
        for run in try backUp(member, as: "stale") + [
            Program.etcliteutl("backup", member.directory, testDir("files.db"))
        ] {
            #expect(run.termination == .exit(1) && run.text.contains(warning), "\(run.text)")
        }
        #expect(try Files.read(testDir("stale.snapshot")) == [1])
        for name in ["stale.db", "stale.snapshot.doubtful-1", "stale", "files.db"] {
            #expect(try Program.etcliteutl("verify", testDir(name)).succeeded, "\(name)")
        }
        try member.awaitLog(warning)
        #expect(try !hasRecentBackup())

        try others[0].start()
        #expect(
            try eventually(within: 60) { try backUp(member).allSatisfy { $0.succeeded && !$0.text.contains(warning) } })
        #expect(try eventually { try hasRecentBackup() })
        #expect(try Program.etcliteutl("backup", member.directory, testDir("healthy.db")).succeeded)
    }
}
