import Raft

/// Pending linearizable reads. Each waits first for the leader to confirm a read index, and then for that index to be applied.
///
/// A read is retried if its leader is lost. It ends only when it is released or the caller abandons it.
struct ReadIndexQueue: Sendable {
    private var unconfirmed: Set<UInt64> = []
    /// Ordered by index.
    private var confirmed: [(number: UInt64, index: Index)] = []
    private var failed: [UInt64] = []
    private let maxReads: Int

    init(maxReads: Int) { self.maxReads = maxReads }

    /// Returns false if the queue is full.
    mutating func add(_ number: UInt64) -> Bool {
        guard unconfirmed.count + confirmed.count < maxReads else { return false }
        unconfirmed.insert(number)
        return true
    }

    mutating func confirm(_ number: UInt64, index: Index) {
        guard unconfirmed.remove(number) != nil else { return }
        // The index is almost always the highest so far.
        var slot = confirmed.count
        while slot > 0, confirmed[slot - 1].index > index { slot -= 1 }
        confirmed.insert((number, index), at: slot)
    }

    mutating func fail(_ number: UInt64) { if unconfirmed.contains(number) { failed.append(number) } }

    /// Removes and returns the reads that must be retried.
    mutating func drainFailed() -> [UInt64] {
        defer { failed.removeAll() }
        return failed.filter { unconfirmed.contains($0) }
    }

    mutating func abandon(_ numbers: [UInt64]) {
        for number in numbers where unconfirmed.remove(number) == nil { confirmed.removeAll { $0.number == number } }
    }

    mutating func release(applied: Index, into released: inout [(number: UInt64, index: Index)]) {
        guard let first = confirmed.first, first.index <= applied else { return }
        let count = confirmed.firstIndex { $0.index > applied } ?? confirmed.count
        released += confirmed[..<count]
        confirmed.removeFirst(count)
    }
}
