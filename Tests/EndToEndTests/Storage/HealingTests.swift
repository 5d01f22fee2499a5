import Foundation
import Testing

@Suite("A single member heals", .blocking)
struct HealingTests {
    /// The failpoints that only healing passes.
    static let failpoints = ["heal.marked", "heal.obtained", "heal.moved", "heal.before-finish", "heal.finished"]

    private let testDir: TestDirectory
    private let ledger = Ledger()

    init() throws { testDir = try TestDirectory() }

    /// A stopped member that has `Corruption.value`, and has compacted its log. The value has no v2 event, which
    /// start-up would read.
    private func makeMember(_ flags: [String] = []) throws -> Server {
        let server = try Server(
            testDir("data"), flags: ["--snapshot-count", "20", "--v2-max-events", "1"] + flags,
            environment: ["ETCLITE_RETAINED_ENTRIES": "20"])
        try #require(try server.client().put("/precious", Corruption.value).isSuccess)
        try #require(try V3JSONClient(port: server.port).put("k", "v3") != nil)
        let load = Load(on: server.port, ledger, .init(writers: 3, round: 1))
        let isCompacted = eventually { server.log.contains("cutting the log") }
        try load.stop()
        try #require(isCompacted)
        try server.stop()
        return server
    }

    private func expectHealed(_ server: Server, sourceLocation: SourceLocation = #_sourceLocation) throws {
        let isHealed = eventually {
            server.log.components(separatedBy: "healed from").dropFirst().last?.contains("ready to serve") == true
        }
        try #require(isHealed, "\(server.log)", sourceLocation: sourceLocation)
        try expectData(on: server)
    }

