import Codec
import MVCC
import Raft
import StateStore
import V2Store

/// All checkers of a run, and the first violation that they found.
package final class SafetyChecks {
    private var elections = ElectionSafety()
    private var logs = LogMatching()
    private var states = StateMachineSafety()
    private var completeness = LeaderCompleteness()
    private var acknowledgements = Acknowledgements()
    private(set) var revisions = MVCCAgreement()
    var v2Events = V2WatchEvents()
    var history = HistorySafety()
    var leases = LeaseSafety()
    var ttls = TTLSafety()
    package private(set) var violation: Violation? { didSet { isPassing = violation == nil } }
    package private(set) var isPassing = true
    package private(set) var digest = Digest()

    package init() {}

    package func report(_ property: String, _ text: String) {
        if isPassing { violation = Violation(property, text) }
    }

    func check(_ body: () throws(Violation) -> Void) {
        guard isPassing else { return }
        do { try body() } catch { violation = error }
    }

    /// Not variadic, because that would allocate an array for each message.
    package func addToDigest(_ one: UInt64, _ two: UInt64 = 0, _ three: UInt64 = 0, _ four: UInt64 = 0) {
        digest.add(one)
        digest.add(two)
        digest.add(three)
        digest.add(four)
    }
    package func addToDigest(_ text: String) { digest.add(text) }

    package var applied: Index { states.last }
    package var acknowledged: Int { acknowledgements.count }
    package func term(at index: Index) -> Term? { states.term(at: index) }

    package func led(_ member: MemberID, in term: Term, compacted: Index, termAt: (Index) -> Term?) {
        check { () throws(Violation) in
            try elections.led(member, in: term)
            try completeness.elected(member, in: term, compacted: compacted, termAt: termAt)
        }
        addToDigest(1, member.value, term.value)
    }

    package func voted(_ member: MemberID, for candidate: MemberID, in term: Term) {
        check { () throws(Violation) in try elections.voted(member, for: candidate, in: term) }
    }

    /// Records that the member's disk was rolled back, so that its later votes no longer bind it.
    package func forgetVotes(_ member: MemberID) {
        elections.forgetVotes(member)
        addToDigest(11, member.value)
    }

    package func wrote(_ entry: LogEntry, after previous: Term, by member: MemberID) {
        check { () throws(Violation) in try logs.wrote(entry, after: previous, by: member) }
    }

    package func committed(_ position: LogPosition, seenIn term: Term) {
        completeness.committed(position, seenIn: term)
    }

    package func applied(_ entry: LogEntry, hash: StateHash, by member: MemberID) {
        check { () throws(Violation) in
            try states.applied(entry, hash: hash, by: member)
            try acknowledgements.applied(entry, by: member)
        }
        addToDigest(2, member.value, entry.index.value, hash.low)
    }

    func checkMVCCResult(_ entry: LogEntry, _ outcome: AppliedOutcome, of machine: StateMachine, by member: MemberID) {
        check { () throws(Violation) in
            try revisions.applied(
                entry, outcome, largeDeletions: machine.largeDeletions, withPrevious: machine.wantsPrevious, by: member)
        }
    }

    func checkWatchEvents(
        _ events: [MVCCEvent], from first: Int64, next: Int64, in range: KeyRange, withPrevious: Bool, compacted: Int64,
        by member: MemberID
    ) {
        check { () throws(Violation) in
            try revisions.checkWatchEvents(
                events, from: first, next: next, in: range, withPrevious: withPrevious, compacted: compacted, by: member
            )
        }
        addToDigest(10, member.value, UInt64(bitPattern: next), UInt64(events.count))
    }

    package func installed(_ position: LogPosition, hash: StateHash, by member: MemberID) {
        check { () throws(Violation) in try states.installed(position, hash: hash, by: member) }
        addToDigest(3, member.value, position.index.value, hash.low)
    }

    package func acknowledged(_ request: UInt64) {
        let index = acknowledgements.appliedIndex(of: request) ?? 0
        check { () throws(Violation) in try acknowledgements.acknowledged(request, at: index) }
        addToDigest(4, request, index.value)
    }

    /// Records that a member has rejected the request and will never propose it.
    package func rejected(_ request: UInt64) {
        check { () throws(Violation) in try acknowledgements.rejected(request) }
        addToDigest(9, request)
    }

    package func checkFinalState() {
        check { () throws(Violation) in try acknowledgements.checkFinalState(applied: states.last) }
    }
}
