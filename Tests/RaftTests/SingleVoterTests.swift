import Raft
import Testing

@Suite("Raft thesis §3.4: election of a single voter")
struct SingleVoterElectionTests {
    @Test("A single voter starts the next term, votes for itself, and leads only once both are durable")
    func singleVoterLeadsOnlyAfterVoteIsDurable() throws {
        var harness = RaftHarness(voters: [1], term: 4)
        let output = harness.step(.campaign)

        let state = try #require(output.persist?.hardState)
        #expect(state.term == 5)
        #expect(state.vote == RaftHarness.id)
        #expect(harness.core.role == .candidate)
        #expect(harness.persist().persist?.entries == [EntryHeader(position: at(1, in: 5))])
        #expect(harness.core.role == .leader)
    }

    @Test("A second campaign is ignored while the first vote is not durable")
    func secondCampaignIsIgnoredUntilVoteIsDurable() {
        var harness = RaftHarness(voters: [1])
        harness.step(.campaign)
        #expect(harness.step(.campaign).persist == nil)
        #expect(harness.core.term == 1 && harness.core.role == .candidate)
        harness.persist()
        #expect(harness.core.role == .leader)
    }

    @Test("A single-voter leader ignores a campaign and runs no timer")
    func singleVoterLeaderIgnoresCampaignAndHasNoTimer() {
        var harness = RaftHarness(voters: [1])
        harness.becomeLeader(with: [])
        #expect(harness.step(.campaign).persist == nil)
        #expect(harness.core.role == .leader)
        #expect(harness.core.wakeUp == nil)
    }

    @Test("A single voter campaigns on its own after its timeout, without a pre-vote")
    func singleVoterCampaignsOnTimeoutWithoutPreVote() throws {
        var harness = RaftHarness(voters: [1])
        let time = try #require(harness.core.wakeUp)
        #expect((1100..<1200).contains(time), "fast retry applies after startup")
        harness.sleep()
        harness.persist()
        #expect(harness.core.role == .leader)
    }
}

@Suite("Raft thesis §3.8: state restored after a restart")
struct RestartTests {
    @Test("Term and vote are restored, and a term known only from the log has no vote")
    func restartRestoresTermAndVote() {
        let same = RaftHarness(term: 4, vote: 2, commit: 2, log: log([1, 1, 3, 4])).core
        #expect(
            same.term == 4 && same.vote == 2 && same.role == .follower && same.durable == 4
                && same.durablyCommitted == 2)
        let lagging = RaftHarness(term: 3, vote: 2, commit: 2, log: log([1, 1, 3, 4])).core
        #expect(lagging.term == 4 && lagging.vote == .none)
    }

    @Test("The restored commit index is at least the applied index and at most the last index")
    func restoredCommitIndexIsBetweenAppliedAndLast() {
        #expect(RaftHarness(term: 1, commit: 0, log: log([1, 1, 1, 1, 1]), applied: 4).core.durablyCommitted == 4)
        #expect(RaftHarness(term: 1, commit: 50, log: log([1, 1, 1]), applied: 3).core.durablyCommitted == 3)
    }

    @Test("Configuration changes are restored from the log, including those already applied")
    func restartRestoresConfigurationFromLog() {
        let changes: [(Index, ConfigurationChange)] = [
            (1, .addVoter(1)), (2, .addVoter(2)), (3, .addLearner(4)), (4, .addVoter(4)),
        ]
        let fresh = RaftHarness(voters: [], term: 1, commit: 3, log: log([1, 1, 1, 1]), changes: changes).core
        #expect(fresh.configuration == Configuration(voters: [1, 2, 4]))
        let applied = RaftHarness(
            voters: [1, 2], learners: [4], term: 1, commit: 3, log: log([1, 1, 1, 1]), changes: changes, applied: 3)
        #expect(applied.core.configuration == Configuration(voters: [1, 2, 4]))
    }
}

@Suite("Raft: writes of a single voter")
struct SingleVoterWriteTests {
    @Test("Entries commit as each batch completes")
    func durableEntriesAreCommitted() {
        var harness = RaftHarness(voters: [1])
        harness.becomeLeader(with: [])
        #expect(harness.core.durablyCommitted == 1)
        let first = harness.step(.proposed([nil, nil]))
        #expect(first.appended == 2...3)
        #expect(harness.step(.proposed([nil, nil])).appended == 4...5)
        #expect(harness.core.durablyCommitted == 1)
        #expect(harness.persist().committed == 3)
        #expect(harness.persist().committed == 5)
    }

    @Test("Durable entries of earlier terms commit only with an entry of the current term")
    func earlierTermEntriesCommitOnlyWithCurrentTermEntry() {
        var harness = RaftHarness(voters: [1], term: 2, commit: 3, log: log([1, 1, 1, 2, 2]), applied: 3)
        harness.step(.campaign)
        #expect(harness.persist().committed == nil)
        #expect(harness.core.durablyCommitted == 3)
        #expect(harness.persist().committed == 6)
    }

    @Test("Entries need the acknowledgement of a second voter, but not that of a learner")
    func secondVoterButNotLearnerMustAcknowledge() {
        var harness = RaftHarness(voters: [1])
        harness.becomeLeader(with: [])
        harness.step(.proposed([.addLearner(2)]))
        #expect(harness.persist().committed == 2)
        harness.step(.proposed([.addVoter(2)]))
        #expect(harness.persist().committed == 3, "committed by the quorum of the old configuration")
        harness.propose()
        #expect(harness.persist().committed == nil)
        #expect(harness.receive(2, 1, .appendAccepted(matched: 4)).committed == 4)
    }

    @Test("Followers and candidates reject proposals, and an empty proposal appends nothing")
    func nonLeaderRejectsProposalsAndEmptyProposalIsIgnored() {
        var harness = RaftHarness(voters: [1])
        #expect(harness.step(.proposed([nil])).rejection == .notLeader(.none))
        harness.step(.campaign)
        #expect(harness.step(.proposed([nil])).rejection == .notLeader(.none))
        harness.persistAll()
        let nothing = harness.step(.proposed([]))
        #expect(nothing.rejection == nil && nothing.appended == nil && nothing.persist == nil)
    }

    @Test("Reads are released immediately, but not before an entry of the current term is committed")
    func readsAreReleasedOnceCurrentTermEntryCommits() {
        var harness = RaftHarness(voters: [1], term: 1, commit: 1, log: log([1, 1]))
        harness.step(.campaign)
        harness.persist()
        #expect(harness.step(.readRequested(context: 1)).readsReleased.isEmpty)
        let released = harness.persist().readsReleased
        #expect(released.map(\.context) == [1] && released.map(\.index) == [3])
        harness.propose(5)
        #expect(harness.step(.readRequested(context: 2)).readsReleased.map(\.index) == [3])
    }

    @Test("A learner's read index covers entries once they are durable, which is before any member can apply them")
    func learnerReadIndexCoversDurableEntries() {
        var harness = RaftHarness(voters: [1], learners: [2])
        harness.becomeLeader(with: [])
        harness.propose(3)
        #expect(
            harness.receive(2, 1, .readIndex(context: 8)).sent(to: 2).contains(.readIndexReply(context: 8, index: 1)))
        #expect(harness.persist().committed == 4)
        #expect(
            harness.receive(2, 1, .readIndex(context: 9)).sent(to: 2).contains(.readIndexReply(context: 9, index: 4)))
    }
}
