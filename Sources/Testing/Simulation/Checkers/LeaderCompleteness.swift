import Raft

/// Checks that a leader has every entry that was committed in an earlier term (Raft thesis, figure 3.2).
package struct LeaderCompleteness {
    /// The highest committed position observed in each term, ordered by term. An observer's term is never lower than
    /// the term in which the entry was committed, so using it can weaken the check in rare cases but never makes it
    /// wrong.
    private var committed: [(seenIn: Term, position: LogPosition)] = []

    package init() {}

    package mutating func committed(_ position: LogPosition, seenIn term: Term) {
        if let slot = committed.firstIndex(where: { $0.seenIn >= term }) {
            if committed[slot].seenIn == term {
                if committed[slot].position.index < position.index { committed[slot].position = position }
            } else {
                committed.insert((term, position), at: slot)
            }
        } else {
            committed.append((term, position))
        }
    }

    /// `termAt` looks up the leader's log. It returns nil before the compaction point and after the last entry.
    package func elected(
        _ member: MemberID, in term: Term, compacted: Index, termAt: (Index) -> Term?
    ) throws(Violation) {
        for (_, position) in committed.prefix(while: { $0.seenIn < term }) where position.index > compacted {
            guard termAt(position.index) == position.term else {
                throw Violation(
                    "leader completeness",
                    "\(member) leads in term \(term) without entry \(position.index) of term \(position.term), which was committed before"
                )
            }
        }
    }
}
