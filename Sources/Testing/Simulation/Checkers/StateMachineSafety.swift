import Codec
import Raft
import V2Store

/// Checks that all members apply the same entry at each index and have the same state afterwards (Raft thesis, figure
/// 3.2).
package struct StateMachineSafety {
    private struct Applied {
        var term: Term
        var contents: UInt32
        var hash: StateHash
        var by: MemberID
    }

    /// Element 0 is log index 1.
    private var history: [Applied?] = []

    package init() {}

    /// The highest index that any member has applied.
    package var last: Index { Index(UInt64(history.count)) }

    package func term(at index: Index) -> Term? {
        index > 0 && index <= last ? history[Int(index.value) - 1]?.term : nil
    }

    package mutating func applied(_ entry: LogEntry, hash: StateHash, by member: MemberID) throws(Violation) {
        let slot = Int(entry.index.value) - 1
        let contents = entry.checksum(after: 0)
        while history.count <= slot { history.append(nil) }
        guard let first = history[slot] else {
            history[slot] = Applied(term: entry.term, contents: contents, hash: hash, by: member)
            return
        }
        guard first.term == entry.term, first.contents == contents else {
            throw Violation(
                "state machine safety",
                "\(member) applied an entry of term \(entry.term) at index \(entry.index), \(first.by) another one of term \(first.term)"
            )
        }
        guard first.hash == hash else {
            throw Violation(
                "state machine safety",
                "the state hash after index \(entry.index) is \(hash.hex) on \(member) and \(first.hash.hex) on \(first.by)"
            )
        }
    }

    /// Checks a snapshot at `position` that `member` has installed.
    package func installed(_ position: LogPosition, hash: StateHash, by member: MemberID) throws(Violation) {
        guard position.index > 0 else { return }
        guard position.index <= last, let first = history[Int(position.index.value) - 1] else {
            throw Violation(
                "state machine safety", "\(member) installed entry \(position.index), which no member has applied")
        }
        guard first.term == position.term, first.hash == hash else {
            throw Violation(
                "state machine safety",
                "the snapshot of index \(position.index), term \(position.term) on \(member) differs from the state of \(first.by) at that index"
            )
        }
    }
}
