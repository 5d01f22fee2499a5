import Foundation
import Testing

/// Recovery from permanent quorum loss with the data directory of one member.
@Suite("Disaster recovery: --force-new-cluster", .blocking)
struct ForceNewClusterTests {
    /// The failpoints that `--force-new-cluster` passes.
    static let failpoints = ["force.begin", "log.append.before-commit", "force.logged", "force.applied"]

    /// Returns a three-member cluster whose members were all killed under load.
    private static func makeKilledCluster(in testDir: TestDirectory, _ ledger: Ledger) throws -> LocalCluster {
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let load = Load(on: try cluster.leader().port, ledger, .init(writers: 6, round: 1))
        guard eventually(within: 20, { ledger.acknowledged > 200 }) else {
            throw Failure("too few writes were acknowledged")
        }
        for member in cluster.members { member.kill() }
        try load.stop()
        return cluster
    }

    private static func memberIDs(_ client: HTTPClient) throws -> [String] {
        let text = try client.request("GET", "/v2/members").text
        return text.matches(of: /"id":"([0-9a-f]+)"/).map { String($0.1) }
    }

    @Test(
        "One of three killed members continues alone with all acknowledged writes, rejects the old members, and grows again"
    )
    func survivorFormsNewClusterAndRejectsOldMembers() throws {
        let testDir = try TestDirectory()
        let ledger = Ledger()
        let cluster = try Self.makeKilledCluster(in: testDir, ledger)
        // The member with the longest log has every acknowledged write.
        let last = try cluster.members.map { ($0, try Self.lastLogIndex($0.directory)) }.max { $0.1 < $1.1 }
        let survivor = try #require(last).0
        let others = cluster.members.filter { $0 !== survivor }
        try Files.copy(survivor.directory, to: testDir("untouched"))
        let warning = "other voters"
        #expect(try Program.etcliteutl("backup", survivor.directory, testDir("of-three.db")).text.contains(warning))

        survivor.flags.append("--force-new-cluster")
        try survivor.start()
        let id = try survivor.id()
        #expect(eventually { survivor.log.contains("forcing restart of member \(id) in cluster ") })
        #expect(try Self.memberIDs(survivor.client()) == [id])
        try ledger.expectNoViolations(on: survivor)
        #expect(try survivor.client().put("/alone", "1").isSuccess)
        let backup = try Program.etcliteutl("backup", survivor.directory, testDir("alone.db"))
        #expect(backup.succeeded && !backup.text.contains(warning))

        // The other two form a quorum of the old configuration. They must learn of their removal before they
        // acknowledge any write.
        let staleLedger = Ledger()
        let loads = others.map { Load(on: $0.port, staleLedger, .init(writers: 2, round: 1)) }
        for other in others { try other.spawn() }
        for other in others { try other.awaitLog("this member was removed from the cluster") }
        #expect(eventually(within: 20) { others.allSatisfy { !$0.isRunning } })
        for load in loads { try load.stop() }
        #expect(staleLedger.acknowledged == 0)
        #expect(try survivor.client().put("/alone", "2").isSuccess)
        #expect(try Self.memberIDs(survivor.client()) == [id])

        // A second start with the flag changes nothing. Then restart without it and add a member.
        try survivor.stop()
        try survivor.start()
        #expect(!survivor.log.contains("forcing restart"))
        survivor.flags.removeLast()
        try survivor.stop()
        try survivor.start()
        for other in others { cluster.forget(other) }
        let new = try cluster.add("d", by: survivor)
        try new.start()
        #expect(try Self.memberIDs(new.client()).count == 2)
        #expect(try new.client().get("/alone", "quorum=true").decodeBody().node?.value == "2")
        try cluster.stopAndExpectNoViolations(ledger)

        let check = try Program.etcliteutl("check", survivor.directory)
        #expect(check.succeeded, "\(check.text)")
    }

    private static func lastLogIndex(_ directory: String) throws -> Int {
        let status = try Program.etcliteutl("status", directory, "--json")
        guard let match = status.text.firstMatch(of: /"last[^"]*"\s*:\s*(\d+)/), let number = Int(match.1) else {
            throw Failure("no last entry in \(status.text)")
        }
        return number
    }

    @Test(
        "A crash during the recovery leaves either the old membership or a single member with all data",
        arguments: failpoints)
    func crashDuringForceNewClusterIsAtomic(at failpoint: String) throws {
        let testDir = try TestDirectory()
        let ledger = Ledger()
        let cluster = try Self.makeKilledCluster(in: testDir, ledger)
        let survivor = try #require(
            try cluster.members.map { ($0, try Self.lastLogIndex($0.directory)) }.max { $0.1 < $1.1 }
        ).0
        survivor.flags.append("--force-new-cluster")
        survivor.environment = ["ETCLITE_FAILPOINT": failpoint]
        try survivor.spawn()
        #expect(eventually(within: 30) { !survivor.isRunning })
        let check = try Program.etcliteutl("check", survivor.directory)
        #expect(check.succeeded, "\(check.text)")
        survivor.environment = [:]
        // The removal of the other members is either in the log or has not happened at all.
        let isLogged = !["force.begin", "log.append.before-commit"].contains(failpoint)
        if isLogged { survivor.flags.removeLast() }
        try survivor.start()
        #expect(survivor.log.contains("forcing restart") == !isLogged)
        #expect(try Self.memberIDs(survivor.client()) == [try survivor.id()])
        try ledger.expectNoViolations(on: survivor)
        #expect(try survivor.client().put("/after", "1").isSuccess)
    }

    @Test("The flag has no effect on an empty data directory")
    func flagIsIgnoredForEmptyDirectory() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir, flags: ["--force-new-cluster"])
        try cluster.start()
        #expect(try Self.memberIDs(cluster.members[0].client()).count == 2)
        #expect(try cluster.members[1].client().put("/k", "1").isSuccess)
        try cluster.members[0].stop()
        try cluster.members[0].start()
        #expect(try Self.memberIDs(cluster.members[0].client()).count == 2)
    }

    @Test func flagActsOnceUntilAStartWithoutIt() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir, flags: ["--strict-reconfig-check=false"])
        try cluster.start()
        let survivor = cluster.members[0]
        func restart(_ flags: [String]) throws -> Int {
            survivor.kill()
            survivor.flags = ["--strict-reconfig-check=false"] + flags
            try survivor.start()
            return try Self.memberIDs(survivor.client()).count
        }
        cluster.forget(cluster.members[1])
        #expect(try restart(["--force-new-cluster"]) == 1)
        let new = try cluster.add("c", by: survivor)
        try new.start()
        #expect(try restart(["--force-new-cluster"]) == 2)
        #expect(
            eventually {
                survivor.log.contains("--force-new-cluster is ignored") && survivor.log.contains("/member/forced")
            })
        #expect(try restart([]) == 2)
        cluster.forget(new)
        #expect(try restart(["--force-new-cluster"]) == 1)
    }
}
