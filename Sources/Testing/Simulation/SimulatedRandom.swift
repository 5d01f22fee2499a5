import Raft

/// The simulator's seeded random number generator.
package struct SimulatedRandom: Sendable {
    private var generator: SplitMix64

    package init(seed: UInt64) { generator = SplitMix64(seed: seed) }

    package mutating func next() -> UInt64 { generator.next() }

    /// Returns a number in `0..<bound`, or 0 if `bound` is 0.
    package mutating func below(_ bound: UInt64) -> UInt64 { generator.below(bound) }

    package mutating func below(_ bound: Int) -> Int { Int(below(UInt64(max(bound, 0)))) }

    package mutating func within(_ range: ClosedRange<UInt64>) -> UInt64 {
        range.lowerBound + below(range.upperBound - range.lowerBound + 1)
    }

    /// Returns true with a probability of `percent` percent.
    package mutating func happens(_ percent: Double) -> Bool {
        Double(next() >> 11) / Double(1 << 53) * 100 < percent
    }

    /// - Precondition: `values` is not empty.
    package mutating func pick<Value>(_ values: [Value]) -> Value { values[below(values.count)] }

    package mutating func shuffled<Value>(_ values: [Value]) -> [Value] {
        var values = values
        for position in stride(from: values.count - 1, to: 0, by: -1) { values.swapAt(position, below(position + 1)) }
        return values
    }

    /// Returns a number that is usually near the lower bound and occasionally much higher, like a real delay.
    package mutating func skewed(_ range: ClosedRange<UInt64>) -> UInt64 {
        let width = range.upperBound - range.lowerBound + 1
        let one = below(width)
        let two = below(width)
        return range.lowerBound + min(one, two, below(width))
    }

    /// Returns an independent generator, so that the draws of one component do not affect those of another.
    package mutating func fork() -> SimulatedRandom { SimulatedRandom(seed: next()) }
}
