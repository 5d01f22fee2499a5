/// The storage behind an `MVCCStore`: keys, their history and leases. Tests use memory; the server uses write buffers over
/// SQLite.
///
/// A table validates nothing. In every method, a `revision` of nil means the latest state, including writes just made. Any other
/// revision is neither compacted nor in the future, and is never the revision being written.
package protocol MVCCTable {
    /// The error that reads and writes throw; `Never` for an in-memory table.
    associatedtype Failure: Error

    /// Returns nil if the key does not exist at `revision`. `value` is empty unless `withValue` is set.
    func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(Failure) -> KeyValue?
    /// Returns the keys of a range that exist at `revision`, in key order.
    ///
    /// - Parameter limit: The result ends with the key that exhausts it.
    func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) throws(Failure) -> [KeyValue]
    /// Counts the keys of a range that exist at `revision`.
    func count(in range: KeyRange, at revision: Int64?) throws(Failure) -> Int64
    /// Returns the same count if it is available without a scan.
    func knownCount(in range: KeyRange, at revision: Int64?) -> Int64?
    /// - Parameter old: The key's current state as returned by `state(of:)`, possibly without its value.
    mutating func put(_ state: KeyValue, over old: KeyValue?) throws(Failure)
    /// - Parameter old: The key's current state as returned by `state(of:)`, possibly without its value.
    mutating func delete(_ old: KeyValue, at revision: Int64) throws(Failure)
    /// Deletes all keys of `target` at once if they are many. Otherwise it changes nothing and returns nil.
    ///
    /// - Parameter withValues: Whether deleting them one by one would load their values.
    mutating func deleteIfLarge(_ target: LargeDeletion.Target, at revision: Int64, withValues: Bool) throws(Failure)
        -> LargeDeletion?
    /// Allows the table to discard what no read or watch at `revision` or later can see: states superseded by that revision, and
    /// tombstones before it.
    mutating func compact(to revision: Int64) throws(Failure)

    /// The lease's TTL in seconds; nil if the lease does not exist.
    func grantedTTL(ofLease id: Int64) -> Int64?
    /// The keys currently attached to the lease, in key order.
    func keys(ofLease id: Int64) throws(Failure) -> [[UInt8]]
    mutating func grant(lease id: Int64, seconds: Int64)
    /// Removes a lease that no longer has any keys attached.
    mutating func remove(lease id: Int64)
    /// Applies a checkpoint change that names only existing leases. A deadline is removed together with its lease.
    mutating func recordCheckpoint(_ change: LeaseCheckpoint)
}

extension MVCCTable {
    package func knownCount(in _: KeyRange, at _: Int64?) -> Int64? { nil }
    package func deleteIfLarge(_: LargeDeletion.Target, at _: Int64, withValues _: Bool) -> LargeDeletion? { nil }
}

/// A limit on a scan, counted from the start of the range.
package struct RangeLimit: Sendable {
    package private(set) var keys: Int
    /// The total size of keys and values.
    package private(set) var bytes: Int

    package static let none = RangeLimit()

    package init(keys: Int = .max, bytes: Int = .max) { (self.keys, self.bytes) = (keys, bytes) }

    package var isExhausted: Bool { keys <= 0 || bytes <= 0 }

    package mutating func subtract(_ state: KeyValue) {
        keys -= 1
        bytes -= state.key.count + state.value.count
    }

    func isExhausted(by states: [KeyValue]) -> Bool {
        var remaining = self
        for state in states { remaining.subtract(state) }
        return remaining.isExhausted
    }
}
