import Foundation
import TestCertificates
import Testing

@Suite("A member of a cluster heals", .blocking)
struct ClusterHealingTests {
    private let testDir: TestDirectory
    private let ledger = Ledger()

    init() throws { testDir = try TestDirectory() }

    /// Without a history and with compacted logs, only a peer can help. The data of all members is in `tree.db` itself.
    private func makeCluster(_ names: [String], flags: [String] = ["--history-retention", "0"]) throws -> LocalCluster {
        let cluster = try LocalCluster(
            names, in: testDir, flags: ["--snapshot-count", "20", "--scrub-interval", "1s"] + flags)
        for member in cluster.members { member.environment = ["ETCLITE_RETAINED_ENTRIES": "20"] }
        try cluster.start()
        try #require(try cluster.members[0].client().put("/precious", Corruption.value).isSuccess)
        let load = Load(on: cluster.ports, ledger, .init(writers: 3, round: 1))
        let isCompacted = eventually { cluster.members.allSatisfy { $0.compactedIndex > 0 } }
        try load.stop()
        try #require(isCompacted)
        // Healing must not depend on this flag, which is outdated after any change of the membership.
        for member in cluster.members { member.initialCluster = ["\(member.name)=\(member.peerURL)"] }
        return cluster
    }

    private func awaitHealing(of member: LocalCluster.Member, from source: String = "a snapshot") throws {
        let isHealed = eventually(within: 60) {
            member.log.components(separatedBy: "healed from " + source).dropFirst().last?.contains("ready to serve")
                == true
        }
        try #require(isHealed, "\(member.log)")
        #expect(try member.client().get("/precious").decodeBody().node?.value == Corruption.value)
    }

    private func startLoad(on cluster: LocalCluster) -> Load {
        let load = Load(on: cluster.ports, ledger, .init(writers: 3, isPersistent: true, round: 2))
        load.throttle()
        return load
    }

