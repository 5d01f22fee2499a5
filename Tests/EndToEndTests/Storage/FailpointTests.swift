import Foundation
import Testing

/// Crashes at each failpoint in append, commit, apply, checkpoint, log compaction, backup and restore.
@Suite("A crash at every failpoint", .blocking)
struct FailpointTests {
    struct CrashPoint: CustomTestStringConvertible, Sendable {
        let name: String
        /// The process dies on this hit of the failpoint, counting from 1.
        let hit: Int

        var testDescription: String { "\(name):\(hit)" }
        var environment: [String: String] {
            LogRetention.environment.merging([
                "ETCLITE_FAILPOINT": testDescription, "ETCLITE_LOG_CHECKPOINT_BYTES": "4000000",
            ]) {
                $1
            }
        }
    }

    /// Most failpoints are first hit during start-up. Later hits occur under load.
    private static let serverCrashPoints = [
        CrashPoint(name: "log.append.begin", hit: 1), CrashPoint(name: "log.append.begin", hit: 30),
        CrashPoint(name: "log.append.before-commit", hit: 1), CrashPoint(name: "log.append.before-commit", hit: 30),
        CrashPoint(name: "log.append.after-commit", hit: 1), CrashPoint(name: "log.append.after-commit", hit: 30),
        CrashPoint(name: "log.checkpoint.begin", hit: 1), CrashPoint(name: "log.checkpoint.end", hit: 1),
        CrashPoint(name: "tree.write.begin", hit: 1), CrashPoint(name: "tree.write.begin", hit: 3),
        CrashPoint(name: "tree.write.before-commit", hit: 1), CrashPoint(name: "tree.write.before-commit", hit: 3),
        CrashPoint(name: "tree.write.after-commit", hit: 1), CrashPoint(name: "tree.write.after-commit", hit: 3),
        CrashPoint(name: "tree.checkpoint.begin", hit: 1), CrashPoint(name: "tree.checkpoint.end", hit: 1),
        CrashPoint(name: "log.cut.begin", hit: 1), CrashPoint(name: "log.cut.before-commit", hit: 1),
        CrashPoint(name: "log.cut.after-commit", hit: 1), CrashPoint(name: "log.cut.after-commit", hit: 2),
    ]
    /// Failpoints that a single voter never reaches. `LogTruncateTests`, `SnapshotTests` and `ClusterSnapshotTests`
    /// cover them.
    private static let clusterFailpoints = [
        "log.truncate.deleted", "snapshot.copied", "install.staged", "install.before-commit", "install.log-reset",
        "install.old-removed", "install.swapped", "install.finished",
    ]
    /// `ImportEtcdTests` covers these.
    private static let importFailpoints = ["import.prepared", "import.set-aside", "import.voted", "import.logged"]
    /// `RecorderTests` and `UndeleteTests` cover these.
    private static let undoFailpoints = ["record.listed-key", "record.set-aside", "undelete.after-stage"]
    /// `FormatUpgradeTests` covers this one.
    private static let upgradeFailpoints = ["tree.migrated"]
    /// Tests/Models/auto_join.py and root_password.py cover these.
    private static let joinFailpoints = [
        "auto-join.removed", "auto-join.admitted", "auto-join.caught-up", "auto-join.restored", "auto-join.confirmed",
        "auto-join.setting-aside", "auto-join.created", "auto-join.root-changed",
    ]
    /// Tests/Models/restores.py covers these.
    private static let agreementFailpoints = [
        "restore.voted", "restore.agreed", "restore.state-written", "restore.logged",
    ]
    private static let backupFailpoints = ["backup.copied", "backup.before-rename"]
    private static let restoreFailpoints = ["restore.copied", "restore.before-rename"]
    private static let replayFailpoints = ["replay.tree-made", "replay.before-rename"]
    private static let compactionFailpoints = ["compact.tree-made", "compact.before-rename"]

    @Test("The tested failpoints are exactly those in the sources")
    func testedFailpointsMatchSources() throws {
        let sources = URL(fileURLWithPath: Repository.root + "/Sources")
        var found: Set<String> = []
        let files = FileManager.default.enumerator(at: sources, includingPropertiesForKeys: nil)
        while let file = files?.nextObject() as? URL {
            guard file.pathExtension == "swift" else { continue }
            let text = try String(contentsOf: file, encoding: .utf8)
            for match in text.matches(of: /Failpoint\.hit\("([^"]*)"\)/) { found.insert(String(match.1)) }
        }
        let offline = [Self.backupFailpoints, Self.restoreFailpoints, Self.replayFailpoints, Self.compactionFailpoints]
            .flatMap {
                $0
            }
        let others =
            PointInTimeRestoreTests.failpoints + PruningTests.failpoints + Self.clusterFailpoints
            + ForceNewClusterTests.failpoints
            + SpaceReclamationTests.failpoints + Self.importFailpoints
            + V3CompactionTests.failpoints + HealingTests.failpoints + WALDirectoryTests.failpoints
            + ArchiverTests.failpoints
            + V3LargeDeletionTests.failpoints + V3ReadPoolTests.failpoints + LogRepairTests.failpoints
            + ErasureTests.failpoints + Self.undoFailpoints + Self.upgradeFailpoints + Self.joinFailpoints
            + Self.agreementFailpoints
        #expect(found == Set(Self.serverCrashPoints.map(\.name) + offline + others))
    }

