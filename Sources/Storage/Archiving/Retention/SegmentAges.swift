/// The ages of the segments from before this process started, in nanoseconds.
///
/// Only modification times tell them, and a long pause between two of those looks just like a clock that was set ahead.
/// A pause therefore counts for at most `maxPause`. A file is then kept too long rather than removed too early.
struct SegmentAges {
    /// By modification time.
    private var ages: [Int64: Int64] = [:]

    init(modified: [Int64], now: Int64, maxPause: Int64) {
        var later = max(now, 0)
        var age = Int64(0)
        for time in modified.sorted(by: >) where time < later {
            age += min(later - max(time, 0), maxPause)
            ages[time] = age
            later = max(time, 0)
        }
    }

    /// A time that is unknown or in the future counts as now.
    func age(modified: Int64?) -> Int64 { modified.flatMap { ages[$0] } ?? 0 }
}
