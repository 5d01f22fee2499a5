import Raft

/// The leader's record of the last forward number accepted from each member in the current term. It detects duplicates
/// and gaps.
struct ForwardInbox: Sendable {
    private var term: Term = 0
    private var lastAccepted: [MemberID: UInt64] = [:]

    enum Verdict {
        case next
        case duplicate(lastAccepted: UInt64)
        case gap
    }

    mutating func classify(_ number: UInt64, from member: MemberID, term current: Term) -> Verdict {
        if term != current {
            lastAccepted.removeAll()
            term = current
        }
        let last = lastAccepted[member] ?? 0
        if number <= last { return .duplicate(lastAccepted: last) }
        return ForwardStream.mayFollow(number, last) ? .next : .gap
    }

    /// Whether a message with this number has not been accepted yet.
    func isNew(_ number: UInt64, from member: MemberID, term current: Term) -> Bool {
        number > (term == current ? lastAccepted[member] ?? 0 : 0)
    }

    mutating func accept(_ number: UInt64, from member: MemberID) { lastAccepted[member] = number }
}
