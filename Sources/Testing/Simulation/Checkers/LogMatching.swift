import Codec
import Raft

/// Checks that two logs with an entry of the same index and term are identical up to that entry (Raft thesis, figure
/// 3.2).
///
/// By induction, it suffices that each position is always seen with the same contents and the same predecessor.
package struct LogMatching {
    private struct Seen {
        var previous: Term
        var contents: UInt32
    }

    private var entries: [LogPosition: Seen] = [:]

    package init() {}

    /// Records that `member` has appended `entry` after an entry of term `previous`.
    package mutating func wrote(_ entry: LogEntry, after previous: Term, by member: MemberID) throws(Violation) {
        let contents = entry.checksum(after: 0)
        guard let seen = entries[entry.position] else {
            entries[entry.position] = Seen(previous: previous, contents: contents)
            return
        }
        guard seen.previous == previous, seen.contents == contents else {
            throw Violation(
                "log matching",
                "entry \(entry.index) of term \(entry.term) on \(member) differs from what another log has there: "
                    + (seen.contents == contents
                        ? "its predecessor is of term \(previous), not \(seen.previous)" : "its contents"))
        }
    }
}
