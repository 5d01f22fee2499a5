import Codec
import Raft

/// A change of the disk state that should be logged.
enum DiskStateChange: Equatable {
    case stalled(WriteStall)
    case recovered
}

/// Tracks write stalls, quarantine and shutdown, which determine whether this member accepts requests.
final class DiskState {
    enum Stage: Comparable {
        case running
        /// The member is about to stop and waits for another member to become the leader.
        case transferringLeadership
        case stopping
    }

    private(set) var stage = Stage.running
    /// Whether the state differs from that of other members (`StateComparison`). A quarantined member serves no data.
    var isQuarantined: Bool
    /// Whether a sign of corruption awaits the check of the state database. A suspect member feeds no backup and no archive.
    var isSuspect = false
    private var stalls: [WrittenFile: WriteStall] = [:]
    /// The stall that was last logged.
    private var lastLogged: WriteStall?
    /// Monotonic nanoseconds.
    private var writableSince: Int64?
    private var stalledSince: Int64?
    private var nextBallastCheck: Int64 = 0

    init(isQuarantined: Bool) { self.isQuarantined = isQuarantined }

    var isStopping: Bool { stage == .stopping }
    /// Whether writes are stalled. The usual cause is a full disk, but all causes are handled alike.
    var isFull: Bool { !stalls.isEmpty }
    var isStateDatabaseFull: Bool { stalls[.state] != nil }
    private var stall: WriteStall? { stalls[.log] ?? stalls[.state] }

    /// The state as `ReplicaMachine` sees it. If only the state database is stalled, the member can still vote and append
    /// entries.
    var space: DiskSpace { stalls[.log] != nil ? .full : stalls.isEmpty ? .free : .logOnly }

    func enter(_ next: Stage) { stage = max(stage, next) }

    /// Records the stall of one file, or its end. Returns true if `isFull` has changed.
    func update(_ file: WrittenFile, _ stall: WriteStall?, at now: Int64) -> Bool {
        let wasFull = isFull
        stalls[file] = stall
        writableSince = isFull ? nil : writableSince ?? now
        return wasFull != isFull
    }

    /// Returns the change to log, if any. A stall is logged at once, but recovery only after it has lasted, because a nearly full
    /// disk changes state several times a second.
    ///
    /// - Parameter now: Monotonic nanoseconds.
    func changeToLog(at now: Int64) -> DiskStateChange? {
        guard stall != lastLogged else { return nil }
        if let stall {
            lastLogged = stall
            return .stalled(stall)
        }
        guard let writableSince, now - writableSince >= Self.settleNanoseconds else { return nil }
        lastLogged = nil
        return .recovered
    }

    private static let settleNanoseconds: Int64 = 2_000_000_000

    /// Returns true periodically while the disk is writable. The caller then creates the ballast file, which allows a start on a
    /// full disk, if it is missing.
    func shouldCheckBallast(at now: Int64) -> Bool {
        guard !isFull, now >= nextBallastCheck else { return false }
        nextBallastCheck = now + Self.settleNanoseconds
        return true
    }

    /// Returns true once a stall has lasted, and then once a second. The caller ends the watches so that their clients move to
    /// another member.
    ///
    /// - Parameters:
    ///   - isStalledFollower: Whether this member cannot write while another member is the leader.
    ///   - now: Monotonic nanoseconds.
    func shouldEndWatches(isStalledFollower: Bool, at now: Int64) -> Bool {
        guard isStalledFollower, let since = stalledSince else {
            stalledSince = isStalledFollower ? now : nil
            return false
        }
        guard now - since >= Self.settleNanoseconds else { return false }
        stalledSince = now - Self.settleNanoseconds + 1_000_000_000
        return true
    }

    /// Returns the reason to reject a new write, if any.
    func writeRejection() -> Unavailable? { readRejection ?? stallReason }

    var readRejection: Unavailable? { isStopping ? .stopped : isQuarantined ? .corrupt : nil }

    var stallReason: Unavailable? {
        switch stall {
        case nil: nil
        case .diskFull: .diskFull
        case .locked: .filesLocked
        case .removed: .filesRemoved
        }
    }
}
