import Foundation
import SQLite
import Testing

/// The root page of a table of a stopped member. Writing it back later is what a lost write leaves: old rows with a
/// valid checksum.
private struct EarlierPage {
    private let path: String
    private let offset: Int
    private let bytes: [UInt8]

    init(of directory: String, table: String = "nodes") throws {
        path = directory + "/member/tree.db"
        let connection = try Connection(path, as: .immutable)
        defer { connection.close() }
        offset =
            Int(try connection.integer("SELECT rootpage - 1 FROM sqlite_schema WHERE name = '\(table)'") ?? 0) * 4096
        bytes = Array(try Files.read(path)[offset..<offset + 4096])
    }

    func restore() throws { try Files.overwrite(path, at: offset, bytes) }
}

@Suite("A page write that the disk has lost", .blocking)
struct LostPageWriteTests {
    private let testDir: TestDirectory

    init() throws { testDir = try TestDirectory() }

    private func value(on port: UInt16) -> String? {
        try? HTTPClient(port: port, timeoutSeconds: 5).request("GET", "/v2/keys/k?quorum=true").decodeBody().node?.value
    }

    private func set(_ text: String, in cluster: LocalCluster) throws {
        try #require(eventually { (try? cluster.leader().client().put("/k", text).isSuccess) == true })
        for member in cluster.members { try #require(eventually { value(on: member.port) == text }) }
    }

    /// A running cluster in which `/k` is "acknowledged", and each member's page from before that. No scrub or base
    /// snapshot helps.
    private func makeCluster() throws -> (LocalCluster, [EarlierPage]) {
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir,
            flags: ["--scrub-interval", "0", "--history-retention", "0", "--snapshot-count", "20"])
        for member in cluster.members { member.environment = ["ETCLITE_RETAINED_ENTRIES": "20"] }
        try cluster.start()
        try set("old", in: cluster)
        for member in cluster.members { try member.stop() }
        let pages = try cluster.members.map { try EarlierPage(of: $0.directory) }
        try cluster.start()
        try set("acknowledged", in: cluster)
        return (cluster, pages)
    }

    /// Restarts `server` with the page from before `/k` became "acknowledged".
    private func loseWrite(on server: Server) throws {
        try #require(try server.client().put("/k", "old").isSuccess)
        try server.stop()
        let page = try EarlierPage(of: server.directory)
        try server.restart()
        try #require(try server.client().put("/k", "acknowledged").isSuccess)
        try server.stop()
        try page.restore()
        try server.restart()
    }

    private func compactLogs(of cluster: LocalCluster) throws {
        let client = V3JSONClient(port: try cluster.leader().port)
        let isCompacted = eventually(within: 120) {
            for _ in 0..<20 { _ = try? client.put("filler", "x") }
            return cluster.running.allSatisfy { $0.compactedIndex > 60 }
        }
        try #require(isCompacted)
    }

    private func expect(_ text: String, in cluster: LocalCluster, healed: [String]) {
        for member in cluster.members {
            #expect(eventually(within: 90) { value(on: member.port) == text }, "\(member.log)")
        }
        #expect(cluster.members.filter { Files.exists($0.directory + "/member/damaged") }.map(\.name) == healed)
    }

    @Test func twoCorruptMembersHealFromTheOneThatTheyOutvote() throws {
        let (cluster, pages) = try makeCluster()
        try compactLogs(of: cluster)
        try set("acknowledged", in: cluster)
        for member in cluster.members { try member.stop() }
        for page in pages.prefix(2) { try page.restore() }
        try cluster.start()
        _ = try? cluster["c"].client().request("PUT", "/v2/keys/k?prevValue=acknowledged&value=swapped")
        expect("swapped", in: cluster, healed: ["a", "b"])
    }

    @Test(arguments: [false, true])
    func senderOfARejectedSnapshotChecksItselfAndHeals(isReceiverHealing: Bool) throws {
        let (cluster, pages) = try makeCluster()
        let bad = try cluster["a"]
        let sound = try cluster["b"]
        let receiver = try cluster["c"]
        if !isReceiverHealing { try receiver.stop() }
        try compactLogs(of: cluster)
        for member in cluster.running { try member.stop() }
        try pages[0].restore()
        if isReceiverHealing { try Corruption.missingFile.apply(to: receiver.directory) }
        for member in [bad, receiver] { try member.spawn() }
        try bad.awaitLog("has rejected its snapshot as corrupt", within: 60)
        try bad.awaitLog("healing this member")
        try sound.spawn()
        expect("acknowledged", in: cluster, healed: isReceiverHealing ? ["a", "c"] : ["a"])
    }

    @Test func singleMemberDoesNotUndoAWriteThatItAcknowledgedFromAStalePage() throws {
        let server = try Server(testDir("data"), flags: ["--scrub-interval", "0"])
        try loseWrite(on: server)
        try #require(try server.client().request("PUT", "/v2/keys/k?prevValue=old&value=swapped").isSuccess)
        try server.stop()
        try FileManager.default.createDirectory(
            atPath: server.directory + "/member/needs-healing", withIntermediateDirectories: true)
        try server.respawn()
        #expect(server.child.wait(seconds: 60) == .exit(1) && server.log.contains("cannot heal"), "\(server.log)")
    }

    @Test func pageThatBringsBackCompactedRevisionsIsReportedByTheCheck() throws {
        let server = try Server(testDir("data"))
        for value in ["1", "2", "3", "4"] { try #require(try V3JSONClient(port: server.port).put("k", value) != nil) }
        try server.stop()
        let page = try EarlierPage(of: server.directory, table: "revisions")
        try server.restart()
        try #require(
            try server.client().request("POST", "/v3/kv/compaction", json: #"{"revision":5,"physical":true}"#).isSuccess
        )
        try server.stop()
        try #require(try Program.etcliteutl("check", server.directory).succeeded)
        try page.restore()
        #expect(try Program.etcliteutl("check", server.directory).text.contains("a compaction has removed them"))
    }

    enum Detector: CaseIterable { case scrub, scrubOfFrozenFile, baseSnapshot, backup }

    @Test(arguments: Detector.allCases)
    func everyDetectorMakesTheMemberHeal(detector: Detector) throws {
        let scrubs = detector == .scrub || detector == .scrubOfFrozenFile
        let server = try Server(
            testDir("data"),
            flags: [
                "--scrub-interval", scrubs ? "1s" : "0", "--history-retention", detector == .baseSnapshot ? "8s" : "0",
            ])
        for number in 0..<(detector == .scrubOfFrozenFile ? 10 : 0) {
            try #require(
                try V3JSONClient(port: server.port).put("\(number)", String(repeating: "x", count: 1_000_000)) != nil)
        }
        try loseWrite(on: server)
        if detector == .backup {
            #expect(
                (try? server.client().request("POST", "/v3/maintenance/snapshot", json: "{}").text.contains("blob"))
                    != true)
        }
        let isHealed = eventually(within: 60) {
            _ = try? V3JSONClient(port: server.port).put("other", "x")
            return value(on: server.port) == "acknowledged"
        }
        #expect(isHealed, "\(server.log)")
    }
}
