import Algorithms
import History
import MVCC
import V2Store

/// A key that salvage could not restore as it was.
package struct LostKey: Equatable, Sendable {
    /// The raw values appear in JSON output.
    package enum Reason: String, Sendable, CaseIterable {
        /// Not restored: the key existed, but its value is unreadable or its row is invalid.
        case unreadable
        /// Not restored: the key existed at some time, but its last state is unknown.
        case unconfirmed
        /// Restored as it was before a log entry that was not applied and may have changed it.
        case outdated
        /// A v2 directory that was created again for its children, without its TTL.
        case recreated
    }

    package let space: KeySpace
    package let key: [UInt8]
    package let reason: Reason
}

/// A range in which keys with unknown names may be missing. The bounds are readable keys; nil is an end of the store.
///
/// v3 keys are in byte order. v2 nodes are ordered by their directory, then by name.
package struct LostRange: Equatable, Sendable {
    package let space: KeySpace
    package let after: [UInt8]?
    package let before: [UInt8]?

    package func contains(_ key: [UInt8]) -> Bool {
        (after.map { precedes($0, key) } ?? true) && (before.map { precedes(key, $0) } ?? true)
    }

    fileprivate func precedes(_ first: [UInt8], _ second: [UInt8]) -> Bool {
        if space == .v2, let one = TreePath(clean: first).parent, let other = TreePath(clean: second).parent,
            one != other
        {
            return one < other
        }
        return first.compareBytes(to: second) < 0
    }
}

extension [LostRange] {
    /// Binary search in the ordered ranges of one store.
    func cover(_ key: [UInt8]) -> Bool {
        assert(first?.space == last?.space, "salvage: each store has its own order of keys")
        let position: Int = partitioningIndex { (range: LostRange) -> Bool in
            range.before.map { range.precedes(key, $0) } ?? true
        }
        return position < count && self[position].contains(key)
    }
}

/// Everything in which a salvaged state may differ from the member's last state.
package struct SalvageLosses: Sendable {
    package var keys: [LostKey] = []
    package var ranges: [LostRange] = []
    /// Losses other than keys, each as a sentence for the operator.
    package var problems: [String] = []

    package var isEmpty: Bool { keys.isEmpty && ranges.isEmpty && problems.isEmpty }
}
