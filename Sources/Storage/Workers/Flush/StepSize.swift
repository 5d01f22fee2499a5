/// The amount of work in one step of background maintenance, adjusted so that a step does not hold up flushes for long.
///
/// A fixed amount would not do: moving a page takes microseconds in a small cached file, and milliseconds on a cold
/// disk or with a long freelist.
struct StepSize {
    private(set) var count: Int
    private let limits: ClosedRange<Int>

    static let targetNanoseconds: Int64 = 50_000_000

    /// Starts small, because nothing is known about the cost yet.
    init(_ limits: ClosedRange<Int>) {
        count = max(limits.lowerBound, limits.upperBound / 16)
        self.limits = limits
    }

    mutating func restartAtMinimum() { count = limits.lowerBound }

    /// Records the duration of a step that did work.
    mutating func record(nanoseconds: Int64) {
        if nanoseconds > Self.targetNanoseconds {
            count = max(limits.lowerBound, count / 2)
        } else if nanoseconds < Self.targetNanoseconds / 2 {
            count = min(limits.upperBound, 2 * count)
        }
    }
}
