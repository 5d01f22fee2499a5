import Raft
import Testing

@Suite("Raft thesis §6.4: linearizable reads with ReadIndex")
struct ReadIndexTests {
    private func leader() -> RaftHarness {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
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

    @Test("Waiting reads share a round, and reads that arrive during it share the next")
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

    @Test("Known Raft bug: duplicate ReadIndex contexts from different members are different reads")
    func sameContextFromDifferentMembersIsDistinct() {
        var harness = leader()
        harness.step(.readRequested(context: 7))
        harness.receive(2, 1, .readIndex(context: 7))
        harness.receive(3, 1, .readIndex(context: 7))
        let first = harness.receive(2, 1, .heartbeatReply(round: 1))
        #expect(first.readsReleased.count == 1)
        #expect(!first.send.contains { $0.body == .readIndexReply(context: 7, index: 1) })
        let second = harness.receive(2, 1, .heartbeatReply(round: 2))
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
        var harness = leader()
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
