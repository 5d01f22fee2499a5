import Codec
import Members
import Raft
import Testing
import V2Store

@testable import ReplicaCore

@Suite("The route of an entry to the apply thread")
struct CommitPipelineTests {
    private let host = FakeHost()

    /// Reports persist requests as durable until there are no more.
    private func completePersists(_ replica: Replica) {
        while !host.persisted.isEmpty {
            replica.receive([.persisted(host.persisted.removeFirst().ticket, requests: 1, bytes: 0)])
        }
    }

    @Test("A single voter dispatches an entry only after the log thread has reported it as durable")
    func singleVoterDispatchesOnlyDurableEntries() {
        let replica = host.makeReplica(voters: 1)
        replica.start {}
        completePersists(replica)
        _ = replica.writes.propose(Command(.set, "/k"), client: []) { _ in }
        while !host.endOfTick.isEmpty { host.endOfTick.removeFirst()() }
        #expect(host.persisted.flatMap(\.entries).map(\.index) == [2])
        #expect(host.applied.map(\.index) == [1] && host.commitIndex == 1)
        completePersists(replica)
        #expect(host.applied.map(\.index) == [1, 2] && host.commitIndex == 2 && host.logReads.isEmpty)
    }

    @Test("Entries from before a restart return from the log to the loop, which dispatches them")
    func uncachedEntriesAreReadAndThenDispatched() {
        let replica = host.makeReplica(voters: 1, entries: 3)
        replica.start {}
        completePersists(replica)
        #expect(host.logReads == [1...4] && host.applied.isEmpty)
        replica.receive([.entriesRead((1...3).map { LogEntry(index: Index($0), term: 1, payload: .empty) })])
        #expect(host.applied.map(\.index) == [1, 2, 3] && host.commitIndex == 4)
    }

    /// Passes these entries of term 2 to a follower, as committed.
    private func append(_ payloads: [EntryPayload], to replica: Replica) {
        let last = replica.node.machine.core.last
        let entries = (1...UInt64(payloads.count)).map {
            EntryHeader(position: LogPosition(index: Index(last.index.value + $0), term: 2))
        }
        let body = Message.Body.append(
            previous: last, entries: entries, commit: entries[entries.count - 1].position.index)
        replica.peers.receive([
            .raft(Message(from: MemberID(2), to: MemberID(1), term: 2, body: body), payloads: payloads)
        ])
    }

    /// Returns a follower that has synced only the first entry of the term.
    private func follower(receiving payloads: [EntryPayload]) -> Replica {
        let replica = host.makeReplica(voters: 3)
        replica.start {}
        append([.empty], to: replica)
        completePersists(replica)
        append(payloads, to: replica)
        return replica
    }

    @Test func committedEntriesAreAppliedAheadOfTheLogButNotFlushed() {
        let replica = follower(receiving: [.empty])
        #expect(host.applied.map(\.index) == [1, 2] && host.flushLimit == 1 && host.commitIndex == 1)
        replica.receive([.writeStalled(.log, .diskFull)])
        #expect(host.flushStall == .diskFull)
        replica.receive([.writeStalled(.log, nil)])
        completePersists(replica)
        #expect(host.flushLimit == 2 && host.commitIndex == 2 && host.flushStall == nil)
    }

    @Test func membershipEntryWaitsForTheLocalLog() {
        let replica = follower(receiving: [MembershipCodec.encode(.remove(MemberID(3)), time: 1, request: 0), .empty])
        #expect(host.applied.map(\.index) == [1])
        completePersists(replica)
        #expect(host.applied.map(\.index) == [1, 2, 3])
    }

    @Test func responsesDoNotCarryATermOfWhichNothingIsSynced() {
        let replica = host.makeReplica(voters: 3)
        replica.start {}
        append([.empty], to: replica)
        let status = replica.statistics.status
        #expect(status.term == 2 && status.origin.term == 0 && host.applied.isEmpty)
    }

    @Test func memberThatCannotWriteItsStateCampaignsOnceNoOtherHasWon() {
        let replica = host.makeReplica(voters: 3)
        replica.start {}
        replica.receive([.writeStalled(.state, .diskFull)])
        func run(ticks: Int) {
            for _ in 0..<ticks {
                host.monotonic += 250_000_000
                for timer in exchange(&host.timers, with: []) { timer() }
            }
        }
        run(ticks: 7)
        #expect(replica.node.machine.core.role == .follower)
        run(ticks: 10)
        #expect(replica.node.machine.core.role == .preCandidate)
    }

    @Test func ttlStartsOnTheLeadersClockOnceThatIsNoEstimate() throws {
        let replica = host.makeReplica(voters: 1)
        replica.start {}
        var command = Command(.set, "/k")
        command.ttl = 3
        _ = replica.writes.propose(command, client: []) { _ in }
        while !host.endOfTick.isEmpty { host.endOfTick.removeFirst()() }
        completePersists(replica)
        #expect(!host.applied.contains { $0.payload.kind == EntryKind.keys.rawValue })
        host.monotonic += 1000
        replica.context.clock.lead(in: replica.node.term)
        replica.peers.handle(.linkLost(MemberID(2), .outgoing))
        completePersists(replica)
        #expect(CommandCodec.decode(try #require(host.applied.last).payload)?.expiration == host.systemTime + 3)
    }

    @Test func ttlsOfOneBatchEndOneAfterAnother() {
        let replica = host.makeReplica(voters: 1)
        replica.start {}
        completePersists(replica)
        replica.context.clock.lead(in: replica.node.term)
        var command = Command(.set, "/k")
        command.ttl = 10
        for _ in 1...3 { _ = replica.writes.propose(command, client: []) { _ in } }
        while !host.endOfTick.isEmpty { host.endOfTick.removeFirst()() }
        completePersists(replica)
        let expirations = host.applied.compactMap { CommandCodec.decode($0.payload)?.expiration }
        #expect(expirations.map { $0 - host.systemTime } == [10, 11, 12])
    }

    @Test("A replica is freed after it has stopped")
    func stoppedReplicaIsFreed() {
        weak var context: ReplicaContext?
        do {
            let replica = host.makeReplica(voters: 3)
            context = replica.context
            replica.start {}
            replica.leases.keepAlive(lease: 1) { _ in }
            #expect(replica.stop())
            // A pending timer may hold the replica, but must not start another.
            for _ in host.timers.indices { host.timers.removeFirst()() }
        }
        #expect(context == nil)
    }
}
