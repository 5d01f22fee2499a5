import Codec

/// Decides when the next slice of background writing may follow.
///
/// As in TCP's congestion control, a slow commit of the log halves the rate of slices, and each slice raises it a
/// little. See docs/architecture/storage.md.
package struct PacingRule: Sendable {
    /// The upper bound guarantees progress, whatever else slows the commits.
    static let intervals: ClosedRange<Int64> = 1_000_000...40_000_000
    static let idleNanoseconds: Int64 = 100_000_000

    private var interval = intervals.upperBound
    /// An estimate of the median, which moves one step towards each sample.
    private var usualCommit: Int64 = 1_000_000
    private var idleAt = MonotonicTime.min
    private var lastSlice = MonotonicTime(.min / 2)

    package init() {}

    package mutating func recordCommit(from start: MonotonicTime, to end: MonotonicTime) {
        if end - start > 4 * usualCommit + Self.intervals.lowerBound {
            interval = min(2 * interval, Self.intervals.upperBound)
        }
        usualCommit += (end - start > usualCommit ? 1 : -1) * max(usualCommit / 64, 1)
        idleAt = end + Self.idleNanoseconds
    }

    /// Returns the time for which a writer must wait after a slice. All writers share one rate.
    ///
    /// - Parameter backlog: The writer's waiting work, from 0 for none to 1, where it no longer yields.
    package mutating func pauseAfterSlice(backlog: Double, at now: MonotonicTime) -> Int64 {
        guard now < idleAt else { return 0 }
        interval = max(interval - interval / 64, Self.intervals.lowerBound)
        let pause = Int64(Double(max(0, lastSlice + interval - now)) * max(0, 1 - backlog))
        lastSlice = max(lastSlice, now + pause)
        return pause
    }
}
