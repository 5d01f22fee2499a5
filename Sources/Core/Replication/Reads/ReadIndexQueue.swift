import Raft

/// Pending linearizable reads. Each waits first for the leader to confirm a read index, and then for that index to be
/// applied.
///
/// A read is retried if its leader is lost. It ends only when it is released or the caller abandons it.
struct ReadIndexQueue: Sendable {
    private var unconfirmed: Set<UInt64> = []
    private var confirmed = DueQueue<Index>()
    private var failed: [UInt64] = []

    mutating func add(_ number: UInt64) { unconfirmed.insert(number) }

    mutating func confirm(_ number: UInt64, index: Index) {
        if unconfirmed.remove(number) != nil { confirmed.add(number, at: index) }
    }

    mutating func fail(_ number: UInt64) { if unconfirmed.contains(number) { failed.append(number) } }

    /// Removes and returns the reads that must be retried.
    mutating func drainFailed() -> [UInt64] {
        defer { failed.removeAll() }
        return failed.filter { unconfirmed.contains($0) }
    }

    mutating func abandon(_ numbers: [UInt64]) {
        for number in numbers where unconfirmed.remove(number) == nil { confirmed.remove(number) }
    }

    mutating func release(applied: Index, into released: inout [(number: UInt64, index: Index)]) {
        for read in confirmed.take(upTo: applied) { released.append(read) }
    }
}
