import Codec
import MVCC
import Raft
import Simulation
import Testing
import V2Store

@Suite("Checkers detect violations")
struct CheckerTests {
    private let one = MemberID(1)
    private let two = MemberID(2)

    private func entry(_ index: UInt64, _ term: UInt64, request: UInt64 = 0, value: String = "") -> LogEntry {
        LogEntry(
            index: Index(index), term: Term(term),
            payload: EntryPayload(kind: .keys, value: Array(value.utf8), request: request))
    }

    @Test("Election safety: two leaders or two votes in one term")
    func electionSafetyDetectsSecondLeaderOrVote() throws {
        var checker = ElectionSafety()
        try checker.led(one, in: 1)
        try checker.led(one, in: 1)
        try checker.led(two, in: 2)
        #expect(throws: Violation.self) { try checker.led(two, in: 1) }
        try checker.voted(one, for: two, in: 3)
        try checker.voted(one, for: two, in: 3)
        #expect(throws: Violation.self) { try checker.voted(one, for: one, in: 3) }
        checker.forgetVotes(one)
        try checker.voted(one, for: one, in: 3)
    }

    @Test("Log matching: different contents or predecessors at one position")
    func logMatchingDetectsDifferentContentsOrPredecessor() throws {
        var checker = LogMatching()
        try checker.wrote(entry(1, 1, value: "a"), after: 0, by: one)
        try checker.wrote(entry(1, 1, value: "a"), after: 0, by: two)
        try checker.wrote(entry(1, 2, value: "b"), after: 0, by: two)
        #expect(throws: Violation.self) { try checker.wrote(entry(1, 1, value: "b"), after: 0, by: two) }
        try checker.wrote(entry(2, 3), after: 1, by: one)
        #expect(throws: Violation.self) { try checker.wrote(entry(2, 3), after: 2, by: two) }
    }

    @Test("State machine safety: a different entry or state at one index")
    func stateMachineSafetyDetectsDifferentEntryOrState() throws {
        var checker = StateMachineSafety()
        let hash = StateHash(high: 1, low: 1)
        try checker.applied(entry(1, 1), hash: hash, by: one)
        try checker.applied(entry(1, 1), hash: hash, by: two)
        #expect(throws: Violation.self) { try checker.applied(entry(1, 2), hash: hash, by: two) }
        #expect(throws: Violation.self) { try checker.applied(entry(1, 1), hash: StateHash(), by: two) }
        try checker.installed(LogPosition(index: 1, term: 1), hash: hash, by: two)
        #expect(throws: Violation.self) {
            try checker.installed(LogPosition(index: 1, term: 1), hash: StateHash(), by: two)
        }
        #expect(throws: Violation.self) { try checker.installed(LogPosition(index: 9, term: 1), hash: hash, by: two) }
    }

    @Test("Leader completeness: a leader that lacks an entry committed in an earlier term")
    func leaderCompletenessDetectsMissingCommittedEntry() throws {
        var checker = LeaderCompleteness()
        checker.committed(LogPosition(index: 5, term: 2), seenIn: 3)
        try checker.elected(one, in: 4, compacted: 0) { _ in 2 }
        // The entry has been compacted into a snapshot.
        try checker.elected(one, in: 4, compacted: 5) { _ in nil }
        // Committed later than this leader was elected.
        try checker.elected(one, in: 3, compacted: 0) { _ in nil }
        #expect(throws: Violation.self) { try checker.elected(two, in: 4, compacted: 0) { _ in nil } }
        #expect(throws: Violation.self) { try checker.elected(two, in: 4, compacted: 0) { _ in 1 } }
    }

    @Test("An acknowledged write is applied once at its index and is not lost, and a rejected write is never applied")
    func acknowledgementsDetectLostDuplicatedOrRejectedWrites() throws {
        var checker = Acknowledgements()
        try checker.applied(entry(3, 1, request: 7), by: one)
        try checker.applied(entry(3, 1, request: 7), by: two)
        #expect(throws: Violation.self) { try checker.applied(entry(4, 1, request: 7), by: two) }
        try checker.acknowledged(7, at: 3)
        #expect(throws: Violation.self) { try checker.acknowledged(8, at: 3) }
        try checker.checkFinalState(applied: 3)
        #expect(throws: Violation.self) { try checker.checkFinalState(applied: 2) }
        try checker.rejected(9)
        #expect(throws: Violation.self) { try checker.applied(entry(5, 1, request: 9), by: one) }
        #expect(throws: Violation.self) { try checker.rejected(7) }
    }

    @Test("MVCC agreement: a wrong result, a lost event or a duplicate event")
    func mvccAgreementDetectsWrongResultsAndEvents() throws {
        var checker = MVCCAgreement()
        let command = MVCCCommand.operation(.put(PutRequest(key: [1], value: [2])))
        let state = KeyValue(key: [1], value: [2], created: 2, modified: 2, version: 1)
        let entry = LogEntry(index: 1, term: 1, payload: MVCCCodec.encode(command, time: 0, client: [], request: 1))
        func outcome(_ revision: Int64, _ events: [MVCCEvent]) -> AppliedOutcome {
            .mvcc(.success(.operation(.put(previous: nil))), events: events, revision: revision)
        }
        let expected = outcome(2, [MVCCEvent(state)])
        try checker.applied(entry, expected, withPrevious: false, by: one)
        try checker.applied(entry, expected, withPrevious: true, by: two)
        #expect(throws: Violation.self) {
            try checker.applied(entry, outcome(3, [MVCCEvent(state)]), withPrevious: false, by: two)
        }
        #expect(throws: Violation.self) { try checker.applied(entry, outcome(2, []), withPrevious: false, by: two) }

        func checkEvents(_ events: [MVCCEvent], from first: Int64 = 2, next: Int64 = 3) throws {
            try checker.checkWatchEvents(
                events, from: first, next: next, in: KeyRange([1]), withPrevious: true, compacted: 0, by: one)
        }
        try checkEvents([MVCCEvent(state)])
        try checkEvents([], from: 3, next: 4)
        #expect(throws: Violation.self) { try checkEvents([]) }
        #expect(throws: Violation.self) { try checkEvents([MVCCEvent(state), MVCCEvent(state)]) }
        #expect(throws: Violation.self) { try checkEvents([MVCCEvent(state)], from: 3, next: 4) }
    }
}
