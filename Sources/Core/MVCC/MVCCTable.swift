/// The storage behind an `MVCCStore`: keys, their revisions and leases. Tests use memory; the server uses write buffers
/// over SQLite. A table never yields.
package protocol MVCCTable: MVCCView {
    /// - Parameter old: The key's current state as returned by `state(of:)`, possibly without its value.
    mutating func put(_ state: KeyValue, over old: KeyValue?) throws(Failure)
    /// - Parameter old: The key's current state as returned by `state(of:)`, possibly without its value.
    mutating func delete(_ old: KeyValue, at revision: Int64) throws(Failure)
    /// Deletes all keys of `target` at once if they are many. Otherwise it changes nothing and returns nil.
    ///
    /// - Parameter withValues: Whether deleting them one by one would load their values.
    mutating func deleteIfLarge(_ target: LargeDeletion.Target, at revision: Int64, withValues: Bool) throws(Failure)
        -> LargeDeletion?
    /// Allows the table to discard what no read or watch at `revision` or later can see: states superseded by that
    /// revision, and tombstones before it.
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
    /// Returns the keys of a range that exist at `revision`, in key order.
    ///
    /// - Parameter limit: The result ends with the key that exhausts it.
    package func states(in range: KeyRange, at revision: Int64? = nil, limit: RangeLimit = .none, withValues: Bool)
        throws(Failure)
        -> [KeyValue]
    {
        var states = [KeyValue]()
        var remaining = limit
        _ = try visit(range, at: revision, withValues: withValues) { state in
            states.append(state)
            remaining.subtract(state)
            return !remaining.isExhausted
        }
        return states
    }

    package func count(in range: KeyRange, at revision: Int64?) throws(Failure) -> Int64 {
        var request = RangeRequest(range)
        request.isCountOnly = true
        var cursor = RangeCursor(request, at: revision)
        var page = RangeLimit.none
        return try cursor.advance(self, &page).count
    }

    package func deleteIfLarge(_: LargeDeletion.Target, at _: Int64, withValues _: Bool) -> LargeDeletion? { nil }
}

/// A limit on a scan, counted from the start of the range.
package struct RangeLimit: Sendable {
    package private(set) var keys: Int
    /// The total size of keys and values.
    package private(set) var bytes: Int

    package static let none = RangeLimit()
    /// The limit for one step of a cursor.
    package static let page = RangeLimit(keys: 4096, bytes: 1 << 20)

    package init(keys: Int = .max, bytes: Int = .max) {
        self.keys = keys
        self.bytes = bytes
    }

    package var isExhausted: Bool { keys <= 0 || bytes <= 0 }

    package mutating func subtract(_ state: KeyValue) { subtractKey(bytes: state.key.count + state.value.count) }

    package mutating func subtract(_ state: BorrowedKeyValue) {
        subtractKey(bytes: state.key.count + state.value.count)
    }

    private mutating func subtractKey(bytes size: Int) {
        keys -= 1
        bytes -= size
    }
}
