import Raft
import Testing

@Suite("Raft thesis §4.1, §4.2: membership")
struct MembershipTests {
    @Test(
        "Known Raft bug: a membership change is rejected until an entry of the leader's term is committed (Ongaro, 2015)"
    )
    func changeIsRejectedBeforeCurrentTermEntryCommits() {
        var harness = RaftHarness(term: 1, commit: 1, log: log([1]))
        harness.becomeLeader(with: [])
        harness.receive(2, 1, .preVoteReply(granted: true))
        harness.persistAll()
        harness.receive(2, 2, .voteReply(granted: true))
        harness.persistAll()
        #expect(harness.step(.proposed([.addVoter(4)])).rejection == .changePending)
        harness.acknowledge(by: [2])
        #expect(harness.step(.proposed([.addVoter(4)])).appended == 3...3)
    }

    @Test("A change must be proposed alone, and only after the previous one is committed")
    func onlyOneChangeMayBeUncommitted() {
        var harness = RaftHarness()
        harness.becomeLeader()
        #expect(harness.step(.proposed([.addVoter(4), nil])).rejection == .changePending)
        harness.step(.proposed([.addLearner(4)]))
        #expect(harness.step(.proposed([.remove(3)])).rejection == .changePending)
        #expect(harness.step(.proposed([nil])).rejection == nil)
        harness.persistAll()
        harness.acknowledge(by: [2])
        #expect(harness.step(.proposed([.remove(3)])).rejection == nil)
    }

    @Test("The last voter cannot be removed")
    func lastVoterCannotBeRemoved() {
        var harness = RaftHarness(voters: [1], learners: [2])
        harness.becomeLeader(with: [])
        #expect(harness.step(.proposed([.remove(1)])).rejection == .changePending)
    }

