import Raft
import TestSupport
import Testing

@Suite("Raft thesis §3.5, §10.2.1: replication on the leader")
struct LeaderTests {
    @Test("Known Raft bug: figure 8. An entry of an earlier term is not committed by counting replicas")
    func earlierTermEntryIsNotCommittedByCountingReplicas() {
        // Only this member has the entry of term 2, as after figure 3.7 (c). It then becomes the leader of term 4.
        var harness = RaftHarness(term: 3, commit: 1, log: log([1, 2]))
        harness.becomeLeader(with: [])
        harness.receive(2, 3, .preVoteReply(granted: true))
        harness.persistAll()
        harness.receive(2, 4, .voteReply(granted: true))
        #expect(harness.core.role == .leader && harness.core.last == at(3, in: 4))
        harness.persistAll()
        harness.receive(2, 4, .appendAccepted(matched: 2))
        #expect(harness.core.durablyCommitted == 1, "two of three have entry 2, but it belongs to term 2")
        #expect(harness.receive(2, 4, .appendAccepted(matched: 3)).committed == 3)
    }

    @Test("The proposals of one step go out in one append per peer, in parallel with the local write")
    func proposalsOfOneStepAreSentInOneAppendPerPeer() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        let output = harness.step(.proposed([nil, nil, nil]))
        let expected = Message.Body.append(previous: at(1, in: 1), entries: entries(from: 2, [1, 1, 1]), commit: 1)
        #expect(output.sent(to: 2) == [expected] && output.sent(to: 3) == [expected])
        #expect(output.persist?.entries == entries(from: 2, [1, 1, 1]))
    }

    @Test("The leader counts towards the quorum only once the entry is durable locally")
    func leaderCountsItselfOnlyWhenEntryIsDurable() {
        var harness = RaftHarness()
        harness.becomeLeader()
        harness.propose()
        #expect(harness.receive(2, 1, .appendAccepted(matched: 2)).committed == nil)
        #expect(harness.persist().committed == 2)
    }

    @Test(
        "Peers can commit an entry before the leader's write, but the leader applies it only afterwards (thesis §10.2.1)"
    )
    func entryCommittedByPeersIsAppliedOnlyWhenLocallyDurable() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.propose()
        harness.receive(2, 1, .appendAccepted(matched: 2))
        #expect(harness.receive(3, 1, .appendAccepted(matched: 2)).committed == nil)
        #expect(harness.core.durablyCommitted == 1)
        #expect(harness.persist().committed == 2)
    }

    @Test("Appends are pipelined up to the window")
    func appendsArePipelinedUpToWindow() {
        var harness = RaftHarness(settings: CoreSettings(maxEntriesPerMessage: 2, maxInflightEntries: 4))
        harness.becomeLeader(with: [2, 3])
        let sizes = harness.step(.proposed(Array(repeating: nil, count: 7))).sent(to: 2).map { body in
            if case .append(_, let entries, _) = body { entries.count } else { 0 }
        }
        #expect(sizes == [2, 2])
        let more = harness.receive(2, 1, .appendAccepted(matched: 3)).sent(to: 2)
        #expect(more == [.append(previous: at(5, in: 1), entries: entries(from: 6, [1, 1]), commit: 1)])
    }

    @Test("A peer in the probe state gets one append at a time, even if more is proposed")
    func probedPeerGetsOneAppendAtATime() {
        var harness = RaftHarness()
        harness.becomeLeader()
        #expect(harness.step(.proposed([nil])).sent(to: 3).isEmpty)
        let output = harness.receive(3, 1, .appendAccepted(matched: 1))
        #expect(output.sent(to: 3).first == .append(previous: at(1, in: 1), entries: entries(from: 2, [1]), commit: 1))
    }

    @Test("A rejection moves the next index back by whole terms")
    func rejectionBacksUpByWholeTerms() {
        var harness = RaftHarness(term: 7, commit: 1, log: log([1, 4, 4, 4, 5, 5, 6]))
        harness.becomeLeader(with: [])
        harness.receive(2, 7, .preVoteReply(granted: true))
        harness.persistAll()
        harness.receive(2, 8, .voteReply(granted: true))
        // The peer's terms are 1 1 1 1 1 1 1 …, with nothing from terms 4 to 6.
        let output = harness.receive(2, 8, .appendRejected(previous: 7, hint: at(7, in: 1)))
        #expect(
            output.sent(to: 2)
                == [.append(previous: at(1, in: 1), entries: entries(from: 2, [4, 4, 4, 5, 5, 6, 8]), commit: 1)])
    }

    @Test("A lost append is detected after the next heartbeat reply")
    func lostAppendIsDetectedByHeartbeatReply() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.propose()
        harness.sleep()
        let output = harness.receive(2, 1, .heartbeatReply(round: 1))
        #expect(output.sent(to: 2) == [.append(previous: at(2, in: 1), entries: [], commit: 1)])
        let again = harness.receive(2, 1, .appendRejected(previous: 2, hint: at(1, in: 1)))
        #expect(again.sent(to: 2) == [.append(previous: at(1, in: 1), entries: entries(from: 2, [1]), commit: 1)])
    }

    @Test("Heartbeats for reads do not trigger resends to a busy peer")
    func readHeartbeatsDoNotTriggerResends() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.propose()
        harness.step(.readRequested(context: 1))
        #expect(harness.receive(2, 1, .heartbeatReply(round: 1)).sent(to: 2).isEmpty)
    }

    @Test("A lost connection returns the peer to the probe state")
    func lostLinkReturnsPeerToProbing() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.propose(2)
        harness.step(.linkLost(2))
        #expect(harness.step(.proposed([nil])).sent(to: 2).count == 1)
        #expect(harness.step(.proposed([nil])).sent(to: 2).isEmpty, "one probe at a time")
    }

    @Test("An unanswered probe is resent without entries until the peer responds")
    func unansweredProbeIsResentWithoutEntries() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2])
        harness.sleep()
        let repeated = harness.receive(3, 1, .heartbeatReply(round: 1))
        #expect(repeated.sent(to: 3) == [.append(previous: .origin, entries: [], commit: 1)])
        let afterResponse = harness.receive(3, 1, .appendAccepted(matched: 0))
        #expect(
            afterResponse.sent(to: 3).contains(.append(previous: .origin, entries: entries(from: 1, [1]), commit: 1)))
    }

    @Test(
        "The commit index is sent immediately to peers that were sent the entries; a heartbeat caps it at their match index"
    )
    func commitIndexIsSentImmediatelyAndCappedAtMatch() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        harness.propose(3)
        harness.persist()
        let output = harness.receive(2, 1, .appendAccepted(matched: 3))
        #expect(output.sent(to: 2) == [.heartbeat(round: 0, commit: 3)])
        #expect(output.sent(to: 3) == [.heartbeat(round: 0, commit: 3)])
        let heartbeats = harness.sleep()
        #expect(heartbeats.sent(to: 2) == [.heartbeat(round: 1, commit: 3)])
        #expect(heartbeats.sent(to: 3) == [.heartbeat(round: 1, commit: 1)])
    }

    @Test func commitIndexThatOvertakesItsEntriesCountsWhenTheyArrive() {
        var harness = RaftHarness(term: 1)
        harness.receive(2, 1, .heartbeat(round: 0, commit: 2))
        let output = harness.receive(2, 1, .append(previous: .origin, entries: entries(from: 1, [1, 1, 1]), commit: 0))
        #expect(harness.core.committed == 2 && harness.core.durablyCommitted == 0 && output.send.isEmpty)
    }

    @Test("A rejected pipelined append shrinks the window to one message, and acknowledgements grow it again")
    func windowShrinksOnRejectionAndGrowsWithAcknowledgements() {
        var harness = RaftHarness(settings: CoreSettings(maxEntriesPerMessage: 1, maxInflightEntries: 64))
        harness.becomeLeader(with: [2])
        harness.acknowledge(by: [3])
        harness.propose(100)
        harness.persistAll()
        harness.receive(3, 1, .appendAccepted(matched: 3))
        // Messages were reordered, so 40 arrives before 4. The leader probes again for the match point.
        let probes = harness.receive(3, 1, .appendRejected(previous: 40, hint: at(3, in: 1))).sent(to: 3)
        #expect(probes.count == 1)
        // The other appends in flight are rejected too, and trigger no resends.
        for stale in 20...60 as ClosedRange<UInt64> {
            #expect(
                harness.receive(3, 1, .appendRejected(previous: Index(stale), hint: at(3, in: 1))).sent(to: 3).isEmpty)
        }
        var matched: UInt64 = 4
        var sent: [Int] = []
        for _ in 0..<5 {
            let appends = harness.receive(3, 1, .appendAccepted(matched: Index(matched))).sent(to: 3).filter {
                if case .append = $0 { true } else { false }
            }
            sent.append(appends.count)
            matched += UInt64(appends.count)
        }
        #expect(sent == [2, 4, 8, 16, 32])
    }

    @Test(
        "Known Raft bug: an amnesiac voter. A follower that rejects entries it had acknowledged is probed again and not counted"
    )
    func followerThatLostEntriesIsReprobedAndNotCounted() {
        var harness = RaftHarness(voters: [1, 2, 3, 4, 5])
        harness.becomeLeader(with: [2, 3])
        harness.propose(4)
        harness.persistAll()
        harness.receive(2, 1, .appendAccepted(matched: 5))
        let output = harness.receive(2, 1, .appendRejected(previous: 5, hint: .origin))
        #expect(
            output.sent(to: 2) == [.append(previous: .origin, entries: entries(from: 1, [1, 1, 1, 1, 1]), commit: 1)])
        harness.receive(3, 1, .appendAccepted(matched: 5))
        #expect(harness.core.durablyCommitted == 1, "member 2 lost its log, so only two of five have the entries")
        harness.receive(4, 1, .appendAccepted(matched: 5))
        #expect(harness.core.durablyCommitted == 5)
    }

    @Test("An acknowledgement past the last index is ignored")
    func acknowledgementPastLastIndexIsIgnored() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2])
        for matched in [7, UInt64.max] { harness.receive(3, 1, .appendAccepted(matched: Index(matched))) }
        harness.propose()
        harness.persist()
        #expect(harness.core.durablyCommitted == 1)
    }

    @Test("An idle leader wakes up for its next heartbeat")
    func idleLeaderWakesAtNextHeartbeat() {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        let first = harness.core.wakeUp
        #expect(first == harness.now + 100)
        harness.sleep()
        #expect(harness.core.wakeUp == harness.now + 100)
    }
}

