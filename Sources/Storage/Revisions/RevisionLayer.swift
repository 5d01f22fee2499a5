import Revisions

/// A row of `revisions`, as far as memory knows it.
struct RevisionChange: Sendable {
    let key: KeyBytes
    let revision: Int64
    let created: Int64
    /// 0: a deletion.
    let version: Int64
    let lease: Int64
    /// Number of the last change of this key before; `unknown`: only the file can say.
    let previous: Int64
    let time: Int64
    let client: [UInt8]
    let value: [UInt8]
    /// `StateHash.sum(of: value)`.
    let valueSum: UInt64
    /// The key was not there before it.
    var isNew = false

    /// The key was not there when it was changed; whether its deletion is kept, whoever needs it asks the file.
    static let unknown: Int64 = -1

    var state: KeyValue {
        KeyValue(key: key.bytes, value: value, created: created, modified: revision, version: version, lease: lease)
    }
}

/// How far the store with revisions has come.
package struct RevisionCounters: Equatable, Sendable {
    package var current: Int64 = 1
    package var compacted: Int64 = 0
    /// Number of the last change of a key.
    package var change: Int64 = 0

    package init() {}

    package init(current: Int64, compacted: Int64, change: Int64) {
        self.current = current
        self.compacted = compacted
        self.change = change
    }

    /// Nobody has used it yet.
    var isUntouched: Bool { self == RevisionCounters() }
}

/// Changes of the store with revisions that are applied and not yet in `tree.db`.
struct RevisionLayer: Sendable {
    /// Number of the first of `changes`; the others follow without a gap.
    let first: Int64
    private(set) var changes: [RevisionChange] = []
    /// Nil: ended.
    private(set) var leases: [Int64: Int64?] = [:]
    /// The changes to lease checkpoints, merged into one.
    private(set) var leaseCheckpoint = LeaseCheckpoint()
    /// Keys that were given a lease; they may have lost it again.
    private(set) var leased: [Int64: [KeyBytes]] = [:]
    /// Roughly what it holds.
    private(set) var bytes = 0
    /// What the table forgets when this layer is given out; it travels along to be freed where nobody waits.
    var unneeded = KeyGeneration()

    /// Each changed key once, in the order of the first change; the first `indexed` of them stand in `sorted`, too. Range reads are rarer than changes,
    /// so it is made when one comes.
    private var touched: [SortedKeys.Element] = []
    private var indexed = 0
    private var sorted = SortedKeys()

    /// - Parameter expected: how many changes may come.
    init(first: Int64, expected: Int = 0) {
        self.first = first
        changes.reserveCapacity(expected)
    }

    var isEmpty: Bool { changes.isEmpty && leases.isEmpty && leaseCheckpoint == LeaseCheckpoint() }

    /// Number of the next change.
    var end: Int64 { first + Int64(changes.count) }

    subscript(number: Int64) -> RevisionChange? { number >= first && number < end ? changes[Int(number - first)] : nil }

    /// The last change whose revision is not after `revision`; nil when that is before this layer.
    func last(upTo revision: Int64) -> Int64? {
        var (low, high) = (0, changes.count)
        while low < high {
            let middle = low + (high - low) / 2
            if changes[middle].revision <= revision { low = middle + 1 } else { high = middle }
        }
        return low == 0 ? nil : first + Int64(low) - 1
    }

    mutating func append(_ change: consuming RevisionChange) {
        bytes += 240 + change.key.bytes.count + change.value.count
        if change.lease != 0, change.version != 0 { leased[change.lease, default: []].append(change.key) }
        changes.append(change)
    }

    /// - Precondition: this layer has not changed it before.
    mutating func touch(_ key: KeyBytes, wasThere: Bool) { touched.append(SortedKeys.Element(key: key, wasThere: wasThere)) }

    mutating func set(lease id: Int64, seconds: Int64?) {
        leases[id] = .some(seconds)
        bytes += 64
    }

    mutating func record(_ change: LeaseCheckpoint) {
        leaseCheckpoint.clock = max(leaseCheckpoint.clock, change.clock)
        leaseCheckpoint.deadlines.merge(change.deadlines) { _, newer in newer }
        bytes += 64 * change.deadlines.count
    }

    /// The changed keys, in order.
    mutating func touchedKeys() -> SortedKeys {
        for element in touched[indexed...] { sorted.insert(element) }
        indexed = touched.count
        return sorted
    }

    /// The last change of each key.
    var lastChanges: LastChanges { LastChanges(count: changes.count) { changes[$0].key.bytes } }
}

/// The newest state of a key as the table knows it.
struct KnownKey: Sendable {
    /// Nil: the key is not there.
    var state: KeyValue?
    /// False: `state` lacks its value, which is a longer one.
    var hasValue = true
    var valueSum: UInt64 = 0
    /// Its last change, a deletion too; `RevisionChange.unknown` when it is not there, and only the file could tell.
    var change: Int64
    /// Number of the layer that changed it last; zero for one that was only read.
    var layer: UInt64 = 0

    /// Comparing `state` with nil would copy it.
    var isThere: Bool { if case .some = state { true } else { false } }
}
