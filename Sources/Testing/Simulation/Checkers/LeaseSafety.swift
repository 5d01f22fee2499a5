/// Checks that no lease ends before the time that its holder was promised, and that none comes back.
///
/// Times are true simulated microseconds. A grant or an end takes effect when the first member applies it. A lease
/// lasts for its TTL from the grant, and from the sending of each acknowledged keep-alive. Only a fast monotonic clock
/// may shorten that time; jumps of the wall clock, pauses and leader changes may not.
package struct LeaseSafety {
    /// One lease from its grant to its end. An ID can be granted again.
    private struct Life {
        let granted: UInt64
        /// The TTL as the fastest clock measures it.
        let duration: UInt64
        var promisedEnd: UInt64
        /// The time of the grant or of the last keep-alive, acknowledged or not.
        var lastUse: UInt64
        var end: (time: UInt64, isExpiry: Bool)?
    }

    private var lives: [Int64: [Life]] = [:]
    private var alive: Set<Int64> = []
    private let fastestClock: UInt64

    /// - Parameter fastestClock: The most milliseconds that a host's monotonic clock advances per second.
    package init(fastestClock: UInt64 = 1000) { self.fastestClock = fastestClock }

    package mutating func granted(_ lease: Int64, seconds: Int64, at now: UInt64) {
        let duration = UInt64(seconds) * 1_000_000_000 / fastestClock
        lives[lease, default: []].append(
            Life(granted: now, duration: duration, promisedEnd: now + duration, lastUse: now))
        alive.insert(lease)
    }

    package mutating func ended(_ lease: Int64, isExpiry: Bool, at now: UInt64) throws(Violation) {
        guard alive.remove(lease) != nil, let last = lives[lease]?.indices.last else { return }
        lives[lease]?[last].end = (now, isExpiry)
        try checkPromise(lease, last)
    }

    package mutating func sentKeepAlive(_ lease: Int64, at now: UInt64) {
        if let last = lives[lease]?.indices.last { lives[lease]?[last].lastUse = now }
    }

    /// Checks the response to a keep-alive or a time-to-live request that reports the lease as alive.
    package mutating func reportedAlive(_ lease: Int64, isRenewed: Bool, sent: UInt64) throws(Violation) {
        let all = lives[lease] ?? []
        let possible = all.indices.filter { all[$0].end?.time ?? .max >= sent }
        guard let life = possible.first else {
            throw Violation(
                "no lease comes back", "lease \(lease) had ended before \(sent), but a request sent then found it")
        }
        // If the ID was granted again meanwhile, either lease may have been renewed.
        guard isRenewed, possible.count == 1 else { return }
        lives[lease]?[life].promisedEnd = max(all[life].promisedEnd, sent + all[life].duration)
        try checkPromise(lease, life)
    }

    /// Checks a response that reports the lease as gone.
    package func reportedGone(_ lease: Int64, sent: UInt64) throws(Violation) {
        guard let life = lives[lease]?.last, life.end == nil, life.granted < sent else { return }
        throw Violation("no lease ends early", "lease \(lease) exists, but a request sent at \(sent) did not find it")
    }

    /// The leases that still exist although they have not been used since `time`.
    package func abandoned(since time: UInt64) -> [Int64] {
        alive.filter { lives[$0]?.last?.lastUse ?? 0 <= time }.sorted()
    }

    private func checkPromise(_ lease: Int64, _ position: Int) throws(Violation) {
        guard let life = lives[lease]?[position], let end = life.end, end.isExpiry, end.time < life.promisedEnd else {
            return
        }
        throw Violation(
            "no lease ends early", "lease \(lease) expired at \(end.time), but was promised until \(life.promisedEnd)")
    }
}
