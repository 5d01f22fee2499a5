import Codec

/// The retry schedule of one write that failed for a transient reason.
struct WriteRetry {
    /// The stall that was reported to the event loop, which rejects new writes from then on.
    private(set) var reported: WriteStall?
    /// Nil before the first failure.
    private(set) var nextAttempt: MonotonicTime?
    private var failures = 0

    /// The interval at which the log thread and the flush thread check their files and the free space.
    static let inspectionNanoseconds: Int64 = 500_000_000
    static let pauseNanoseconds: Int64 = 250_000_000
    /// A full disk is reported only after this many attempts, in which both threads reclaim their own space.
    private static let quietAttempts = 4
    /// Later attempts to reclaim are less frequent, because a checkpoint may copy many pages and free nothing.
    private static let attemptsBetweenReclaims = 8

    /// Counts a failure. Returns true if it must be reported to the event loop now.
    mutating func recordFailure(_ reason: WriteStall) -> Bool {
        failures += 1
        guard reason != reported, reason != .diskFull || failures > Self.quietAttempts else { return false }
        reported = reason
        return true
    }

    mutating func pause(from now: MonotonicTime) { nextAttempt = now + Self.pauseNanoseconds }

    var shouldReclaim: Bool { failures <= Self.quietAttempts || failures % Self.attemptsBetweenReclaims == 0 }
}
