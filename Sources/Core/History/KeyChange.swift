import MVCC

/// One of the two key stores. The raw values are stored (`changes.api`).
package enum KeySpace: UInt8, Sendable, CaseIterable {
    case v2 = 2
    case v3 = 3
}

/// A set of keys in one store.
package struct KeySelection: Equatable, Sendable {
    package let space: KeySpace
    /// Contains all selected keys, and possibly others.
    package var range: KeyRange
    /// The v2 directory to which the selection is limited.
    package let subtree: [UInt8]?
    /// Sorted, disjoint ranges to which scans are confined; nil for no limit. For v2, each is a single path or a
    /// prefix.
    package var permitted: [KeyRange]?

    package init(_ space: KeySpace, _ range: KeyRange) {
        self.space = space
        self.range = range
        subtree = nil
    }

    /// The keys that begin with `prefix`.
    package init(_ space: KeySpace, prefix: [UInt8]) {
        guard let last = prefix.lastIndex(where: { $0 != .max }) else {
            self.init(space, KeyRange(prefix, .open))
            return
        }
        self.init(space, KeyRange(prefix, .before(prefix[..<last] + [prefix[last] + 1])))
    }

    /// A v2 node and its descendants. `path` has no trailing slash, so the root is empty.
    package init(subtree path: [UInt8]) {
        // '0' follows '/' in ASCII.
        space = .v2
        range = KeyRange(path, .before(path + [UInt8(ascii: "0")]))
        subtree = path
    }

    package func contains(_ key: [UInt8]) -> Bool {
        guard range.contains(key) else { return false }
        guard let subtree else { return true }
        return key.starts(with: subtree) && (key.count == subtree.count || key[subtree.count] == UInt8(ascii: "/"))
    }

    /// Sorted, disjoint ranges that contain the selected keys within `permitted`.
    package var rangesToScan: [KeyRange] { permitted == nil ? [range] : extent.compactMap(range.intersection) }

    /// Like `rangesToScan`, but not cut at the ends of `range`, so that for v2 each is a single path or a prefix.
    package var extent: [KeyRange] {
        let tree = subtree.map { [KeyRange($0), KeySelection(space, prefix: $0 + [UInt8(ascii: "/")]).range] }
        let selected = range.end == .single ? [range] : tree ?? [KeyRange([], .open)]
        return selected.flatMap { permitted?.compactMap($0.intersection) ?? [$0] }
    }

    /// The selected keys from `key` on, for the next page of a result.
    package func resuming(at key: [UInt8]) -> KeySelection {
        guard key.compareBytes(to: range.start) > 0 else { return self }
        var rest = self
        rest.range = KeyRange(key, range.end == .single ? .before(key) : range.end)
        return rest
    }
}

/// An existing key of either store.
package struct KeyState: Hashable, Sendable {
    package var value: [UInt8]
    /// v3 revisions or v2 indexes.
    package var created: Int64
    package var modified: Int64
    /// v3 only; 0 in v2.
    package var version: Int64
    /// v3 only; 0 for none.
    package var lease: Int64
    /// v2 only.
    package var isDirectory: Bool
    /// v2 only: nanoseconds on the TTL clock.
    package var expiration: Int64?
    /// The TTL clock minus the time of day when this state was recorded; 0 without an expiration.
    package private(set) var ttlClockOffset: Int64 = 0

    package init(
        value: [UInt8], created: Int64, modified: Int64, version: Int64 = 0, lease: Int64 = 0,
        isDirectory: Bool = false,
        expiration: Int64? = nil
    ) {
        self.value = value
        self.created = created
        self.modified = modified
        self.version = version
        self.lease = lease
        self.isDirectory = isDirectory
        self.expiration = expiration
    }

    package init(_ state: KeyValue) {
        self.init(
            value: state.value, created: state.created, modified: state.modified, version: state.version,
            lease: state.lease)
    }

    /// `expiration` in nanoseconds since 1970 UTC.
    package var expirationTime: Int64? { expiration.map { Int64(clamping: Int128($0) - Int128(ttlClockOffset)) } }

    package func with(ttlClockOffset: Int64) -> KeyState {
        var state = self
        if expiration != nil { state.ttlClockOffset = ttlClockOffset }
        return state
    }

    /// Whether the two states differ at most in their counters.
    package func hasSameContents(as other: KeyState) -> Bool {
        value == other.value && lease == other.lease && isDirectory == other.isDirectory
            && expiration == other.expiration
    }
}

/// The kind of change to a key. The raw values are stored (`changes.action`); never renumber.
package enum ChangeAction: UInt8, Codable, Sendable, CaseIterable {
    case set = 1
    case create = 2
    case update = 3
    case compareAndSwap = 4
    case delete = 5
    case compareAndDelete = 6
    /// The TTL of a v2 node or of a v3 lease ran out.
    case expire = 7
    case refresh = 8
    case put = 9
    /// A client revoked the key's lease.
    case revoke = 10
}

/// The outcome of one log entry for one key.
package struct KeyChange: Hashable, Sendable {
    package var space: KeySpace
    package var key: [UInt8]
    /// The log index of the entry; 0 if it is unknown, as in the output for a backup.
    package var index: UInt64
    /// The position among the entry's changes, from 0. Members may order the nodes of a removed directory differently.
    package var ordinal: Int
    /// The v3 revision or the v2 index of the change.
    package var revision: Int64
    /// Nanoseconds since 1970 UTC.
    package var time: Int64
    /// Nil if the request had no credentials.
    package var user: [UInt8]?
    /// The client's address; empty if the cluster made the change itself.
    package var client: [UInt8]
    package var action: ChangeAction
    /// Nil if the key did not exist.
    package var before: KeyState?
    /// Nil if the key was removed.
    package var after: KeyState?

    package init(
        space: KeySpace, key: [UInt8], index: UInt64, ordinal: Int = 0, revision: Int64, time: Int64, user: [UInt8]?,
        client: [UInt8], action: ChangeAction, before: KeyState?, after: KeyState?
    ) {
        self.space = space
        self.key = key
        self.index = index
        self.ordinal = ordinal
        self.revision = revision
        self.time = time
        self.user = user
        self.client = client
        self.action = action
        self.before = before
        self.after = after
    }

    /// The approximate size in memory.
    package var bytes: Int { 256 + key.count + (before?.value.count ?? 0) + (after?.value.count ?? 0) }
}

/// The net effect of a key's changes between two log indexes.
package struct KeyDifference: Equatable, Sendable {
    /// The state before the first change.
    package var before: KeyState?
    package var last: KeyChange

    package init(before: KeyState?, last: KeyChange) {
        self.before = before
        self.last = last
    }

    /// Of two states that no known change connects. `last` then has the index 0.
    package init(_ key: [UInt8], in space: KeySpace, from before: KeyState?, to after: KeyState?) {
        self.before = before
        last = KeyChange(
            space: space, key: key, index: 0, revision: 0, time: 0, user: nil, client: [],
            action: after == nil ? .delete : .put, before: before, after: after)
    }

    package var key: [UInt8] { last.key }
    package var after: KeyState? { last.after }
    /// The approximate size in memory.
    package var bytes: Int { last.bytes + (before?.modified == last.before?.modified ? 0 : before?.value.count ?? 0) }

    /// Whether the changes cancel out, as when a key was created and deleted again.
    package var isUnchanged: Bool {
        guard let before, let after else { return before == nil && after == nil }
        return before.hasSameContents(as: after)
    }
}
