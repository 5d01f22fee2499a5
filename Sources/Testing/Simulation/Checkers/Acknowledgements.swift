import Codec
import Raft

/// Checks that an acknowledged write is never lost, that no write is applied twice, and that a rejected write is never
/// applied.
package struct Acknowledgements {
    /// The index at which each request was applied.
    private var appliedIndexes: [UInt64: Index] = [:]
    /// The acknowledged requests, each with the index reported to its client.
    private var acknowledgedWrites: [(request: UInt64, index: Index)] = []

    /// The requests that were definitively rejected.
    private var rejectedRequests: Set<UInt64> = []

    package init() {}

    package var count: Int { acknowledgedWrites.count }

    package func appliedIndex(of request: UInt64) -> Index? { appliedIndexes[request] }

    package mutating func applied(_ entry: LogEntry, by member: MemberID) throws(Violation) {
        let request = entry.payload.request
        guard request != 0 else { return }
        if let index = appliedIndexes[request], index != entry.index {
            throw Violation(
                "exactly once", "request \(request) was applied at \(index) and, on \(member), at \(entry.index)")
        }
        guard !rejectedRequests.contains(request) else {
            throw Violation(
                "rejected write not applied",
                "request \(request) was rejected, but \(member) applied it at \(entry.index)")
        }
        appliedIndexes[request] = entry.index
    }

    package mutating func rejected(_ request: UInt64) throws(Violation) {
        if let index = appliedIndexes[request] {
            throw Violation("rejected write not applied", "request \(request) was rejected, but is applied at \(index)")
        }
        rejectedRequests.insert(request)
    }

    package mutating func acknowledged(_ request: UInt64, at index: Index) throws(Violation) {
        guard appliedIndexes[request] == index else {
            throw Violation(
                "no acknowledged write lost",
                "request \(request) was acknowledged at \(index), but is not applied there")
        }
        acknowledgedWrites.append((request, index))
    }

    /// The check at the end of a run. `last` is the last applied index; `StateMachineSafety` ensures that all members
    /// agree up to there.
    package func checkFinalState(applied last: Index) throws(Violation) {
        for write in acknowledgedWrites where write.index > last {
            throw Violation(
                "no acknowledged write lost",
                "request \(write.request) was acknowledged at \(write.index), but the cluster's last applied index is \(last)"
            )
        }
    }
}
