import Raft

/// Requests to confirm that this member still leads, by a ReadIndex round (thesis §6.4) that they share with
/// linearizable reads.
///
/// Unlike a read, a check does not wait for apply and is never passed on to another leader: it fails when leadership is
/// lost.
struct LeadershipChecks: Sendable {
    /// The index that each check needs committed, by number, until a quorum has acknowledged the round.
    private var unconfirmed: [UInt64: Index] = [:]
    private var confirmed = DueQueue<Index>()

    mutating func add(_ number: UInt64, committed index: Index) { unconfirmed[number] = index }

    /// Records a quorum acknowledgement. Numbers that belong to reads are ignored.
    mutating func confirm(_ number: UInt64) {
        if let index = unconfirmed.removeValue(forKey: number) { confirmed.add(number, at: index) }
    }

    /// The round has failed. Returns whether the number is that of a check.
    mutating func fail(_ number: UInt64) -> Bool { unconfirmed.removeValue(forKey: number) != nil }

    mutating func abandon(_ numbers: [UInt64]) {
        for number in numbers where unconfirmed.removeValue(forKey: number) == nil { confirmed.remove(number) }
    }

    /// Releases the confirmed checks whose index is committed, or fails them all if this member no longer leads.
    mutating func settle(committed: Index, isLeading: Bool, into effects: inout ReplicaEffects) {
        for (number, index) in confirmed.take(upTo: isLeading ? committed : Index(UInt64.max)) {
            if isLeading { effects.readsReleased.append((number, index)) } else { effects.readsFailed.append(number) }
        }
    }
}
