import Raft

/// The process that proposed a log entry. Request numbers are unique only within it, so no other process may act on
/// them.
package struct Proposer: Equatable, Sendable {
    package let member: MemberID
    /// Tells apart the processes of one member. It is random, because neither a clock nor a counter on a disk that may
    /// be restored is certain to advance.
    package let run: UInt64

    package init(member: MemberID, run: UInt64) {
        self.member = member
        self.run = run
    }

    /// For entries that no process waits for.
    package static let nobody = Proposer(member: .none, run: 0)
}
