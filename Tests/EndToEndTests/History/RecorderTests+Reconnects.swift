import Foundation
import Testing

extension RecorderTests {
    private static let slowValue = String(repeating: "slow", count: 8)

    /// Makes revision 2, with more keys than one page has.
    private func fill(last value: String = "old") throws {
        try call("kv/txn", ["success": (0..<20).map { put("k\($0)") } + [put("a", Self.slowValue), put("z", value)]])
    }

    private func recordRevisionTwo() throws {
        try startEtcd()
        try fill()
        try record(["--archive-dir", testDir("archive")])
        try catchUp()
        recorder?.kill()
    }

    private func replaceEtcd() throws {
        etcd.kill()
        etcd.deleteData()
        try startEtcd()
    }

    /// The put of revision 3, with its time.
    private func unconfirmedChange() throws -> String {
        let lines = try tool("history", directory, "--v3", "new", "--json").components(separatedBy: "\n")
        return try #require(lines.first { $0.contains("UNCONFIRMED") }, "\(lines)")
    }

    /// Records revisions 3 and 4 over a link on which the comparison's first page does not arrive until the link heals.
    private func recordOverSlowLink() throws -> FaultNetwork {
        let link = FaultNetwork()
        link.set(.stallAt("slowslow"), from: FaultNetwork.unidentified, to: "etcd")
        try write(put("new", "UNCONFIRMED"))
        try record(
            ["--archive-dir", testDir("archive")],
            endpoints: "127.0.0.1:\(link.proxy(of: "etcd", forwardingTo: etcd.port))")
        try write(delete("z"))
        try #require(eventually { metric("revision") == 4 }, "\(log)")
        #expect(metric("confirmed_revision") == 2 && passes("/livez") && !passes("/readyz"))
        return link
    }

