import Raft
import TestSupport
import Testing

@Suite("Raft with a full disk")
struct DiskSpaceTests {
    /// Returns a leader whose peers are all active.
    private func leader(voters: [MemberID] = [1, 2, 3]) -> RaftHarness {
        var harness = RaftHarness(voters: voters)
        harness.becomeLeader(with: voters.filter { $0 != 1 })
        return harness
    }

    /// Advances time while `others` reply to every heartbeat.
    private func runHeartbeats(_ harness: inout RaftHarness, heartbeats: Int, from others: [MemberID]) -> [CoreOutput] {
        var outputs: [CoreOutput] = []
        for _ in 0..<heartbeats {
            let output = harness.sleep()
            outputs.append(output)
            for case .heartbeat(let round, _) in output.send.map(\.body) where round > 0 {
                for other in others {
                    outputs.append(harness.receive(other, harness.core.term.value, .heartbeatReply(round: round)))
                }
                break
            }
        }
        return outputs
    }

    @Test(
        "A leader that is out of space rejects proposals and transfers leadership to an up-to-date voter",
        arguments: [DiskSpace.full, .logOnly])
    func leaderOutOfSpaceRejectsProposalsAndTransfers(space: DiskSpace) throws {
        var harness = leader()
        harness.propose()
        harness.acknowledge(by: [3])
        let output = harness.step(.disk(space))
        #expect(output.logEvents == [.transferStarted(to: 3)])
        #expect(output.sent(to: 3) == [.timeoutNow])
        #expect(harness.step(.proposed([nil])).rejection == .noSpace)
    }

    @Test("Peers commit the entries that the leader could not write, and the transfer target must have them")
    func transferTargetMustHaveLeadersUnwrittenEntries() {
        var harness = leader()
        harness.propose(3)
        let first = harness.step(.disk(.full))
        #expect(!first.send.map(\.body).contains(.timeoutNow))
        let sent = harness.acknowledge(by: [2]) + harness.acknowledge(by: [3])
        #expect(sent.map(\.body).contains(.timeoutNow))
        #expect(harness.core.durable < harness.core.last.index && harness.core.durablyCommitted == harness.core.durable)
    }

    @Test("Transfer targets are tried in turn until space returns, and only the first attempt is logged")
    func transferTargetsAreTriedInTurnUntilSpaceReturns() {
        var harness = leader()
        harness.step(.disk(.full))
        var targets: [MemberID] = []
        var logEvents: [CoreLogEvent] = []
        for output in runHeartbeats(&harness, heartbeats: 60, from: [2, 3]) {
            logEvents += output.logEvents
            for message in output.send where message.body == .timeoutNow && targets.last != message.to {
                targets.append(message.to)
            }
        }
        #expect(harness.core.role == .leader && harness.core.term == 1)
        #expect(targets.count >= 4 && Set(targets) == [2, 3])
        #expect(logEvents.count == 1, "\(logEvents)")
        #expect(harness.step(.disk(.free)).logEvents.isEmpty)
        #expect(harness.step(.proposed([nil])).rejection == nil)
    }

    @Test("The leader stays if a successor would need its vote and it cannot persist one")
    func leaderKeepsLeadingIfNoSuccessorCanBeElected() {
        var harness = leader(voters: [1, 2])
        #expect(harness.step(.disk(.full)).send.isEmpty)
        #expect(harness.step(.disk(.logOnly)).sent(to: 2) == [.timeoutNow])
        var single = RaftHarness(voters: [1])
        single.becomeLeader(with: [])
        #expect(single.step(.disk(.full)).send.isEmpty && single.core.role == .leader)
    }

