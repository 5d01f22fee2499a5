import Raft
import Testing

@Suite("Leader timeout")
struct LeaderTimeoutTests {
    /// Returns a follower that has received regular heartbeats for the given time.
    private func follower(
        of leader: MemberID = 2, for milliseconds: UInt64 = 3000, settings: CoreSettings = CoreSettings()
    )
        -> RaftHarness
    {
        var harness = RaftHarness(term: 1, log: log([1]), settings: settings)
        harness.receive(leader, 1, .heartbeat(round: 1, commit: 0))
        receiveHeartbeats(leader, for: milliseconds, &harness)
        return harness
    }

    private func receiveHeartbeats(_ leader: MemberID, for milliseconds: UInt64, _ harness: inout RaftHarness) {
        let interval = harness.core.settings.heartbeatMilliseconds
        for round in 1...max(1, milliseconds / interval) {
            harness.receive(leader, harness.core.term.value, .heartbeat(round: round, commit: 0), after: interval)
        }
    }

    private func timeToDeadline(_ harness: RaftHarness) -> UInt64 { (harness.core.wakeUp ?? 0) - harness.now }

    @Test(arguments: [1000, 5000] as [UInt64])
    func leaderIsNotSuspectedBeforeTheElectionTimeout(timeout: UInt64) {
        let harness = follower(for: 60_000, settings: CoreSettings(electionMilliseconds: timeout))
        #expect((timeout..<2 * timeout).contains(timeToDeadline(harness)))
    }

    @Test("A leader's lease ends at the election timeout: pre-votes and votes are granted then and not before")
    func leaseOfLeaderEndsAtElectionTimeout() {
        var harness = follower()
        let request = Message.Body.preVote(last: at(1, in: 1))
        #expect(harness.receive(3, 2, request, after: 999).send.map(\.body) == [.preVoteReply(granted: false)])
        #expect(harness.receive(3, 2, .vote(last: at(1, in: 1), isTransfer: false)).persist == nil)
        #expect(harness.receive(3, 2, request, after: 1).send.map(\.body) == [.preVoteReply(granted: true)])
        #expect(harness.receive(3, 2, .vote(last: at(1, in: 1), isTransfer: false)).persist?.hardState?.vote == 3)
    }

    @Test("Of two simultaneous pre-candidates, the one with the longer log, or else the higher ID, continues")
    func simultaneousPreCandidatesBreakTie() {
        var low = follower()
        low.sleep()
        #expect(low.receive(3, 2, .preVote(last: at(1, in: 1))).send.map(\.body) == [.preVoteReply(granted: true)])
        low.receive(3, 1, .preVoteReply(granted: true))
        #expect(low.core.role == .follower && low.core.term == 1)

        for (last, role) in [(at(1, in: 1), RaftCore.Role.preCandidate), (at(2, in: 1), .follower)] {
            var high = RaftCore(
                id: 3, hardState: HardState(term: 1), log: log([1]), configuration: Configuration(voters: [1, 2, 3]),
                changes: [],
                applied: 0, now: 1000, seed: 7)
            var output = CoreOutput()
            high.step(.tick, at: high.wakeUp ?? 0, into: &output)
            output = CoreOutput()
            high.step(.received(Message(from: 2, to: 3, term: 2, body: .preVote(last: last))), at: 0, into: &output)
            #expect(output.send.map(\.body) == [.preVoteReply(granted: true)])
            #expect(high.role == role)
        }
    }

    @Test("After a silent leader failure, a new leader is elected within two election timeouts in almost every trial")
    func newLeaderIsElectedWithinTwoTimeoutsOfSilentFailure() {
        var slow = 0
        for seed in 1...200 as ClosedRange<UInt64> {
            let cluster = SmallCluster(seed: seed, voters: seed % 2 == 0 ? 3 : 5)
            cluster.run(milliseconds: 6000)
            guard let old = cluster.leader else { return #expect(Bool(false), "no leader") }
            cluster.run(milliseconds: seed % 100)
            cluster.crash(old)
            cluster.run(milliseconds: 2100)
            if cluster.leader == nil { slow += 1 }
        }
        #expect(slow <= 6)
    }

    @Test("A 700 ms pause of any member and a 60 ms delay on every link cause no election")
    func shortPausesCauseNoElection() {
        for seed in 1...60 as ClosedRange<UInt64> {
            let cluster = SmallCluster(seed: seed, voters: 3)
            if seed % 2 == 0 { cluster.faults.maxDelay = 60 }
            cluster.run(milliseconds: 6000)
            let elections = cluster.leaders.count
            for pause in 0..<10 {
                let member = cluster.members[pause % 3]
                member.pausedUntil = cluster.now + 700
                cluster.run(milliseconds: 1000 + UInt64(pause) * 37)
            }
            #expect(cluster.leaders.count == elections, "seed \(seed)")
        }
    }
}
