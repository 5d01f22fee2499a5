/// Exponential backoff: the delay before the next attempt doubles with each failure, up to a maximum.
///
/// It reads no clock and adds no jitter; its owner does the waiting.
package struct Backoff: Sendable {
    private let minDelay: Duration
    private let maxDelay: Duration
    private let firstDelay: Duration
    /// Nil if nothing has failed since the last reset.
    private var lastDelay: Duration?

    /// - Parameter retriesAtOnce: Whether the first retry has no delay, for failures that are often transient.
    package init(from minDelay: Duration, to maxDelay: Duration, retriesAtOnce: Bool = false) {
        self.minDelay = minDelay
        self.maxDelay = maxDelay
        firstDelay = retriesAtOnce ? .zero : minDelay
    }

    package var isFailing: Bool { lastDelay != nil }

    /// Returns the delay before the next attempt.
    package mutating func recordFailure() -> Duration {
        let doubled = lastDelay.map { max(minDelay, $0 * 2) }
        let delay = min(doubled ?? firstDelay, maxDelay)
        lastDelay = delay
        return delay
    }

    /// Skips the short delays, after a failure that fast retries would not cure.
    package mutating func jumpToMaxDelay() { lastDelay = maxDelay }

    package mutating func reset() { lastDelay = nil }
}
