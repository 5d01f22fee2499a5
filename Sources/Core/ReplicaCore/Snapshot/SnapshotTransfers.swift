import Codec
import Raft

/// Tracks outgoing and incoming snapshots.
///
/// Outgoing: `ReplicaMachine` requests a snapshot, a copy is made (`BackupScheduler`) and sent, and the outcome is reported to
/// the machine once. The report of a rejection is delayed until the backoff ends, because the machine retries immediately.
///
/// Incoming: a snapshot is received, verified and offered to the machine, which has it installed or dropped.
struct SnapshotTransfers {
    private var backoff = SnapshotBackoff()
    /// The failures that are not yet reported to the machine, each with its due time in monotonic nanoseconds.
    private var delayedReports: [MemberID: (position: LogPosition, until: Int64)] = [:]
    /// Verified snapshots in arrival order. `PeerLinks` admits one at a time, and the machine decides on each immediately.
    private var offers: [SnapshotCopy] = []

    static let retryDelayNanoseconds: Int64 = 1_000_000_000

    // MARK: Outgoing

    /// Records the outcome of a transfer. Returns true if it should be reported to the machine now.
    mutating func recordSendOutcome(_ member: MemberID, _ position: LogPosition, _ outcome: SnapshotOutcome, at now: Int64)
        -> Bool
    {
        switch outcome {
        case .delivered: backoff.reset(member)
        case .failed: break
        case .rejected:
            let seconds = backoff.recordRejection(by: member)
            guard seconds == 0 else {
                delayedReports[member] = (position, now + seconds * 1_000_000_000)
                return false
            }
        }
        return true
    }

    /// Records that the copy could not be made. The retry is delayed, and longer if the disk is full.
    mutating func recordCopyFailure(_ member: MemberID, at now: Int64, isDiskFull: Bool) {
        delayedReports[member] = (.origin, now + Self.retryDelayNanoseconds * (isDiskFull ? 10 : 1))
    }

    /// Removes and returns the failures that should be reported to the machine now.
    mutating func takeDueReports(at now: Int64) -> [(member: MemberID, position: LogPosition)] {
        guard !delayedReports.isEmpty else { return [] }
        let due = delayedReports.filter { $0.value.until <= now }
        for member in due.keys { delayedReports[member] = nil }
        return due.sorted { $0.key < $1.key }.map { ($0.key, $0.value.position) }
    }

    /// Ends the backoff for a member that has restarted or has disk space again. Returns true if a delayed failure should be
    /// reported now.
    mutating func endBackoff(for member: MemberID) -> Bool {
        backoff.reset(member)
        return delayedReports.removeValue(forKey: member) != nil
    }

    // MARK: Incoming

    mutating func offer(_ snapshot: SnapshotCopy) { offers.append(snapshot) }

    /// Removes and returns the snapshot to install.
    mutating func takeOffer(_ position: LogPosition) -> SnapshotCopy? {
        offers.firstIndex { $0.position == position }.map { offers.remove(at: $0) }
    }

    /// Removes and returns a snapshot that the machine has declined.
    mutating func dropOffer(_ position: LogPosition) -> SnapshotCopy? {
        offers.lastIndex { $0.position == position }.map { offers.remove(at: $0) }
    }
}
