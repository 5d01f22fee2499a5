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

    /// Records revisions 3 and 4 over a link on which the comparison's first page does not arrive until the link heals.
    private func recordOverSlowLink() throws -> FaultNetwork {
        let link = FaultNetwork()
        link.set(.stallAt("slowslow"), from: FaultNetwork.unidentified, to: "etcd")
        try write(put("new", "UNCONFIRMED"))
        try record(
            ["--archive-dir", testDir("archive")], endpoints: "127.0.0.1:\(link.proxy(of: "etcd", forwardingTo: etcd.port))")
        try write(delete("z"))
        try #require(eventually { metric("revision") == 4 }, "\(log)")
        #expect(metric("confirmed_revision") == 2 && passes("/livez") && !passes("/readyz"))
        return link
    }

    @Test(
        "Changes are readable during the comparison, and final only after it", arguments: ["none", "kill", "reconnect", "large"])
    func watchPrecedesComparison(interruption: String) throws {
        try recordRevisionTwo()
        let link = try recordOverSlowLink()
        if interruption == "kill" { recorder?.kill() }
        let text = try tool("get", directory, "--v3", "new")
        #expect(text.contains("UNCONFIRMED") && text.contains("are unconfirmed"), "\(text)")
        #expect(try tool("backup", directory, testDir("backup.db")).contains("omitted"))
        #expect(try recordedKeys(in: testDir("backup.db")) == etcdKeys(at: 2))
        switch interruption {
        case "kill":
            for command in ["compact", "replay"] {
                #expect(try Program.etcliteutl(command, directory, "--into", testDir(command)).text.contains("unconfirmed"))
            }
            try record()
        case "reconnect":
            link.redirect("etcd", to: etcd.port)
            try awaitLog("trying again")
        case "large":
            for batch in 0..<2 { try call("kv/txn", ["success": (0..<100).map { put("m\(batch)-\($0)") }]) }
            try write(delete("m", upTo: "n"))
            try #require(eventually { try tool("ls", directory, "--v3").contains("m1-99") })
        default: break
        }
        link.heal()
        try catchUp()
        #expect(eventually { passes("/readyz") })
        for revision in try 2...revision() { #expect(try recordedKeys(at: revision) == etcdKeys(at: revision)) }
        #expect(metric("gaps_total") == 0 && metric("timelines_total") == 0, "\(log)")
        try tool("check", directory)
        etcd.kill()
        #expect(eventually { !passes("/readyz") } && passes("/livez"))
        withExtendedLifetime(link) {}
    }

    /// The only key that differs is deleted later, so a comparison at a later revision would succeed.
    @Test("The changes of a replaced cluster stay neither in the old timeline nor in its archive", arguments: [false, true])
    func failedComparisonDiscardsChanges(isKilled: Bool) throws {
        try recordRevisionTwo()
        let before = try etcdKeys()
        etcd.kill()
        etcd.deleteData()
        try startEtcd()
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

    @Test func compactionDuringComparisonLeavesGap() throws {
        try recordRevisionTwo()
        let link = try recordOverSlowLink()
        try compact()
        link.heal()
        try awaitLog("gap: the changes of revisions 3 to 4 are missing")
        try catchUp()
        #expect(try recordedKeys() == etcdKeys())
        #expect(try tool("get", directory, "--v3", "z", "--at", "@2") == "old\n")
        withExtendedLifetime(link) {}
    }
}
