import Codec
import Members
import Raft

/// Tells apart histories that share a cluster ID: a cluster that was created or restored twice with the same flags, or
/// continued with `--force-new-cluster`. Every member derives the same number from the log.
package struct Timeline: Hashable, Sendable, CustomStringConvertible {
    package let cluster: ClusterID
    package let number: UInt32

    /// The number between a fork and the first entry after it that has a time.
    package static let unassigned: UInt32 = 0

    package init(cluster: ClusterID, number: UInt32) {
        self.cluster = cluster
        self.number = number
    }

    /// Parses `description`.
    package init?(_ text: String) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, let cluster = ClusterID(hex: String(parts[0])), let number = UInt32(parts[1], radix: 16)
        else {
            return nil
        }
        self.init(cluster: cluster, number: number)
        guard description == text else { return nil }
    }

    package var description: String { "\(cluster)-\(String(number, radix: 16))" }

    /// An entry of the bootstrap or of `--force-new-cluster`, which ends the timeline before it.
    package static func fork(_ change: MembershipChange, index: Index, term: Term) -> LogEntry {
        LogEntry(index: index, term: term, payload: MembershipCodec.encode(change, time: 0, request: 0))
    }

    /// The timeline number after `entry`.
    package static func number(after entry: LogEntry, was current: UInt32) -> UInt32 {
        guard entry.payload.time != 0 else {
            // Only the bootstrap, in term 1, and --force-new-cluster write membership entries without a time.
            return entry.payload.kind == EntryKind.membership.rawValue ? unassigned : current
        }
        // The checksum covers the time in nanoseconds.
        return current == unassigned ? max(unassigned + 1, entry.checksum(after: 0)) : current
    }
}