@Suite("Raft thesis figure 3.1: replication on the follower")
struct FollowerTests {
    @Test("An append, including a duplicate, is acknowledged only once its entries are durable")
    func appendIsAcknowledgedOnlyWhenDurable() {
        var harness = RaftHarness(term: 1)
        let append = Message.Body.append(previous: .origin, entries: entries(from: 1, [1, 1]), commit: 0)
        let output = harness.receive(2, 1, append)
        #expect(output.send.isEmpty && output.persist?.entries == entries(from: 1, [1, 1]))
        let repeated = harness.receive(2, 1, append)
        #expect(repeated.send.isEmpty && repeated.persist == nil)
        #expect(harness.persist().send.map(\.body) == [.appendAccepted(matched: 2)])
        #expect(harness.receive(2, 1, append).send.map(\.body) == [.appendAccepted(matched: 2)])
    }

    @Test("A new term is persisted in the same batch as the entries")
    func newTermIsPersistedWithEntries() {
        var harness = RaftHarness(term: 1)
        let output = harness.receive(2, 3, .append(previous: .origin, entries: entries(from: 1, [3]), commit: 0))
        #expect(output.persist?.hardState?.term == 3 && output.persist?.entries.count == 1)
        #expect(harness.core.leader == 2)
    }

    @Test("A follower reports entries as committed only once they are locally durable")
    func followerReportsCommitOnlyUpToDurableIndex() {
        var harness = RaftHarness(term: 1)
        #expect(
            harness.receive(2, 1, .append(previous: .origin, entries: entries(from: 1, [1, 1]), commit: 2)).committed
                == nil)
        #expect(harness.persist().committed == 2)
    }

    @Test("Completing a batch whose entries were later truncated does not mark their replacements durable")
    func truncatedBatchDoesNotMarkReplacementsDurable() {
        var harness = RaftHarness(term: 1)
        harness.receive(2, 1, .append(previous: .origin, entries: entries(from: 1, [1, 1, 1]), commit: 0))
        let output = harness.receive(
            3, 2, .append(previous: at(1, in: 1), entries: entries(from: 2, [2, 2, 2]), commit: 4))
        #expect(output.persist?.truncateFrom == 2)
        #expect(harness.persist().committed == 1)
        #expect(harness.core.durable == 1, "entries 2 and 3 on disk are from term 1 and have been replaced")
        #expect(harness.persist().committed == 4)
    }

    @Test("A rejection hints at the last position where the logs may match")
    func rejectionHintsAtLastPossibleMatch() {
        var harness = RaftHarness(term: 5, commit: 0, log: log([1, 1, 2, 2, 5]))
        let gap = harness.receive(2, 5, .append(previous: at(9, in: 5), entries: [], commit: 0)).send
        #expect(gap.map(\.body) == [.appendRejected(previous: 9, hint: at(5, in: 5))])
        let conflict = harness.receive(2, 5, .append(previous: at(4, in: 4), entries: entries(from: 5, [5]), commit: 0))
            .send
        #expect(conflict.map(\.body) == [.appendRejected(previous: 4, hint: at(4, in: 2))])
        let older = harness.receive(2, 5, .append(previous: at(4, in: 1), entries: [], commit: 0)).send
        #expect(older.map(\.body) == [.appendRejected(previous: 4, hint: at(2, in: 1))])
    }

    @Test("An append below the commit index or the compaction point is accepted up to the commit index")
    func appendBelowCommitIndexIsAccepted() {
        var harness = RaftHarness(term: 2, commit: 4, log: log([2, 2], compacted: at(3, in: 1)), applied: 3)
        let known = harness.receive(
            2, 2, .append(previous: at(1, in: 1), entries: entries(from: 2, [1, 1]), commit: 4))
        #expect(known.send.map(\.body) == [.appendAccepted(matched: 4)])
        let overlapping = harness.receive(
            2, 2, .append(previous: at(1, in: 1), entries: entries(from: 2, [1, 1, 2, 2, 2]), commit: 6))
        #expect(overlapping.persist?.entries == entries(from: 6, [2]))
        #expect(harness.persist().committed == 6)
        #expect(harness.core.last == at(6, in: 2))
    }

    @Test(
        "Known Raft bug: commit index past the last index after compaction. It advances only as far as the logs are verified to match"
    )
    func commitIndexIsCappedAtVerifiedMatch() {
        var harness = RaftHarness(term: 2, commit: 3, log: TermRuns(compacted: at(3, in: 1)), applied: 3)
        let output = harness.receive(2, 2, .heartbeat(round: 1, commit: 9))
        #expect(output.committed == nil && harness.core.durablyCommitted == 3)
        #expect(
            output.send.map(\.body) == [.heartbeatReply(round: 1), .appendRejected(previous: 9, hint: at(3, in: 1))])
        harness.receive(2, 2, .append(previous: at(3, in: 1), entries: entries(from: 4, [2]), commit: 9))
        #expect(harness.persist().committed == 4)
        // The entries after the compaction point come from a deposed leader. Different entries were committed at those
        // indexes.
        var stale = RaftHarness(term: 2, commit: 3, log: log([1, 1], compacted: at(3, in: 1)), applied: 3)
        stale.receive(2, 2, .heartbeat(round: 1, commit: 9))
        #expect(stale.core.durablyCommitted == 3)
        stale.receive(2, 2, .append(previous: at(3, in: 1), entries: [], commit: 9))
        #expect(stale.core.durablyCommitted == 3)
        // The stored commit index is past the end of the log.
        let short = RaftHarness(term: 2, commit: 9, log: TermRuns(compacted: at(3, in: 1)), applied: 3)
        #expect(short.core.durablyCommitted == 3)
    }

    @Test("A heartbeat does not commit entries that the current leader has not confirmed")
    func heartbeatDoesNotCommitUnverifiedEntries() {
        var harness = RaftHarness(term: 2, commit: 1, log: log([1, 1, 1]))
        harness.receive(2, 3, .heartbeat(round: 1, commit: 3))
        #expect(harness.core.durablyCommitted == 1)
    }

    @Test("Malformed messages do not cause a trap", arguments: 1...50 as ClosedRange<UInt64>)
    func malformedMessagesDoNotTrap(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var harness = RaftHarness(
            voters: [1, 2, 3], term: 2, commit: 2, log: log([1, 1, 2, 2], compacted: at(1, in: 1)), applied: 1,
            seed: seed)
        if seed % 2 == 0 { harness.becomeLeader() }
        for _ in 0..<300 {
            harness.step(.received(MessageFuzzer.message(&generator)), after: generator.next() % 40)
            if generator.once(in: 4) { harness.persist() }
            if generator.once(in: 9) { harness.step(.tick) }
            if generator.once(in: 20) { harness.becomeLeader() }
        }
    }
}

