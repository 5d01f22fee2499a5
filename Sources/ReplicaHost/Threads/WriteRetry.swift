import Storage

/// The retry schedule of one write that failed for a reason that may pass. Attempts are 250 ms apart (`sleepBriefly`).
struct WriteRetry {
    /// The reason that the event loop was told; it refuses new writes from then on.
    private(set) var reported: Hindrance?
    private var failures = 0

    /// The log thread and the tree thread examine their files and the free space this often.
    static let inspectionMilliseconds = 500
    /// A full disk is reported only after this many attempts, in which both threads reclaim their own space.
    private static let quietAttempts = 4
    /// Later attempts to reclaim are less frequent, because a checkpoint may copy many pages and free nothing.
    private static let attemptsBetweenReclaims = 8

    /// Counts a failure. Returns true if the event loop must be told of it now.
    mutating func recordFailure(_ reason: Hindrance) -> Bool {
        failures += 1
        guard reason != reported, reason != .noRoom || failures > Self.quietAttempts else { return false }
        reported = reason
        return true
    }

    var shouldReclaim: Bool { failures <= Self.quietAttempts || failures % Self.attemptsBetweenReclaims == 0 }
}
