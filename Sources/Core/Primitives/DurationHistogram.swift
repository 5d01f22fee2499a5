/// A histogram of durations. It is an unsynchronized value, so recording costs a few instructions.
package struct DurationHistogram: Equatable, Sendable {
    /// The upper bounds of the buckets, in nanoseconds.
    package let bounds: [UInt64]
    /// The count per bucket, not cumulative. The last bucket has no upper bound.
    package private(set) var counts: [UInt64]
    package private(set) var sumNanoseconds: UInt64 = 0

    /// - Parameter bounds: In ascending order.
    package init(bounds: [UInt64]) {
        self.bounds = bounds
        counts = [UInt64](repeating: 0, count: bounds.count + 1)
    }

    /// - Parameter bounds: The number of upper bounds, each twice the one before.
    package init(first nanoseconds: UInt64, bounds: Int) { self.init(bounds: (0..<bounds).map { nanoseconds << $0 }) }

    // The same buckets as in etcd.

    /// 1 ms to 8 s.
    package static let disk = DurationHistogram(first: 1_000_000, bounds: 14)
    /// 0.1 ms to 3 s.
    package static let roundTrip = DurationHistogram(first: 100_000, bounds: 16)
    /// 0.1 ms to 52 s.
    package static let apply = DurationHistogram(first: 100_000, bounds: 20)
    /// 0.5 ms to 2 s.
    package static let v2Request = DurationHistogram(first: 500_000, bounds: 13)
    /// 10 ms to 11 min.
    package static let copy = DurationHistogram(first: 10_000_000, bounds: 17)
    /// 0.1 s to 51 s.
    package static let transfer = DurationHistogram(first: 100_000_000, bounds: 10)
    /// 5 ms to 10 s: the default of Prometheus' client libraries.
    package static let grpcCall = DurationHistogram(
        bounds: [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000].map { $0 * 1_000_000 })

    package mutating func record(nanoseconds: UInt64) {
        var bucket = 0
        while bucket < bounds.count, nanoseconds > bounds[bucket] { bucket += 1 }
        counts[bucket] &+= 1
        sumNanoseconds &+= nanoseconds
    }

    /// Adds the observations of a histogram with the same buckets.
    package mutating func add(_ other: DurationHistogram) {
        counts = zip(counts, other.counts).map(&+)
        sumNanoseconds &+= other.sumNanoseconds
    }

    package var isEmpty: Bool { counts.allSatisfy { $0 == 0 } }
}