    @Test(arguments: [Corruption.flippedBit, .missingFile, .divergedState])
    func followerHealsFromLeaderUnderLoad(corruption: Corruption) throws {
        let cluster = try makeCluster(["a", "b", "c"], flags: [])
        let follower = cluster.followers(of: try cluster.leader())[0]
        let id = try follower.id()
        try follower.stop()
        try corruption.apply(to: follower.directory)
        // A follower that missed more than the retained entries would get a snapshot before its divergence is noticed.
        if corruption == .divergedState {
            try follower.spawn()
            try #require(
                eventually(within: 60) { Files.exists(follower.directory + "/member/diverged") }, "\(follower.log)")
            // Only the operator discards a state that matches its own hash.
            try follower.stop()
            try Corruption.missingFile.apply(to: follower.directory)
        }
        let load = startLoad(on: cluster)
        try follower.spawn()
        try awaitHealing(of: follower, from: "a snapshot of the leader")
        try load.stop()
        #expect(try follower.id() == id)
        #expect(Files.exists(follower.directory + "/member/damaged/history") == (corruption == .divergedState))
        for member in cluster.members {
            #expect(
                try eventually { try V3JSONClient(port: member.port).call("maintenance/alarm", [:])?["alarms"] == nil })
        }
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test(arguments: [["a", "b"], ["a", "b", "c"]])
    func runningLeaderHeals(names: [String]) throws {
        let cluster = try makeCluster(names)
        let leader = try cluster.leader()
        let load = startLoad(on: cluster)
        try #require(try Corruption.flipBit(in: leader.directory))
        try awaitHealing(of: leader)
        try load.stop()
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test func twoOfThreeWaitAliveButNotReadyAndHealFromTheThird() throws {
        let cluster = try makeCluster(["a", "b", "c"])
        for member in cluster.members { try member.stop() }
        let corrupt = cluster.members.prefix(2)
        for member in corrupt {
            try Corruption.missingFile.apply(to: member.directory)
            try member.spawn()
        }
        for member in corrupt {
            #expect(eventually { (try? member.client().request("GET", "/health").text.contains("HEALING")) == true })
            #expect(try member.client().request("GET", "/livez").status == 200)
            #expect(try member.client().request("GET", "/readyz").status == 503)
        }
        try cluster.members[2].spawn()
        for member in corrupt { try awaitHealing(of: member) }
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test func memberWithoutPeersRebuildsFromItsHistory() throws {
        let cluster = try makeCluster(["a", "b"], flags: [])
        for member in cluster.members { try member.stop() }
        try Corruption.missingFile.apply(to: cluster.members[0].directory)
        try cluster.members[0].spawn()
        try cluster.members[0].awaitLog("healed from its history")
        try cluster.members[1].start()
        try awaitHealing(of: cluster.members[0], from: "its history")
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test func killsWhileLaggingMemberHealsAreHarmless() throws {
        let cluster = try makeCluster(["a", "b", "c"])
        let follower = cluster.followers(of: try cluster.leader())[0]
        try follower.stop()
        try Corruption.flippedBit.apply(to: follower.directory)
        try FileManager.default.createDirectory(
            atPath: follower.directory + "/member/needs-healing", withIntermediateDirectories: false)
        let load = startLoad(on: cluster)
        let before = ledger.acknowledged
        #expect(eventually { ledger.acknowledged > before + 30 })
        for failpoint in [
            "heal.moved", "install.before-commit", "install.log-reset", "install.swapped", "install.finished",
        ] {
            follower.environment = ["ETCLITE_FAILPOINT": failpoint]
            try follower.spawn()
            try #require(follower.child?.wait(seconds: 60) == .signal(SIGKILL), "\(failpoint): \(follower.log)")
        }
        follower.environment = [:]
        try follower.spawn()
        try awaitHealing(of: follower)
        try load.stop()
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test func divergenceMarkerStaysUntilTheWrongFilesAreGone() throws {
        let cluster = try makeCluster(["a", "b"])
        let member = cluster.members[0]
        try member.stop()
        try Files.write([], to: member.directory + "/member/diverged")
        try Corruption.flippedBit.apply(to: member.directory)
        member.environment = ["ETCLITE_FAILPOINT": "heal.moved"]
        try member.spawn()
        try #require(member.child?.wait(seconds: 60) == .signal(SIGKILL), "\(member.log)")
        #expect(
            Files.exists(member.directory + "/member/diverged") && !Files.exists(member.directory + "/member/tree.db"))
        member.environment = [:]
        try member.spawn()
        try awaitHealing(of: member)
        #expect(!Files.exists(member.directory + "/member/diverged"))
        try cluster.stopAndExpectNoViolations(ledger)
    }

    @Test func quarantinedMemberGivesNoSnapshotAndCannotHealAlone() throws {
        let cluster = try makeCluster(["a", "b"])
        for member in cluster.members {
            try member.stop()
            member.environment = ["ETCLITE_HEAL_SECONDS": "1"]
        }
        let diverged = cluster.members[0]
        let corrupt = cluster.members[1]
        try Files.write([], to: diverged.directory + "/member/diverged")
        try diverged.spawn()
        try diverged.awaitLog("this member has diverged from the majority")
        // That is logged before the peer port names the alarm, and the corrupt member asks for only one second.
        let peer = HTTPClient(port: diverged.listenPeerPort)
        #expect(try eventually { try peer.request("GET", "/members").status == 200 })
        try Corruption.missingFile.apply(to: corrupt.directory)
        try corrupt.spawn()
        #expect(corrupt.child?.wait(seconds: 60) == .exit(1))
        #expect(eventually { corrupt.log.contains("from \(diverged.peerURL): CORRUPT alarm") }, "\(corrupt.log)")
    }

    @Test func peerPortGivesSnapshotsOnlyToOtherMembers() throws {
        let server = try Server(testDir("data"))
        let response = try HTTPClient(port: server.peerPort, timeoutSeconds: 20).request("GET", "/etclite/snapshot")
        #expect(response.status == 403)
        #expect(try server.client().request("GET", "/etclite/snapshot").status == 404)
    }

    @Test func memberHealsOverMutualTLS() throws {
        let authority = try TestAuthority()
        let members = try ["a", "b"].map { try EncryptedMember($0, in: testDir) }
        for member in members {
            try member.trust(authority)
            try member.certify(by: authority)
            member.flags = member.tlsFlags() + member.tlsFlags("peer-")
            member.initialCluster = members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
            try member.spawn()
        }
        for member in members { try member.awaitReady() }
        #expect(
            try members[1].curl("/v2/keys/precious", ["-XPUT", "-d", "value=" + Corruption.value]).text.contains(
                "\"set\""))
        try members[1].stop()
        try Corruption.flippedBit.apply(to: members[1].directory)
        try members[1].spawn()
        try members[1].awaitLog("healed from a snapshot", within: 60)
        #expect(try eventually { try members[1].curl("/v2/keys/precious?quorum=true").text.contains(Corruption.value) })
    }
}
