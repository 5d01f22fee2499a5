/// Where a store with revisions keeps its keys, their history and its leases: memory in tests, layers over SQLite in the server.
///
/// A table does what it is told and checks no rule. Everywhere a `revision` of nil means the newest state, with what was written a moment
/// ago; a number is a revision that is neither compacted nor in the future, and never the one that is being made.
package protocol RevisionTable {
    /// What reading or writing may throw; `Never` for memory.
    associatedtype Failure: Error

    /// Nil when the key is not there then. Without its value `value` is empty.
    func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(Failure) -> KeyValue?
    /// The keys of a range that are there then, ordered by their bytes.
    ///
    /// - Parameter limit: they end with the key that uses it up.
    func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) throws(Failure) -> [KeyValue]
    /// How many keys of a range are there then.
    func count(in range: KeyRange, at revision: Int64?) throws(Failure) -> Int64
    /// The same if that can be told without counting.
    func knownCount(in range: KeyRange, at revision: Int64?) -> Int64?
    /// - Parameter old: what `state(of:)` says of the key just now, perhaps without its value.
    mutating func put(_ state: KeyValue, over old: KeyValue?) throws(Failure)
    /// - Parameter old: what `state(of:)` says of the key just now, perhaps without its value.
    mutating func delete(_ old: KeyValue, at revision: Int64) throws(Failure)
    /// Everything may go that no read at `revision` or later, and no watch from there on, can see: a state that another one followed by
    /// then, and a deletion before it.
    mutating func compact(to revision: Int64) throws(Failure)

    /// Seconds to live; nil when there is no such lease.
    func seconds(ofLease id: Int64) -> Int64?
    /// The keys whose newest state names the lease, ordered by their bytes.
    func keys(ofLease id: Int64) throws(Failure) -> [[UInt8]]
    mutating func grant(lease id: Int64, seconds: Int64)
    /// No key names it any more.
    mutating func end(lease id: Int64)
    /// Applies a change that names only existing leases. A deadline goes when its lease ends.
    mutating func record(_ change: LeaseCheckpoint)
}

extension RevisionTable {
    package func knownCount(in _: KeyRange, at _: Int64?) -> Int64? { nil }
}

/// How much of a range is wanted, from its start on.
package struct RangeLimit: Sendable {
    package private(set) var keys: Int
    /// Of keys and values.
    package private(set) var bytes: Int

    package static let none = RangeLimit()

    package init(keys: Int = .max, bytes: Int = .max) { (self.keys, self.bytes) = (keys, bytes) }

    package var isUsedUp: Bool { keys <= 0 || bytes <= 0 }

    package mutating func take(_ state: KeyValue) {
        keys -= 1
        bytes -= state.key.count + state.value.count
    }

    func isUsedUp(by states: [KeyValue]) -> Bool {
        var left = self
        for state in states { left.take(state) }
        return left.isUsedUp
    }
}
