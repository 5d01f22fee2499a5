import Codec

/// Tells a person's few writes, which are flushed at once, from a steady trickle, whose writes share a flush.
///
/// However small it is, a flush costs five syncs and rewrites a dozen pages. The log has already made its changes
/// durable, so only a `sqlite3` shell gains from an early one.
struct TrickleRule {
    /// After a pause of this length, this many small buffers are flushed without a delay.
    static let pause: Int64 = 10_000_000_000
    static let promptFlushes = 10

    private var remaining = TrickleRule.promptFlushes
    private(set) var lastWrite = MonotonicTime.zero

    var isTrickling: Bool { remaining == 0 }

    mutating func recordWrite(at now: MonotonicTime) {
        if now - lastWrite >= Self.pause { remaining = Self.promptFlushes }
        lastWrite = now
    }

    mutating func recordSmallFlush() { remaining = max(0, remaining - 1) }
}