    @Test("A change takes effect when it is appended, so a new voter counts towards the quorum")
    func changeTakesEffectWhenAppended() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2])
        let output = harness.step(.proposed([.addVoter(4)]))
        #expect(output.logEvents == [.configurationChanged(Configuration(voters: [1, 2, 3, 4]), at: 2)])
        #expect(output.sent(to: 4).count == 1)
        harness.persistAll()
        harness.acknowledge(by: [2])
        harness.propose()
        harness.persistAll()
        harness.acknowledge(by: [2])
        #expect(harness.core.durablyCommitted == 2, "two of four")
        harness.acknowledge(by: [4])
        #expect(harness.core.durablyCommitted == 3)
    }

    @Test("A learner receives the log but counts towards the quorum only after promotion")
    func learnerCountsTowardsQuorumOnlyAfterPromotion() {
        var harness = RaftHarness(voters: [1, 2], learners: [3])
        harness.becomeLeader(with: [2])
        harness.propose()
        harness.persistAll()
        harness.acknowledge(by: [3])
        #expect(harness.core.durablyCommitted == 1)
        harness.acknowledge(by: [2])
        harness.step(.proposed([.addVoter(3)]))
        harness.persistAll()
        harness.acknowledge(by: [3])
        #expect(harness.core.durablyCommitted == 3)
    }

    @Test("The old quorum may commit the addition of a voter, but later entries need the new quorum")
    func oldQuorumCommitsAdditionButNotLaterEntries() {
        var harness = RaftHarness(voters: [1, 2])
        harness.becomeLeader()
        harness.step(.proposed([.addVoter(3)]))
        harness.propose()
        harness.persistAll()
        // The leader and member 2 are a quorum both before and after the change.
        #expect(harness.receive(2, 1, .appendAccepted(matched: 2)).committed == 2)
        #expect(harness.core.durablyCommitted == 2)
        #expect(harness.receive(2, 1, .appendAccepted(matched: 3)).committed == 3)

        var four = RaftHarness(voters: [1, 2, 3])
        four.becomeLeader()
        four.step(.proposed([.addVoter(4)]))
        four.propose()
        four.persistAll()
        #expect(
            four.receive(2, 1, .appendAccepted(matched: 3)).committed == 2,
            "two of three commit the addition, but two of four do not commit the next entry")
        #expect(four.receive(4, 1, .appendAccepted(matched: 3)).committed == 3)
    }

    @Test("An addition inherited from an earlier leader commits only with an entry of the current term")
    func inheritedAdditionCommitsOnlyWithCurrentTermEntry() {
        var harness = RaftHarness(voters: [1, 2], term: 1, commit: 1, log: log([1, 1]), changes: [(2, .addVoter(3))])
        harness.step(.campaign)
        harness.receive(2, 1, .preVoteReply(granted: true))
        harness.persistAll()
        harness.receive(2, 2, .voteReply(granted: true))
        #expect(harness.core.role == .leader)
        harness.persistAll()
        #expect(harness.receive(2, 2, .appendAccepted(matched: 2)).committed == nil)
        #expect(harness.core.durablyCommitted == 1)
        #expect(harness.receive(2, 2, .appendAccepted(matched: 3)).committed == 3)
    }

    @Test("The addition of a second voter commits once durable on the first, even after a crash or a step-down")
    func secondVoterAdditionCommitsAfterCrashOrStepDown() {
        let restarted = RaftHarness(voters: [1], term: 1, commit: 1, log: log([1, 1]), changes: [(2, .addVoter(2))])
        #expect(restarted.core.durablyCommitted == 2 && restarted.core.configuration.voters == [1, 2])

        var slow = RaftHarness(voters: [1])
        slow.becomeLeader(with: [])
        slow.step(.proposed([.addVoter(2)]))
        slow.propose()
        // The write takes so long that CheckQuorum makes the leader step down.
        while slow.core.role == .leader { slow.sleep() }
        #expect(slow.core.durablyCommitted == 1)
        slow.persistAll()
        #expect(slow.core.durablyCommitted == 2, "later entries need both voters")
    }

    @Test("A truncated change is reverted")
    func truncatedChangeIsReverted() {
        var harness = RaftHarness(term: 1, commit: 1, log: log([1]))
        harness.receive(
            2, 1, .append(previous: at(1, in: 1), entries: entries(from: 2, [1], change: .remove(3)), commit: 1))
        #expect(harness.core.configuration == Configuration(voters: [1, 2]))
        let output = harness.receive(3, 2, .append(previous: at(1, in: 1), entries: entries(from: 2, [2]), commit: 1))
        #expect(harness.core.configuration == Configuration(voters: [1, 2, 3]))
        #expect(output.logEvents.contains(.configurationChanged(Configuration(voters: [1, 2, 3]), at: 0)))
    }

    @Test(
        "Known Raft bug: a removed leader leads until its removal is committed, does not count itself, and then transfers leadership"
    )
    func removedLeaderLeadsUntilRemovalCommitsThenTransfers() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.step(.proposed([.remove(1)]))
        harness.persistAll()
        harness.acknowledge(by: [2])
        #expect(harness.core.durablyCommitted == 1, "only one of the two remaining voters has the entry")
        #expect(harness.core.role == .leader)
        let output = harness.receive(3, 1, .appendAccepted(matched: 2))
        #expect(output.committed == 2 && harness.core.role == .follower)
        #expect(output.sent(to: 3).contains(.heartbeat(round: 0, commit: 2)))
        #expect(output.send.contains { $0.body == .timeoutNow })
        #expect(harness.core.wakeUp == nil, "a removed member does not campaign")
    }

    @Test("A removed member is told that its removal is committed, and then receives nothing more")
    func removedMemberReceivesCommitOfItsRemovalThenNothing() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        let sent = harness.step(.proposed([.remove(3)])).sent(to: 3)
        #expect(sent.count == 1)
        harness.persistAll()
        harness.acknowledge(by: [3])
        let output = harness.receive(2, 1, .appendAccepted(matched: 2))
        #expect(output.sent(to: 3) == [.heartbeat(round: 0, commit: 2)])
        #expect(harness.sleep().sent(to: 3).isEmpty)
    }

    @Test("The leader drops a removed member that does not respond")
    func unresponsiveRemovedMemberIsDropped() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.step(.proposed([.remove(3)]))
        harness.persistAll()
        harness.acknowledge(by: [2])
        for round in 1...30 as ClosedRange<UInt64> {
            harness.sleep()
            harness.receive(2, 1, .heartbeatReply(round: round))
        }
        #expect(harness.sleep().sent(to: 3).isEmpty)
    }

    @Test("A member whose own removal is uncommitted can still win an election (thesis §4.2.2)")
    func memberWithUncommittedRemovalCanWinElection() {
        let changes: [(Index, ConfigurationChange)] = [(2, .remove(1))]
        var harness = RaftHarness(voters: [1, 2], term: 1, commit: 1, log: log([1, 1]), changes: changes)
        harness.sleep()
        harness.receive(2, 1, .preVoteReply(granted: true))
        harness.persistAll()
        #expect(harness.core.role == .candidate, "its own vote does not count")
        harness.receive(2, 2, .voteReply(granted: true))
        #expect(harness.core.role == .leader)
        harness.persistAll()
        harness.acknowledge(by: [2])
        #expect(harness.core.role == .follower && harness.core.durablyCommitted == 3)
    }

    @Test("Appends to a lagging member carry the configuration changes of their entries")
    func appendsToLaggingMemberCarryAppliedChanges() {
        let changes: [(Index, ConfigurationChange)] = [(1, .addVoter(1)), (2, .addVoter(2))]
        var harness = RaftHarness(voters: [], term: 1, commit: 2, log: log([1, 1]), changes: changes, applied: 2)
        harness.becomeLeader()
        let resent = harness.receive(2, 2, .appendRejected(previous: 3, hint: .origin)).sent(to: 2)
        var expected = entries(from: 1, [1, 1, 2])
        expected[0].change = .addVoter(1)
        expected[1].change = .addVoter(2)
        #expect(resent == [.append(previous: .origin, entries: expected, commit: 3)])
    }
}

