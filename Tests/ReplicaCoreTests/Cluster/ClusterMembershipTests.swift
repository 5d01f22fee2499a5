import Codec
import Members
import Raft
import Testing

@testable import ReplicaCore

@Suite("Cluster membership")
struct ClusterMembershipTests {
    private let one = MemberID(1)
    private let two = MemberID(2)
    private let three = MemberID(3)

    private func member(_ id: MemberID, name: String = "name", urls: [String] = ["http://a:1"]) -> Member {
        Member(id: id, name: name, peerURLs: urls)
    }

    private func membership(_ members: [Member], unapplied: UnappliedMembership = UnappliedMembership())
        -> ClusterMembership
    {
        var configuration = FakeHost.configuration()
        configuration.program.etcdVersion = "3.4.23"
        return ClusterMembership(localID: one, configuration, members, clusterVersion: "", unapplied: unapplied)
    }

    private func adding(_ id: MemberID, request: UInt64 = 7) -> LogEntry {
        LogEntry(
            index: 9, term: 1,
            payload: MembershipCodec.encode(
                .add(member(id, name: "", urls: ["http://new:1"])), time: 0, request: request))
    }

    @Test("A member counts and is reachable as soon as its addition is in the log")
    func appendedMemberCountsAndIsReachableBeforeApply() {
        var membership = membership([member(one), member(two)])
        let appended = membership.recordAppended([adding(three)], isLeading: true)
        #expect(appended.isChanged && appended.completed.isEmpty)
        #expect(membership.isKnown(three) && membership.peers.list.map(\.0) == [one, two, three])
        let raftConfiguration = Configuration(voters: [one, two, three])
        #expect(membership.pendingMembers(raftConfiguration: raftConfiguration).map(\.id) == [three])
        #expect(membership.records(raftConfiguration: raftConfiguration).map(\.peerURLs.count) == [1, 1, 1])
        #expect(
            membership.pendingMembers(raftConfiguration: Configuration(voters: [one, two])).isEmpty,
            "a new leader has truncated the addition")
        var removed = member(three)
        removed.isRemoved = true
        membership.update([member(one), member(two), removed])
        #expect(!membership.isKnown(three) && membership.peers.removed == [three])
        #expect(membership.peers.list.map(\.0) == [one, two])
    }

    @Test("The addition of a second voter completes when it is durable on the leader, but not on a follower")
    func additionOfSecondVoterCompletesWhenLeaderHasPersistedIt() {
        var singleVoter = membership([member(one)])
        let completed = singleVoter.recordAppended([adding(two)], isLeading: true).completed.map(\.request)
        #expect(completed == [7])
        var follower = membership([member(one)])
        let completedOnFollower = follower.recordAppended([adding(two)], isLeading: false).completed
        #expect(completedOnFollower.isEmpty)
    }

    @Test("A member repeats its publish proposal only after it has timed out")
    func publishIsRepeatedOnlyAfterTimeout() {
        var membership = membership([])
        let first = membership.selfRegistrationChanges(isSingleVoter: true, at: .zero)
        let second = membership.selfRegistrationChanges(isSingleVoter: false, at: MonotonicTime(1))
        #expect(first.count == 2 && second.isEmpty)
        let late = FakeHost.configuration().requestTimeoutNanoseconds + 1
        let due = (
            membership.shouldRepublish(at: MonotonicTime(1)), membership.shouldRepublish(at: MonotonicTime(late))
        )
        #expect(due == (false, true))
        let again = membership.selfRegistrationChanges(isSingleVoter: false, at: MonotonicTime(late))
        #expect(again.count == 1)
        var local = member(one, name: "one")
        local.clientURLs = FakeHost.configuration().clientURLs
        membership.update([local])
        #expect(membership.isPublished && !membership.shouldRepublish(at: MonotonicTime(2 * late)))
    }

    @Test(
        "The cluster version waits briefly for the initial members, follows the oldest one, and has one proposal in flight"
    )
    func versionWaitsForInitialMembersAndFollowsOldest() {
        var membership = membership([member(one), member(two)])
        #expect(
            membership.versionToPropose(leadingSince: .zero, at: MonotonicTime(1_000_000_000), connected: []) == nil)
        let lowest = membership.versionToPropose(leadingSince: .zero, at: MonotonicTime(2_000_000_000), connected: [])
        #expect(lowest == .minimum)
        #expect(
            membership.versionToPropose(leadingSince: .zero, at: MonotonicTime(2_100_000_000), connected: []) == nil)
        membership.update(clusterVersion: "3.0.0")
        _ = membership.checkHandshake(of: two, running: MemberProgram(etcdVersion: "3.2.1"))
        #expect(
            membership.versionToPropose(leadingSince: .zero, at: MonotonicTime(3_000_000_000), connected: []) == nil,
            "a disconnected member may have changed its version")
        let oldest = membership.versionToPropose(
            leadingSince: .zero, at: MonotonicTime(3_000_000_000), connected: [two])
        #expect(oldest == ClusterVersion(major: 3, minor: 2))
    }

    /// Also in a format that the peer lacks, where `senderTooOld` would end its process.
    @Test(arguments: ["1.0.0-rc.2", "1.0.0", "1.1.0", "1.2.0", "1.2.17", "1.2-dev", "1.3.0", "0.9.0"], [1, 2])
    func releaseBeforeThePreviousOneIsToldWhichToGoThrough(release: String, format: Int) {
        var membership = membership([member(one), member(two)])
        membership.format = format
        let program = MemberProgram(release: release, etcdVersion: "3.7.1", latestFormat: 1)
        let rejection = membership.checkHandshake(of: two, running: program)
        #expect(rejection?.reason == .incompatibleVersion && membership.programs.isEmpty)
        #expect(rejection?.text.hasPrefix("etclite \(release) cannot run beside") == true)
        #expect(rejection?.text.split(separator: " ").contains("1.4") == true)
    }

    @Test(arguments: [
        "1.4.0", "1.4.0-rc.1", "1.5.0", "1.10.0", "2.0.0", "", "next", "1", "1.", "1.99999999999999999999",
    ])
    func anyOtherReleaseIsAccepted(release: String) {
        var membership = membership([member(one), member(two)])
        #expect(
            membership.checkHandshake(of: two, running: MemberProgram(release: release, etcdVersion: "3.7.1")) == nil)
    }

    @Test func peerThatLacksTheFormatIsDisconnectedAndRejectedUntilItIsUpgraded() {
        var membership = membership([member(one), member(two)])
        func rejection(_ latest: Int) -> HandshakeRejection.Reason? {
            membership.checkHandshake(of: two, running: MemberProgram(etcdVersion: "3.7.1", latestFormat: latest))?
                .reason
        }
        #expect(rejection(1) == nil && membership.outdatedPeers.isEmpty)
        membership.format = 2
        #expect(membership.outdatedPeers == [two] && rejection(1) == .senderTooOld)
        #expect(rejection(2) == nil && membership.outdatedPeers.isEmpty)
    }

    @Test(
        "The strict check rejects an addition while a member is disconnected, and a removal that would lose the quorum")
    func strictCheckRejectsChangesThatEndangerQuorum() {
        let membership = membership([member(one), member(two), member(three)])
        let raftConfiguration = Configuration(voters: [one, two, three])
        let seconds: Int64 = 1_000_000_000
        let add = MemberChange.add(peerURLs: ["http://new:1"], isStarting: false)
        let all = [two: 6 * seconds, three: 6 * seconds]
        #expect(membership.rejectionReason(of: add, raftConfiguration: raftConfiguration, connections: all) == nil)
        #expect(
            membership.rejectionReason(
                of: add, raftConfiguration: raftConfiguration, connections: [two: 6 * seconds, three: seconds]) != nil)
        let joining = MemberChange.add(peerURLs: ["http://new:1"], isStarting: true)
        #expect(
            membership.rejectionReason(
                of: joining, raftConfiguration: raftConfiguration, connections: [two: 6 * seconds, three: seconds])
                == nil)
        #expect(
            membership.rejectionReason(
                of: joining, raftConfiguration: raftConfiguration, connections: [two: 6 * seconds]) != nil)
        #expect(
            membership.rejectionReason(of: .remove(3), raftConfiguration: raftConfiguration, connections: [two: 0])
                == nil,
            "the disconnected member")
        #expect(
            membership.rejectionReason(of: .remove(2), raftConfiguration: raftConfiguration, connections: [two: 0])
                != nil,
            "the connected member")
        #expect(
            membership.rejectionReason(of: .remove(9), raftConfiguration: raftConfiguration, connections: [:]) == nil)
        #expect(
            self.membership([member(one)]).rejectionReason(
                of: .remove(1), raftConfiguration: Configuration(voters: [one]), connections: [:]) != nil)
    }
}
