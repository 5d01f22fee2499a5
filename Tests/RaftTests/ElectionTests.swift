import Raft
import Testing

@Suite("Raft thesis §3.4, §3.6.1, §9.6: elections")
struct ElectionTests {
    @Test(
        "A follower starts a pre-vote after one to two election timeouts and keeps its term",
        arguments: 1...20 as ClosedRange<UInt64>)
    func followerStartsPreVoteAfterElectionTimeout(seed: UInt64) throws {
        var harness = RaftHarness(term: 4, commit: 1, log: log([1, 4]), seed: seed)
        harness.receive(2, 4, .heartbeat(round: 1, commit: 1))
        #expect((2000..<3000).contains(try #require(harness.core.wakeUp)))
        let output = harness.sleep()
        #expect(harness.core.role == .preCandidate && harness.core.term == 4)
        #expect(output.persist == nil)
        #expect(output.send.map(\.to) == [2, 3])
        #expect(output.send.allSatisfy { $0.term == 5 && $0.body == .preVote(last: at(2, in: 4)) })
    }

    @Test("Members with different seeds or IDs time out at different times")
    func electionDeadlinesDifferBySeedAndMemberID() {
        let times = (1...50 as ClosedRange<UInt64>).compactMap { seed in
            var harness = RaftHarness(term: 1, log: log([1]), seed: seed)
            harness.receive(2, 1, .heartbeat(round: 1, commit: 0))
            return harness.core.wakeUp
        }
        #expect(Set(times).count > 40)
        let deadlinesByID = (1...50 as ClosedRange<UInt64>).compactMap { id in
            RaftCore(
                id: MemberID(id), hardState: HardState(), log: TermRuns(),
                configuration: Configuration(voters: [MemberID(id), 99]),
                changes: [], applied: 0, now: 1000, seed: 7
            ).wakeUp
        }
        // There are only 100 possible deadlines.
        #expect(Set(deadlinesByID).count > 30)
    }

    @Test(
        "A member that has just started retries its pre-vote every one to two heartbeats, for one election timeout",
        arguments: 1...20 as ClosedRange<UInt64>)
    func newMemberRetriesPreVoteQuicklyForOneElectionTimeout(seed: UInt64) throws {
        var harness = RaftHarness(term: 4, commit: 1, log: log([1, 4]), seed: seed)
        var attempts = 0
        while harness.now < 2000 {
            let time = try #require(harness.core.wakeUp)
            #expect((harness.now + 100..<harness.now + 200).contains(time))
            harness.sleep()
            #expect(harness.core.role == .preCandidate && harness.core.term == 4)
            attempts += 1
        }
        #expect(attempts >= 6)
        // No member has responded, so the normal timeout applies again.
        #expect(try #require(harness.core.wakeUp) >= harness.now + 1000)
    }

    @Test("A member that starts while a leader is active loses its pre-vote and disrupts nothing")
    func startingMemberDoesNotDisruptActiveLeader() {
        var harness = RaftHarness(term: 4, commit: 1, log: log([1, 4]))
        harness.sleep()
        #expect(harness.core.role == .preCandidate)
        // Members with an active leader ignore or reject the pre-vote, and a heartbeat arrives within one interval.
        harness.receive(3, 4, .preVoteReply(granted: false))
        harness.receive(2, 4, .heartbeat(round: 9, commit: 2))
        #expect(harness.core.role == .follower && harness.core.leader == 2 && harness.core.term == 4)
        #expect((harness.core.wakeUp ?? 0) >= harness.now + 1000, "fast retry after startup has ended")
    }