    @Test(
        "Changes are readable during the comparison, and final only after it",
        arguments: ["none", "kill", "reconnect", "stray", "large", "compaction"])
    func watchPrecedesComparison(interruption: String) throws {
        try recordRevisionTwo()
        let link = try recordOverSlowLink()
        if interruption == "kill" { recorder?.kill() }
        let text = try tool("get", directory, "--v3", "new")
        #expect(text.contains("UNCONFIRMED") && text.contains("are unconfirmed"), "\(text)")
        let backup = try Program.etcliteutl("backup", directory, testDir("backup.db"))
        #expect(backup.text.contains("omitted") && backup.succeeded == (interruption != "kill"), "\(backup.text)")
        #expect(try recordedKeys(in: testDir("backup.db")) == etcdKeys(at: 2))
        let change = try unconfirmedChange()
        switch interruption {
        case "kill":
            for command in ["compact", "replay"] {
                #expect(
                    try Program.etcliteutl(command, directory, "--into", testDir(command)).text.contains("unconfirmed"))
            }
            #expect(
                try Program.etcliteutl("replay", directory, "--to", "@3", "--into", testDir("late")).text.contains(
                    "unconfirmed"))
            try tool("replay", directory, "--to", "@2", "--into", testDir("early"))
            #expect(
                try Program.etcliteutl("salvage", directory, "--into", testDir("salvaged")).text.contains("unconfirmed")
            )
            for name in ["early", "salvaged"] { #expect(try recordedKeys(in: testDir(name)) == etcdKeys(at: 2)) }
            try record()
        case "stray":
            let stray = try ManualMember("stray", in: testDir)
            try stray.spawn(bootstrapFlags: ["--initial-cluster", "stray=\(stray.peerURL)"], program: "etcd")
            // The unreachable endpoint keeps the timeline from ending.
            try record(endpoints: "\(stray.clientURL),127.0.0.1:\(Ports.free())")
            try awaitLog("does not match")
            try record()
            stray.kill()
        case "compaction": try compact()
        case "reconnect":
            link.redirect("etcd", to: etcd.port)
            try awaitLog("trying again")
        case "large":
            for batch in 0..<2 { try call("kv/txn", ["success": (0..<100).map { put("m\(batch)-\($0)") }]) }
            try write(delete("m", upTo: "n"))
            try #require(eventually { metric("revision") == 7 })
        default: break
        }
        link.heal()
        try catchUp()
        #expect(eventually { passes("/readyz") })
        #expect(try unconfirmedChange() == change)
        for revision in try (interruption == "compaction" ? 4 : 2)...revision() {
            #expect(try recordedKeys(at: revision) == etcdKeys(at: revision))
        }
        #expect(metric("gaps_total") == 0 && metric("timelines_total") == 0, "\(log)")
        try tool("check", directory)
        etcd.kill()
        #expect(eventually { !passes("/readyz") } && passes("/livez"))
        withExtendedLifetime(link) {}
    }

    /// The only key that differs is deleted later, so a comparison at a later revision would succeed.
    @Test(
        "The changes of a replaced cluster stay neither in the old timeline nor in its archive",
        arguments: [false, true])
    func failedComparisonDiscardsChanges(isKilled: Bool) throws {
        try recordRevisionTwo()
        let before = try etcdKeys()
        try replaceEtcd()
        try fill(last: "other")
        let link = try recordOverSlowLink()
        if isKilled { try record(["--archive-dir", testDir("archive")]) } else { link.heal() }
        try awaitLog("new timeline")
        try catchUp()
        #expect(try recordedKeys() == etcdKeys())
        let old = try #require(Files.names(directory).first { $0.hasPrefix("timeline-") })
        #expect(try recordedKeys(in: directory + "/" + old) == before)
        let archived = testDir("archive") + "/" + old.dropFirst("timeline-".count)
        #expect(try recordedKeys(in: archived) == before)
        withExtendedLifetime(link) {}
    }

    @Test("Unconfirmed changes stay in the timeline that a restore ends", arguments: [false, true])
    func restoreKeepsUnconfirmedChanges(isAhead: Bool) throws {
        try recordRevisionTwo()
        try withExtendedLifetime(recordOverSlowLink()) { _ = recorder?.kill() }
        let before = try etcdKeys()
        try replaceEtcd()
        try fill()
        if isAhead { for operation in [put("new", "other"), delete("z"), put("later")] { try write(operation) } }
        try record()
        try awaitLog("new timeline")
        try catchUp()
        let old = try directory + "/" + #require(Files.names(directory).first { $0.hasPrefix("timeline-") })
        #expect(try recordedKeys(in: old) == before && tool("get", old, "--v3", "new").contains("are unconfirmed"))
    }

    @Test func gapKeepsUnconfirmedChanges() throws {
        try recordRevisionTwo()
        try withExtendedLifetime(recordOverSlowLink()) { _ = recorder?.kill() }
        let before = try etcdKeys()
        try write(delete("new"))
        try compact()
        try record()
        try awaitLog("gap: the changes of revisions 5 to 5 are missing")
        try catchUp()
        #expect(try recordedKeys() == etcdKeys() && recordedKeys(at: 4) == before)
    }

    @Test func contradictionOutlastsCompaction() throws {
        try recordRevisionTwo()
        try replaceEtcd()
        try fill(last: "other")
        let link = try recordOverSlowLink()
        link.heal()
        try awaitLog("discarded")
        try compact()
        try awaitLog("new timeline")
        withExtendedLifetime(link) {}
    }

    @Test func recorderIsNotReadyWithoutHistory() throws {
        try recordRevisionTwo()
        let history = directory + "/member/history"
        Files.remove(history)
        try Data().write(to: URL(fileURLWithPath: history))
        try record()
        try #require(eventually { passes("/readyz") }, "\(log)")
        try write(put("lost"))
        try catchUp()
        #expect(!passes("/readyz"))
        Files.remove(history)
        try write(put("recorded"))
        #expect(eventually { passes("/readyz") }, "\(log)")
    }
}
