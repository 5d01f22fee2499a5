import Codec
import Raft
import Replication
import Testing

@Suite("Proposal forwarding")
struct ForwardTests {
    @Test(
        "A follower's proposals reach the log through the leader, once and in order, and the leader's are appended directly"
    )
    func followerProposalsApplyOnceAndInOrder() {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        cluster.handle(follower, .proposed((1...5).map { Cluster.set($0) }))
        #expect(cluster.members[follower].machine.wantsAppliedRequests)
        cluster.handle(follower, .proposed([Cluster.set(6)]))
        cluster.handle(leader, .proposed([Cluster.set(100)]))
        #expect(cluster.run { $0.isApplied([1, 2, 3, 4, 5, 6, 100]) })
        #expect(cluster.members[0].history.filter { $0 < 100 } == [1, 2, 3, 4, 5, 6])
        #expect(!cluster.members[follower].machine.wantsAppliedRequests)
        #expect(cluster.violations.isEmpty)
    }

    @Test("A forward on a slow link is not sent again, even if the answers to earlier probes arrive late")
    func forwardInTransitIsOnlyProbed() {
        var follower = Follower()
        let first = follower.propose(7)
        follower.wait(5000)
        let earlyProbes = follower.probes
        follower.acknowledge(first)
        let second = follower.propose(8)
        follower.wait(5000)
        #expect(earlyProbes > 1 && follower.probes > earlyProbes)
        for _ in 0..<earlyProbes { follower.acknowledge(first) }
        #expect(follower.sent == [first, second])
    }

    @Test("A forward is sent again once the answer to a later probe does not acknowledge it")
    func answeredProbeTriggersRetransmission() {
        var follower = Follower()
        let number = follower.propose(7)
        follower.deliver(.linkLost(Follower.leader))
        follower.wait(50)
        #expect(follower.probes == 1 && follower.sent == [number], "a lost link brings the probe forward")
        follower.acknowledge(0)
        #expect(follower.sent == [number, number])
        follower.acknowledge(0)
        #expect(follower.sent == [number, number], "no probe has followed the copy")
    }

    @Test("Lost probes only delay the retransmission of a later forward")
    func lostProbesDoNotPreventRetransmission() {
        var follower = Follower()
        let first = follower.propose(7)
        follower.wait(5000)
        let lostProbes = follower.probes
        follower.acknowledge(first)
        let second = follower.propose(8)
        follower.wait(200)
        for _ in 0...lostProbes {
            follower.acknowledge(first)
            follower.wait(50)
        }
        #expect(follower.sent == [first, second, second])
    }

    /// A follower whose leader is played by the test.
    private struct Follower {
        static let id = MemberID(1)
        static let leader = MemberID(2)

        /// The numbers of the forwards with payloads.
        private(set) var sent: [UInt64] = []
        private(set) var probes = 0
        private var now: UInt64 = 0
        private var machine = ReplicaMachine(
            core: RaftCore(
                id: Follower.id, hardState: HardState(), log: TermRuns(),
                configuration: Configuration(voters: [Follower.id, Follower.leader]),
                changes: [], applied: 0, now: 0, seed: 1),
            policy: LogCompactionPolicy(entriesPerCompaction: 1000, compactedIndex: 0, durable: 0), members: [],
            applied: .origin,
            incarnation: 1)

        mutating func deliver(_ event: ReplicaEvent) {
            var effects = ReplicaEffects()
            machine.handle(event, at: now, into: &effects)
            for case .forward(_, _, _, let number, let payloads) in effects.send {
                if payloads.isEmpty { probes += 1 } else { sent.append(number) }
            }
        }

        mutating func wait(_ milliseconds: Int) {
            for _ in 0..<milliseconds / 10 {
                now += 10
                let heartbeat = Message(
                    from: Self.leader, to: Self.id, term: 1, body: .heartbeat(round: now, commit: 0))
                deliver(.received(.raft(heartbeat, payloads: [])))
            }
        }

