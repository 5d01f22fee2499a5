import StateTransfer

/// One restored host's part in agreeing on the IDs and the first revision of a cluster of several members.
///
/// Safety rests on one rule: a host adopts a result only if that names its random `number`, so the result is younger than
/// the host's restore. The votes only keep the hosts from splitting between two results. Does no I/O. See
/// docs/architecture/restore.md.
package struct RestoreVote: Codable, Equatable, Sendable {
    /// One attempt of one host to get a majority.
    package struct Candidacy: Codable, Equatable, Sendable {
        package let name: String
        package let number: UInt64
        /// Rises when the host withdraws, which frees the votes for the earlier round.
        package var round: UInt64 = 0
    }

    package struct Result: Codable, Equatable, Sendable {
        package let cluster: UInt64
        /// The member IDs by name. That of a host which was present is its `number`.
        package let members: [String: UInt64]
        package let counters: Counters
        /// The time of day of the decision.
        package let time: Int64
    }

    /// A digest of the backup and the flags.
    package let fingerprint: UInt64
    /// The peer URLs of all members, by name.
    package let peerURLs: [String: [String]]
    /// The lowest values from which the cluster may continue.
    package let counters: Counters
    /// Whether the counters must also reach the clock's reading at the first start.
    package let followsClock: Bool
    package let marksCompacted: Bool
    package private(set) var own: Candidacy
    /// The other host that has this one's vote.
    package private(set) var candidate: Candidacy?
    /// Once this is set, the vote never changes again.
    package private(set) var result: Result?

    package init(
        name: String, number: UInt64, fingerprint: UInt64, peerURLs: [String: [String]], counters: Counters,
        followsClock: Bool, marksCompacted: Bool
    ) {
        own = Candidacy(name: name, number: number)
        self.fingerprint = fingerprint
        self.peerURLs = peerURLs
        self.counters = counters
        self.followsClock = followsClock
        self.marksCompacted = marksCompacted
    }

    package var majority: Int { peerURLs.count / 2 + 1 }

    /// Whether the other vote is from the same backup and flags, and has values that a cluster can start with.
    package func matches(_ other: RestoreVote) -> Bool {
        guard other.fingerprint == fingerprint, other.own.number != 0, other.counters.isInRange else { return false }
        guard let result = other.result else { return true }
        return result.cluster != 0 && result.counters.isInRange && Set(result.members.keys) == Set(peerURLs.keys)
            && Set(result.members.values).subtracting([0]).count == peerURLs.count
    }

    /// Takes one step of the agreement.
    ///
    /// - Parameters:
    ///   - others: The votes of the hosts that respond, at most one of each. They may be outdated.
    ///   - time: The time of day.
    package mutating func update(with others: [RestoreVote], at time: Int64) {
        guard result == nil else { return }
        let fellows: [RestoreVote] = others.filter(matches)
        result = fellows.compactMap(\.result).first { $0.members[own.name] == own.number }
        guard result == nil else { return }
        if let candidate {
            // A candidate that is silent may have decided, and its cluster would need this host.
            guard let host = others.first(where: { $0.own.name == candidate.name }),
                host.own.number != candidate.number || host.own.round > candidate.round || host.result != nil
            else { return }
            self.candidate = nil
        }
        let present: [RestoreVote] = fellows.filter { $0.result == nil }
        // A vote is given only when it can count at once, so that a host which then fails hardly ever holds one.
        guard present.count + 1 >= majority else { return }
        if present.count(where: { $0.candidate == own }) + 1 >= majority { return decide(with: present, at: time) }
        let best: Candidacy? = present.filter { $0.candidate == nil }.map(\.own).max { $0.number < $1.number }
        guard let best, best.number > own.number else { return }
        own.round += 1
        candidate = best
    }

    /// Decides without a majority, for `--force-new-cluster`.
    package mutating func force(at time: Int64) { if result == nil { decide(with: [], at: time) } }

    /// Takes the place that a serving cluster has kept for this host, although its result does not name this restore.
    package mutating func join(_ serving: RestoreVote) {
        if result == nil, matches(serving) { result = serving.result }
    }

    private mutating func decide(with present: [RestoreVote], at time: Int64) {
        var members: [String: UInt64] = peerURLs.mapValues { _ in Self.randomID() }
        for vote in present + [self] { members[vote.own.name] = vote.own.number }
        var start: Counters = present.reduce(counters) { $0.raised(to: $1.counters) }
        if followsClock, let reading = RevisionClock.revision(at: time) {
            start = start.raised(to: Counters(revision: reading, keysIndex: reading))
        }
        result = Result(cluster: Self.randomID(), members: members, counters: start, time: time)
    }

    package static func randomID() -> UInt64 { .random(in: 1 ... .max) }
}
