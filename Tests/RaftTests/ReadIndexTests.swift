import Raft
import Testing

@Suite("Raft thesis §6.4: linearizable reads with ReadIndex")
struct ReadIndexTests {
    private func leader() -> RaftHarness {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        return harness
    }

    private func leaderOfFive() -> RaftHarness {
        var harness = RaftHarness(voters: [1, 2, 3, 4, 5])
        harness.becomeLeader(with: [2, 3, 4, 5])
        return harness
    }

    private func follower() -> RaftHarness {
        var harness = RaftHarness(term: 1, commit: 1, log: log([1]))
        harness.receive(2, 1, .heartbeat(round: 1, commit: 1))
        return harness
    }

    @Test("A read is released when a quorum acknowledges a round that started after the request")
    func readIsReleasedByQuorumOfLaterRound() {
        var harness = leader()
        #expect(harness.step(.readRequested(context: 5)).sent(to: 2) == [.heartbeat(round: 1, commit: 1)])
        let output = harness.receive(3, 1, .heartbeatReply(round: 1))
        #expect(output.readsReleased.map(\.context) == [5] && output.readsReleased.map(\.index) == [1])
    }

    @Test("Waiting reads share a round, and reads that arrive in its first millisecond share the next")
    func waitingReadsShareOneHeartbeatRound() {
        var harness = leader()
        harness.step(.readRequested(context: 1))
        for context in 2...4 as ClosedRange<UInt64> {
            #expect(harness.step(.readRequested(context: context)).send.isEmpty)
        }
        let first = harness.receive(2, 1, .heartbeatReply(round: 1))
        #expect(first.readsReleased.map(\.context) == [1])
        #expect(first.sent(to: 3) == [.heartbeat(round: 2, commit: 1)])
        #expect(
            harness.receive(3, 1, .heartbeatReply(round: 1)).readsReleased.isEmpty,
            "round 1 started before these requests")
        #expect(harness.receive(3, 1, .heartbeatReply(round: 2)).readsReleased.map(\.context) == [2, 3, 4])
    }

    @Test("A read starts its own round while an earlier one is unanswered, and only that round confirms it")
    func roundsOverlap() {
        var harness = leader()
        harness.step(.readRequested(context: 1))
        harness.step(.readRequested(context: 2))
        #expect(harness.core.wakeUp == harness.now + 1)
        #expect(harness.sleep().sent(to: 2) == [.heartbeat(round: 2, commit: 1)])
        #expect(harness.step(.readRequested(context: 3), after: 1).sent(to: 2) == [.heartbeat(round: 3, commit: 1)])
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).readsReleased.map(\.context) == [1])
        #expect(harness.receive(3, 1, .heartbeatReply(round: 3)).readsReleased.map(\.context) == [2, 3])
    }

    @Test("Rounds become rarer while none is answered", arguments: [true, false])
    func unansweredRoundsSlowDown(isLeader: Bool) {
        var harness = isLeader ? leader() : follower()
        let sent = (0..<UInt64(1800)).map { harness.step(.readRequested(context: $0), after: $0 % 2).sent(to: 2).count }
        #expect(sent.prefix(39).reduce(0, +) == 20, "one in each millisecond")
        #expect((3...4).contains(sent.suffix(200).reduce(0, +)), "in the last 100 ms")
    }

    @Test("A reply to a follower's request also answers its earlier requests, but no later one")
    func replyAnswersEarlierRequests() {
        var harness = follower()
        let sent = (1...UInt64(3)).flatMap { harness.step(.readRequested(context: $0), after: 1).sent(to: 2) }
        guard sent.count == 3, case .readIndex(let second) = sent[1] else {
            Issue.record("the requests are \(sent)")
            return
        }
        let output = harness.receive(2, 1, .readIndexReply(context: second, index: 9))
        #expect(output.readsReleased.map(\.context) == [1, 2])
    }

    @Test("With three voters, a follower's request is answered at once, and confirms no other read")
    func votersRequestConfirmsOnlyItself() {
        var harness = leader()
        harness.step(.readRequested(context: 1))
        let output = harness.receive(2, 1, .readIndex(context: 7), after: 5)
        #expect(output.send.map(\.body) == [.readIndexReply(context: 7, index: 1)] && output.readsReleased.isEmpty)
        let renewal = harness.step(.leadershipCheckRequested(context: 2, confirmedBy: 3))
        #expect(renewal.send.isEmpty && renewal.readsReleased.map(\.context) == [2])
    }

    @Test("The request of a learner or a stranger needs a voter's reply", arguments: [4, 9] as [MemberID])
    func requestOfNonVoterConfirmsNothing(member: MemberID) {
        var harness = RaftHarness(learners: [4])
        harness.becomeLeader(with: [2, 3])
        let reply = Message.Body.readIndexReply(context: 7, index: 1)
        #expect(!harness.receive(member, 1, .readIndex(context: 7)).sent(to: member).contains(reply))
        #expect(!harness.receive(member, 1, .heartbeatReply(round: 1)).sent(to: member).contains(reply))
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).sent(to: member) == [reply])
    }

    @Test("With five voters, a follower's request needs the reply of one other follower")
    func requesterCountsOnce() {
        var harness = leaderOfFive()
        #expect(harness.receive(2, 1, .readIndex(context: 7)).sent(to: 2) == [.heartbeat(round: 1, commit: 1)])
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).send.isEmpty)
        #expect(harness.receive(3, 1, .heartbeatReply(round: 1)).sent(to: 2) == [.readIndexReply(context: 7, index: 1)])
    }

    @Test("Known Raft bug: duplicate ReadIndex contexts from different members are different reads")
    func sameContextFromDifferentMembersIsDistinct() {
        var harness = leaderOfFive()
        harness.step(.readRequested(context: 7))
        harness.receive(2, 1, .readIndex(context: 7))
        harness.receive(3, 1, .readIndex(context: 7))
        harness.receive(4, 1, .heartbeatReply(round: 1))
        let first = harness.receive(5, 1, .heartbeatReply(round: 1))
        #expect(first.readsReleased.count == 1)
        #expect(!first.send.contains { $0.body == .readIndexReply(context: 7, index: 1) })
        let second = harness.receive(4, 1, .heartbeatReply(round: 2))
        #expect(second.readsReleased.isEmpty)
        #expect(second.sent(to: 2) == [.readIndexReply(context: 7, index: 1)])
        #expect(second.sent(to: 3) == [.readIndexReply(context: 7, index: 1)])
    }

    @Test("Known Raft bug: a read across a process pause. Replies from earlier rounds or other terms do not confirm it")
    func readAfterPauseIgnoresStaleReplies() {
        var harness = leader()
        harness.sleep()
        // The leader pauses with the reply to round 1 unread. The others may have elected a new leader and committed
        // entries.
        harness.now += 4000
        #expect(harness.step(.readRequested(context: 1)).sent(to: 2).last == .heartbeat(round: 2, commit: 1))
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).readsReleased.isEmpty)
        let output = harness.receive(2, 3, .heartbeatReply(round: 2))
        #expect(output.readsReleased.isEmpty && output.readsFailed == [1])
    }

    @Test("Round numbers continue across terms, and rounds of an earlier term do not count")
    func roundsOfEarlierTermDoNotConfirmReads() {
        var harness = leader()
        harness.step(.readRequested(context: 1))
        harness.receive(3, 2, .append(previous: at(1, in: 1), entries: entries(from: 2, [2]), commit: 1))
        harness.persistAll()
        harness.step(.memberDown(3))
        harness.becomeLeader(with: [2])
        #expect(harness.core.role == .leader)
        harness.step(.readRequested(context: 2))
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).readsReleased.isEmpty)
        #expect(harness.receive(2, 3, .heartbeatReply(round: 1)).readsReleased.isEmpty)
        #expect(harness.receive(2, 3, .heartbeatReply(round: 2)).readsReleased.map(\.context) == [2])
    }

    @Test("A read waits until the leader has committed an entry of its term (thesis §6.4, step 1)")
    func readWaitsForCurrentTermEntryToCommit() {
        var harness = RaftHarness()
        harness.step(.campaign)
        harness.receive(2, 0, .preVoteReply(granted: true))
        harness.persistAll()
        harness.receive(2, 1, .voteReply(granted: true))
        harness.persistAll()
        #expect(harness.step(.readRequested(context: 1)).send.isEmpty)
        let output = harness.receive(2, 1, .appendAccepted(matched: 1))
        #expect(output.sent(to: 2).contains(.heartbeat(round: 1, commit: 1)))
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).readsReleased.map(\.index) == [1])
    }

    @Test("A follower forwards all waiting reads in one request with its own number")
    func followerForwardsWaitingReadsInOneRequest() throws {
        var harness = follower()
        let sent = harness.step(.readRequested(context: 1)).send
        guard case .readIndex(let number)? = sent.first?.body else {
            return #expect(Bool(false), "no ReadIndex request was sent")
        }
        #expect(sent.count == 1 && sent[0].to == 2)
        #expect(harness.step(.readRequested(context: 2)).send.isEmpty)
        #expect(
            harness.receive(2, 1, .readIndexReply(context: 1, index: 9)).readsReleased.isEmpty,
            "the reply's number does not match the request")
        let output = harness.receive(2, 1, .readIndexReply(context: number, index: 9))
        #expect(output.readsReleased.map(\.context) == [1] && output.readsReleased.map(\.index) == [9])
        #expect(output.sent(to: 2).count == 1, "the second read is forwarded now")
        #expect(harness.receive(2, 1, .readIndexReply(context: number, index: 9)).readsReleased.isEmpty)
    }

    @Test("Each incarnation uses different request numbers, so that a stale reply is not accepted")
    func requestNumbersDifferBetweenIncarnations() {
        let numbers = (1...20 as ClosedRange<UInt64>).map { seed in
            var harness = RaftHarness(term: 1, seed: seed)
            harness.receive(2, 1, .heartbeat(round: 1, commit: 0))
            return harness.step(.readRequested(context: 1)).send[0].body
        }
        #expect(Set(numbers).count == 20)
    }

    @Test("A read waits up to an election timeout for a leader, and is forwarded as soon as one is known")
    func readWaitsOneElectionTimeoutForLeader() {
        var harness = RaftHarness(term: 1)
        #expect(harness.step(.readRequested(context: 1)).readsFailed.isEmpty)
        #expect(harness.receive(2, 1, .heartbeat(round: 1, commit: 0), after: 900).sent(to: 2).count == 2)
        var learner = RaftHarness(voters: [2, 3], learners: [1], term: 1)
        learner.step(.readRequested(context: 1))
        #expect(learner.core.wakeUp == learner.now + 1000)
        #expect(learner.sleep().readsFailed == [1])
    }

    @Test("A forwarded read fails when the leader dies, disconnects or is deposed, or on a timeout", arguments: 0...4)
    func forwardedReadFailsOnLeaderLossOrTimeout(failureCase: Int) {
        var harness = follower()
        guard case .readIndex(let number)? = harness.step(.readRequested(context: 1)).send.first?.body else {
            Issue.record("the read was not forwarded")
            return
        }
        let output =
            switch failureCase {
            case 0: harness.step(.memberDown(2))
            case 1: harness.step(.linkLost(2))
            case 2: harness.receive(2, 1, .readIndexReply(context: number, index: nil))
            case 3: harness.receive(3, 2, .heartbeat(round: 1, commit: 0))
            default: harness.step(.tick, after: 1000)
            }
        #expect(output.readsFailed == [1])
        #expect(harness.step(.tick, after: 5000).readsFailed.isEmpty)
    }

    @Test("A leader that steps down fails its own reads and tells its peers to retry")
    func deposedLeaderFailsLocalAndForwardedReads() {
        var harness = leaderOfFive()
        harness.step(.readRequested(context: 1))
        harness.receive(2, 1, .readIndex(context: 8))
        let output = harness.receive(3, 2, .heartbeat(round: 1, commit: 0))
        #expect(output.readsFailed == [1])
        #expect(output.sent(to: 2) == [.readIndexReply(context: 8, index: nil)])
        #expect(harness.receive(2, 2, .readIndex(context: 9)).sent(to: 2) == [.readIndexReply(context: 9, index: nil)])
    }

    @Test("A follower accepts a reply after several election timeouts, if it has heard the leader meanwhile")
    func lateReplyOfActiveLeaderReleasesRead() {
        var harness = follower()
        guard case .readIndex(let number)? = harness.step(.readRequested(context: 1)).send.first?.body else {
            Issue.record("the read was not forwarded")
            return
        }
        for round in 2...31 as ClosedRange<UInt64> {
            #expect(harness.receive(2, 1, .heartbeat(round: round, commit: 1), after: 100).readsFailed.isEmpty)
            #expect(harness.step(.tick).readsFailed.isEmpty)
        }
        #expect(harness.receive(2, 1, .readIndexReply(context: number, index: 1)).readsReleased.map(\.context) == [1])
    }

    @Test("A leader waits for a read's round as long as replies to earlier rounds arrive")
    func roundBehindCongestedLinkReleasesRead() {
        var harness = leader()
        harness.sleep()
        harness.step(.readRequested(context: 1))
        for _ in 0..<30 {
            #expect(harness.receive(2, 1, .heartbeatReply(round: 1), after: 100).readsFailed.isEmpty)
            #expect(harness.step(.tick).readsFailed.isEmpty)
        }
        #expect(harness.receive(2, 1, .heartbeatReply(round: 2)).readsReleased.map(\.context) == [1])
    }

    @Test("A lost ReadIndex request is resent while the leader is active")
    func lostReadIndexRequestIsResent() {
        var harness = follower()
        let request = harness.step(.readRequested(context: 1)).send
        #expect(
            harness.receive(2, 1, .heartbeat(round: 2, commit: 1), after: 100).sent(to: 2) == [
                .heartbeatReply(round: 2)
            ])
        #expect(harness.receive(2, 1, .heartbeat(round: 3, commit: 1), after: 100).send.contains(request[0]))
    }
}
