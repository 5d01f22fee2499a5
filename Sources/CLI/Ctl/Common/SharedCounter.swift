import Synchronization

/// A count that several tasks share.
final class SharedCounter: Sendable {
    private let count = Atomic(0)

    var value: Int { count.load(ordering: .relaxed) }

    /// Returns the new value.
    @discardableResult
    func add(_ amount: Int) -> Int { count.add(amount, ordering: .relaxed).newValue }
}