    @Test(
        "The server recovers with every acknowledged write, and its directory passes the check",
        arguments: serverCrashPoints)
    func serverRecoversFromCrashAtFailpoint(at point: CrashPoint) throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.long().copy(to: testDir("data"))
        let server = try Server(
            spawning: directory, flags: ["--snapshot-count", "100"], environment: point.environment)
        // The server may die before it is ready, in which case no load is needed.
        if (try? server.waitUntilReady()) != nil {
            let load = Load(on: server.port, ledger, .init(writers: 12, round: 1000))
            _ = server.child.wait(seconds: 40)
            try load.stop()
        }
        #expect(
            server.child.termination == .signal(SIGKILL), "the failpoint was never reached: \(server.log.suffix(500))")
        try expectClean(server.directory)
        try server.restart()
        let violations = try ledger.violations(on: server)
        #expect(violations.isEmpty, "\(violations.prefix(5).joined(separator: "\n"))")
        #expect(try server.client().put("/after", "1").isSuccess)
        server.kill()
        try expectClean(server.directory)
    }

    @Test(
        "The files of a hot backup that was interrupted by a crash are removed at the next start",
        arguments: backupFailpoints.prefix(1))
    func crashDuringHotBackupLeavesNoFilesAfterRestart(name: String) throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        let server = try Server(directory, environment: ["ETCLITE_FAILPOINT": name])
        // A backup is made on disk only while something holds back the checkpoint.
        try Program.skipUnlessInstalled("sqlite3")
        let reader = try OpenReader(directory + "/member/tree.db", "select count(*) from nodes;", in: testDir)
        #expect(try server.client().put("/after/reader", "1").isSuccess)
        _ = try? server.client().request("GET", "/etclite/backup")
        defer { try? reader.quit() }
        #expect(server.child.wait(seconds: 60) == .signal(SIGKILL))
        #expect(!Files.names(directory + "/member/transfer").isEmpty)
        try server.restart()
        #expect(Files.names(directory + "/member/transfer").isEmpty)
        try ledger.expectNoViolations(on: server)
    }

    @Test(
        "A crash of etcliteutl leaves its input unchanged, and the next attempt succeeds",
        arguments: [
            backupFailpoints.map { ($0, ["backup", "DIR", "NEW"]) },
            restoreFailpoints.map { ($0, ["restore", "BACKUP", "--data-dir", "NEW"]) },
            replayFailpoints.map { ($0, ["replay", "DIR", "--into", "NEW"]) },
            compactionFailpoints.map { ($0, ["compact", "DIR", "--into", "NEW"]) },
        ].flatMap { $0 })
    func toolCrashLeavesInputUnchangedAndRetrySucceeds(at name: String, _ command: [String]) throws {
        let testDir = try TestDirectory()
        let (directory, _) = try Sample.short().copy(to: testDir("data"))
        #expect(try Program.etcliteutl("backup", directory, testDir("backup")).succeeded)
        let names = ["DIR": directory, "NEW": testDir("new"), "BACKUP": testDir("backup")]
        let arguments = command.map { names[$0] ?? $0 }
        let before = try Sample.fingerprint(directory)

        let died = try Run(Program.offlineTool, arguments, environment: ["ETCLITE_FAILPOINT": name])
        #expect(died.termination == .signal(SIGKILL), "\(died.text)")
        #expect(!Files.exists(testDir("new")), "incomplete output has the final name")
        #expect(try Sample.fingerprint(directory) == before)

        let again = try Run(Program.offlineTool, arguments)
        #expect(again.succeeded, "\(again.text)")
        #expect(Files.exists(testDir("new")))
        if command[0] != "backup" { try expectClean(testDir("new")) }
        #expect(try Sample.fingerprint(directory) == before)
    }

    private func expectClean(_ directory: String) throws {
        // A server that died before it created its databases has left nothing to check.
        guard Files.exists(directory + "/member/tree.db") else { return }
        let check = try Program.etcliteutl("check", directory)
        #expect(check.succeeded, "\(check.text)")
    }
}
