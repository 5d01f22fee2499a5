import Raft

/// Pending linearizable reads. Each waits first for the leader to confirm a read index, and then for that index to be
/// applied.
///
/// A read is retried if its leader is lost. It ends only when it is released or the caller abandons it.
struct ReadIndexQueue: Sendable {
    /// The reads that have asked for a read index, for the first time or again.
    private var unconfirmed: Set<UInt64> = []
    private var confirmed = DueQueue<Index>()
    private var failed: [UInt64] = []
    private var nextRepetition: UInt64 = 0

    mutating func add(_ number: UInt64) { unconfirmed.insert(number) }

    /// Every index that a read is given covers the writes before it, so the lowest one is enough.
    mutating func confirm(_ number: UInt64, index: Index) {
        guard unconfirmed.remove(number) != nil else { return }
        if index < confirmed.time(of: number) ?? Index(.max) { confirmed.add(number, at: index) }
    }

    mutating func fail(_ number: UInt64) { if unconfirmed.contains(number) { failed.append(number) } }

    /// Lets the reads whose index is beyond `commit` ask again, at most once in `interval` milliseconds. That index may
    /// belong to an announced entry that no follower can sync, or that a new leader has replaced.
    mutating func repeatReads(beyond commit: Index, at now: UInt64, interval: UInt64) {
        guard now >= nextRepetition else { return }
        nextRepetition = now + interval
        for number in confirmed.numbers(after: commit) where unconfirmed.insert(number).inserted {
            failed.append(number)
        }
    }

    /// Removes and returns the reads that must be retried.
    mutating func drainFailed() -> [UInt64] {
        defer { failed.removeAll() }
        return failed.filter { unconfirmed.contains($0) }
    }

    mutating func abandon(_ numbers: [UInt64]) {
        for number in numbers {
            unconfirmed.remove(number)
            confirmed.remove(number)
        }
    }

    mutating func release(applied: Index, into released: inout [(number: UInt64, index: Index)]) {
        for (number, index) in confirmed.take(upTo: applied) {
            unconfirmed.remove(number)
            released.append((number, index))
        }
    }
}