/// Generates messages whose fields are near boundary values.
enum MessageFuzzer {
    static func number(_ generator: inout SeededGenerator) -> UInt64 {
        let few = UInt64.random(in: 0...8, using: &generator)
        switch Int.random(in: 0..<12, using: &generator) {
        case 0: return .max - few
        case 1: return (1 << 62) - few
        case 2: return 1 << 63
        default: return few
        }
    }

    static func position(_ generator: inout SeededGenerator) -> LogPosition {
        at(number(&generator), in: number(&generator))
    }

    static func message(_ generator: inout SeededGenerator) -> Message {
        let term = generator.once(in: 3) ? number(&generator) : UInt64.random(in: 2...6, using: &generator)
        let from = generator.once(in: 10) ? number(&generator) : UInt64.random(in: 1...4, using: &generator)
        return Message(
            from: MemberID(from), to: generator.once(in: 30) ? 2 : 1, term: Term(term), body: body(&generator))
    }

    private static func body(_ generator: inout SeededGenerator) -> Message.Body {
        switch Int.random(in: 0..<17, using: &generator) {
        case 0: .preVote(last: position(&generator))
        case 1: .preVoteReply(granted: generator.once(in: 2))
        case 2: .vote(last: position(&generator), isTransfer: generator.once(in: 2))
        case 3: .voteReply(granted: generator.once(in: 2))
        case 4, 5, 6, 7: append(&generator)
        case 8: .appendAccepted(matched: Index(number(&generator)))
        case 9: .appendRejected(previous: Index(number(&generator)), hint: position(&generator))
        case 10: .heartbeat(round: number(&generator), commit: Index(number(&generator)))
        case 11: .heartbeatReply(round: number(&generator))
        case 12: .readIndexReply(context: number(&generator), index: Index(number(&generator)))
        case 13: .timeoutNow
        case 14: .announcement(round: number(&generator), durable: Index(number(&generator)))
        case 15: .announcementReply(round: number(&generator), durable: Index(number(&generator)))
        default:
            generator.once(in: 2) ? .snapshotInstalled(position(&generator)) : .readIndex(context: number(&generator))
        }
    }

