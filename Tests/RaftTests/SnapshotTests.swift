import Raft
import Testing

@Suite("Raft thesis §5.3: snapshots on the receiver")
struct SnapshotReceiverTests {
    private let five = Configuration(voters: [1, 2, 3, 4, 5])

    private func offer(_ position: LogPosition, term: UInt64 = 3, from: MemberID = 2) -> CoreInput {
        .snapshotReceived(from: from, term: Term(term), position, five)
    }

    @Test("A peer that declines a snapshot, which only a delayed rejection had caused, is probed again")
    func delayedRejectionDoesNotCauseEndlessSnapshots() {
        var harness = RaftHarness(voters: [1, 2])
        harness.becomeLeader()
        harness.propose(2)
        harness.persistAll()
        harness.acknowledge(by: [2])
        harness.step(.logCompacted(at(3, in: 1)))
        #expect(harness.receive(2, 1, .appendRejected(previous: 3, hint: at(1, in: 1))).needSnapshot == [2])
        harness.step(.snapshotSent(2, at(3, in: 1), succeeded: false))
        harness.step(.tick, after: 100)
        let output = harness.receive(2, 1, .heartbeatReply(round: 1))
        #expect(output.sent(to: 2) == [.append(previous: at(3, in: 1), entries: [], commit: 3)])
    }

    @Test("Known Raft bug: acknowledging a snapshot that is only in memory. It is acknowledged after installation")
    func snapshotIsAcknowledgedOnlyAfterInstallation() {
        var harness = RaftHarness(term: 3, commit: 1, log: log([1, 1]))
        let received = harness.step(offer(at(50, in: 3)))
        #expect(received.installSnapshot == at(50, in: 3))
        #expect(received.send.isEmpty && received.persist == nil)
        #expect(harness.core.last == at(2, in: 1), "the old log stays in effect until the installation")
        let installed = harness.step(.snapshotInstalled(at(50, in: 3)))
        #expect(installed.send.map(\.body) == [.snapshotInstalled(at(50, in: 3))])
        #expect(harness.core.last == at(50, in: 3) && harness.core.durablyCommitted == 50 && harness.core.durable == 50)
        #expect(harness.core.configuration == five)
    }

    @Test("Known Raft bug: a snapshot older than the log. It is dropped, and the member acknowledges its commit index")
    func staleSnapshotIsDroppedAndCommitIndexAcknowledged() {
        var harness = RaftHarness(
            term: 3, commit: 60, log: log(Array(repeating: 3, count: 20), compacted: at(50, in: 2)), applied: 55)
        let output = harness.step(offer(at(55, in: 3)))
        #expect(output.dropSnapshot == at(55, in: 3) && output.installSnapshot == nil)
        #expect(output.send.map(\.body) == [.appendAccepted(matched: 60)])
        #expect(harness.core.last == at(70, in: 3))
    }

    @Test("A snapshot whose last entry is in the log does not discard later entries, which may be acknowledged")
    func snapshotCoveredByLogKeepsLaterEntries() {
        var harness = RaftHarness(term: 3, commit: 1, log: log([1, 1, 3, 3]))
        let output = harness.step(offer(at(3, in: 3)))
        #expect(output.dropSnapshot == at(3, in: 3) && output.committed == 3)
        #expect(harness.core.last == at(4, in: 3))
    }

    @Test("A log that conflicts with the snapshot is replaced")
    func conflictingLogIsReplacedBySnapshot() {
        var harness = RaftHarness(term: 3, commit: 1, log: log([1, 1, 2, 2]))
        #expect(harness.step(offer(at(3, in: 3))).installSnapshot == at(3, in: 3))
        harness.step(.snapshotInstalled(at(3, in: 3)))
        #expect(harness.core.last == at(3, in: 3))
    }

