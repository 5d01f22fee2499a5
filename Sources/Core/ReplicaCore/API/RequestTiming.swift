import Codec

/// The times at which one request to the replica passed its stages.
package struct RequestTiming: Equatable, Sendable {
    /// The request reached the replica.
    package var submitted: MonotonicTime
    /// The write left the group commit, or the read asked for its index. Nil if it needed no consensus or never got
    /// that far.
    package var proposed: MonotonicTime?
    /// The request went to the apply thread.
    package var dispatched: MonotonicTime?
    /// Its result came back. Nil if it failed.
    package var completed: MonotonicTime?
    /// The duration of this member's log commit that contained the write. It lies between `proposed` and `dispatched`.
    package var fsync: Int64 = 0
    /// The time that the apply thread spent on the write alone.
    package var execution: Int64 = 0

    package init(
        submitted: MonotonicTime, proposed: MonotonicTime? = nil, dispatched: MonotonicTime? = nil,
        completed: MonotonicTime? = nil
    ) {
        self.submitted = submitted
        self.proposed = proposed
        self.dispatched = dispatched
        self.completed = completed
    }
}

/// A token bucket for log lines that clients can cause: a burst of 100, then 10 a second.
package struct LogLineBudget {
    private static let intervalNanoseconds: Int64 = 100_000_000
    private static let burst: Int64 = 100
    /// The time at which the bucket is full again.
    private var refilled = MonotonicTime.zero

    package init() {}

    /// Returns false if the line must be dropped.
    package mutating func take(at now: MonotonicTime) -> Bool {
        guard refilled - now < Self.burst * Self.intervalNanoseconds else { return false }
        refilled = max(refilled, now) + Self.intervalNanoseconds
        return true
    }
}
