import Codec
import Raft
import Replication
import Testing
import V2Store

@Suite("ReplicaMachine with a single voter")
struct ReplicaMachineTests {
    private static let policy = LogCompactionPolicy(entriesPerCompaction: 1000, compactedIndex: 0, durable: 0)

    @Test("Startup persists the vote, reports leadership once it is durable, and then persists the no-op entry")
    func startPersistsVoteThenNoOpEntry() throws {
        var harness = ReplicaHarness(policy: Self.policy)
        let vote = harness.handle(.started)
        let first = try #require(vote.persist.first)
        #expect(vote.persist.count == 1 && harness.machine.noOpIndex == nil)
        #expect(first.hardState == HardState(term: 1, vote: ReplicaHarness.id, commit: 0))
        #expect(first.entries.isEmpty)

        let elected = harness.handle(.persisted(first.ticket))
        #expect(elected.logEvents.contains(.becameLeader(1)) && harness.machine.noOpIndex == 1)
        let second = try #require(elected.persist.first)
        #expect(second.entries == [LogEntry(index: 1, term: 1, payload: .empty)])
        #expect(second.ticket.number == first.ticket.number + 1)
        #expect(harness.machine.core.durablyCommitted == 0, "not on disk yet")
        _ = harness.handle(.persisted(second.ticket))
        #expect(harness.machine.core.durablyCommitted == 1)
    }

    @Test("Proposals get consecutive indexes, with one persist request per batch")
    func proposalsGetConsecutiveIndexesInOnePersistRequest() throws {
        var harness = ReplicaHarness.leader()
        let effects = harness.handle(
            .proposed([ReplicaHarness.payload(7), ReplicaHarness.payload(8), ReplicaHarness.payload(9)]))
        #expect(effects.persist.count == 1)
        let request = try #require(effects.persist.first)
        #expect(request.hardState == nil)
        #expect(request.entries.map(\.index) == [2, 3, 4])
        #expect(request.entries.map(\.payload.request) == [7, 8, 9])
        #expect(request.entries.allSatisfy { $0.term == 1 })
        #expect(
            harness.machine.entries(after: 1, upTo: 4) == request.entries, "the apply thread gets them from the cache")
        let more = harness.handle(.proposed([ReplicaHarness.payload(10)]))
        #expect(more.persist.first?.entries.map(\.index) == [5])
    }

    @Test("Proposals made before the election wait, and follow the no-op entry")
    func earlyProposalsFollowNoOpEntry() throws {
        var harness = ReplicaHarness(policy: Self.policy)
        let vote = try #require(harness.handle(.started).persist.first)
        let effects = harness.handle(.proposed([ReplicaHarness.payload(7), ReplicaHarness.payload(8)]))
        #expect(effects.rejected.isEmpty && effects.persist.isEmpty)
        let elected = harness.handle(.persisted(vote.ticket))
        #expect(elected.persist.flatMap(\.entries).map(\.payload.request) == [0, 7, 8])
    }

    @Test("Events that change nothing produce no effects")
    func eventsWithoutChangeHaveNoEffects() {
        var harness = ReplicaHarness.leader()
        for event: ReplicaEvent in [.proposed([]), .stateDurable(0), .stateBytes(10), .started] {
            let effects = harness.handle(event)
            #expect(
                effects.persist.isEmpty && effects.rejected.isEmpty && effects.logEvents.isEmpty
                    && effects.compactLog == nil)
            #expect(!effects.makeStateDurable)
        }
    }

    @Test("After a restart, entries of an earlier term commit with the no-op entry of the new term")
    func restartCommitsOldEntriesWithNewNoOp() throws {
        var harness = ReplicaHarness(
            policy: Self.policy, hardState: HardState(term: 3, vote: ReplicaHarness.id, commit: 5),
            last: LogPosition(index: 9, term: 3),
            applied: LogPosition(index: 5, term: 3))
        let vote = try #require(harness.handle(.started).persist.first)
        #expect(vote.entries.isEmpty)
        let empty = try #require(harness.handle(.persisted(vote.ticket)).persist.first)
        #expect(harness.machine.core.durablyCommitted == 5)
        #expect(empty.entries.map(\.position) == [LogPosition(index: 10, term: 4)])
        _ = harness.handle(.persisted(empty.ticket))
        #expect(harness.machine.core.durablyCommitted == 10)
    }
}