        /// Returns the number of the forward.
        mutating func propose(_ request: UInt64) -> UInt64 {
            wait(10)
            deliver(.proposed([Cluster.set(request)]))
            return sent.last ?? 0
        }

        mutating func acknowledge(_ number: UInt64) {
            deliver(.received(.forwarded(from: Self.leader, to: Self.id, term: 1, number: number)))
        }
    }

    @Test("Without a leader, proposals wait and go to the next one")
    func proposalsWaitForNextLeader() {
        var cluster = Cluster(3)
        cluster.handle(0, .proposed([Cluster.set(1)]))
        #expect(cluster.network.isEmpty || cluster.leader == nil)
        #expect(cluster.run { $0.isApplied([1]) })
        let leader = cluster.elect()
        cluster.crash(leader)
        let other = (leader + 1) % 3
        cluster.handle(other, .proposed([Cluster.set(2)]))
        #expect(cluster.run { $0.isApplied([2]) })
        #expect(cluster.violations.isEmpty)
    }

    @Test("Proposals sent to a leader that dies are resubmitted, but only after an entry of the new term is applied")
    func proposalsAreResubmittedAfterNewTermIsApplied() throws {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        cluster.network = []
        cluster.handle(follower, .proposed([Cluster.set(1), Cluster.set(2)]))
        #expect(cluster.network.contains { if case .message(.forward) = $0 { true } else { false } })
        cluster.network = []
        cluster.crash(leader)
        let resubmission = try #require(
            {
                for _ in 0..<50_000 {
                    cluster.step()
                    if cluster.members[follower].pendingWrites.contains(where: {
                        $0.entries.contains { $0.payload.request == 1 }
                    }
                    ) {
                        return 1
                    }
                    if cluster.network.contains(where: { if case .message(.forward) = $0 { true } else { false } }) {
                        return 2
                    }
                }
                return nil as Int?
            }())
        #expect(resubmission > 0)
        let applied = cluster.members[follower].applied
        #expect(applied.term > 1 && applied.term == cluster.members[follower].machine.core.term)
        #expect(cluster.run { $0.isApplied([1, 2]) })
        #expect(cluster.violations.isEmpty)
    }

    @Test("A partitioned leader retains its clients' proposals and forwards them to its successor")
    func partitionedLeaderResubmitsProposalsToSuccessor() {
        var cluster = Cluster(5)
        let leader = cluster.elect()
        cluster.isolated = [cluster.members[leader].id]
        cluster.handle(leader, .proposed((1...3).map { Cluster.set($0) }))
        #expect(cluster.run { $0.leader.map { $0 != leader } ?? false })
        #expect(cluster.run { $0.members[leader].machine.core.role != .leader })
        cluster.handle(leader, .proposed([Cluster.set(4)]))
        cluster.handle((leader + 1) % 5, .proposed([Cluster.set(10)]))
        cluster.run(steps: 3000) { _ in false }
        #expect(!cluster.members[leader].history.contains(1))
        cluster.isolated = []
        #expect(cluster.run { $0.isApplied([1, 2, 3, 4, 10]) })
        #expect(cluster.violations.isEmpty)
    }

    @Test("An entry that a later leader commits is not proposed again")
    func entryCommittedByLaterLeaderIsNotProposedAgain() {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let witness = (leader + 1) % 3
        let third = (leader + 2) % 3
        // One follower receives the entry, but its acknowledgement is lost.
        cluster.network = []
        cluster.handle(leader, .proposed([Cluster.set(1)]))
        while !cluster.members[leader].pendingWrites.isEmpty { cluster.persist(leader) }
        for message in cluster.network {
            if case .message(let packet) = message, packet.to == cluster.members[witness].id {
                cluster.handle(witness, .received(packet))
            }
        }
        while !cluster.members[witness].pendingWrites.isEmpty { cluster.persist(witness) }
        cluster.network = []
        cluster.isolated = [cluster.members[leader].id]
        #expect(cluster.run { $0.isApplied([1], on: [witness, third]) }, "the witness has the longer log")
        cluster.isolated = []
        #expect(cluster.run { $0.isApplied([1]) })
        cluster.run(steps: 5000) { _ in false }
        #expect(cluster.violations.isEmpty)
        #expect(cluster.members[leader].history.filter { $0 == 1 }.count == 1)
    }

    @Test("A leader with a full disk transfers leadership, and its proposals go to the next leader")
    func leaderWithFullDiskForwardsProposalsToSuccessor() {
        var cluster = Cluster(3)
        let full = cluster.elect()
        let others = [(full + 1) % 3, (full + 2) % 3]
        cluster.handle(full, .disk(.full))
        cluster.handle(full, .proposed([Cluster.set(1)]))
        #expect(cluster.run { $0.leader.map { $0 != full } ?? false })
        cluster.handle(others[0], .proposed([Cluster.set(2)]))
        #expect(cluster.run { $0.isApplied([1, 2], on: others) })
        cluster.handle(full, .disk(.free))
        #expect(cluster.run { $0.isApplied([1, 2]) })
        #expect(cluster.violations.isEmpty)
    }

    @Test("A leader limits its uncommitted bytes, and the remaining proposals wait and are applied in order")
    func uncommittedBytesLimitQueuesProposalsInOrder() {
        var settings = ReplicaSettings()
        settings.maxCacheBytes = 10_000
        settings.maxUncommittedBytes = 20_000
        var cluster = Cluster(3, settings: settings)
        let leader = cluster.elect()
        let before = cluster.members[leader].machine.core.last.index.value
        let value = [UInt8](repeating: 1, count: 1000)
        for request in 1...100 { cluster.handle(leader, .proposed([Cluster.set(UInt64(request), value: value)])) }
        let appendedCount = cluster.members[leader].machine.core.last.index.value - before
        #expect(appendedCount < 40, "\(appendedCount) entries of a thousand bytes")
        #expect(cluster.run { $0.isApplied(1...100) })
        #expect(cluster.members[leader].history.filter { $0 <= 100 } == Array(1...100))
        #expect(cluster.violations.isEmpty)
    }

    @Test("A lost forward is resent, and a duplicate is accepted only once")
    func lostForwardIsResentAndDuplicateIsIgnored() {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        cluster.network = []
        cluster.handle(follower, .proposed([Cluster.set(1)]))
        let copies = cluster.network
        cluster.network = []
        cluster.handle(follower, .proposed([Cluster.set(2)]))
        #expect(cluster.run { $0.isApplied([1, 2]) })
        #expect(cluster.members[follower].history == [1, 2], "request 2 waited for request 1")
        cluster.network += copies + copies
        cluster.handle(follower, .proposed([Cluster.set(3)]))
        cluster.network += copies
        #expect(cluster.run { $0.isApplied([3]) })
        cluster.run(steps: 2000) { _ in false }
        #expect(cluster.members[leader].history == [1, 2, 3])
        #expect(cluster.violations.isEmpty)
    }

    @Test("A member that restarts within a term is accepted, and forwards from its previous incarnation are ignored")
    func newIncarnationIsAcceptedAndOldOneIgnored() {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        for request: UInt64 in 1...4 { cluster.handle(follower, .proposed([Cluster.set(request)])) }
        #expect(cluster.run { $0.isApplied([1, 2, 3, 4]) })
        cluster.network = []
        cluster.handle(follower, .proposed([Cluster.set(5)]))
        let old = cluster.network
        cluster.network = []
        let term = cluster.members[leader].machine.core.term
        cluster.crash(follower)
        cluster.boot(follower)
        _ = cluster.elect()
        cluster.handle(follower, .proposed([Cluster.set(6)]))
        #expect(cluster.run { $0.isApplied([6]) })
        cluster.network += old
        cluster.run(steps: 2000) { _ in false }
        #expect(cluster.members[leader].machine.core.term == term, "the test requires a single term")
        #expect(cluster.members[leader].history == [1, 2, 3, 4, 6])

        // The clock was set back, so the new incarnation has a lower number. The leader's response corrects it.
        cluster.crash(follower)
        cluster.members[follower].incarnation = 1
        cluster.boot(follower)
        _ = cluster.elect()
        cluster.handle(follower, .proposed([Cluster.set(7), Cluster.set(8)]))
        cluster.handle(follower, .proposed([Cluster.set(9)]))
        #expect(cluster.run { $0.isApplied([7, 8, 9]) })
        #expect(cluster.members[leader].history == [1, 2, 3, 4, 6, 7, 8, 9])
        #expect(cluster.violations.isEmpty)
    }

    @Test("A deposed leader's own proposals are dropped, but those of its clients are applied")
    func deposedLeaderForwardsClientProposalsButNotItsOwn() {
        var cluster = Cluster(3)
        let old = cluster.elect()
        cluster.handle(old, .leaderProposed([Cluster.set(1)]))
        #expect(cluster.run { $0.isApplied([1]) })
        cluster.isolated = [cluster.members[old].id]
        cluster.handle(old, .leaderProposed([Cluster.set(2)]))
        cluster.handle(old, .proposed([Cluster.set(3)]))
        let others = [(old + 1) % 3, (old + 2) % 3]
        cluster.handle(others[0], .leaderProposed([Cluster.set(4)]))
        cluster.handle(others[0], .proposed([Cluster.set(5)]))
        #expect(cluster.run { $0.isApplied([5], on: others) })
        cluster.isolated = []
        #expect(cluster.run { $0.isApplied([3]) })
        #expect(cluster.members[old].history == [1, 5, 3] && cluster.violations.isEmpty)
    }

    @Test("An abandoned proposal is not proposed, and does not block later ones")
    func abandonedProposalIsSkippedWithoutBlockingOthers() {
        var cluster = Cluster(3)
        cluster.handle(0, .proposed([Cluster.set(1), Cluster.set(2)]))
        cluster.handle(0, .abandoned([1]))
        #expect(cluster.run { $0.isApplied([2]) })
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        cluster.network = []
        cluster.handle(follower, .proposed([Cluster.set(3)]))
        cluster.handle(follower, .abandoned([3]))
        cluster.network = []
        cluster.handle(follower, .proposed([Cluster.set(4)]))
        #expect(cluster.run { $0.isApplied([4]) }, "the leader is still waiting for the lost number")
        #expect(!cluster.members[0].history.contains(1) && cluster.members.allSatisfy { !$0.history.contains(3) })
        #expect(cluster.violations.isEmpty)
    }

    @Test("Proposals beyond the queue limit are rejected immediately and never applied")
    func proposalsBeyondQueueLimitAreRejected() {
        var settings = ReplicaSettings()
        settings.maxForwardEntries = 10
        var cluster = Cluster(3, settings: settings)
        for request: UInt64 in 1...30 { cluster.handle(0, .proposed([Cluster.set(request)])) }
        #expect(cluster.members[0].rejected == Array(11...30))
        #expect(cluster.run { $0.isApplied(1...10) })
        cluster.run(steps: 2000) { _ in false }
        #expect(cluster.members[0].history.count == 10)
    }

    @Test("A window limits the forwards in flight, and the rest follow later", arguments: 1...5)
    func windowLimitsForwardsInFlight(seed: UInt64) {
        var settings = ReplicaSettings()
        settings.forwardWindowMessages = 2
        settings.maxMessageEntries = 3
        var cluster = Cluster(3, seed: seed, settings: settings)
        let follower = (cluster.elect() + 1) % 3
        cluster.network = []
        for request: UInt64 in 1...100 { cluster.handle(follower, .proposed([Cluster.set(request)])) }
        #expect(cluster.network.count { if case .message(.forward) = $0 { true } else { false } } == 2)
        #expect(cluster.run { $0.isApplied(1...100) })
        #expect(cluster.members[0].history == Array(1...100))
    }

    @Test("Forwards from non-members, wrong terms, gaps and malformed appends have no effect")
    func invalidForwardsAndAppendsAreIgnored() {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let core = cluster.members[leader].machine.core
        cluster.run(steps: 500) { $0.network.isEmpty }
        let first: UInt64 = 7 << 24 | 1
        let peer = cluster.members[(leader + 1) % 3].id
        let payloads = [Cluster.set(77)]
        func append(_ entries: [EntryHeader], _ payloads: [EntryPayload], previous: UInt64 = .max) -> PeerMessage {
            .raft(
                Message(
                    from: peer, to: core.id, term: Term(core.term.value + 1),
                    body: .append(previous: LogPosition(index: Index(previous), term: 1), entries: entries, commit: 5)),
                payloads: payloads)
        }
        for message: PeerMessage in [
            .forward(from: MemberID(55), to: core.id, term: core.term, number: first, payloads: payloads),
            .forward(from: peer, to: core.id, term: core.term.next, number: first, payloads: payloads),
            .forward(from: peer, to: core.id, term: 1, number: first, payloads: payloads),
            .forward(from: peer, to: peer, term: core.term, number: first, payloads: payloads),
            .forward(from: peer, to: core.id, term: core.term, number: 7 << 24 | 2, payloads: payloads),
            .forward(from: peer, to: core.id, term: core.term, number: .max, payloads: payloads),
            .forwarded(from: peer, to: core.id, term: core.term, number: .max),
            append([EntryHeader(position: LogPosition(index: 5, term: 1))], []), append([], payloads),
            append([EntryHeader(position: LogPosition(index: 0, term: 1))], payloads),
        ] { cluster.handle(leader, .received(message)) }
        #expect(cluster.violations.isEmpty)
    }

    @Test("Payloads that this version cannot apply are acknowledged, so they are not resent, but stay out of the log")
    func inapplicableForwardIsAcknowledgedButNotAppended() {
        var cluster = Cluster(3)
        let leader = cluster.elect()
        let core = cluster.members[leader].machine.core
        let peer = cluster.members[(leader + 1) % 3].id
        func change(_ edit: (inout EntryPayload) -> Void) -> EntryPayload {
            var payload = MembershipCodec.encode(.add(Cluster.member(9)), time: 1, request: 78)
            edit(&payload)
            return payload
        }
        func keys(_ edit: (inout EntryPayload) -> Void) -> EntryPayload {
            var payload = Cluster.set(78)
            edit(&payload)
            return payload
        }
        let undecodable = [
            keys { $0.kind = 9 }, keys { $0.version = 2 }, keys { $0.operation = 99 }, keys { $0.options = [64] },
            change { $0.version = 2 }, change { $0.operation = 99 }, change { $0.path = Array("/0".utf8) },
            change { $0.path = [] },
            change { $0.value += Array("\nweight 3".utf8) },
        ]
        for payload in undecodable {
            #expect(CommandCodec.decode(payload) == nil && MembershipCodec.decode(payload) == nil)
        }
        // These paths decode, but exceed the limits of a key.
        let long = [
            keys { $0.path = Array(String(repeating: "/a", count: 20_000).utf8) },
            keys { $0.path = Array("/".utf8) + [UInt8](repeating: 97, count: 5000) },
        ]
        let number: UInt64 = 7 << 24 | 1
        cluster.handle(
            leader,
            .received(
                .forward(
                    from: peer, to: core.id, term: core.term, number: number,
                    payloads: undecodable + long + [Cluster.set(79)])))
        let isAcknowledged = cluster.network.contains { packet in
            if case .message(.forwarded(_, peer, _, number)) = packet { true } else { false }
        }
        #expect(isAcknowledged)
        #expect(cluster.run { $0.isApplied([79]) })
        cluster.run(steps: 2000) { _ in false }
        #expect(cluster.members[leader].history == [79])
        #expect(cluster.members[leader].log.allSatisfy { !(undecodable + long).contains($0.payload) })
        #expect(cluster.violations.isEmpty)
    }
}
