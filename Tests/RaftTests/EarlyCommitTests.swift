import Raft
import Testing

@Suite("Early commit by a follower of three voters")
struct EarlyCommitTests {
    /// A leader of term 1 whose first entry all peers have just acknowledged.
    private func leader(voters: [MemberID] = [1, 2, 3], learners: [MemberID] = []) -> RaftHarness {
        var harness = RaftHarness(voters: voters, learners: learners, announces: true)
        harness.becomeLeader(with: Array(voters.dropFirst()) + learners)
        return harness
    }

    /// Proposes and syncs an entry. Returns the members to which it is announced.
    private func write(_ harness: inout RaftHarness) -> [MemberID] {
        harness.propose()
        return harness.persistAll().compactMap { if case .announcement = $0.body { $0.to } else { nil } }
    }

    /// A leader whose announced entry 2 is overdue, and whose read 1 is confirmed by round 1.
    private func leaderWithHeldRead() -> RaftHarness {
        var harness = leader()
        #expect(write(&harness) == [2, 3])
        let sent = harness.step(.readRequested(context: 1), after: 200).sent(to: 3)
        #expect(sent.contains(.announcement(round: 1, durable: 2)))
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).readsReleased.isEmpty)
        return harness
    }

    @Test func leaderAnnouncesToVotersWhatItHasSynced() {
        var harness = leader(learners: [4])
        harness.propose()
        harness.propose()
        let output = harness.persist()
        #expect(output.send.map(\.to) == [2, 3] && output.sent(to: 2) == [.announcement(round: 0, durable: 2)])
        #expect(harness.core.committed == 1)
    }

    @Test(arguments: [[1, 2], [1, 2, 3, 4], [1, 2, 3, 4, 5]] as [[MemberID]])
    func leaderOfOtherThanThreeVotersDoesNotAnnounce(voters: [MemberID]) {
        var harness = leader(voters: voters)
        #expect(write(&harness).isEmpty)
    }

    @Test func leaderDoesNotAnnounceDuringAChangeOfTheMembership() {
        var harness = leader(voters: [1, 2, 3, 4])
        harness.step(.proposed([.remove(4)]))
        #expect(write(&harness).isEmpty)
        harness.acknowledge(by: [2, 3])
        #expect(write(&harness) == [2, 3])
    }

    @Test func leaderDoesNotAnnounceBeforeItsFirstEntryIsCommitted() {
        var harness = RaftHarness(term: 1, log: log([1]), announces: true)
        harness.step(.campaign)
        harness.receive(2, 1, .preVoteReply(granted: true))
        harness.persistAll()
        harness.receive(2, 2, .voteReply(granted: true))
        for member in [2, 3] as [MemberID] { harness.receive(member, 2, .appendAccepted(matched: 1)) }
        #expect(harness.core.role == .leader)
        #expect(write(&harness).isEmpty)
    }

    @Test func leaderAnnouncesNothingPastAForbiddenEntryUntilThatIsCommitted() {
        var harness = leader()
        harness.propose()
        harness.core.forbidEarlyCommitOfLog()
        #expect(write(&harness).isEmpty)
        #expect(
            harness.receive(2, 1, .appendAccepted(matched: 2)).sent(to: 3).last == .announcement(round: 0, durable: 3))
    }

    @Test(arguments: [true, false])
    func readsGoOnIfOneFollowerWasLostBeforeTheOtherHangs(isLinkLost: Bool) {
        var harness = leader()
        harness.propose()
        harness.persistAll()
        if isLinkLost { harness.step(.linkLost(3)) } else { harness.now += 1000 }
        harness.acknowledge(by: [2])
        #expect(write(&harness).isEmpty)
        #expect(harness.receive(2, 1, .readIndex(context: 7)).sent(to: 2) == [.readIndexReply(context: 7, index: 2)])
    }

    /// One entry is written every 100 ms, and member 3 acknowledges each of them `lag` entries later.
    @Test(arguments: [(lag: 2, isAnnounced: true), (lag: 15, isAnnounced: false)])
    func leaderAnnouncesOnlyWhileNoFollowerLagsByAnElectionTimeout(lag: UInt64, isAnnounced: Bool) {
        var harness = leader()
        for step in 1...60 {
            harness.now += 100
            let receivers = write(&harness)
            if step > 30 { #expect(receivers == (isAnnounced ? [2, 3] : [])) }
            harness.acknowledge(by: [2])
            let last = harness.core.last.index.value
            if last > lag { harness.receive(3, 1, .appendAccepted(matched: Index(last - lag))) }
        }
        harness.acknowledge(by: [3])
        #expect(write(&harness) == [2, 3])
    }

    @Test func readIndexCoversTheAnnouncedEntries() {
        var harness = leader()
        #expect(write(&harness) == [2, 3])
        #expect(harness.receive(2, 1, .readIndex(context: 7)).sent(to: 2) == [.readIndexReply(context: 7, index: 2)])
        harness.step(.readRequested(context: 1))
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).readsReleased.map(\.index) == [2])
    }

    @Test func readDoesWithoutAnEntryThatBothFollowersLackAfterItBegan() {
        var harness = leaderWithHeldRead()
        #expect(harness.receive(2, 1, .announcementReply(round: 1, durable: 1)).readsReleased.isEmpty)
        #expect(harness.receive(3, 1, .announcementReply(round: 1, durable: 1)).readsReleased.map(\.index) == [1])
        // A follower may have synced the entry since.
        let reply = Message.Body.readIndexReply(context: 7, index: 1)
        #expect(!harness.receive(2, 1, .readIndex(context: 7)).sent(to: 2).contains(reply))
        #expect(!harness.receive(2, 1, .heartbeatReply(round: 2)).sent(to: 2).contains(reply))
        harness.receive(2, 1, .announcementReply(round: 2, durable: 1))
        #expect(harness.receive(3, 1, .announcementReply(round: 2, durable: 1)).sent(to: 2) == [reply])
    }

    @Test func readWaitsForAnEntryThatOneFollowerHasSynced() {
        var harness = leaderWithHeldRead()
        harness.receive(2, 1, .announcementReply(round: 1, durable: 1))
        #expect(harness.receive(3, 1, .announcementReply(round: 1, durable: 2)).readsReleased.isEmpty)
        #expect(harness.receive(3, 1, .appendAccepted(matched: 2)).readsReleased.map(\.index) == [2])
    }

    @Test func silenceOfAFollowerNeverLowersTheReadIndexButRenewalsGoOn() {
        var harness = leaderWithHeldRead()
        let output = harness.receive(2, 1, .announcementReply(round: 1, durable: 1), after: 60_000)
        #expect(output.readsReleased.isEmpty && output.readsFailed == [1])
        #expect(harness.step(.leadershipCheckRequested(context: 2, confirmedBy: 2)).readsReleased.count == 1)
        harness.step(.leadershipCheckRequested(context: 3, confirmedBy: .none))
        #expect(harness.receive(2, 1, .heartbeatReply(round: 2)).readsReleased.map(\.context) == [3])
    }

    @Test func heldReadFailsWithTheLeadership() {
        var harness = leaderWithHeldRead()
        #expect(harness.receive(3, 2, .heartbeat(round: 1, commit: 0)).readsFailed == [1])
    }

    @Test func followerCommitsOnlyWhatBothHaveSynced() {
        var harness = RaftHarness(term: 1, commit: 1, log: log([1]))
        harness.receive(2, 1, .append(previous: at(1, in: 1), entries: entries(from: 2, [1, 1]), commit: 1))
        let output = harness.receive(2, 1, .announcement(round: 4, durable: 2))
        #expect(harness.core.committed == 1 && output.sent(to: 2) == [.announcementReply(round: 4, durable: 1)])
        #expect(harness.persist().committed == 2)
        #expect(harness.receive(2, 1, .announcement(round: 0, durable: 9)).committed == 3)
    }

    @Test func followerDoesNotCommitEntriesThatMayDifferFromTheLeaders() {
        var harness = RaftHarness(term: 2, commit: 1, log: log([1, 1, 1]))
        harness.receive(2, 2, .announcement(round: 0, durable: 3))
        #expect(harness.core.committed == 1)
    }

    @Test func announcementEndsWithItsTerm() {
        var harness = RaftHarness(term: 1, commit: 1, log: log([1]))
        harness.receive(2, 1, .announcement(round: 0, durable: 2))
        harness.receive(3, 2, .append(previous: at(1, in: 1), entries: entries(from: 2, [2]), commit: 1))
        harness.persistAll()
        harness.receive(2, 1, .announcement(round: 0, durable: 2))
        #expect(harness.core.durable == 2 && harness.core.committed == 1)
    }
}
