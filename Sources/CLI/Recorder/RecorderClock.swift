import ReplicaRuntime

/// The recorder's time of day, which notices when the system clock is set. All times are nanoseconds.
struct RecorderClock {
    /// The error from which a leader records a step too.
    private static let maxError: Int128 = 250_000_000

    /// The time of day minus the boot time, as of the last step.
    private var base: Int128

    /// - Parameter lastTime: The time of the last entry. An earlier system clock is a step, and a later one a downtime.
    init(after lastTime: Int64 = 0) { base = max(Self.systemBase, Int128(lastTime) - Int128(WallClock.bootTime)) }

    /// The time, and the size of the step since the last reading, if there was one.
    mutating func read() -> (time: Int64, step: Int64?) {
        let current = Self.systemBase
        let step = current - base
        let isStep = abs(step) > Self.maxError
        if isStep { base = current }
        return (Int64(clamping: current + Int128(WallClock.bootTime)), isStep ? Int64(clamping: step) : nil)
    }

    /// A pause between reading the two clocks makes it too low, so it is read twice.
    private static var systemBase: Int128 {
        func read() -> Int128 { Int128(WallClock.systemTime) - Int128(WallClock.bootTime) }
        return max(read(), read())
    }
}
