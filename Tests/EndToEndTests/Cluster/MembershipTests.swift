import Foundation
import Testing

/// Adding, updating and removing members with `etclitectl member`.
@Suite("Membership changes", .blocking)
struct MembershipTests {
    private func cluster(_ names: [String], _ testDir: TestDirectory) throws -> [ManualMember] {
        let members = try names.map { try ManualMember($0, in: testDir) }
        for member in members { try member.spawn(members) }
        for member in members { try member.awaitReady() }
        return members
    }

    private func leader(_ members: [ManualMember]) throws -> ManualMember {
        var leader: ManualMember?
        _ = eventually {
            leader = members.first { $0.isLeader() }
            return leader != nil
        }
        guard let leader else { throw Failure("no leader") }
        return leader
    }

    @Test("A single member grows to three, even if it restarts before the second joins, and shrinks back to one")
    func clusterGrowsToThreeAndShrinksToOne() throws {
        let testDir = try TestDirectory()
        let members = try ["a", "b", "c"].map { try ManualMember($0, in: testDir) }
        let a = members[0]
        let b = members[1]
        let c = members[2]
        try a.spawn([a])
        try a.awaitReady()
        #expect(try a.client().put("/x", "1").isSuccess)
        let added = try a.ctl("member", "add", "b", b.peerURL)
        #expect(added.text.contains(#"ETCD_INITIAL_CLUSTER_STATE="existing""#), "\(added.text)")
        // Until the second member starts there is no quorum, so the next change is rejected immediately.
        let next = try Run(Program.client, ["--endpoints", a.clientURL, "member", "add", "c", c.peerURL])
        #expect(next.termination == .exit(1) && next.text.contains("not enough started members"), "\(next.text)")
        a.kill()
        try a.spawn([a])
        #expect(eventually { a.peerResponse("/members")?.contains(b.peerURL) == true })
        try b.spawn([a, b], state: "existing", token: "other")
        try b.awaitReady()
        #expect(try b.client().get("/x").decodeBody().node?.value == "1")
        #expect(try b.client().put("/x", "2").isSuccess)
        #expect(try b.ctl("member", "add", "c", c.peerURL).succeeded)
        try c.spawn([c, b, a], state: "existing")
        try c.awaitReady()
        #expect(try c.client().get("/x").decodeBody().node?.value == "2")
        for gone in [b, c] {
            let removed = try a.ctl("member", "remove", gone.id(listedBy: a))
            #expect(removed.succeeded, "\(removed.text)")
            #expect(try gone.awaitTermination() == .exit(0))
        }
        let last = try a.ctl("member", "remove", a.id(listedBy: a))
        #expect(last.termination == .exit(1) && last.text.contains("the last one cannot be removed"))
        #expect(try a.client().put("/x", "3").isSuccess)
    }

    @Test("A removed leader is replaced, and logs its removal and exits with 0 on every start")
    func removedLeaderExitsCleanlyAndIsReplaced() throws {
        let testDir = try TestDirectory()
        let members = try cluster(["a", "b", "c"], testDir)
        let first = try leader(members)
        let rest = members.filter { $0 !== first }
        #expect(try rest[0].ctl("member", "remove", first.id(listedBy: rest[0])).succeeded)
        #expect(try first.awaitTermination() == .exit(0))
        #expect(first.log.contains("the member has been permanently removed from the cluster"))
        #expect(first.log.contains("the data-dir used by this member must be removed."))
        #expect(try rest[1].client().put("/x", "1").isSuccess)
        try first.spawn(members)
        #expect(try first.awaitTermination() == .exit(0))
        #expect(first.log.contains("the member has been permanently removed from the cluster"))
        #expect(try rest[0].client().request("GET", "/v2/members").text.contains(first.peerURL) == false)
    }

    @Test("A dead member is replaced by removing it first and then adding a new one")
    func deadMemberIsReplacedByRemoveThenAdd() throws {
        let testDir = try TestDirectory()
        let members = try cluster(["a", "b", "c"], testDir)
        let dead = members[2]
        dead.kill()
        let early = try Run(
            Program.client, ["--endpoints", members[0].clientURL, "member", "add", "d", "http://127.0.0.1:1"])
        #expect(
            early.termination == .exit(1) && early.text.contains("to replace a dead one, remove it first"),
            "\(early.text)")
        #expect(try members[0].ctl("member", "remove", dead.id(listedBy: members[0])).succeeded)
        dead.deleteData()
        #expect(try members[0].ctl("member", "add", dead.name, dead.peerURL).succeeded)
        #expect(try members[0].client().put("/x", "1").isSuccess)
        try dead.spawn(members, state: "existing")
        try dead.awaitReady()
        #expect(try dead.client().get("/x", "quorum=true").decodeBody().node?.value == "1")
    }

    @Test("A member with an updated peer URL keeps serving at its old address until it restarts at the new one")
    func updatedMemberKeepsServingUntilRestartedAtNewURL() throws {
        let testDir = try TestDirectory()
        let members = try cluster(["a", "b", "c"], testDir)
        let first = try leader(members)
        guard let moving = members.first(where: { $0 !== first }) else { throw Failure("no follower") }
        let id = try moving.id(listedBy: first)
        try moving.changePeerPort()
        #expect(try first.ctl("member", "update", id, moving.peerURL).succeeded)
        #expect(try moving.client().put("/x", "1").isSuccess)
        moving.kill()
        try moving.spawn(members)
        try moving.awaitReady()
        #expect(try moving.client().put("/x", "2").isSuccess)
        #expect(try moving.id(listedBy: first) == id)
    }

    @Test("Requests with unknown member IDs or invalid URLs are rejected without affecting the cluster")
    func invalidMemberRequestsAreRejected() throws {
        let testDir = try TestDirectory()
        let members = try cluster(["a", "b", "c"], testDir)
        for path in ["0", "00", "1234", "zz", "ffffffffffffffff"] {
            #expect(try members[0].client().request("DELETE", "/v2/members/\(path)").status == 404, "\(path)")
        }
        for url in ["http://127.0.0.1:1\nlearner", "http://127.0.0.1:zz", "127.0.0.1:1", "http://127.0.0.1:1/x"] {
            #expect(try members[1].ctl("member", "add", "x", url).termination == .exit(1), "\(url)")
        }
        for member in members {
            #expect(try member.client().put("/alive", member.name).isSuccess)
            #expect(member.child?.termination == nil)
        }
    }
}