    @Test("Votes are requested after a successful pre-vote, and only once the term and vote are durable")
    func voteRequestsWaitForPreVoteQuorumAndDurableVote() {
        var harness = RaftHarness(term: 4, commit: 1, log: log([1, 4]))
        harness.sleep()
        let output = harness.receive(2, 4, .preVoteReply(granted: true))
        #expect(harness.core.role == .candidate && harness.core.term == 5)
        #expect(output.send.isEmpty)
        #expect(output.persist?.hardState == HardState(term: 5, vote: 1, commit: 1))
        #expect(
            harness.persist().send.map(\.body)
                == Array(repeating: .vote(last: at(2, in: 4), isTransfer: false), count: 2))
        #expect(harness.receive(3, 5, .voteReply(granted: true)).persist?.entries == entries(from: 3, [5]))
        #expect(harness.core.role == .leader && harness.core.leader == 1)
    }

    @Test("One peer's vote does not elect a candidate of three until its own vote is durable")
    func candidateCountsOwnVoteOnlyWhenDurable() {
        var harness = RaftHarness()
        harness.sleep()
        harness.receive(2, 0, .preVoteReply(granted: true))
        harness.receive(2, 1, .voteReply(granted: true))
        #expect(harness.core.role == .candidate)
        harness.persist()
        #expect(harness.core.role == .leader)
    }

    private func timedOutCandidate() -> RaftHarness {
        var harness = RaftHarness()
        harness.sleep()
        harness.receive(2, 0, .preVoteReply(granted: true))
        harness.persist()
        harness.sleep(times: 3)
        #expect(harness.core.role == .preCandidate)
        return harness
    }

    @Test func voteCountsAfterTheElectionTimeout() {
        var harness = timedOutCandidate()
        harness.receive(2, 1, .voteReply(granted: true))
        #expect(harness.core.role == .leader)
        #expect(harness.core.term == 1)
    }

    @Test func lateVoteDoesNotElectALeaderAgainThatHasSteppedDown() {
        var harness = timedOutCandidate()
        harness.receive(2, 1, .voteReply(granted: true))
        while harness.core.role == .leader { harness.sleep() }
        harness.receive(3, 1, .voteReply(granted: true))
        #expect(harness.core.role == .follower)
    }

    @Test func lateVotesDoNotCountAfterARestart() {
        var harness = RaftHarness(term: 1, vote: 1)
        for voter in [2, 3] as [MemberID] { harness.receive(voter, 1, .voteReply(granted: true)) }
        #expect(harness.core.role == .follower)
    }

    @Test func probesOfANewLeaderDoNotPileUpBehindTheDisk() {
        var harness = RaftHarness(term: 1, log: log([1]))
        let probe = Message.Body.append(previous: at(1, in: 1), entries: [], commit: 0)
        for _ in 0..<10 { #expect(harness.receive(2, 2, probe).send.isEmpty) }
        #expect(harness.persistAll().map(\.body) == [.appendAccepted(matched: 1)])
        #expect(harness.receive(2, 2, probe).send.map(\.body) == [.appendAccepted(matched: 1)])
    }

    @Test("Each voter counts once, and learners and unknown members do not count")
    func duplicateAndNonVoterVotesAreIgnored() {
        var harness = RaftHarness(voters: [1, 2, 3, 4, 5], learners: [6])
        harness.sleep()
        for voter in [2, 2, 6, 9] as [MemberID] { harness.receive(voter, 0, .preVoteReply(granted: true)) }
        #expect(harness.core.role == .preCandidate)
        harness.receive(5, 0, .preVoteReply(granted: true))
        #expect(harness.core.role == .candidate)
    }

    @Test("Known Raft bug: voting twice after a restart. A vote is sent only when durable, and survives a restart")
    func voteIsDurableBeforeReplyAndSurvivesRestart() throws {
        var harness = RaftHarness(term: 1)
        let output = harness.receive(2, 2, .vote(last: .origin, isTransfer: false))
        #expect(output.send.isEmpty, "the vote must not be sent before it is durable")
        let state = try #require(output.persist?.hardState)
        #expect(state.term == 2 && state.vote == 2)
        #expect(harness.persist().send.map(\.body) == [.voteReply(granted: true)])
        #expect(
            harness.receive(3, 2, .vote(last: at(9, in: 1), isTransfer: false)).send.map(\.body) == [
                .voteReply(granted: false)
            ])
        #expect(
            harness.receive(2, 2, .vote(last: .origin, isTransfer: false)).send.map(\.body) == [
                .voteReply(granted: true)
            ])

        var restarted = RaftHarness(term: state.term.value, vote: state.vote)
        let second = restarted.receive(3, 2, .vote(last: at(9, in: 1), isTransfer: false))
        #expect(second.send.map(\.body) == [.voteReply(granted: false)])
    }

    @Test("A duplicate vote request is not answered before the vote is durable")
    func duplicateVoteRequestAlsoWaitsForDurability() {
        var harness = RaftHarness(term: 1)
        harness.receive(2, 2, .vote(last: .origin, isTransfer: false))
        #expect(harness.receive(2, 2, .vote(last: .origin, isTransfer: false)).send.isEmpty)
        #expect(harness.persistAll().map(\.body) == [.voteReply(granted: true), .voteReply(granted: true)])
    }

    @Test(
        "Votes are granted only to a log that is at least as up to date",
        arguments: [
            (at(3, in: 2), true), (at(9, in: 2), true), (at(1, in: 3), true), (at(2, in: 2), false),
            (at(9, in: 1), false),
        ])
    func voteIsGrantedOnlyToUpToDateLog(last: LogPosition, isGranted: Bool) {
        var harness = RaftHarness(term: 2, commit: 0, log: log([1, 2, 2]))
        #expect(harness.receive(2, 3, .preVote(last: last)).send.map(\.body) == [.preVoteReply(granted: isGranted)])
        harness.receive(2, 3, .vote(last: last, isTransfer: false))
        #expect(harness.persistAll().map(\.body).contains(.voteReply(granted: true)) == isGranted)
    }

    @Test(
        "A non-voter does not campaign, but grants votes, even to unknown members",
        arguments: [[], [2, 3]] as [[MemberID]])
    func nonVoterGrantsVotesButNeverCampaigns(voters: [MemberID]) {
        var harness = RaftHarness(voters: voters, learners: voters.isEmpty ? [] : [1])
        #expect(harness.core.wakeUp == nil)
        harness.step(.campaign)
        harness.step(.tick, after: 10_000)
        #expect(harness.core.role == .follower)
        harness.receive(9, 1, .vote(last: .origin, isTransfer: false))
        #expect(harness.persistAll().map(\.body) == [.voteReply(granted: true)])
    }

    @Test("A pre-candidate rejected by a quorum waits for its next timeout")
    func rejectedPreCandidateRetriesAtNextTimeout() {
        var harness = RaftHarness(term: 1)
        harness.sleep()
        harness.receive(2, 1, .preVoteReply(granted: false))
        harness.receive(3, 1, .preVoteReply(granted: false))
        #expect(harness.core.role == .follower)
        harness.sleep()
        #expect(harness.core.role == .preCandidate)
    }

    @Test("Without PreVote the term increases immediately")
    func termIncreasesImmediatelyWithoutPreVote() {
        var harness = RaftHarness(settings: CoreSettings(preVote: false))
        harness.sleep()
        #expect(harness.core.role == .candidate && harness.core.term == 1)
    }
}

