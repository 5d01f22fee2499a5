import Codec

/// Sizes the steps of a log compaction, which run between commits.
///
/// Under load a step frees about twice what was appended since the last one. Half of its pages are then reused before a
/// checkpoint writes them; freeing many at once would leave that checkpoint hundreds of scattered pages. Old entries
/// may have left the kernel's cache, so a step also ends after a time, unless the compaction has fallen behind.
struct LogCompactionPace {
    private static let stepNanoseconds: Int64 = 5_000_000
    private static let minStepBytes = 128 << 10
    private static let idleStepBytes = 1 << 20

    private var notBefore = MonotonicTime.min
    /// The bytes appended since the running compaction began and since its last step, and those that the next step must
    /// free.
    private var appended = 0
    private var recent = 0
    private(set) var debt = 0

    /// - Parameter allowance: The bytes by which the log may grow before the compaction counts as behind.
    mutating func recordAppend(bytes: Int, allowance: Int) {
        appended = appended + bytes
        recent = recent + bytes
        if appended > allowance { debt += bytes }
    }

    /// The time until the next step; 0 if it is due.
    func delay(at now: MonotonicTime) -> Int64 { debt > 0 || now >= notBefore ? 0 : notBefore - now }

    func endsStep(freedBytes: Int, nanoseconds: Int64, isLogIdle: Bool) -> Bool {
        let maxBytes = max(2 * recent, isLogIdle ? Self.idleStepBytes : Self.minStepBytes)
        return freedBytes >= debt && (nanoseconds >= Self.stepNanoseconds || freedBytes >= maxBytes)
    }

    /// - Parameter next: The earliest time of the next step.
    mutating func recordStep(next: MonotonicTime, isLast: Bool) {
        notBefore = next
        debt = 0
        recent = 0
        if isLast { appended = 0 }
    }
}