    @Test("A follower with a full disk rejects votes and pre-votes, ignores appends, and replies to heartbeats")
    func fullFollowerOnlyRepliesToHeartbeats() {
        var harness = RaftHarness(term: 1, log: log([1]))
        harness.receive(2, 1, .heartbeat(round: 1, commit: 1))
        harness.persistAll()
        harness.step(.disk(.full))
        #expect(
            harness.receive(2, 1, .heartbeat(round: 2, commit: 1)).send.map(\.body).contains(.heartbeatReply(round: 2)))
        let append = Message.Body.append(previous: at(1, in: 1), entries: entries(from: 2, [1]), commit: 1)
        let unknown = Message.Body.append(previous: at(9, in: 1), entries: [], commit: 1)
        for body in [append, unknown] {
            let output = harness.receive(2, 1, body)
            #expect(output.send.isEmpty && output.persist == nil)
        }
        #expect(
            harness.receive(3, 2, .preVote(last: at(9, in: 1)), after: 2000).send.map(\.body) == [
                .preVoteReply(granted: false)
            ])
        #expect(
            harness.receive(3, 2, .vote(last: at(9, in: 1), isTransfer: false)).send.map(\.body) == [
                .voteReply(granted: false)
            ])
        harness.persistAll()
        harness.step(.disk(.free))
        #expect(
            harness.receive(3, 3, .preVote(last: at(9, in: 1)), after: 2000).send.map(\.body) == [
                .preVoteReply(granted: true)
            ])
    }

    @Test(
        "A member that is out of space does not campaign, but votes and appends if the log is writable",
        arguments: [DiskSpace.full, .logOnly])
    func memberOutOfSpaceDoesNotCampaign(space: DiskSpace) {
        var harness = RaftHarness(term: 1, log: log([1]))
        harness.step(.disk(space))
        harness.step(.campaign)
        for _ in 0..<10 { harness.step(.tick, after: 2000) }
        harness.receive(2, 1, .timeoutNow)
        #expect(harness.core.role == .follower && harness.core.term == 1)
        let replies = harness.receive(2, 2, .vote(last: at(1, in: 1), isTransfer: true)).send + harness.persistAll()
        #expect(replies.map(\.body) == [.voteReply(granted: space == .logOnly)])
        harness.receive(2, 2, .append(previous: at(1, in: 1), entries: entries(from: 2, [2]), commit: 1))
        #expect(harness.core.last.index == (space == .logOnly ? 2 : 1))
        harness.step(.disk(.free))
        harness.step(.tick, after: 4000)
        #expect(harness.core.role == .preCandidate)
    }

    @Test("A member campaigns again as soon as space returns")
    func memberCampaignsWhenSpaceReturns() throws {
        var harness = RaftHarness(term: 1, log: log([1]))
        harness.step(.tick, after: 100)
        harness.step(.disk(.full))
        harness.step(.tick, after: 10_000)
        #expect(harness.core.wakeUp == nil, "no timer runs while the disk is full")
        harness.step(.disk(.free))
        #expect(try #require(harness.core.wakeUp) <= harness.now + 2000)
        harness.sleep()
        #expect(harness.core.role == .preCandidate)
    }

    @Test("A candidate whose vote write stalls starts no further terms, and can still win")
    func candidateWithStalledDiskKeepsTermAndCanWin() {
        var harness = RaftHarness(term: 4, commit: 1, log: log([1, 4]))
        harness.sleep()
        harness.receive(2, 4, .preVoteReply(granted: true))
        #expect(harness.core.role == .candidate && harness.core.term == 5)
        for round in 0..<20 {
            harness.step(.tick, after: 2000)
            harness.receive(2, 5, .preVoteReply(granted: true))
            #expect(harness.core.term == 5, "round \(round)")
        }
        #expect(harness.receive(3, 6, .preVote(last: at(9, in: 4))).send.map(\.body) == [.preVoteReply(granted: false)])
        #expect(
            harness.persist().send.map(\.body)
                == Array(repeating: .vote(last: at(2, in: 4), isTransfer: false), count: 2))
        #expect((harness.core.wakeUp ?? 0) >= harness.now + 1000, "the voters get a full timeout to respond")
        harness.receive(3, 5, .voteReply(granted: true))
        #expect(harness.core.role == .leader)
    }
}

@Suite("Full disks in a simulated cluster")
struct FullDiskClusterTests {
    private func highestTerm(_ cluster: SmallCluster) -> UInt64 {
        cluster.members.compactMap { $0.core?.term.value }.max() ?? 0
    }

    @Test("A leader with a full disk is replaced, and the remaining quorum commits")
    func leaderWithFullDiskIsReplaced() {
        for seed in Soak.seeds(10, soak: 40) {
            let cluster = SmallCluster(seed: seed, voters: 3)
            cluster.run(milliseconds: 5000)
            guard let full = cluster.leader else { return #expect(Bool(false), "no leader") }
            cluster.members[cluster.slot(full)].isFull = true
            cluster.deliver(.proposed([nil]), to: full)
            cluster.run(milliseconds: 3000)
            #expect(cluster.leader != nil && cluster.leader != full, "seed \(seed)")
            let before = cluster.history.count
            let term = highestTerm(cluster)
            for _ in 0..<50 {
                if let leader = cluster.leader { cluster.deliver(.proposed([nil]), to: leader) }
                cluster.run(milliseconds: 200)
            }
            #expect(cluster.history.count >= before + 50, "seed \(seed)")
            #expect(highestTerm(cluster) == term, "seed \(seed): leadership is not stable")
            #expect(cluster[full].writes.count < 10, "pending writes accumulate: \(cluster[full].writes.count)")
            cluster.heal()
            cluster.checkLiveness(within: 10_000)
            cluster.checkLogs()
            #expect(cluster.violations.isEmpty, "seed \(seed)")
            if !cluster.violations.isEmpty { return }
        }
    }

    @Test(
        "With all disks full the term and pending writes stay bounded, and space on any two of three restores service")
    func clusterWithAllDisksFullIsStableAndRecovers() {
        for seed in Soak.seeds(3, soak: 40) {
            let cluster = SmallCluster(seed: seed, voters: 3)
            cluster.run(milliseconds: 5000)
            let term = highestTerm(cluster)
            for member in cluster.members { cluster.members[cluster.slot(member.id)].isFull = true }
            for round in 0..<300 {
                if let leader = cluster.leader { cluster.deliver(.proposed([nil]), to: leader) }
                // The followers lose the leader at one point.
                if round == 100, let leader = cluster.leader {
                    for member in cluster.members where member.id != leader {
                        cluster.deliver(.memberDown(leader), to: member.id)
                    }
                }
                cluster.run(milliseconds: 500)
            }
            #expect(
                highestTerm(cluster) <= term + 3, "seed \(seed): from term \(term) to \(highestTerm(cluster)) in 150 s")
            for member in cluster.members {
                #expect(member.writes.count < 20, "seed \(seed): \(member.writes.count) writes are pending")
            }
            let staysFull = MemberID(seed % 3 + 1)
            for member in cluster.members where member.id != staysFull {
                cluster.members[cluster.slot(member.id)].isFull = false
            }
            let before = cluster.history.count
            for _ in 0..<40 where cluster.history.count < before + 3 {
                cluster.run(milliseconds: 250)
                if let leader = cluster.leader { cluster.deliver(.proposed([nil]), to: leader) }
            }
            #expect(
                cluster.history.count >= before + 3, "seed \(seed): no progress with free space on two of three members"
            )
            cluster.heal()
            cluster.checkLiveness(within: 10_000)
            cluster.checkLogs()
            #expect(cluster.violations.isEmpty, "seed \(seed)")
            if !cluster.violations.isEmpty { return }
        }
    }
}