@Suite("Raft thesis §3.10: leadership transfer")
struct TransferTests {
    @Test("TimeoutNow is sent once the target has caught up, and proposals are rejected in the meantime")
    func timeoutNowIsSentOnceTargetIsCaughtUp() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.propose()
        let output = harness.step(.transferLeadership(to: 3))
        #expect(output.logEvents == [.transferStarted(to: 3)])
        #expect(output.sent(to: 3).isEmpty)
        #expect(harness.step(.proposed([nil])).rejection == .transferring)
        #expect(harness.acknowledge(by: [3]).bodies(to: 3).contains(.timeoutNow))
    }

    @Test("The default target is the most up-to-date voter, never a learner")
    func defaultTargetIsMostUpToDateVoter() {
        var harness = RaftHarness(voters: [1, 2, 3], learners: [4])
        harness.becomeLeader(with: [2, 3, 4])
        harness.propose()
        harness.acknowledge(by: [3, 4])
        #expect(harness.step(.transferLeadership(to: nil)).sent(to: 3) == [.timeoutNow])
        #expect(harness.step(.transferLeadership(to: 4)).logEvents == [.transferFailed(to: 4)])
    }

    @Test("The target is chosen at random among active voters with the highest match index")
    func targetIsRandomAmongActiveUpToDateVoters() {
        var targets: Set<MemberID> = []
        for seed in 1...40 as ClosedRange<UInt64> {
            var harness = RaftHarness(voters: [1, 2, 3, 4, 5, 6], learners: [7], seed: seed)
            harness.becomeLeader(with: [2, 3, 4, 5, 6])
            harness.propose()
            // Member 6 is active but lacks the last entry.
            harness.acknowledge(by: [2, 3, 4, 7])
            for member in [3, 4, 6, 7] as [MemberID] {
                harness.receive(member, harness.core.term.value, .heartbeatReply(round: 1), after: 300)
            }
            let output = harness.step(.transferLeadership(to: nil))
            for case .transferStarted(let target) in output.logEvents {
                targets.insert(target)
                #expect(output.sent(to: target) == [.timeoutNow])
            }
        }
        #expect(targets == [3, 4])
    }

    @Test("A transfer is aborted after an election timeout, and proposals are accepted again")
    func transferIsAbortedAfterElectionTimeout() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.step(.transferLeadership(to: 3))
        var logEvents: [CoreLogEvent] = []
        for round in 1...12 as ClosedRange<UInt64> {
            logEvents += harness.sleep().logEvents
            harness.receive(2, 1, .heartbeatReply(round: round))
        }
        #expect(logEvents == [.transferFailed(to: 3)])
        #expect(harness.step(.proposed([nil])).rejection == nil)
    }

    @Test("A transfer is aborted immediately when the target's process is down")
    func transferIsAbortedWhenTargetProcessIsDown() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.step(.transferLeadership(to: 3))
        #expect(harness.step(.memberDown(3)).logEvents == [.transferFailed(to: 3)])
        #expect(harness.core.role == .leader)
    }

    @Test("The target campaigns immediately and marks its vote requests as a transfer")
    func targetCampaignsImmediatelyOnTimeoutNow() {
        var harness = RaftHarness(term: 1, log: log([1]))
        harness.receive(2, 1, .heartbeat(round: 1, commit: 0))
        harness.receive(2, 1, .timeoutNow)
        #expect(harness.core.role == .candidate && harness.core.term == 2)
        #expect(harness.persistAll().map(\.body).first == .vote(last: at(1, in: 1), isTransfer: true))
    }

    @Test("TimeoutNow is ignored if it comes from a non-leader or goes to a learner")
    func timeoutNowIsIgnoredFromNonLeaderAndByLearner() {
        var harness = RaftHarness(term: 1)
        harness.receive(2, 1, .heartbeat(round: 1, commit: 0))
        harness.receive(3, 1, .timeoutNow)
        #expect(harness.core.role == .follower)
        var learner = RaftHarness(voters: [2, 3], learners: [1], term: 1)
        learner.receive(2, 1, .timeoutNow)
        #expect(learner.core.role == .follower)
    }
}
