import Raft

/// The network between members, with delays, loss, duplication and partitions in either direction.
package struct SimulatedNetwork: Sendable {
    /// One direction between two members.
    private struct Link: Hashable {
        var from: MemberID
        var to: MemberID
        var isBulk = false
    }

    private let settings: SimulationSettings
    private var random: SimulatedRandom
    /// Used only for lookups, like the two dictionaries below, because iteration order is not deterministic.
    private var blocked: Set<Link> = []
    /// The arrival time of the last message on each link.
    private var arrivals: [Link: UInt64] = [:]
    /// The time until which bulk messages occupy each link.
    private var busyUntil: [Link: UInt64] = [:]
    /// See `delay(_:by:at:)`.
    private var late: (members: [MemberID], delay: UInt64, until: UInt64) = ([], 0, 0)
    /// A sender drops further messages when this much is queued for a peer.
    private static let maxQueuedBytes: UInt64 = 64 << 20
    /// A short message waits at most for this many bytes of bulk data.
    private static let chunkBytes: UInt64 = 128 << 10
    /// Temporary loss in addition to that of the settings.
    package var extraLossPercent = 0.0
    package var isCalm = false

    package init(_ settings: SimulationSettings, _ random: SimulatedRandom) {
        self.settings = settings
        self.random = random
    }

    package func isBlocked(from: MemberID, to: MemberID) -> Bool {
        !blocked.isEmpty && blocked.contains(Link(from: from, to: to))
    }

    package var isAnythingBlocked: Bool { !blocked.isEmpty }

    package mutating func block(from: MemberID, to: MemberID) { blocked.insert(Link(from: from, to: to)) }

    package mutating func heal() { blocked = [] }

    /// Adds `microseconds` to the messages between these members and the others, for that long.
    mutating func delay(_ members: [MemberID], by microseconds: UInt64, at now: UInt64) {
        late = (members, microseconds, now + microseconds)
    }

    /// Drops the data that a terminated process had not sent yet.
    package mutating func dropUnsent(_ member: MemberID) { busyUntil = busyUntil.filter { $0.key.from != member } }

    /// Returns the delay of each delivered copy of a message in microseconds. There is usually one copy.
    ///
    /// - Parameter bytes: The size of a message with entries or proposals; 0 for a short message.
    package mutating func delays(from: MemberID, to: MemberID, bytes: UInt64 = 0, at now: UInt64) -> [UInt64] {
        guard !isBlocked(from: from, to: to), let wait = transmissionDelay(from, to, bytes, now) else { return [] }
        let link = Link(from: from, to: to, isBulk: bytes > 0)
        if isCalm { return [inOrder(now + wait + random.skewed(100...2_000), link) - now] }
        guard !random.happens(settings.lossPercent + extraLossPercent) else { return [] }
        var delay = wait + random.skewed(settings.networkDelay)
        if now < late.until, late.members.contains(from) != late.members.contains(to) { delay += late.delay }
        if random.happens(settings.stragglerPercent) {
            delay += random.below(3_000_000)
        } else if settings.keepsOrder {
            delay = inOrder(now + delay, link) - now
        }
        var delays = [delay]
        while delays.count < 4, random.happens(settings.duplicationPercent) {
            delays.append(delay + random.skewed(settings.networkDelay) * 2)
        }
        return delays
    }

    /// Returns the time until the link has transmitted the message, or nil if too much is already queued.
    private mutating func transmissionDelay(_ from: MemberID, _ to: MemberID, _ bytes: UInt64, _ now: UInt64) -> UInt64?
    {
        guard !isCalm, let rate = settings.bytesPerSecond else { return 0 }
        let link = Link(from: from, to: to)
        let start = max(now, busyUntil[link] ?? 0)
        guard bytes > 0 else { return min(start - now, SimulatedNetwork.chunkBytes * 1_000_000 / rate) }
        guard (start - now) * rate / 1_000_000 < SimulatedNetwork.maxQueuedBytes else { return nil }
        let end = start + bytes * 1_000_000 / rate
        busyUntil[link] = end
        return end - now
    }

    private mutating func inOrder(_ time: UInt64, _ link: Link) -> UInt64 {
        let time = max(time, arrivals[link] ?? 0)
        arrivals[link] = time
        return time
    }

    // MARK: Partitions

    /// Partitions two groups from each other.
    package mutating func split(_ one: [MemberID], from other: [MemberID]) {
        for first in one {
            for second in other {
                block(from: first, to: second)
                block(from: second, to: first)
            }
        }
    }

    /// Connects each member only to its two neighbours.
    package mutating func makeRing(_ members: [MemberID]) {
        let count = members.count
        for first in 0..<count {
            for second in 0..<count
            where first != second && (first + 1) % count != second && (second + 1) % count != first {
                block(from: members[first], to: members[second])
            }
        }
    }
}
