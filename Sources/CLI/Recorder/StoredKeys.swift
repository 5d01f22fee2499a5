import History
import MVCC
import StateStore

/// A cursor over the flushed keys of a recording.
struct StoredKeys {
    private let reader: StateReader
    private let withValues: Bool
    private var page: ArraySlice<(key: [UInt8], state: KeyState?)> = []
    /// No key lies between this one and the first of `page`.
    private var position: [UInt8] = []

    init(_ reader: StateReader, withValues: Bool) {
        self.reader = reader
        self.withValues = withValues
    }

    /// The first key that is not less than `start`. It is fastest in ascending order.
    mutating func first(from start: [UInt8]) throws -> (key: [UInt8], state: KeyState?)? {
        page = start.compareBytes(to: position) < 0 ? [] : page.drop { $0.key.compareBytes(to: start) < 0 }
        position = start
        if page.isEmpty {
            let rest = KeySelection(.v3, KeyRange(start, .open))
            page = try reader.keys(of: rest, withValues: withValues, limit: PageLimit(items: 64)).keys[...]
        }
        return page.first
    }

    /// The total size of the keys and values in a range.
    mutating func bytes(in range: KeyRange) throws -> Int {
        var start = range.start
        var bytes = 0
        while let (key, state) = try first(from: start), range.contains(key) {
            start = key + [0]
            bytes = bytes + key.count + (state?.value.count ?? 0)
        }
        return bytes
    }
}

/// Compares a listing of the cluster with the recorded keys. A cluster ID proves nothing: a restore with the same flags
/// keeps it.
struct ListingComparison {
    let revision: Int64
    private unowned let store: RecordingStore
    private var stored: StoredKeys
    private let storedCount: Int64
    /// The listed keys that existed at the recorded revision.
    private var survivors: Int64 = 0
    private(set) var isContradicted = false

    /// The store must not flush a revision meanwhile.
    init(_ store: RecordingStore, at revision: Int64) throws {
        self.store = store
        self.revision = revision
        stored = store.flushedKeys(withValues: true)
        storedCount = try store.keyCount(at: revision)
    }

    private mutating func recordedState(of key: [UInt8]) throws -> KeyState? {
        guard revision == store.committedRevision else {
            return try store.state(of: key, at: revision).map { KeyState($0) }
        }
        return try stored.first(from: key).flatMap { $0.key == key ? $0.state : nil }
    }

    mutating func add(_ listed: KeyValue) throws {
        guard listed.created <= revision, !isContradicted else { return }
        survivors += 1
        guard let old = try recordedState(of: listed.key) else {
            isContradicted = true
            return
        }
        isContradicted =
            listed.modified <= revision
            ? old != KeyState(listed) : old.created != listed.created || old.version >= listed.version
    }

    /// For a listing at the recorded revision.
    var isEqual: Bool { !isContradicted && survivors == storedCount }
    /// For a later listing. If no key has survived, nothing connects the two.
    var mayBeSuccessor: Bool { !isContradicted && (survivors > 0 || storedCount == 0) }
}
