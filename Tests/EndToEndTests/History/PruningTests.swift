import Foundation
import Testing

@Suite("Pruning an archive", .blocking)
struct PruningTests {
    static let failpoints = ["prune.removed"]

    private let testDir: TestDirectory
    private var archive: String { testDir("archive") }
    private var timeline: HistoryFiles { HistoryFiles.timelines(in: archive).first ?? HistoryFiles(archive) }

    init() throws { testDir = try TestDirectory() }

    /// Runs a member that archives one key after the other, and returns their number.
    private func write(_ flags: [String], until isDone: (Server) -> Bool) throws -> Int {
        let server = try Server(testDir("data"), flags: ["--archive-dir", archive, "--archive-interval", "1s"] + flags)
        var count = 0
        while !isDone(server) {
            count += 1
            try #require(try count < 60 && server.client().put("/\(count)", "1").isSuccess, "\(server.log)")
            try server.client().awaitArchived()
        }
        try server.stop()
        return count
    }

    private func expectPrunedAndRestorable(keys: Int) throws {
        #expect(!timeline.closed.contains { $0.hasPrefix("log-0000000000000001-") })
        let verified = try Program.etcliteutl("verify", archive)
        #expect(verified.succeeded, "\(verified.text)")
        #expect(try HistoryFiles.restore(archive, into: testDir("restored")).files().files.count == keys)
    }

    @Test func memberMakesBasesForTheRetentionAndPrunes() throws {
        try expectPrunedAndRestorable(keys: write(["--archive-retention", "2s"]) { $0.log.contains("pruned ") })
    }

    @Test func memberThatIsKilledWhilePruningContinues() throws {
        let keys = try write(["--history-retention", "2s"]) { _ in timeline.bases.count >= 5 }
        let server = try Server(
            spawning: testDir("data"), flags: ["--archive-dir", archive, "--archive-retention", "1s"],
            environment: ["ETCLITE_FAILPOINT": "prune.removed"])
        try #require(eventually { server.child.termination == .signal(SIGKILL) }, "\(server.log)")
        #expect(try Program.etcliteutl("verify", archive).succeeded)
        try server.restart()
        #expect(eventually { server.log.contains("pruned ") }, "\(server.log)")
        try server.stop()
        try expectPrunedAndRestorable(keys: keys)
    }

    @Test func eachTimelineIsPrunedAloneAndTruncatedBasesStopOnlyTheirOwn() throws {
        for _ in 1...2 {
            Files.remove(testDir("data"))
            _ = try write(["--history-retention", "2s"]) { $0.log.ranges(of: "made a base snapshot").count >= 5 }
        }
        let all = HistoryFiles.timelines(in: archive)
        try #require(all.count == 2)
        let before = all.map(\.closed)
        for name in all[0].bases { try #require(truncate(all[0].path + "/" + name, 100) == 0) }
        let run = try Program.etcliteutl("prune", archive, "--retention", "1s")
        #expect(!run.succeeded && run.text.contains("it is truncated"), "\(run.text)")
        #expect(
            all[0].closed == before[0] && all[1].closed.count < before[1].count && all[1].closed.last == before[1].last)
        #expect(try Program.etcliteutl("verify", all[1].path).succeeded)
    }

    @Test func oldCopyOfTheDirectoryIsDetectedAfterPruning() throws {
        let flags = ["--archive-retention", "2s"]
        _ = try write(flags) { _ in !timeline.closed.isEmpty }
        let early = timeline.closed.count
        try FileManager.default.copyItem(atPath: testDir("data"), toPath: testDir("old"))
        var seen = Set<String>()
        _ = try write(flags) { _ in
            seen.formUnion(timeline.closed)
            return seen.subtracting(timeline.closed).count > early + 4
        }
        let old = try Server(testDir("old"), flags: ["--archive-dir", archive, "--archive-interval", "1s"] + flags)
        #expect(eventually { old.log.contains("has a different history") }, "\(old.log)")
    }

    @Test func dryRunChangesNothingAndKilledPruneIsContinued() throws {
        let keys = try write(["--history-retention", "2s"]) { _ in timeline.bases.count >= 5 }
        let arguments = ["prune", archive, "--retention", "1s"]
        let before = Files.names(timeline.path)
        let dry = try Run(Program.offlineTool, arguments + ["--dry-run"])
        #expect(dry.succeeded && Files.names(timeline.path) == before, "\(dry.text)")
        for removed in 1...2 {
            let killed = try Run(Program.offlineTool, arguments, environment: ["ETCLITE_FAILPOINT": "prune.removed"])
            #expect(
                killed.termination == .signal(SIGKILL) && Files.names(timeline.path).count == before.count - removed)
            #expect(try Program.etcliteutl("verify", archive).succeeded)
        }
        #expect(try Run(Program.offlineTool, arguments).succeeded)
        #expect(Files.names(timeline.path) == before.filter { !dry.text.contains($0) })
        try expectPrunedAndRestorable(keys: keys)
        #expect(
            try Program.etcliteutl("prune", testDir("data/member/history"), "--retention", "1s").text.contains(
                "only an archive"))
    }
}
