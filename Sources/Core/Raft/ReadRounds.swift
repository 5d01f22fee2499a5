import DequeModule

/// A linearizable read that is waiting for its read index, or a check that this member still leads.
struct PendingRead: Sendable {
    /// The local member or a peer. Numbers are unique only per requester.
    var requester: MemberID
    var number: UInt64
    /// A peer that had the leader's term after this read began, because it sent the request; otherwise `.none`.
    var confirmedBy = MemberID.none
    /// False for a check of the leadership.
    var needsIndex = true
    /// The time at which the read fails, unless it is in a round.
    var deadline: UInt64
}

/// Reads that share one exchange of messages: the leader's round of heartbeats, or a follower's ReadIndex request.
struct ReadRound: Sendable {
    /// The number of the heartbeats or of the request.
    var number: UInt64
    var start: UInt64
    /// On the leader, the read index at the start.
    var index: Index
    var reads: [PendingRead]
}

/// The reads of one member, from their arrival until their round is answered. Times are in milliseconds.
///
/// A read may use only a round that starts after it. Rounds overlap, so that it need not wait for the previous one.
struct ReadRounds: Sendable {
    /// The reads for the next round, oldest first.
    var waiting: [PendingRead] = []
    /// Oldest first.
    var inFlight: Deque<ReadRound> = []
    /// The time at which all rounds in flight fail.
    var deadline: UInt64 = 0

    /// The pause between two rounds grows by this fraction of the time for which a reply is outstanding. It thus adds
    /// about 3 % to a read, and a congested link gets fewer messages.
    private static let roundsPerRoundTrip: UInt64 = 32
    /// Bounds the memory while no reply comes. At the fastest pace, so many rounds take over five seconds.
    private static let maxInFlight = 200

    /// The earliest time for the next round. Nil if no read waits, or if a reply must come first.
    var nextStart: UInt64? {
        guard !waiting.isEmpty, inFlight.count < Self.maxInFlight else { return nil }
        guard let oldest = inFlight.first?.start, let newest = inFlight.last?.start else { return 0 }
        return newest + 1 + (newest - oldest) / Self.roundsPerRoundTrip
    }

    /// The time at which the next read fails, or `.max`.
    var nextExpiry: UInt64 { min(waiting.first?.deadline ?? .max, inFlight.isEmpty ? .max : deadline) }

    /// Puts all waiting reads into a new round.
    mutating func start(_ number: UInt64, index: Index = 0, at now: UInt64, timeout: UInt64) {
        if inFlight.isEmpty { deadline = now + timeout }
        inFlight.append(ReadRound(number: number, start: now, index: index, reads: exchange(&waiting, with: [])))
    }

    /// Removes the rounds in flight, and returns their reads.
    mutating func takeInFlight() -> [PendingRead] { exchange(&inFlight, with: []).flatMap(\.reads) }

    /// Removes and returns the reads whose time is over.
    mutating func takeExpired(at now: UInt64) -> [PendingRead] {
        guard now >= nextExpiry else { return [] }
        let unstarted = Array(waiting.prefix { now >= $0.deadline })
        waiting.removeFirst(unstarted.count)
        return (now >= deadline ? takeInFlight() : []) + unstarted
    }
}