    private static func append(_ generator: inout SeededGenerator) -> Message.Body {
        let previous = position(&generator)
        var entries: [EntryHeader] = []
        var index = previous.index.value
        for _ in 0..<Int.random(in: 0...4, using: &generator) {
            index &+= generator.once(in: 12) ? number(&generator) : 1
            let term = generator.once(in: 4) ? number(&generator) : UInt64.random(in: 1...4, using: &generator)
            let change: ConfigurationChange? = generator.once(in: 6) ? .remove(MemberID(number(&generator) % 4)) : nil
            entries.append(EntryHeader(position: at(index, in: term), change: change))
        }
        return .append(previous: previous, entries: entries, commit: Index(number(&generator)))
    }
}

@Suite("Raft: appends held back by the caller")
struct HeldEntriesTests {
    private func leader() -> RaftHarness {
        var harness = RaftHarness()
        harness.becomeLeader(with: [2, 3])
        return harness
    }

    private func appends(_ output: CoreOutput) -> [ClosedRange<UInt64>] {
        output.sent(to: 2).compactMap {
            guard case .append(let previous, let entries, _) = $0, !entries.isEmpty else { return nil }
            return previous.index.value + 1...previous.index.value + UInt64(entries.count)
        }
    }

    @Test("Held entries are sent after the next acknowledgement and start no timer")
    func heldEntriesAreSentAfterNextAcknowledgement() throws {
        var harness = leader()
        #expect(appends(harness.step(.proposed([nil, nil, nil, nil]))) == [2...5])
        harness.step(.held(2, from: 4))
        harness.persistAll()
        #expect(appends(harness.step(.proposed([nil]), after: 50)).isEmpty)
        #expect(try #require(harness.core.wakeUp) > harness.now)
        #expect(appends(harness.receive(2, 1, .heartbeatReply(round: 0))).isEmpty)
        #expect(appends(harness.receive(2, 1, .appendAccepted(matched: 3))) == [4...6])
    }