@Suite("Raft thesis §4.2.3, §6.2: leader lease and CheckQuorum")
struct CheckQuorumTests {
    private func follower() -> RaftHarness {
        var harness = RaftHarness(term: 1, log: log([1]))
        harness.receive(2, 1, .heartbeat(round: 1, commit: 0))
        return harness
    }

    @Test("A follower with an active leader ignores vote requests and their term, except during a leadership transfer")
    func followerInLeaseIgnoresVotesExceptForTransfer() {
        var harness = follower()
        #expect(harness.receive(3, 5, .vote(last: at(9, in: 1), isTransfer: false)).persist == nil)
        #expect(harness.core.term == 1)
        #expect(harness.receive(3, 2, .preVote(last: at(9, in: 1))).send.map(\.body) == [.preVoteReply(granted: false)])
        #expect(
            harness.receive(3, 2, .preVote(last: at(9, in: 1)), after: 1000).send.map(\.body) == [
                .preVoteReply(granted: true)
            ])

        var transferVoter = follower()
        #expect(transferVoter.receive(3, 2, .vote(last: at(9, in: 1), isTransfer: true)).persist?.hardState?.vote == 3)
    }

    @Test("A leader steps down after an election timeout without contact with a quorum")
    func leaderStepsDownWithoutQuorumContact() {
        var harness = RaftHarness()
        harness.becomeLeader()
        var logEvents: [CoreLogEvent] = []
        while harness.core.role == .leader, harness.now < 5000 { logEvents += harness.sleep().logEvents }
        #expect(logEvents.contains(.lostQuorum(1)))
        #expect(harness.core.role == .follower && harness.core.leader == .none)
    }

    @Test("One reply per election timeout keeps the leader in office, and its own pause does not count as peer silence")
    func leaderSurvivesSparseRepliesAndLocalPause() {
        var harness = RaftHarness()
        harness.becomeLeader()
        for round in 1...30 as ClosedRange<UInt64> {
            harness.sleep()
            if round % 8 == 0 { harness.receive(3, 1, .heartbeatReply(round: round)) }
            #expect(harness.core.role == .leader)
        }
        harness.receive(3, 1, .heartbeatReply(round: 30))
        harness.step(.tick, after: 5000)
        #expect(harness.core.role == .leader)
    }

    @Test("A leader steps down when a member replies with a higher term")
    func staleLeaderStepsDownOnHigherTermReply() {
        var ahead = RaftHarness(term: 7, log: log([1]))
        let reply = ahead.receive(2, 5, .append(previous: at(1, in: 1), entries: [], commit: 0)).send
        #expect(reply == [Message(from: 1, to: 2, term: 7, body: .heartbeatReply(round: 0))])

        var leader = RaftHarness()
        leader.becomeLeader()
        leader.receive(2, 7, .heartbeatReply(round: 0))
        #expect(leader.core.role == .follower && leader.core.term == 7)
    }

    @Test("When the leader's process is down, the lease ends and a pre-vote starts immediately")
    func leaderProcessDownEndsLeaseAndSchedulesPreVote() throws {
        var harness = follower()
        harness.step(.memberDown(2))
        #expect(try #require(harness.core.wakeUp) <= harness.now + 30)
        #expect(harness.core.leader == .none)
        #expect(harness.receive(3, 2, .preVote(last: at(9, in: 1))).send.map(\.body) == [.preVoteReply(granted: true)])
    }

    @Test("The first member to notice a dead leader retries quickly, because others may not have noticed yet")
    func preVoteIsRetriedQuicklyAfterLeaderProcessDown() throws {
        var harness = follower()
        harness.step(.memberDown(2))
        for _ in 0..<3 {
            harness.sleep()
            #expect(harness.core.role == .preCandidate)
            #expect(try #require(harness.core.wakeUp) <= harness.now + 200)
        }
    }

    @Test("A member with a longer log campaigns early after rejecting a pre-vote")
    func memberWithLongerLogCampaignsAfterRejectingPreVote() throws {
        var harness = follower()
        harness.step(.tick, after: 2000)
        harness.receive(3, 2, .preVote(last: .origin))
        #expect(try #require(harness.core.wakeUp) <= harness.now + 30)
    }

    @Test("The failure of another follower does not affect the election timer")
    func followerProcessDownDoesNotAffectElectionTimer() {
        var harness = follower()
        let before = harness.core.wakeUp
        harness.step(.memberDown(3))
        #expect(harness.core.wakeUp == before && harness.core.leader == 2)
    }

    @Test("After kill -9 of the leader, a new one is elected within 150 ms in almost every trial")
    func newLeaderIsElectedWithin150MillisecondsOfKill() {
        var slow = 0
        for seed in 1...40 as ClosedRange<UInt64> {
            let cluster = SmallCluster(seed: seed, voters: 3)
            cluster.run(milliseconds: 5000)
            guard let old = cluster.leader else { return #expect(Bool(false), "no leader") }
            cluster.crash(old)
            for member in cluster.members where member.id != old {
                cluster.deliverLater(.memberDown(old), to: member.id, within: 30)
            }
            cluster.run(milliseconds: 150)
            if cluster.leader == nil { slow += 1 }
        }
        #expect(slow <= 2)
    }
}
