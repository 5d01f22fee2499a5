import GoCompat
import Members
import PeerTransport
import Raft
import Testing

@testable import Server

/// The decisions of `--auto-join` that real members rarely meet. Tests/Models/auto_join.py has the others.
@Suite struct AutoBootstrapTests {
    private static let cluster: UInt64 = 5
    private static let listed = InitialMembers(
        own: JoinIdentity(name: "a", token: "token", peerURLs: ["http://a:2380"]),
        peerURLs: ["a": ["http://a:2380"], "b": ["http://b:2380"], "c": ["http://c:2380"]])

    /// The decisions see only answers whose sender has been checked.
    private static let sender = JoinIdentity(name: "", token: "token", peerURLs: [])
    private static let empty = JoinStatus(sender: sender)

    private static func member(_ stage: BootstrapStage, of cluster: UInt64 = cluster, leads: Bool = false)
        -> JoinStatus
    {
        JoinStatus(sender: Self.sender, cluster: cluster, isLeader: leads, stage: stage)
    }

    private static func answers(_ b: JoinStatus?, _ c: JoinStatus?) -> [InitialMembers.Answer] {
        [InitialMembers.Answer(name: "b", status: b), InitialMembers.Answer(name: "c", status: c)]
    }

    private static func decide(
        _ stage: BootstrapStage, leads: Bool = false, voters: [String], _ b: JoinStatus?, _ c: JoinStatus?
    ) -> AutoBootstrap.Decision {
        let local = AutoBootstrap.LocalState(cluster: cluster, stage: stage, isLeader: leads, voters: voters)
        return AutoBootstrap(listed: listed, timeout: .zero).decide(local, answers(b, c))
    }

    /// Silence, an empty member, and a member of this or another cluster in each stage.
    private static var allStatuses: [JoinStatus?] {
        var statuses: [JoinStatus?] = [nil, Self.empty]
        for stage in [BootstrapStage.provisional, .confirmed, .established] {
            for id in cluster - 1...cluster + 1 {
                statuses += [member(stage, of: id), member(stage, of: id, leads: true)]
            }
        }
        return statuses
    }

    @Test func onlyARecordOfThisVeryIDInItsOwnClusterConfirmsARemoval() {
        let own = PeerIdentity(
            cluster: ClusterID(Self.cluster), member: MemberID(7), program: MemberProgram(etcdVersion: ""), importID: 1)
        func confirms(cluster: UInt64? = Self.cluster, member: UInt64 = 7, sender: UInt64 = 2, importID: UInt64 = 1)
            -> Bool
        {
            let removal = JoinStatus.Removal(member: member, sender: sender, importID: importID)
            return JoinStatus(sender: Self.sender, cluster: cluster, isLeader: true, removal: removal).confirmsRemoval(
                of: own
            ) { $0 == 3 }
        }
        #expect(confirms() && confirms(importID: 0))
        #expect(
            !JoinStatus(sender: Self.sender, cluster: Self.cluster, isLeader: true).confirmsRemoval(of: own) { _ in
                false
            })
        #expect(!confirms(member: 8) && !confirms(importID: 2) && !confirms(cluster: 6) && !confirms(cluster: nil))
        #expect(!confirms(sender: 3), "a removed member that was forced has recorded all others as removed")
    }

    @Test func confirmedMemberNeverGivesUp() {
        for b in Self.allStatuses {
            for c in Self.allStatuses {
                if case .giveUp = Self.decide(.confirmed, voters: ["b"], b, c) {
                    Issue.record("it gives up after \([b, c])")
                }
            }
        }
    }

    @Test func firstMemberIsEstablishedOnlyWhenAllVoteAndNoneCanGiveUp() {
        let statuses = Self.allStatuses.filter { $0?.stage != .established }
        for b in statuses {
            for c in statuses {
                let isSafe = [b, c].allSatisfy { $0?.cluster == Self.cluster && $0?.stage != .provisional }
                #expect(
                    (Self.decide(.confirmed, voters: ["a", "b", "c"], b, c) == .advance(to: .established)) == isSafe)
                #expect(Self.decide(.confirmed, voters: ["a", "b"], b, c) != .advance(to: .established))
                #expect(Self.decide(.provisional, voters: ["a", "b", "c"], b, c) != .advance(to: .established))
            }
        }
    }

    @Test func lostQuorumNeedsTheWordOfEveryListedMember() {
        let givesUp = { (c: JoinStatus?) in
            if case .giveUp = Self.decide(.provisional, voters: ["b"], Self.empty, c) { true } else { false }
        }
        #expect(givesUp(Self.empty) && givesUp(Self.member(.provisional)))
        #expect(
            !givesUp(nil) && !givesUp(Self.member(.established)) && !givesUp(Self.member(.provisional, leads: true)))
    }

    @Test func exactlyOneOfTwoFoundingsWithLeadersGoesOn() {
        let givesUp = { (rival: UInt64) in
            let other = Self.member(.provisional, of: rival, leads: true)
            return if case .giveUp = Self.decide(.provisional, leads: true, voters: ["a"], other, nil) { true } else {
                false
            }
        }
        #expect(givesUp(Self.cluster + 1) && !givesUp(Self.cluster - 1))
    }

    @Test func removedMemberReturnsOnlyOnTheWordOfItsLeader() {
        let removed = RemovedMember(listed: Self.listed, cluster: Self.cluster, id: 1)
        let follower = JoinStatus(
            sender: Self.sender, cluster: Self.cluster,
            unreachable: [RunningCluster.Member(id: 2, peerURLs: ["http://A:2380"])])
        var leader = follower
        leader.isLeader = true
        var foreignLeader = leader
        foreignLeader.cluster = Self.cluster + 1
        #expect(removed.decide(Self.answers(leader, nil)) == .replaceSuccessor)
        #expect(removed.decide(Self.answers(follower, nil)) == .wait)
        #expect(removed.decide(Self.answers(nil, nil), ifSilent: .wait) == .wait)
        #expect(removed.decide(Self.answers(foreignLeader, foreignLeader), ifSilent: .wait) == .stayOut)
        #expect(removed.decide(Self.answers(follower, Self.member(.established, leads: true))) == .stayOut)
        #expect(removed.decide(Self.answers(foreignLeader, nil)) == .stayOut)
        leader.unreachable = [RunningCluster.Member(id: 1, peerURLs: ["http://a:2380"])]
        #expect(removed.decide(Self.answers(leader, nil)) == .stayOut, "it is not its own successor")
    }

    @Test func answerWithoutItsSenderIsNotBelieved() throws {
        let fields = #""cluster":5,"isLeader":true,"initialCluster":[],"restores":false"#
        let sender = #""sender":{"name":"b","token":"token","peerURLs":["http://b:2380"]}"#
        #expect((try? CheckedJSON.decode(JoinStatus.self, from: Array("{\(fields)}".utf8))) == nil)
        let status = try CheckedJSON.decode(JoinStatus.self, from: Array("{\(sender),\(fields)}".utf8))
        #expect(Self.listed.mismatch(of: status, askedAs: "b") == nil)
        #expect(Self.listed.mismatch(of: status, askedAs: "c") == "a member named b")
    }
}
