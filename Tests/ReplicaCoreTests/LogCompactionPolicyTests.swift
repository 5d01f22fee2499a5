import Codec
import Members
import Raft
import Replication
import TestSupport
import Testing
import V2Store

/// Drives the `ReplicaMachine` of a single voter. The test completes its disk writes.
struct ReplicaHarness {
    var machine: ReplicaMachine
    private(set) var effects = ReplicaEffects()

    static let id = MemberID(0xab)

    init(
        policy: LogCompactionPolicy, hardState: HardState = HardState(), last: LogPosition = .origin,
        applied: LogPosition = .origin
    ) {
        var log = TermRuns()
        log.append(count: last.index.value, term: last.term)
        machine = ReplicaMachine(
            core: RaftCore(
                id: ReplicaHarness.id, hardState: hardState, log: log,
                configuration: Configuration(voters: [ReplicaHarness.id]),
                changes: [],
                applied: applied.index, now: 0, seed: 1),
            policy: policy, members: [Member(id: ReplicaHarness.id, peerURLs: ["http://h:2380"])], applied: applied,
            incarnation: 1)
    }

    mutating func handle(_ event: ReplicaEvent) -> ReplicaEffects {
        effects = ReplicaEffects()
        machine.handle(event, at: 1, into: &effects)
        return effects
    }

    mutating func growLog(bytes: Int) -> ReplicaEffects {
        machine.recordLogGrowth(bytes: bytes)
        return handle(.tick)
    }

    /// Returns an elected leader whose no-op entry is durable.
    static func leader(
        policy: LogCompactionPolicy = LogCompactionPolicy(entriesPerCompaction: 100, compactedIndex: 0, durable: 0)
    ) -> ReplicaHarness {
        var harness = ReplicaHarness(policy: policy)
        for request in harness.handle(.started).persist {
            for next in harness.handle(.persisted(request.ticket)).persist {
                _ = harness.handle(.persisted(next.ticket))
            }
        }
        return harness
    }

    static func payload(_ request: UInt64) -> EntryPayload {
        CommandCodec.encode(Command(.set, TreePath("/k")), time: 1, client: [], request: request)
    }

    /// Proposes and persists `count` entries in one batch, and returns the effects of the `persisted` event.
    mutating func write(_ count: Int) -> ReplicaEffects {
        let proposed = handle(.proposed((0..<count).map { ReplicaHarness.payload(UInt64($0) + 1) }))
        var last = proposed
        for request in proposed.persist { last = handle(.persisted(request.ticket)) }
        return last
    }
}

@Suite("Log compaction policy")
struct LogCompactionPolicyTests {
    private static func policy(
        entries: UInt64 = 100, bytes: Int = 1 << 30, retained: UInt64 = 20, compactedIndex: Index = 0,
        durable: Index = 0
    ) -> LogCompactionPolicy {
        LogCompactionPolicy(
            entriesPerCompaction: entries, bytesPerCompaction: bytes, retainedEntries: retained,
            compactedIndex: compactedIndex,
            durable: durable)
    }

    @Test("Compaction waits for the state to be durable, which is requested only once")
    func compactionWaitsForDurableStateAndRequestsItOnce() {
        var harness = ReplicaHarness.leader(policy: Self.policy())
        let before = harness.write(118)
        #expect(before.compactLog == nil && !before.makeStateDurable, "119 entries, of which 20 are retained")
        let due = harness.write(1)
        #expect(due.compactLog == nil)
        #expect(due.makeStateDurable)
        let after = harness.write(1)
        #expect(!after.makeStateDurable, "durability was already requested")
        #expect(after.compactLog == nil)
        #expect(harness.handle(.stateDurable(120)).compactLog == 100)
    }