    @Test(
        "Known Raft bug: two snapshots in quick succession. The second is dropped until the first is installed, and a stale one is ignored"
    )
    func secondSnapshotIsDroppedDuringInstallation() {
        var harness = RaftHarness(term: 3)
        harness.step(offer(at(50, in: 3)))
        #expect(harness.step(offer(at(80, in: 3))).dropSnapshot == at(80, in: 3))
        harness.step(.snapshotInstalled(at(50, in: 3)))
        #expect(harness.step(.snapshotInstalled(at(80, in: 3))).send.isEmpty)
        #expect(harness.core.last.index == 50)
        #expect(harness.step(offer(at(80, in: 3))).installSnapshot == at(80, in: 3))
        harness.step(.snapshotInstalled(at(80, in: 3)))
        #expect(harness.step(offer(at(50, in: 3))).dropSnapshot == at(50, in: 3))
        #expect(harness.core.last.index == 80)
    }

    @Test("A member that is installing a snapshot ignores appends and does not campaign")
    func installingMemberIgnoresAppendsAndDoesNotCampaign() {
        var harness = RaftHarness(term: 3, commit: 1, log: log([1, 1]))
        harness.step(offer(at(50, in: 3)))
        let append = Message.Body.append(previous: at(2, in: 1), entries: entries(from: 3, [3]), commit: 9)
        #expect(harness.receive(2, 3, append).persist == nil)
        #expect(harness.receive(2, 3, .heartbeat(round: 4, commit: 9)).send.map(\.body) == [.heartbeatReply(round: 4)])
        harness.step(.tick, after: 5000)
        harness.step(.campaign)
        harness.receive(2, 3, .timeoutNow)
        #expect(harness.core.role == .follower && harness.core.durablyCommitted == 1)
    }

    @Test("Batches issued before an installation and completed after it do not advance the durable index")
    func batchCompletedAfterInstallationDoesNotAdvanceDurableIndex() {
        var harness = RaftHarness(term: 3, commit: 1, log: log([1, 1]))
        let tail = entries(from: 3, Array(repeating: 3, count: 90))
        harness.receive(2, 3, .append(previous: at(2, in: 1), entries: tail, commit: 1))
        harness.step(offer(at(50, in: 2), term: 3))
        harness.step(.snapshotInstalled(at(50, in: 2)))
        harness.persistAll()
        #expect(harness.core.durable == 50 && harness.core.last.index == 50)
    }

    @Test("A new term is persisted during an installation, and the installation report waits for it")
    func installationReportWaitsForDurableTerm() {
        var harness = RaftHarness(term: 3)
        harness.step(offer(at(50, in: 3)))
        harness.receive(3, 4, .heartbeat(round: 1, commit: 0))
        #expect(harness.pendingBatches.count == 1)
        let installed = harness.step(.snapshotInstalled(at(50, in: 3)))
        #expect(installed.send.isEmpty)
        #expect(harness.persistAll().map(\.body) == [.snapshotInstalled(at(50, in: 3))])
    }

    @Test("A leader drops snapshots, and malformed offers are dropped")
    func leaderDropsSnapshotsAndMalformedOffers() {
        var harness = RaftHarness()
        harness.becomeLeader()
        #expect(harness.step(offer(at(50, in: 1), term: 1)).dropSnapshot != nil)
        #expect(harness.step(offer(at(.max, in: 3))).dropSnapshot != nil)
        #expect(harness.step(offer(at(50, in: .max), term: .max)).dropSnapshot != nil)
        #expect(harness.core.role == .leader)
    }
}

@Suite("Raft thesis §5.3: snapshots on the leader")
struct SnapshotSenderTests {
    /// Returns a leader whose log is compacted up to index 10. Member 3 has only five entries.
    private func leader() -> RaftHarness {
        var harness = RaftHarness(term: 2, commit: 12, log: log([2, 2], compacted: at(10, in: 2)), applied: 12)
        harness.becomeLeader(with: [])
        harness.receive(2, 2, .preVoteReply(granted: true))
        harness.persistAll()
        harness.receive(2, 3, .voteReply(granted: true))
        harness.persistAll()
        harness.acknowledge(by: [2])
        return harness
    }

    private func leaderAfterRejection() -> (RaftHarness, CoreOutput) {
        var harness = leader()
        let output = harness.receive(3, 3, .appendRejected(previous: 12, hint: at(5, in: 1)))
        return (harness, output)
    }