    private func expectData(on server: Server) throws {
        try ledger.expectNoViolations(on: server)
        #expect(try server.client().get("/precious").decodeBody().node?.value == Corruption.value)
        #expect(try V3JSONClient(port: server.port).range("k").states.count == 1)
        #expect(try server.client().put("/after", "1").isSuccess)
        #expect(try server.stop() == .signal(SIGTERM))
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.succeeded, "\(check.text)")
    }

    private func metrics(_ server: Server) -> String { (try? server.client().request("GET", "/metrics").text) ?? "" }

    @Test func scrubFindsBadPageOfIdleMemberWhichHealsInTheSameProcess() throws {
        let server = try makeMember(["--scrub-interval", "1s"])
        try server.restart()
        #expect(eventually { metrics(server).contains(/\netclite_scrub_passes_total [1-9]/) })
        try #require(try Corruption.flipBit(in: server.directory))
        #expect(eventually { metrics(server).contains("etclite_corrupt_files_kept 1") }, "\(server.log)")
        #expect(try String(contentsOfFile: "/proc/\(server.child.pid)/comm", encoding: .utf8) == "etclite\n")
        try expectHealed(server)
        #expect(eventually { server.log.contains("healed from its history and its log") })
        let reason = try String(contentsOfFile: server.directory + "/member/damaged/reason", encoding: .utf8)
        #expect(reason.contains("the checksum of page") && Files.exists(server.directory + "/member/damaged/tree.db"))
    }

    @Test(arguments: [Corruption.missingFile, .emptyFile])
    func lostStateIsRebuiltAfterLogCompaction(corruption: Corruption) throws {
        let server = try makeMember()
        try corruption.apply(to: server.directory)
        try server.restart()
        try expectHealed(server)
    }

    @Test func readOfBadPageHealsFromCompleteLogWithoutHistory() throws {
        let server = try Server(
            testDir("data"), flags: ["--history-retention", "0", "--scrub-interval", "0", "--v2-max-events", "1"])
        try #require(try server.client().put("/precious", Corruption.value).isSuccess)
        try #require(try server.client().put("/later", "1").isSuccess)
        try #require(try V3JSONClient(port: server.port).put("k", "v3") != nil)
        try server.stop()
        try Corruption.flippedBit.apply(to: server.directory)
        try server.restart()
        if let response = try? server.client().get("/precious") {
            #expect(try response.decodeBody().node?.value == Corruption.value)
        }
        try expectHealed(server)
        #expect(eventually { server.log.contains("restarting to heal") && server.log.contains("healed from its log") })
    }

    @Test func unreadablePreviousValueMakesTheMemberCheckItself() throws {
        let server = try Server(testDir("data"), flags: ["--scrub-interval", "0"])
        try #require(try V3JSONClient(port: server.port).put("precious", Corruption.value) != nil)
        try server.stop()
        try Corruption.flippedBit.apply(to: server.directory)
        try server.restart()
        let client = V3JSONClient(port: server.port)
        try #require(try client.put("precious", "new") != nil)
        try #require(eventually { server.log.contains("healed from") }, "\(server.log)")
        try #require(eventually { (try? V3JSONClient(port: server.port).put("later", "1")) != nil })
        #expect(try InspectOutput(port: server.port, ["history", "later"]).printedChanges == ["put later - 1"])
    }

    @Test func salvageNeverReadsAStateThatWasSetAsideAsDiverged() throws {
        let server = try makeMember(["--history-retention", "0"])
        let member = server.directory + "/member"
        try FileManager.default.createDirectory(atPath: member + "/damaged", withIntermediateDirectories: false)
        try Files.copy(member + "/tree.db", to: member + "/damaged/tree.db")
        try Files.write([], to: member + "/damaged/diverged")
        try Corruption.missingFile.apply(to: server.directory)
        let salvage = try Program.etcliteutl("salvage", server.directory, "--into", testDir("new"))
        #expect(!salvage.succeeded && !Files.exists(testDir("new")), "\(salvage.text)")
    }

    @Test func killAtEachStepOfHealingIsHarmless() throws {
        let server = try makeMember()
        try Corruption.flippedBit.apply(to: server.directory)
        let corrupt = try Files.read(server.directory + "/member/tree.db")
        let steps = [
            "heal.marked", "heal.obtained", "install.staged", "heal.moved", "install.old-removed", "install.swapped",
        ]
        for failpoint in steps + ["heal.before-finish", "heal.finished"] {
            try server.respawn(environment: ["ETCLITE_FAILPOINT": failpoint])
            try #require(server.child.wait(seconds: 60) == .signal(SIGKILL), "\(failpoint): \(server.log)")
            #expect(failpoint == "heal.marked" || !server.log.contains("ready to serve"))
        }
        try server.restart()
        try expectData(on: server)
        let flipped = try #require(Data(corrupt).range(of: Data(Corruption.value.utf8.prefix(400)))).lowerBound
        let kept = try Files.read(server.directory + "/member/damaged/tree.db")
        #expect(kept.dropFirst(flipped).prefix(12_000) == corrupt.dropFirst(flipped).prefix(12_000))
    }

    @Test(arguments: [false, true])
    func memberThatCannotHealStaysDownAndNamesSalvageOnlyAsTheLastResort(hasHistory: Bool) throws {
        let server = try makeMember(hasHistory ? ["--auto-heal=false"] : ["--history-retention", "0"])
        let check = "verify \(server.directory)"
        let salvage = "salvage \(server.directory) --into \(server.directory).salvaged"
        try Corruption.flippedBit.apply(to: server.directory)
        for start in 1...2 {
            try server.respawn()
            #expect(server.child.wait(seconds: 60) == .exit(1))
            let last = server.messages.last ?? ""
            #expect(last.contains("/member/tree.db is corrupt"), "\(server.log)")
            #expect(last.hasSuffix("run: etcliteutl \(hasHistory ? check : salvage)"), "\(last)")
            #expect(start == 1 || !server.log.contains("ready to serve"))
        }
        let remedy = try Program.etcliteutl("check", server.directory).text
        #expect(remedy.contains("etcliteutl \(hasHistory ? "replay" : "salvage") \(server.directory)"), "\(remedy)")
        let backup = try Program.etcliteutl("backup", server.directory, testDir("backup.db"))
        #expect(!backup.succeeded && backup.text.contains("run: etcliteutl \(check)"), "\(backup.text)")
        #expect(Files.exists(server.directory + "/member/tree.db"))
    }

    @Test func stateThatIsAheadOfTheLogIsNeverReplaced() throws {
        let server = try Server(testDir("data"))
        try server.stop()
        try Files.copy(server.directory, to: testDir("old"))
        try server.restart()
        try #require(try server.client().put("/only-in-the-state", "1").isSuccess)
        try server.stop()
        for name in Files.names(server.directory + "/member") where name.hasPrefix("log.db") {
            Files.remove(server.directory + "/member/" + name)
            if Files.exists(testDir("old/member/" + name)) {
                try Files.copy(testDir("old/member/" + name), to: server.directory + "/member/" + name)
            }
        }
        try server.respawn()
        #expect(server.child.wait(seconds: 60) == .exit(1))
        #expect(server.messages.last?.contains("the log has lost entries") == true, "\(server.log)")
        #expect(!Files.names(server.directory + "/member").contains { ["needs-healing", "damaged"].contains($0) })
    }

    @Test func soundStateIsKeptDespiteTheMarker() throws {
        let server = try makeMember()
        try FileManager.default.createDirectory(
            atPath: server.directory + "/member/needs-healing", withIntermediateDirectories: false)
        try server.restart()
        try expectData(on: server)
        #expect(!Files.names(server.directory + "/member").contains { ["needs-healing", "damaged"].contains($0) })
    }

    @Test func earlierCorruptFilesAreKeptAndTheFourthHealingNeedsAnOperator() throws {
        let server = try makeMember()
        for _ in 1...3 {
            try Corruption.emptyFile.apply(to: server.directory)
            try server.restart()
            try server.stop()
        }
        try Corruption.emptyFile.apply(to: server.directory)
        try server.respawn()
        #expect(server.child.wait(seconds: 60) == .exit(1))
        #expect(Files.exists(server.directory + "/member/damaged/earlier/earlier/tree.db"))
        Files.remove(server.directory + "/member/damaged")
        try server.restart()
        try expectHealed(server)
    }

    @Test func recurringCorruptionEndsTheRestarts() throws {
        let server = try makeMember()
        try Corruption.flippedBit.apply(to: server.directory)
        try server.respawn(environment: ["ETCLITE_RESTARTS": "3"])
        #expect(server.child.wait(seconds: 60) == .exit(1))
        #expect(server.messages.last?.contains("it has healed 3 times in a row") == true, "\(server.log)")
        try server.restart()
        try expectHealed(server)
    }
}