    @Test("Compaction never passes the durable index minus the retained entries, and never repeats", arguments: 1...30)
    func compactionNeverPassesRetainedEntriesOrRepeats(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var harness = ReplicaHarness.leader(policy: Self.policy(entries: 50, retained: 10))
        var durable: UInt64 = 0
        var compacted: Index = 0
        for _ in 0..<200 {
            let effects: ReplicaEffects
            if Int.random(in: 0..<4, using: &generator) == 0 {
                durable = UInt64.random(in: durable...harness.machine.core.durablyCommitted.value, using: &generator)
                effects = harness.handle(.stateDurable(Index(durable)))
            } else {
                effects = harness.write(Int.random(in: 1...20, using: &generator))
            }
            guard let target = effects.compactLog else { continue }
            #expect(target.value + 10 <= durable, "seed \(seed)")
            #expect(target.value >= compacted.value + 50, "seed \(seed)")
            compacted = target
        }
        #expect(compacted > 0, "the log was compacted at least once, seed \(seed)")
    }

    @Test("The byte threshold triggers compaction before the entry threshold does")
    func byteThresholdTriggersCompaction() {
        var harness = ReplicaHarness.leader(policy: Self.policy(entries: 1_000_000, bytes: 1000))
        _ = harness.write(40)
        _ = harness.handle(.stateDurable(41))
        #expect(harness.growLog(bytes: 999).compactLog == nil)
        #expect(harness.growLog(bytes: 1).compactLog == 21)
        #expect(harness.growLog(bytes: 999).compactLog == nil, "the byte count restarts after a compaction")
    }

    @Test("An idle log is compacted to the retained entries, unless the gain is small or a write ends the idle period")
    func idleLogIsCompactedToRetainedEntries() {
        var harness = ReplicaHarness.leader(policy: Self.policy(entries: 1_000_000, retained: 20))
        _ = harness.write(40)
        #expect(harness.handle(.stateDurable(41)).compactLog == nil)
        #expect(harness.handle(.stateDurable(41, isIdle: true)).compactLog == 21)
        _ = harness.write(4)
        #expect(harness.handle(.stateDurable(45, isIdle: true)).compactLog == nil, "four entries")
        _ = harness.write(1)
        #expect(harness.handle(.stateDurable(46)).compactLog == nil, "not idle")
        #expect(harness.handle(.stateDurable(46, isIdle: true)).compactLog == 26)
        _ = harness.handle(.stateDurable(46, isIdle: true))
        _ = harness.growLog(bytes: 10)
        _ = harness.write(30)
        #expect(harness.handle(.tick).compactLog == nil)
    }

    @Test("On a small disk the log is compacted at the size that the free space allows, and retains half of that")
    func logIsCompactedAtSizeAllowedByFreeSpace() {
        var harness = ReplicaHarness.leader(
            policy: LogCompactionPolicy(entriesPerCompaction: 100_000, compactedIndex: 0, durable: 0))
        for _ in 1...8 {
            _ = harness.write(1)
            _ = harness.growLog(bytes: 1 << 20)
        }
        #expect(harness.handle(.stateDurable(9)).compactLog == nil)
        #expect(harness.handle(.logBytesAllowed(16 << 20)).compactLog == nil)
        #expect(harness.handle(.logBytesAllowed(8 << 20)).compactLog == 5)
        #expect(harness.handle(.logBytesAllowed(0)).compactLog == 9)
    }

    @Test("A log shorter than the retention is never compacted, even above the byte threshold")
    func logShorterThanRetentionIsNeverCompacted() {
        var harness = ReplicaHarness.leader(policy: Self.policy(bytes: 10, retained: 500))
        _ = harness.write(300)
        _ = harness.growLog(bytes: 1 << 20)
        let effects = harness.handle(.stateDurable(301))
        #expect(effects.compactLog == nil && !effects.makeStateDurable)
    }

    @Test("After a restart, the policy resumes from the compacted index")
    func restartResumesFromCompactedIndex() {
        var harness = ReplicaHarness(
            policy: Self.policy(compactedIndex: 500, durable: 600),
            hardState: HardState(term: 1, vote: ReplicaHarness.id, commit: 600),
            last: LogPosition(index: 619, term: 1), applied: LogPosition(index: 600, term: 1))
        #expect(harness.handle(.stateDurable(619)).compactLog == nil)
        for request in harness.handle(.started).persist {
            for next in harness.handle(.persisted(request.ticket)).persist {
                #expect(harness.handle(.persisted(next.ticket)).makeStateDurable, "620 entries are committed now")
            }
        }
        #expect(harness.handle(.stateDurable(620)).compactLog == 600)
    }
}
