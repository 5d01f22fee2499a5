/// Is a group of proposals worth a round of its own, or does it wait for company? Times are steady nanoseconds.
///
/// Clients that were answered together come back together, but not in one turn of the loop. If the first of them left at once, all others would stand
/// behind their commit, and every member would pay for several small ones. So a group waits for as many as were there the last time: until what is
/// under way is answered, and then no longer than that round took. Where they do not come, because clients write when they have something to
/// say and not when they are answered, it is tried more and more seldom.
struct GroupPolicy {
    /// The most proposals that have waited for an answer at a time, since the last group left.
    private var expected = 0
    private var leftAt: Int64 = 0
    /// Since when nothing is under way.
    private var answeredAt: Int64?
    private var heldSince: Int64?
    /// Grows with each wait in vain, and shrinks with each that was not.
    private var doubt = 0
    /// So many groups leave without a try.
    private var untried = 0

    /// For each of the two waits.
    static let nanosecondsMax: Int64 = 5_000_000
    /// Fewer meet by chance.
    private static let expectedMin = 4
    /// With so many, or so much, the round is the least of what they cost. That of a member by itself is short: there it is better that one group is
    /// written while the clients of another are served.
    private static let enough = (count: 128, countAlone: 24, bytes: 256 << 10)
    private static let doubtMax = 10

    var isHolding: Bool { heldSince != nil }

    /// Everything that has left is answered.
    mutating func answered(at now: Int64) { answeredAt = answeredAt ?? now }

    /// Until when the group waits, unless more come; nil: it is to leave now.
    ///
    /// - Parameter waiting: all proposals without an answer, those of the group included.
    mutating func hold(count: Int, bytes: Int, waiting: Int, isAlone: Bool, at now: Int64) -> Int64? {
        expected = max(expected, waiting)
        guard untried == 0, expected >= Self.expectedMin, count > 0 else { return nil }
        guard count < min(expected, isAlone ? Self.enough.countAlone : Self.enough.count), bytes < Self.enough.bytes else {
            if isHolding { doubt = max(0, doubt - 1) }
            return nil
        }
        let since = heldSince ?? now
        let deadline = answeredAt.map { $0 + min($0 - leftAt, Self.nanosecondsMax) } ?? since + Self.nanosecondsMax
        guard now < deadline else {
            if isHolding { (untried, doubt) = (1 << doubt, min(doubt + 2, Self.doubtMax)) }
            return nil
        }
        heldSince = since
        return deadline
    }

    /// A group has left, for whatever reason.
    mutating func left(waiting: Int, at now: Int64) {
        (expected, leftAt, answeredAt, heldSince) = (waiting, now, nil, nil)
        untried = max(0, untried - 1)
    }
}
