import Raft

/// Requests to confirm that this member still leads, by a ReadIndex round (thesis §6.4) that they share with linearizable reads.
///
/// Unlike a read, a check does not wait for apply and is never passed on to another leader: it fails when leadership is lost.
struct LeadershipChecks: Sendable {
    /// The index that each check needs committed, by number, until a quorum has acknowledged the round.
    private var unconfirmed: [UInt64: Index] = [:]
    private var confirmed: [(number: UInt64, index: Index)] = []

    mutating func add(_ number: UInt64, committed index: Index) { unconfirmed[number] = index }

    /// Records a quorum acknowledgement. Numbers that belong to reads are ignored.
    mutating func confirm(_ number: UInt64) {
        if let index = unconfirmed.removeValue(forKey: number) { confirmed.append((number, index)) }
    }

    /// The round has failed. Returns whether the number is that of a check.
    mutating func fail(_ number: UInt64) -> Bool { unconfirmed.removeValue(forKey: number) != nil }

    mutating func abandon(_ numbers: [UInt64]) {
        for number in numbers { unconfirmed[number] = nil }
        guard !confirmed.isEmpty else { return }
        let abandoned = Set(numbers)
        confirmed.removeAll { abandoned.contains($0.number) }
    }

    /// Releases the confirmed checks whose index is committed, or fails them all if this member no longer leads.
    mutating func settle(committed: Index, isLeading: Bool, into effects: inout ReplicaEffects) {
        guard !confirmed.isEmpty else { return }
        if isLeading {
            effects.readsReleased += confirmed.filter { $0.index <= committed }
            confirmed.removeAll { $0.index <= committed }
        } else {
            effects.readsFailed += confirmed.map { $0.number }
            confirmed = []
        }
    }
}
