import Codec
import Raft

/// A change of the disk state that should be logged.
enum DiskStateChange: Equatable {
    case fault(Unavailable)
    case recovered
}

/// Tracks faults, quarantine and shutdown, which determine whether this member accepts requests.
final class DiskState {
    enum Stage: Comparable {
        case running
        /// The member is about to stop and waits for another member to become the leader.
        case transferringLeadership
        case stopping
    }

    /// Increases with each change that may concern a request.
    private(set) var version: UInt64 = 0
    private(set) var stage = Stage.running { didSet { version += 1 } }
    /// Whether the state differs from that of other members (`StateComparison`). A quarantined member serves no data.
    var isQuarantined: Bool { didSet { version += 1 } }
    /// Whether a sign of corruption awaits the check of the state database. A suspect member feeds no backup and no
    /// archive.
    var isSuspect = false
    /// Whether this member has not caught up since it started. It may then lack entries that it had applied and
    /// answered.
    var mayBeBehindItself = false { didSet { version += 1 } }
    /// Whether this member cannot answer in time, and the others are a quorum that can. It then looks dead to its
    /// clients.
    var isOutOfService = false { didSet { version += 1 } }
    /// As `RaftCore` was last told.
    var space = DiskSpace.free { didSet { version += 1 } }
    /// The reason why no flush will end soon, if any.
    var flushStall: Unavailable?
    /// The faults that `HealthCheck` has found.
    var findings = HealthCheck.Findings() { didSet { version += 1 } }
    /// The faults that the threads have reported.
    private var stalls: [WrittenFile: WriteStall] = [:] { didSet { version += 1 } }
    private var lastLogged: Unavailable?
    private var lastFaultTime = MonotonicTime.zero
    private var nextBallastCheck = MonotonicTime.zero

    init(isQuarantined: Bool) { self.isQuarantined = isQuarantined }

    var isStopping: Bool { stage == .stopping }
    var logStall: Unavailable? { reportedStall(of: .log) ?? (findings.isLogHanging ? .diskHangs(.log) : nil) }
    var stateStall: Unavailable? { reportedStall(of: .state) ?? (findings.isStateHanging ? .diskHangs(.state) : nil) }
    /// Whether a file cannot be written.
    var isStalled: Bool { logStall != nil || stateStall != nil }
    /// Whether a leader may append the expiry of keys and leases. If only its state's disk hangs, the others still
    /// apply that.
    var canExpire: Bool { logStall == nil && stalls[.state] == nil }

    /// The reason why this member cannot do its job, if any.
    var fault: Unavailable? {
        logStall ?? stateStall ?? (findings.isUnheard ? .unheard : findings.isLagging ? .lagging : nil)
    }

    func enter(_ next: Stage) { stage = max(stage, next) }

    /// Records the stall of one file, or its end.
    func update(_ file: WrittenFile, _ stall: WriteStall?) { stalls[file] = stall }

    /// Returns the change to log, if any. A fault is logged at once, but recovery only after it has lasted, because a
    /// nearly full disk changes state several times a second.
    func changeToLog(at now: MonotonicTime) -> DiskStateChange? {
        if let fault {
            lastFaultTime = now
            // Catching up is the end of any other fault.
            guard fault != lastLogged, fault != .lagging || lastLogged == nil else { return nil }
            lastLogged = fault
            return .fault(fault)
        }
        guard lastLogged != nil, now - lastFaultTime >= Self.settleNanoseconds else { return nil }
        lastLogged = nil
        return .recovered
    }

    static let settleNanoseconds: Int64 = 2_000_000_000

    /// Returns true periodically while the disk is writable. The caller then creates the ballast file, which allows a
    /// start on a full disk, if it is missing.
    func shouldCheckBallast(at now: MonotonicTime) -> Bool {
        guard !isStalled, now >= nextBallastCheck else { return false }
        nextBallastCheck = now + Self.settleNanoseconds
        return true
    }

    /// The error with which a write to a file has failed, if any. A disk that only hangs may answer at any moment.
    var writeFailure: Unavailable? { reportedStall(of: .log) ?? reportedStall(of: .state) }

    /// Returns the reason to reject a new write, if any.
    func writeRejection() -> Unavailable? { readRejection ?? writeFailure }

    /// The reason to reject a read, a watch or a lease request, if any.
    var readRejection: Unavailable? { stateRejection ?? (isOutOfService ? .servedByOthers : nil) }

    /// The reason not to show the state even to an operator, if any.
    var stateRejection: Unavailable? {
        isStopping ? .stopped : isQuarantined ? .corrupt : mayBeBehindItself ? .servedByOthers : nil
    }

    func reportedStall(of file: WrittenFile) -> Unavailable? {
        switch stalls[file] {
        case nil: nil
        case .diskFull: .diskFull
        case .locked: .filesLocked
        case .removed: .filesRemoved
        }
    }
}
