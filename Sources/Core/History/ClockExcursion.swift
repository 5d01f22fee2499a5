/// A time for which the clock was wrong: from a step to the one that reverses it.
struct ClockExcursion {
    let start: ClockStep
    let reversal: ClockStep

    /// The excursions among `steps`, which are in the order of the log.
    ///
    /// - Parameter time: An excursion in which the clock showed this time is left out. Nothing proves that it was the
    ///   clock's wrong phase, and not its right one.
    static func all(in steps: [ClockStep], notShowing time: Int64) -> [ClockExcursion] {
        var found: [ClockExcursion] = []
        for (offset, step) in steps.enumerated() where step.index > found.last?.reversal.index ?? 0 {
            // Much smaller steps in between only adjust the wrong clock.
            guard abs(Int128(step.size)) >= TimeSearch.minCorrection,
                let next = steps[(offset + 1)...].first(where: {
                    abs(Int128($0.size)) > tolerance(of: Int128(step.size))
                })
            else { continue }
            let excursion = ClockExcursion(start: step, reversal: next)
            let isShown = step.time <= time && Int128(time) <= excursion.lastShownTime
            if excursion.isPlausible, !isShown { found.append(excursion) }
        }
        return found
    }

    /// The most by which two opposite jumps of about this size may differ. A step at a restart is shorter by the
    /// downtime, and a clock that is set by hand is not exact.
    static func tolerance(of size: Int128) -> Int128 { max(abs(size) / 10, TimeSearch.minCorrection - 1) }

    var indexes: Range<UInt64> { start.index..<reversal.index }

    /// Whether both steps tell the same about the clock's error.
    var isExact: Bool { remainder < TimeSearch.minCorrection }

    private var remainder: Int128 { abs(Int128(start.size) + Int128(reversal.size)) }
    private var lastShownTime: Int128 { Int128(reversal.time) - Int128(reversal.size) }

    /// Two small steps that lie days apart cancel out only by chance.
    private var isPlausible: Bool {
        let size = abs(Int128(start.size))
        return remainder <= Self.tolerance(of: size)
            && lastShownTime - Int128(start.time) <= max(size, TimeSearch.maxDoubt)
    }
}
