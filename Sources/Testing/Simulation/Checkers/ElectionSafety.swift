import Raft

/// Checks that a term has at most one leader, and that a member votes for at most one candidate per term (Raft thesis,
/// figure 3.2 and §3.4).
package struct ElectionSafety {
    private var leaders: [Term: MemberID] = [:]
    private var votes: [MemberID: [Term: MemberID]] = [:]

    package init() {}

    package mutating func led(_ member: MemberID, in term: Term) throws(Violation) {
        if let other = leaders[term], other != member {
            throw Violation("election safety", "\(other) and \(member) both lead in term \(term)")
        }
        leaders[term] = member
    }

    /// Records that `member` has sent a granted vote.
    package mutating func voted(_ member: MemberID, for candidate: MemberID, in term: Term) throws(Violation) {
        if let other = votes[member]?[term], other != candidate {
            throw Violation("election safety", "\(member) voted for \(other) and for \(candidate) in term \(term)")
        }
        votes[member, default: [:]][term] = candidate
    }

    /// Forgets the votes of a member that has lost them. A second vote that leads to a second leader is still detected.
    package mutating func forgetVotes(_ member: MemberID) { votes[member] = nil }
}
