import Codec

/// When the entries that the archive lacks were applied, wherever they wait now.
package struct AppliedTimes: Sendable {
    /// Each has the entries after the previous one and up to its index.
    private var samples: [(index: UInt64, time: MonotonicTime)] = []
    private static let maxSamples = 1024

    package init() {}

    package mutating func record(_ index: UInt64, at now: MonotonicTime) {
        guard index > samples.last?.index ?? 0 else { return }
        if samples.count == Self.maxSamples {
            // Each pair keeps its earlier time, so that no wait is understated.
            samples = stride(from: 0, to: samples.count, by: 2).map { (samples[$0 + 1].index, samples[$0].time) }
        }
        assert(samples.count < Self.maxSamples, "archive: merging pairs has made room for a sample")
        samples.append((index, now))
    }

    package mutating func discard(upTo index: UInt64) { samples.removeAll { $0.index <= index } }

    /// How long the entry after `index` has waited; 0 if there is none.
    package func wait(after index: UInt64, at now: MonotonicTime) -> Int64 {
        samples.first { $0.index > index }.map { now - $0.time } ?? 0
    }
}
