import V2Store

/// Checks that no v2 key expires before its TTL has passed since its request was sent. Times are true simulated
/// microseconds.
struct TTLSafety {
    private var keys: [TreePath: (sent: UInt64, ttl: UInt64)] = [:]
    /// The latest start of a process that has become the leader.
    private var leaderStart: UInt64 = 0
    private let maxSkew: UInt64

    /// A follower's clock rests on readings of up to this age.
    private static let maxDriftTime: UInt64 = 120_000_000

    /// - Parameter maxSkew: The largest deviation of a host's clock speed, in thousandths.
    init(maxSkew: UInt64 = 0) { self.maxSkew = maxSkew }

    mutating func sent(_ path: TreePath, ttl: UInt64, at now: UInt64) { keys[path] = (now, ttl) }

    /// A leader that has started since a key was written may have only the system time to continue its TTL with.
    mutating func elected(processStart: UInt64) { leaderStart = max(leaderStart, processStart) }

    mutating func expired(_ path: TreePath, at now: UInt64) throws(Violation) {
        guard let key = keys.removeValue(forKey: path), key.sent > leaderStart else { return }
        guard now + Self.maxDriftTime * 2 * maxSkew / 1000 < key.sent + key.ttl else { return }
        throw Violation(
            "no key expires early", "a key was sent at \(key.sent) with a TTL of \(key.ttl), and expired at \(now)")
    }
}
