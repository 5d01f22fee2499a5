import Raft

/// Exponential backoff, per member, for rejected snapshots.
///
/// Each attempt transfers the whole state database. A member that is too old for its schema rejects every snapshot
/// until it is upgraded. It then reconnects, which resets the backoff.
struct SnapshotBackoff {
    private var rejections: [MemberID: Int] = [:]

    private static let maxSeconds: Int64 = 60

    /// Returns the seconds until the next attempt. The first retry is immediate, because the cause may be transient: the member
    /// has caught up or is receiving another snapshot.
    mutating func recordRejection(by member: MemberID) -> Int64 {
        let before = rejections[member, default: 0]
        rejections[member] = before + 1
        return before == 0 ? 0 : min(1 << Int64(min(before - 1, 6)), Self.maxSeconds)
    }

    /// Resets the backoff after the member has restarted or accepted a snapshot.
    mutating func reset(_ member: MemberID) { rejections[member] = nil }
}
