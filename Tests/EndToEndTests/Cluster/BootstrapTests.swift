import Foundation
import Testing

/// Bootstrapping a cluster with static configuration or the flags of etcd 0.4.
@Suite("Cluster bootstrap", .blocking)
struct BootstrapTests {
    @Test("Members that start together reach index 2N + 1 and agree on the cluster version", arguments: [2, 3, 5])
    func initialMembersAgreeOnIndexAndVersion(count: Int) throws {
        let testDir = try TestDirectory()
        let members = try (0..<count).map { try ManualMember("m\($0)", in: testDir) }
        for member in members { try member.spawn(members) }
        for member in members { try member.awaitReady() }
        for member in members {
            #expect(
                try eventually {
                    try member.client().request("GET", "/version").text
                        == #"{"etcdserver":"3.7.1","etcdcluster":"3.7.0"}"#
                })
            // On a busy host an initial member may join late. The cluster version is then raised separately, which
            // takes one more index.
            func expectedIndex() -> UInt64 {
                let raised = member.log.contains("updated the cluster version") ? 1 : 0
                return UInt64(2 * count + 1 + raised)
            }
            // The other members' registrations may not have been applied here yet, and the log is written
            // asynchronously.
            for other in members { try member.awaitListed(other.clientURL) }
            let isReached = try eventually { try member.client().get("/").index == expectedIndex() }
            #expect(isReached, "\(member.log)")
        }
    }

    @Test("A member that waits for a quorum names each silent member with its URL and the error")
    func waitingMemberLogsWhyOthersAreSilent() throws {
        let testDir = try TestDirectory()
        let members = try ["a", "b", "c"].map { try ManualMember($0, in: testDir) }
        try members[0].spawn(members)
        for other in members.dropFirst() { try members[0].awaitLog("\(other.name) (\(other.peerURL): dial tcp") }
        #expect(members[0].log.contains("connection refused"))
    }

    @Test("Without a quorum, a member serves its peer port and status endpoints only, and stops on SIGTERM")
    func memberWithoutQuorumServesOnlyPeersAndProbes() throws {
        let testDir = try TestDirectory()
        let members = try ["a", "b", "c"].map { try ManualMember($0, in: testDir) }
        try members[0].spawn(members)
        #expect(eventually { members[0].peerResponse("/version")?.contains(#""etcdcluster":"not_decided""#) == true })
        let list = members[0].peerResponse("/members") ?? ""
        for member in members {
            #expect(list.contains(#""peerURLs":["\#(member.peerURL)"],"name":"\#(member.name)"}"#), "\(list)")
        }
        #expect(members[0].peerResponse("/raft/probing")?.hasPrefix(#"{"OK":true,"Now":"20"#) == true)
        #expect(throws: Failure.self) { try HTTPClient(port: members[0].port, timeoutSeconds: 1).get("/") }
        #expect(try members[0].client().request("GET", "/version").text.contains("not_decided"))
        #expect(try members[0].client().request("GET", "/health").status == 503)
        members[0].child?.send(SIGTERM)
        #expect(try members[0].awaitTermination() == .signal(SIGTERM))

        // Two of three are a quorum. The third is listed by name, and the cluster version is raised when it joins.
        try members[0].spawn(members)
        try members[1].spawn(members)
        for member in members.dropLast() { try member.awaitReady() }
        let known = try members[1].client().request("GET", "/v2/members").text
        #expect(known.contains(#""name":"c","peerURLs":["\#(members[2].peerURL)"],"clientURLs":[]"#), "\(known)")
        try members[2].spawn(members)
        try members[2].awaitReady()
        #expect(try eventually { try members[2].client().request("GET", "/version").text.contains("3.7.0") })
    }

    private func startThreeMembers(in testDir: TestDirectory) throws -> [ManualMember] {
        let members = try ["a", "b", "c"].map { try ManualMember($0, in: testDir) }
        for member in members { try member.spawn(members) }
        for member in members { try member.awaitReady() }
        // The last member is ready once a majority has its registration, so one of the others may not have received it
        // yet.
        for member in members { try member.awaitListed(members[2].clientURL) }
        return members
    }

    @Test("A member that lost its data does not bootstrap again, even if the others know it only from their logs")
    func wipedMemberCannotBootstrapAgainWhenOnlyLogsRecordIt() throws {
        let testDir = try TestDirectory()
        let members = try startThreeMembers(in: testDir)
        // By now the others have the entries in their logs but not in `tree.db`, which is flushed after 200 ms.
        usleep(50_000)
        for member in members { member.kill() }
        let lost = members[2]
        lost.deleteData()
        try lost.spawn(members)
        #expect(eventually { lost.log.contains("waiting for a majority") })
        // Without a quorum, this member cannot determine which of its log entries are committed.
        try members[0].spawn(members)
        #expect(try lost.awaitTermination() == .exit(1))
        #expect(lost.log.contains("has already been bootstrapped"))
        try members[1].spawn(members)
        for member in members.dropLast() { try member.awaitReady() }
    }

    @Test("A member that lost its data does not bootstrap again, even if it starts before the others")
    func wipedMemberCannotBootstrapAgainWhenStartedFirst() throws {
        let testDir = try TestDirectory()
        let members = try startThreeMembers(in: testDir)
        #expect(try members[0].client().put("/kept", "1").isSuccess)
        let lost = members[2]
        let id = try lost.id(listedBy: members[0])
        lost.kill()
        lost.deleteData()
        try lost.spawn(members)
        #expect(try lost.awaitTermination() == .exit(1))
        #expect(lost.log.contains("member \(id) has already been bootstrapped"))
        // With the state `existing` it would also reuse its old member ID.
        try lost.spawn(members, state: "existing")
        #expect(try lost.awaitTermination() == .exit(1))
        #expect(lost.log.contains("member \(id) has already been bootstrapped"))

        for member in members { member.kill() }
        try lost.spawn(members)
        #expect(eventually { lost.log.contains("waiting for a majority") })
        #expect(!Files.exists(lost.directory + "/member/log.db"))
        for member in members.dropLast() { try member.spawn(members) }
        #expect(try lost.awaitTermination() == .exit(1))
        #expect(lost.log.contains("member \(id) has already been bootstrapped"))
        for member in members.dropLast() { try member.awaitReady() }
        #expect(try members[1].client().get("/kept").decodeBody().node?.value == "1")
    }

    @Test("Bootstrapping a new cluster with a member of a running one waits with a hint")
    func bootstrappingAgainstRunningClusterWaitsWithHint() throws {
        let testDir = try TestDirectory()
        let one = try ManualMember("a", in: testDir)
        let other = try ManualMember("b", in: testDir)
        try one.spawn([one])
        try one.awaitReady()
        try other.spawn([one, other])
        #expect(eventually { other.log.contains("waiting for a majority") })
        #expect(other.log.contains("use --initial-cluster-state existing"), "\(other.log)")
        #expect(!Files.exists(testDir("b/member/log.db")))
    }

    @Test(
        "As in etcd 0.4, the first member bootstraps, the others join with -peers, and all restart with the same flags")
    func membersJoinAndRestartWithLegacyPeersFlag() throws {
        let testDir = try TestDirectory()
        let members = try (1...3).map { try ManualMember("machine\($0)", in: testDir) }
        try members[0].spawn(joining: [])
        try members[0].awaitReady()
        // One of the listed peers is not running yet.
        try members[1].spawn(joining: [members[0], members[2]])
        try members[1].awaitReady()
        #expect(eventually { members[1].log.contains("Send Join Request to \(members[0].peerURL)") })
        #expect(eventually { members[1].log.contains("machine2 joined the cluster via peer") })
        try members[2].spawn(joining: [members[0], members[1]])
        try members[2].awaitReady()
        #expect(!members[2].log.contains("trying again"), "the first join attempt must succeed: \(members[2].log)")
        #expect(try members[1].client().put("/foo", "bar").isSuccess)
        let urls = members.map(\.clientURL).sorted().joined(separator: ", ")
        for member in members {
            #expect(try eventually { try member.client().request("GET", "/v2/machines").text == urls })
        }
        let leader = try members[2].client().request("GET", "/v2/leader").text
        #expect(members.map(\.peerURL).contains(leader))
        for member in members { member.kill() }
        try members[0].spawn(joining: [])
        try members[1].spawn(joining: [members[0], members[2]])
        try members[2].spawn(joining: [members[0], members[1]])
        for member in members { try member.awaitReady() }
        #expect(try members[2].client().get("/foo").decodeBody().node?.value == "bar")

        let elsewhere = try TestDirectory()
        let namesake = try ManualMember("machine2", in: elsewhere)
        try namesake.spawn(joining: members)
        #expect(try namesake.awaitTermination() == .exit(1))
        #expect(namesake.log.contains(#"the cluster has a member named "machine2""#))
        let lost = try ManualMember("machine9", in: testDir)
        try lost.spawn(joining: [namesake])
        #expect(try lost.awaitTermination() == .exit(1))
        #expect(lost.log.contains("fail joining the cluster via given peers after 3 retries"))
    }
}
