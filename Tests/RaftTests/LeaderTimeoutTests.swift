import Raft
import Testing

@Suite("Leader timeout: early after regular heartbeats, conservative otherwise")
struct LeaderTimeoutTests {
    /// Returns a follower that has received regular heartbeats for the given time.
    private func follower(of leader: MemberID = 2, for milliseconds: UInt64 = 3000, settings: CoreSettings = CoreSettings())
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

    @Test("A regular leader is suspected after four and a half heartbeats, followed by fast retries for an election timeout")
    func regularLeaderIsSuspectedEarly() throws {
        var harness = follower()
        #expect((450..<480).contains(timeToDeadline(harness)))
        let start = harness.now
        #expect(harness.sleep().sent(to: 3) == [.preVote(last: at(1, in: 1))])
        #expect(harness.core.role == .preCandidate && harness.core.leader == .none && harness.core.term == 1)
        var attempts = 1
        while harness.now < start + 1400 {
            #expect(timeToDeadline(harness) <= 200)
            harness.sleep()
            attempts += 1
        }
        #expect(attempts >= 5)
        harness.sleep()
        #expect(timeToDeadline(harness) >= 1000, "no member has responded, so the normal timeout applies again")
    }

    @Test("A regular leader's lease ends at the early timeout: pre-votes and votes are granted then and not before")
    func leaseOfRegularLeaderEndsAtEarlyTimeout() {
        var harness = follower()
        let request = Message.Body.preVote(last: at(1, in: 1))
        #expect(harness.receive(3, 2, request, after: 449).send.map(\.body) == [.preVoteReply(granted: false)])
        #expect(harness.receive(3, 2, .vote(last: at(1, in: 1), isTransfer: false)).persist == nil)
        #expect(harness.receive(3, 2, request, after: 1).send.map(\.body) == [.preVoteReply(granted: true)])
        #expect(harness.receive(3, 2, .vote(last: at(1, in: 1), isTransfer: false)).persist?.hardState?.vote == 3)
    }

    @Test("A gap of more than two and a half heartbeats disables the early timeout for twenty election timeouts")
    func irregularGapDisablesEarlyTimeout() {
        var harness = follower()
        harness.receive(2, 1, .heartbeat(round: 1, commit: 0), after: 251)
        #expect(timeToDeadline(harness) >= 1000)
        receiveHeartbeats(2, for: 19_000, &harness)
        #expect(timeToDeadline(harness) >= 1000)
        #expect(
            harness.receive(3, 2, .preVote(last: at(1, in: 1)), after: 900).send.map(\.body) == [.preVoteReply(granted: false)])
        receiveHeartbeats(2, for: 22_000, &harness)
        #expect(timeToDeadline(harness) < 480)
    }

    @Test("A suspected leader that returns counts as irregular, and a new leader counts as regular after two election timeouts")
    func earlyTimeoutResumesSoonerForNewLeaderThanForSuspectedOne() {
        var harness = follower()
        harness.sleep()
        harness.receive(2, 1, .heartbeat(round: 1, commit: 0))
        receiveHeartbeats(2, for: 10_000, &harness)
        #expect(timeToDeadline(harness) >= 1000)

        var other = follower()
        other.sleep()
        other.receive(3, 2, .heartbeat(round: 1, commit: 0))
        receiveHeartbeats(3, for: 1900, &other)
        #expect(timeToDeadline(other) >= 1000)
        receiveHeartbeats(3, for: 200, &other)
        #expect(timeToDeadline(other) < 480)
    }

    @Test(
        "A follower that was paused does not suspect the leader early, because heartbeats may be unread",
        arguments: [540, 900, 1500])
    func pausedFollowerDoesNotSuspectLeaderEarly(milliseconds: UInt64) {
        var harness = follower()
        harness.step(.tick, after: milliseconds)
        #expect(harness.core.role == .follower && harness.core.leader == 2)
        #expect(timeToDeadline(harness) >= 100)
        harness.receive(2, 1, .heartbeat(round: 1, commit: 0), after: 20)
        #expect(timeToDeadline(harness) >= 1000)

        var silent = follower()
        silent.step(.tick, after: milliseconds)
        silent.sleep()
        #expect(silent.core.role == .preCandidate, "a full election timeout of silence starts a pre-vote")
    }

    @Test(
        "The early timeout scales with the configured timings, and is disabled without PreVote or CheckQuorum",
        arguments: [
            (CoreSettings(heartbeatMilliseconds: 100, electionMilliseconds: 5000), 2250),
            (CoreSettings(heartbeatMilliseconds: 20, electionMilliseconds: 200), 90),
            (CoreSettings(heartbeatMilliseconds: 100, electionMilliseconds: 500), 450),
            (CoreSettings(heartbeatMilliseconds: 300, electionMilliseconds: 1000), 1000),
            (CoreSettings(preVote: false), 1000), (CoreSettings(checkQuorum: false), 1000),
        ] as [(CoreSettings, UInt64)])
    func earlyTimeoutFollowsSettings(settings: CoreSettings, early: UInt64) {
        let harness = follower(for: 60_000, settings: settings)
        #expect(timeToDeadline(harness) >= early)
        if early < settings.electionMilliseconds { #expect(timeToDeadline(harness) < early + 30) }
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
                id: 3, hardState: HardState(term: 1), log: log([1]), configuration: Configuration(voters: [1, 2, 3]), changes: [],
                applied: 0, now: 1000, seed: 7)
            var output = CoreOutput()
            high.step(.tick, at: high.wakeUp ?? 0, into: &output)
            output = CoreOutput()
            high.step(.received(Message(from: 2, to: 3, term: 2, body: .preVote(last: last))), at: 0, into: &output)
            #expect(output.send.map(\.body) == [.preVoteReply(granted: true)])
            #expect(high.role == role)
        }
    }

    @Test("After a silent leader failure, a new leader is elected within 600 ms in almost every trial")
    func newLeaderIsElectedWithin600MillisecondsOfSilentFailure() {
        var slow = 0
        for seed in 1...200 as ClosedRange<UInt64> {
            let cluster = SmallCluster(seed: seed, voters: seed % 2 == 0 ? 3 : 5)
            cluster.run(milliseconds: 6000)
            guard let old = cluster.leader else { return #expect(Bool(false), "no leader") }
            cluster.run(milliseconds: seed % 100)
            cluster.crash(old)
            cluster.run(milliseconds: 600)
            if cluster.leader == nil { slow += 1 }
        }
        #expect(slow <= 6)
    }

    @Test("A 300 ms pause of any member and a 60 ms delay on every link cause no election")
    func shortPausesCauseNoElection() {
        for seed in 1...60 as ClosedRange<UInt64> {
            let cluster = SmallCluster(seed: seed, voters: 3)
            if seed % 2 == 0 { cluster.faults.maxDelay = 60 }
            cluster.run(milliseconds: 6000)
            let elections = cluster.leaders.count
            for pause in 0..<10 {
                let member = cluster.members[pause % 3]
                member.pausedUntil = cluster.now + 300
                cluster.run(milliseconds: 1000 + UInt64(pause) * 37)
            }
            #expect(cluster.leaders.count == elections, "seed \(seed)")
        }
    }
}
