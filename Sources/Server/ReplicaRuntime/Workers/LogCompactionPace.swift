/// Shares the log thread between commits and the steps of a log compaction. Times are monotonic nanoseconds.
///
/// The oldest entries may have left the kernel's cache, and deleting them then waits for the disk. A compaction therefore gets a
/// fifth of the time. Only if it has fallen behind does each step free as much as was appended, which slows the writers.
struct LogCompactionPace {
    static let stepNanoseconds: Int64 = 5_000_000

    private var notBefore = Int64.min
    /// The bytes appended since the running compaction began, and those of them that the next step must free.
    private var appended = 0
    private(set) var debt = 0

    /// - Parameter allowance: The bytes by which the log may grow before the compaction counts as behind.
    mutating func recordAppend(bytes: Int, allowance: Int) {
        appended += bytes
        if appended > allowance { debt += bytes }
    }

    /// The time until the next step; 0 if it is due.
    func delay(at now: Int64) -> Int64 { debt > 0 || now >= notBefore ? 0 : notBefore - now }

    mutating func recordStep(from start: Int64, to end: Int64, isLast: Bool) {
        (notBefore, debt) = (end + 4 * (end - start), 0)
        if isLast { appended = 0 }
    }
}
