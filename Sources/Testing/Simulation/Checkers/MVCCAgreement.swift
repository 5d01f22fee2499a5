import Codec
import MVCC
import Raft
import TestDoubles
import V2Store

/// Checks that every member's result for each MVCC write matches an in-memory model, and that a watcher gets every
/// event once and in order from any member.
package struct MVCCAgreement {
    private struct Expectation {
        var outcome: Result<MVCCOutcome, MVCCError>
        var events: [MVCCEvent]
        var revision: Int64
    }

    private var model = MVCCStore(table: MemoryMVCCTable())
    private var expectations: [Index: Expectation] = [:]
    /// All events, including compacted ones.
    private var history: [MVCCEvent] = []

    package init() {}

    package var current: Int64 { model.current }
    package var compacted: Int64 { model.compacted }

    /// The events of the revisions `first..<end`, with their previous values.
    package func events(from first: Int64, before end: Int64) -> ArraySlice<MVCCEvent> {
        var start = history.count
        while start > 0, history[start - 1].state.modified >= first { start -= 1 }
        return history[start...].prefix { $0.state.modified < end }
    }

    /// The result of a read on a member with these revisions; nil if the model has advanced beyond them.
    package func result(of operation: Operation, at revisions: (current: Int64, compacted: Int64)) -> Result<
        OperationResult, MVCCError
    >? {
        revisions == (model.current, model.compacted) ? model.read(operation) : nil
    }

    /// - Parameter withPrevious: Whether the member was asked to include previous values in its events.
    package mutating func applied(
        _ entry: LogEntry, _ outcome: AppliedOutcome, largeDeletions: [LargeDeletion] = [], withPrevious: Bool,
        by member: MemberID
    ) throws(Violation) {
        guard entry.payload.kind == EntryKind.mvcc.rawValue, let command = MVCCCodec.decode(entry.payload) else {
            return
        }
        if expectations[entry.index] == nil {
            let applied = model.apply(command, wantsPrevious: true)
            expectations[entry.index] = Expectation(
                outcome: applied.outcome, events: applied.events, revision: model.current)
            history += applied.events
        }
        guard let expectation = expectations[entry.index], case .mvcc(let result, let events, let revision) = outcome,
            result == expectation.outcome,
            revision == expectation.revision,
            Self.agree(events, largeDeletions, with: expectation.events, withPrevious: withPrevious)
        else {
            throw Violation(
                "agreement on revisions",
                "\(member) applied \(command) at \(entry.index) with the unexpected result \(outcome)")
        }
    }

    private static func agree(
        _ events: [MVCCEvent], _ large: [LargeDeletion], with expected: [MVCCEvent], withPrevious: Bool
    )
        -> Bool
    {
        let (reported, omitted) = split(expected, by: events)
        return events == reported.map { withPrevious ? $0 : $0.withoutPrevious }
            && Int64(omitted.count) == large.reduce(0) { $0 + $1.count }
            && omitted.allSatisfy { event in
                event.isDeletion
                    && large.contains { $0.revision == event.state.modified && $0.range.contains(event.state.key) }
            }
    }

    private static func split(_ expected: [MVCCEvent], by events: [MVCCEvent]) -> (
        reported: [MVCCEvent], omitted: [MVCCEvent]
    ) {
        func isReported(_ event: MVCCEvent) -> Bool { events.contains { $0.state == event.state } }
        return (expected.filter(isReported), expected.filter { !isReported($0) })
    }

    /// The hash of the keys that the entry at `index` has deleted without an event in `outcome`.
    func hashOfOmittedDeletions(at index: Index, _ outcome: AppliedOutcome) -> StateHash {
        var hash = StateHash()
        guard case .mvcc(_, let events, _) = outcome else { return hash }
        for state in Self.split(expectations[index]?.events ?? [], by: events).omitted.compactMap(\.previous) {
            hash.add(
                key: state.key, created: state.created, modified: state.modified, version: state.version,
                lease: state.lease,
                valueSum: StateHash.sum(of: state.value))
        }
        return hash
    }

    /// Checks the `events` that `member` returned for a watch from revision `first`, with `next` as the revision to
    /// continue from.
    package func checkWatchEvents(
        _ events: [MVCCEvent], from first: Int64, next: Int64, in range: KeyRange, withPrevious: Bool, compacted: Int64,
        by member: MemberID
    ) throws(Violation) {
        let expected = self.events(from: first, before: next).filter { range.contains($0.state.key) }
        let expectedEvents = expected.map { withPrevious && $0.state.modified > compacted ? $0 : $0.withoutPrevious }
        guard next > first, events == expectedEvents else {
            throw Violation(
                "order of watched events",
                "\(member) returned \(events) for revisions \(first)..<\(next), expected \(expectedEvents)")
        }
    }
}

extension MVCCEvent {
    var withoutPrevious: MVCCEvent { MVCCEvent(state, isDeletion: isDeletion) }
}
