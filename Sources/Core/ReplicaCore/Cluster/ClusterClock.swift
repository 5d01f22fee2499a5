import Codec
import DequeModule
import Raft

/// A member's view of the cluster's two clocks, in nanoseconds. See "Time" in docs/architecture/api.md.
///
/// The TTL clock advances with the boot time, which also counts while the host is suspended, so setting the date ends
/// no TTL. The time of day is the TTL clock minus an offset, which the leader changes when the members' system clocks
/// are set.
///
/// Invariant: apart from drift, the TTL clock is not ahead of that of the latest leader that this member has heard of.
/// A reading that arrives late can therefore lengthen a TTL under the next leader, but not shorten it.
final class ClusterClock {
    private let timers: any ReplicaTimers
    /// The TTL clock minus the boot time.
    private var ttlBase: Int64 = 0
    /// The TTL clock minus the time of day.
    private(set) var ttlClockOffset: Int64 = 0
    /// The term of the leader whose clocks these are or follow; nil while they are estimated from the system time.
    private var term: Term?
    /// `ttlBase` according to each recent reading of that term.
    private var samples: Deque<Int64> = []
    /// Each peer's system time minus this host's boot time.
    private var peerBases: [MemberID: Int64] = [:]

    private static let maxSamples = 32
    /// Up to the year 2116. Other times, from a peer, the log or the host, could overflow.
    private static let validTimes: ClosedRange<Int64> = 1...Int64.max / 2 - 1
    /// The error of the time of day from which it is stepped.
    private static let maxError: Int64 = 250_000_000
    /// A peer's clock is known less precisely than this host's, so it counts only if it differs by more.
    private static let maxPeerError: Int64 = 1_000_000_000

    init(_ timers: any ReplicaTimers, lastTime: Int64, ttlClockOffset: Int64) {
        self.timers = timers
        estimate(lastTime: lastTime, ttlClockOffset: ttlClockOffset, voters: [])
    }

    var ttlNow: Int64 { ttlBase + timers.bootTime }
    /// Since 1970 UTC.
    var now: Int64 { ttlNow - ttlClockOffset }
    var isEstimated: Bool { term == nil }

    /// Continues after a downtime, whose length only the system clocks tell. The TTL clock does not go back behind the
    /// last entry.
    func estimate(lastTime: Int64, ttlClockOffset offset: Int64, voters: [MemberID]) {
        let base = agreedBase(of: voters, nearest: systemBase)
        let bootTime = timers.bootTime
        let time = Self.clamped(Int128(base + bootTime))
        let continued = max(time, Self.validTimes.contains(lastTime) ? lastTime : 0)
        // After a run with a slow clock, its correction looks like a downtime. In doubt it counts as a step, which ends
        // no TTL.
        let isCorrected = offset > Self.maxError && Int128(time) >= Int128(lastTime) + Int128(offset)
        let ttlTime = Self.clamped(Int128(continued) + Int128(isCorrected ? 0 : offset))
        ttlBase = ttlTime - bootTime
        ttlClockOffset = ttlTime - (continued - time > Self.maxError ? time : continued)
    }

    /// Makes these the clocks that the others follow, unless a later leader is known.
    func lead(in term: Term) { self.term = max(term, self.term ?? 0) }

    /// On the leader, steps the time of day if it differs from the system clocks.
    func correct(voters: [MemberID]) {
        let current = ttlBase - ttlClockOffset
        let agreed = agreedBase(of: voters, nearest: current)
        if abs(agreed - current) > Self.maxError { ttlClockOffset = ttlBase - agreed }
    }

    /// - Parameter leaderTerm: The term in which this member leads, if it does.
    func reading(leaderTerm: Term?) -> ClockReading {
        let base = systemBase
        let bootTime = timers.bootTime
        return ClockReading(
            isEstimated ? .estimate : leaderTerm == term ? .leader : .follower, term: term ?? 0,
            systemTime: base + bootTime,
            ttlTime: ttlBase + bootTime,
            time: ttlBase + bootTime - ttlClockOffset)
    }

    /// Records a peer's system time, and adopts its clocks if they are the leader's or from a later term.
    func handle(_ reading: ClockReading, from peer: MemberID) {
        guard [reading.systemTime, reading.ttlTime, reading.time].allSatisfy(Self.validTimes.contains) else { return }
        let bootTime = timers.bootTime
        let isLater = reading.source != .estimate && reading.term > term ?? 0
        if isLater || reading.source == .leader && reading.term == term {
            if isLater { samples.removeAll() }
            if samples.count == Self.maxSamples { samples.removeFirst() }
            samples.append(reading.ttlTime - bootTime)
            // The highest sample is from the message with the least delay.
            ttlBase = samples.max() ?? ttlBase
            ttlClockOffset = reading.ttlTime - reading.time
            term = reading.term
        }
        // A shared TTL clock tells how long the message took.
        let delay = reading.source == .estimate ? 0 : ttlBase + bootTime - reading.ttlTime
        peerBases[peer] = Self.clamped(Int128(reading.systemTime) + Int128(delay)) - bootTime
    }

    /// A peer's system time minus the time of day, as of its last reading.
    func systemOffset(of peer: MemberID) -> Int64? { peerBases[peer].map { $0 - (ttlBase - ttlClockOffset) } }

    var systemOffset: Int64 { systemBase - (ttlBase - ttlClockOffset) }

    /// The system time minus the boot time. A pause between reading the two makes it too low, so it is read twice.
    private var systemBase: Int64 {
        func read() -> Int64 { Self.clamped(Int128(timers.systemTime)) - timers.bootTime }
        return max(read(), read())
    }

    /// The median of the system clocks; of two middle ones, that which is nearer to `current`.
    private func agreedBase(of voters: [MemberID], nearest current: Int64) -> Int64 {
        let own = systemBase
        let bases = (voters.compactMap { peerBases[$0] } + [own]).sorted()
        let low = bases[(bases.count - 1) / 2]
        let high = bases[bases.count / 2]
        let median = abs(low - current) <= abs(high - current) ? low : high
        return abs(median - own) > Self.maxPeerError ? median : own
    }

    private static func clamped(_ time: Int128) -> Int64 {
        min(max(Int64(clamping: time), validTimes.lowerBound), validTimes.upperBound)
    }
}
