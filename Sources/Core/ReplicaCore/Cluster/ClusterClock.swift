import DequeModule

/// A wall clock that is immune to steps of the system time, so that setting the date cannot end a TTL early. It reads the system
/// time once and then advances with the boot time, which also counts while the host is suspended.
///
/// It starts no earlier than the newest log entry, so time does not go back across a restart either.
final class ClusterClock {
    private let timers: any ReplicaTimers
    private var startWall: Int64
    private let startBootTime: Int64
    /// The leader's time at `startBootTime`, as estimated from each of its recent time messages.
    private var offsets: Deque<Int64> = []
    private var source: UInt64 = 0

    private static let maxOffsets = 32
    /// The year 2116. A later time from a peer or from the log is ignored: the clock would overflow.
    private static let maxTime = Int64.max / 2

    /// `notBefore`: nanoseconds since 1970 UTC.
    init(_ timers: any ReplicaTimers, notBefore: Int64) {
        self.timers = timers
        startWall = max(timers.systemTime, notBefore < Self.maxTime ? notBefore : 0)
        startBootTime = timers.bootTime
    }

    /// Nanoseconds since 1970 UTC.
    var now: Int64 { startWall + (timers.bootTime - startBootTime) }

    /// Advances the clock to `time` if another member's clock was ahead.
    func advance(to time: Int64) {
        let now = now
        if time > now, time < Self.maxTime { startWall += time - now }
    }

    /// Synchronizes with another member's clock; this clock may go back as a result.
    ///
    /// A time message may have been delayed, so the highest of the recent estimates is used. This clock then lags the other by
    /// the latency of the fastest message.
    func synchronize(_ time: Int64, from source: UInt64) {
        let difference = time.subtractingReportingOverflow(timers.bootTime - startBootTime)
        // A peer's value is untrusted.
        guard time > 0, time < Self.maxTime, !difference.overflow else { return }
        if source != self.source { offsets.removeAll() }
        self.source = source
        if offsets.count == Self.maxOffsets { offsets.removeFirst() }
        offsets.append(difference.partialValue)
        startWall = offsets.max() ?? startWall
    }

}