    @Test("With nothing in flight, held entries are released by a sent report or a later heartbeat reply")
    func heldEntriesAreReleasedWhenNothingIsInFlight() {
        for isByTime in [true, false] {
            var harness = leader()
            harness.step(.proposed([nil, nil, nil]))
            harness.step(.held(2, from: 3))
            harness.receive(2, 1, .appendAccepted(matched: 2))
            harness.step(.held(2, from: 3))
            #expect(appends(harness.step(.tick, after: 110)).isEmpty)
            let output =
                isByTime
                ? harness.receive(2, 1, .heartbeatReply(round: 1), after: 200)
                : harness.step(.sent(2, after: 1, upTo: 2))
            #expect(appends(output) == [3...4])
        }
    }

    @Test("Replication resumes after held entries are reported sent, and a stale report is ignored")
    func sentReportResumesReplicationAndStaleReportIsIgnored() {
        var harness = leader()
        harness.step(.proposed([nil, nil, nil, nil]))
        harness.step(.held(2, from: 2))
        #expect(appends(harness.step(.sent(2, after: 1, upTo: 3), after: 5)) == [4...5])
        #expect(appends(harness.step(.sent(2, after: 1, upTo: 3), after: 5)).isEmpty)
        harness.step(.linkLost(2))
        harness.step(.held(2, from: 2))
        #expect(appends(harness.step(.sent(2, after: 5, upTo: 5))).isEmpty)
    }
}
