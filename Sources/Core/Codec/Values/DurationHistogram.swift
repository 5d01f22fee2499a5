/// A histogram of durations with doubling bucket bounds. It is an unsynchronized value, so recording costs a few instructions.
package struct DurationHistogram: Equatable, Sendable {
    /// The upper bound of the first bucket, in nanoseconds.
    package let first: UInt64
    /// The count per bucket, not cumulative. The last bucket has no upper bound.
    package private(set) var counts: [UInt64]
    package private(set) var sumNanoseconds: UInt64 = 0

    /// - Parameter bounds: The number of buckets with an upper bound.
    package init(first nanoseconds: UInt64, bounds: Int) {
        first = nanoseconds
        counts = [UInt64](repeating: 0, count: bounds + 1)
    }

    // The same buckets as in etcd.

    /// 1 ms to 8 s.
    package static var disk: DurationHistogram { DurationHistogram(first: 1_000_000, bounds: 14) }
    /// 0.1 ms to 3 s.
    package static var roundTrip: DurationHistogram { DurationHistogram(first: 100_000, bounds: 16) }
    /// 0.1 ms to 52 s.
    package static var apply: DurationHistogram { DurationHistogram(first: 100_000, bounds: 20) }
    /// 0.5 ms to 2 s.
    package static var v2Request: DurationHistogram { DurationHistogram(first: 500_000, bounds: 13) }
    /// 10 ms to 11 min.
    package static var copy: DurationHistogram { DurationHistogram(first: 10_000_000, bounds: 17) }
    /// 0.1 s to 51 s.
    package static var transfer: DurationHistogram { DurationHistogram(first: 100_000_000, bounds: 10) }

    /// - Parameter times: The number of observations of this duration.
    package mutating func record(nanoseconds: UInt64, times: UInt64 = 1) {
        var bucket = 0
        var bound = first
        while bucket < counts.count - 1, nanoseconds > bound {
            bucket += 1
            bound *= 2
        }
        counts[bucket] &+= times
        sumNanoseconds &+= nanoseconds &* times
    }

    /// Adds the observations of a histogram with the same buckets.
    package mutating func add(_ other: DurationHistogram) {
        counts = zip(counts, other.counts).map(&+)
        sumNanoseconds &+= other.sumNanoseconds
    }

    package var isEmpty: Bool { counts.allSatisfy { $0 == 0 } }

    /// The upper bounds in seconds.
    package var bounds: [Double] { (0..<counts.count - 1).map { Double(first << UInt64($0)) / 1e9 } }
}