    @Test("A snapshot is requested when a peer's next entry is compacted, and not again until it is reported sent")
    func snapshotIsRequestedOnceForCompactedEntries() {
        var (harness, output) = leaderAfterRejection()
        #expect(output.needSnapshot == [3] && output.sent(to: 3).isEmpty)
        #expect(harness.step(.proposed([nil])).sent(to: 3).isEmpty)
        harness.sleep()
        #expect(harness.receive(3, 3, .heartbeatReply(round: 1)).needSnapshot.isEmpty)
    }

    @Test("A conflict exactly at the compaction point requires a snapshot")
    func conflictAtCompactionPointRequiresSnapshot() {
        var harness = leader()
        let first = harness.receive(3, 3, .appendRejected(previous: 12, hint: at(12, in: 1)))
        #expect(
            first.sent(to: 3).first
                == .append(previous: at(10, in: 2), entries: entries(from: 11, [2, 2, 3]), commit: 13))
        #expect(harness.receive(3, 3, .appendRejected(previous: 10, hint: at(10, in: 1))).needSnapshot == [3])
    }

    @Test("An installed snapshot counts as matched, and replication resumes after it")
    func replicationResumesAfterInstallation() {
        var (harness, _) = leaderAfterRejection()
        harness.step(.snapshotSent(3, at(12, in: 2), succeeded: true))
        let output = harness.receive(3, 3, .snapshotInstalled(at(12, in: 2)))
        #expect(
            output.sent(to: 3).contains(.append(previous: at(12, in: 2), entries: entries(from: 13, [3]), commit: 13)))
    }

    @Test("A snapshot that is sent but not yet installed is neither counted nor resent")
    func sentSnapshotIsNotCountedOrResent() {
        var (harness, _) = leaderAfterRejection()
        let output = harness.step(.snapshotSent(3, at(12, in: 2), succeeded: true))
        #expect(output.send.isEmpty && output.needSnapshot.isEmpty)
        #expect(harness.receive(3, 3, .appendRejected(previous: 12, hint: at(5, in: 1))).needSnapshot.isEmpty)
    }

    @Test("Without an installation report for an election timeout, the leader probes after the snapshot")
    func leaderProbesAfterSnapshotIfReportIsLost() {
        var (harness, _) = leaderAfterRejection()
        harness.step(.snapshotSent(3, at(12, in: 2), succeeded: true))
        var sent: [Message.Body] = []
        for round in 1...12 as ClosedRange<UInt64> {
            sent += harness.sleep().sent(to: 3)
            harness.receive(2, 3, .heartbeatReply(round: round))
        }
        #expect(sent.contains(.append(previous: at(12, in: 2), entries: [], commit: 13)))
    }

    @Test("A failed snapshot is retried, but only after the peer responds")
    func failedSnapshotIsRetriedAfterPeerResponds() {
        var (harness, _) = leaderAfterRejection()
        #expect(harness.step(.snapshotSent(3, .origin, succeeded: false)).needSnapshot.isEmpty)
        #expect(harness.step(.proposed([nil])).needSnapshot.isEmpty)
        harness.sleep()
        #expect(harness.receive(3, 3, .heartbeatReply(round: 1)).needSnapshot.isEmpty, "a probe comes first")
        #expect(harness.receive(3, 3, .appendRejected(previous: 10, hint: at(5, in: 1))).needSnapshot == [3])
    }

    @Test("Another snapshot is needed if the log is compacted past the first one in the meantime")
    func compactionDuringTransferRequiresAnotherSnapshot() {
        var (harness, _) = leaderAfterRejection()
        harness.propose(10)
        harness.persistAll()
        harness.acknowledge(by: [2])
        harness.step(.snapshotSent(3, at(12, in: 2), succeeded: true))
        harness.step(.logCompacted(at(20, in: 3)))
        #expect(harness.receive(3, 3, .snapshotInstalled(at(12, in: 2))).needSnapshot.isEmpty)
        var needed: [MemberID] = []
        for round in 1...12 as ClosedRange<UInt64> {
            needed += harness.sleep().needSnapshot
            needed += harness.receive(3, 3, .heartbeatReply(round: round)).needSnapshot
            harness.receive(2, 3, .heartbeatReply(round: round))
        }
        #expect(needed == [3])
    }
}
