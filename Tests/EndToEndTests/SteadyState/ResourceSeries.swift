/// Samples of a resource whose use must level off under a constant load.
struct ResourceSeries {
    let name: String
    /// The growth that counts as noise: this much, plus `fraction` of the level.
    let slack: Double
    var fraction = 0.0
    var samples: [Double] = []

    private static let minSamples = 30

    /// The median of each third of the run, which ignores the peaks of faults and the cycles of compactions.
    var levels: [Double] {
        guard samples.count >= Self.minSamples else { return [] }
        return (0..<3).map { third in
            let sorted = samples[samples.count * third / 3..<samples.count * (third + 1) / 3].sorted()
            return sorted[sorted.count / 2]
        }
    }

    /// Caches and retentions fill in the first third, so only the other two are compared.
    var levelsOff: Bool {
        let levels = levels
        return !levels.isEmpty && levels[2] <= levels[1] * (1 + fraction) + slack
    }

    static let memory = ResourceSeries(name: "memory MiB", slack: 1, fraction: 0.05)
    static let descriptors = ResourceSeries(name: "descriptors", slack: 4)
    static let threads = ResourceSeries(name: "threads", slack: 2)
    static func disk(_ name: String) -> ResourceSeries { ResourceSeries(name: name + " MiB", slack: 1, fraction: 0.15) }
}
