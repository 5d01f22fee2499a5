import DequeModule
import Glibc

/// A wall clock that is immune to steps of the system time, so that setting the date cannot end a TTL early. It reads the system
/// time once and then advances with `CLOCK_BOOTTIME`, which also counts while the host is suspended.
///
/// It starts no earlier than the newest log entry, so time does not go back across a restart either.
package struct WallClock: Sendable {
    private var startWall: Int64
    private let startBootTime: Int64
    /// The leader's time at `startBootTime`, as estimated from each of its recent time messages.
    private var offsets: Deque<Int64> = []
    private var source: UInt64 = 0

    private static let maxOffsets = 32
    /// The year 2116. A later time from a peer or from the log is ignored: the clock would overflow.
    private static let maxTime = Int64.max / 2

    /// `notBefore`: nanoseconds since 1970 UTC.
    package init(notBefore: Int64) {
        startWall = max(WallClock.read(CLOCK_REALTIME), notBefore < WallClock.maxTime ? notBefore : 0)
        startBootTime = WallClock.read(CLOCK_BOOTTIME)
    }

    /// Nanoseconds since 1970 UTC.
    package var now: Int64 { startWall + (WallClock.read(CLOCK_BOOTTIME) - startBootTime) }

    /// Advances the clock to `time` if another member's clock was ahead.
    mutating func advance(to time: Int64) {
        let now = now
        if time > now, time < WallClock.maxTime { startWall += time - now }
    }

    /// Synchronizes with another member's clock; this clock may go back as a result.
    ///
    /// A time message may have been delayed, so the highest of the recent estimates is used. This clock then lags the other by
    /// the latency of the fastest message.
    package mutating func synchronize(_ time: Int64, from source: UInt64) {
        let difference = time.subtractingReportingOverflow(WallClock.read(CLOCK_BOOTTIME) - startBootTime)
        // A peer's value is untrusted.
        guard time > 0, time < WallClock.maxTime, !difference.overflow else { return }
        if source != self.source { offsets.removeAll() }
        self.source = source
        if offsets.count == WallClock.maxOffsets { offsets.removeFirst() }
        offsets.append(difference.partialValue)
        startWall = offsets.max() ?? startWall
    }

    /// Nanoseconds of the monotonic clock, from an arbitrary origin.
    package static var monotonic: Int64 { read(CLOCK_MONOTONIC) }

    /// The monotonic clock in milliseconds, the unit of the consensus core.
    package static var monotonicMilliseconds: UInt64 { UInt64(max(monotonic, 0)) / 1_000_000 }

    private static func read(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
