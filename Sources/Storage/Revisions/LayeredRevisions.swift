import Keyspace
import Revisions
import SQLite

/// The keys of the store with revisions as they are applied: what has changed lately in memory, everything else in `tree.db`.
///
/// Layers and generations are those of `LayeredTable`; a layer holds every change, not only the last one of each key, since all of them stay in the
/// history. Changes are numbered without a gap across the layers and the file, so the number tells where one is, and the changes of a key
/// are a chain (`previous`) that goes through memory into the file.
///
/// Reads of a range merge the keys that the layers have changed with those of the file. The file may hold the frozen layer already, or not yet:
/// what memory says of a key counts.
///
/// A class, as `LayeredTable` is; confined to one thread.
package final class LayeredRevisions: RevisionTable {
    package typealias Failure = StorageError

    private(set) var current: RevisionLayer
    private(set) var frozen: RevisionLayer?
    /// What has come to the digest of all living keys since this table was made.
    private(set) var hash = StateHash()
    /// Of the entry that is applied: they go into the history.
    var time: Int64 = 0
    var client: [UInt8] = []

    let file: TreeReader
    let rows: RevisionRows?
    private var storedKeys = StoredKeys()
    private var young = KeyGeneration()
    private var old = KeyGeneration()
    /// Number of the current layer.
    private var layer: UInt64 = 1
    /// What was read from the file into the young generation, in bytes, roughly.
    private var bytesRead = 0
    /// What was read last, whether there was room to keep it or not: mostly it is changed next.
    private var lastRead: LastRead?
    private var secondsOfLeases: [Int64: Int64]
    /// `StateChecksum.sum(of:)` over all leases, kept incrementally.
    private(set) var leasesSum: UInt64
    private(set) var leaseCheckpoint: LeaseCheckpoint
    /// The last answer of `last(upTo:)`: lists of the past come in pages.
    var lastBound: (revision: Int64, change: Int64)?
    var pages = CountedPages()
    var stretches = CountedStretches()
    /// How many more keys the present question may look at. Below 0 it has come to its end, and what it is given is not all.
    var keysLeft = Int.max
    /// How many stretches it may count anew. Below 0 there are more, or more keys at an old revision; what was counted need not be counted again.
    var stretchesLeft = Int.max
    /// Counts at old revisions that were cut short, and go on when the same is asked again.
    var begunCounts: [BegunCount] = []
    /// Of the last change.
    private(set) var newestRevision: Int64

    private struct LastRead {
        let key: KeyGeneration.Key
        let known: KnownKey
    }

    /// For each generation.
    private static let bytesReadMax = 2 << 20

    init(file: TreeReader, _ counters: RevisionCounters) throws(StorageError) {
        self.file = file
        newestRevision = counters.current
        rows = file.revisions
        current = RevisionLayer(first: counters.change + 1)
        leaseCheckpoint = try storing { () throws(SQLiteError) in try file.revisions?.leaseCheckpoint() ?? LeaseCheckpoint() }
        secondsOfLeases = try storing { () throws(SQLiteError) in try file.revisions?.leases() ?? [:] }
        leasesSum = StateChecksum.sum(of: secondsOfLeases)
    }

    /// Number of the last change.
    var change: Int64 { current.end - 1 }

    // MARK: One key

    package func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(StorageError) -> KeyValue? {
        let key = KeyBytes(key)
        guard let revision, revision < newestRevision else { return try newest(key, withValue: withValue) }
        return try file.atOneMoment { () throws(StorageError) in
            try state(of: key, try known(key), upTo: try last(upTo: revision), withValue: withValue)
        }
    }

    private func newest(_ key: KeyBytes, withValue: Bool) throws(StorageError) -> KeyValue? {
        var known = try known(key)
        guard var state = known.state else { return nil }
        guard withValue else {
            state.value = []
            return state
        }
        if known.hasValue { return state }
        state.value = try value(of: known.change)
        if state.value.count < LayeredRevisions.bytesReadMax / 16 {
            (known.state, known.hasValue) = (state, true)
            lastRead = nil
            keep(known, at: KeyGeneration.Key(key))
        }
        return state
    }

    private func value(of change: Int64) throws(StorageError) -> [UInt8] {
        if let change = inMemory(change) { return change.value }
        return try storing { () throws(SQLiteError) in try rows?.value(of: change) ?? [] }
    }

    /// What memory or the file says of a key now; a longer value of the file is left out.
    func known(_ key: KeyBytes) throws(StorageError) -> KnownKey { try read(key).known }

    private func read(_ key: KeyBytes) throws(StorageError) -> LastRead {
        if let lastRead, lastRead.key.bytes == key { return lastRead }
        let key = KeyGeneration.Key(key)
        let read = LastRead(key: key, known: try fetch(key))
        lastRead = read
        return read
    }

    /// What has cost a look into the file is kept.
    private func fetch(_ key: KeyGeneration.Key) throws(StorageError) -> KnownKey {
        if let known = remembered(key) { return known }
        let absent = KnownKey(state: nil, change: RevisionChange.unknown)
        guard storedKeys.mayHold(key.bytes.bytes) else { return absent }
        let known = try stored(key.bytes) ?? absent
        keep(known, at: key)
        return known
    }

    private func stored(_ key: KeyBytes) throws(StorageError) -> KnownKey? {
        guard let rows else { return nil }
        if let known = try storing({ () throws(SQLiteError) in try rows.newest(key) }) { return known }
        try storedKeys.lookedInVain { last, count throws(StorageError) in
            try storing { () throws(SQLiteError) in try rows.keys(behind: last, count: count) }
        }
        return nil
    }

    // MARK: Changing

    package func put(_ state: KeyValue, over _: KeyValue?) throws(StorageError) {
        let key = KeyBytes(state.key)
        let before = try read(key)
        let sum = StateHash.sum(of: state.value)
        forgetDigest(of: before.known)
        hash.add(
            key: state.key, created: state.created, modified: state.modified, version: state.version, lease: state.lease, valueSum: sum)
        let change = RevisionChange(
            key: key, revision: state.modified, created: state.created, version: state.version, lease: state.lease, previous: before.known.change,
            time: time, client: client, value: state.value, valueSum: sum, isNew: !before.known.isThere)
        append(change, over: before, KnownKey(state: state, valueSum: sum, change: current.end, layer: layer))
    }

    package func delete(_ old: KeyValue, at revision: Int64) throws(StorageError) {
        let key = KeyBytes(old.key)
        let before = try read(key)
        forgetDigest(of: before.known)
        let change = RevisionChange(
            key: key, revision: revision, created: 0, version: 0, lease: 0, previous: before.known.change, time: time, client: client, value: [],
            valueSum: 0)
        append(change, over: before, KnownKey(state: nil, change: current.end, layer: layer))
    }

    private func append(_ change: consuming RevisionChange, over read: LastRead, _ known: consuming KnownKey) {
        let (wasThere, isThere) = (read.known.isThere, known.isThere)
        if !wasThere, isThere { storedKeys.note(change.key.bytes) }
        if read.known.layer != layer { current.touch(change.key, wasThere: wasThere) }
        if wasThere != isThere { stretches.note(change.key, isThere: isThere) }
        newestRevision = change.revision
        current.append(change)
        young.set(known, at: read.key)
        lastRead = nil
    }

    private func forgetDigest(of known: KnownKey) {
        guard let state = known.state else { return }
        hash.remove(
            key: state.key, created: state.created, modified: state.modified, version: state.version, lease: state.lease,
            valueSum: known.valueSum)
    }

    /// Reads are refused from now on; the rows go when the writer has time (`RevisionWriter.sweep`).
    package func compact(to _: Int64) {}

    // MARK: Leases

    /// Ordered by id.
    var leases: [(id: Int64, seconds: Int64)] { secondsOfLeases.sorted { $0.key < $1.key }.map { ($0.key, $0.value) } }

    package func seconds(ofLease id: Int64) -> Int64? { secondsOfLeases[id] }

    package func keys(ofLease id: Int64) throws(StorageError) -> [[UInt8]] {
        var keys = Set<KeyBytes>()
        for layer in [frozen, current] { for key in layer?.leased[id] ?? [] { keys.insert(key) } }
        let stored = try storing { () throws(SQLiteError) in try rows?.keys(ofLease: id) ?? [] }
        keys.formUnion(stored)
        var found: [KeyBytes] = []
        // What is not remembered was not changed since the file was written.
        for key in keys { if let known = remembered(KeyGeneration.Key(key)) { if known.state?.lease == id { found.append(key) } } else { found.append(key) } }
        return found.sorted().map(\.bytes)
    }

    package func grant(lease id: Int64, seconds: Int64) {
        if let old = secondsOfLeases.updateValue(seconds, forKey: id) { leasesSum &-= StateChecksum.sum(of: [id: old]) }
        leasesSum &+= StateChecksum.sum(of: [id: seconds])
        current.set(lease: id, seconds: seconds)
    }

    package func end(lease id: Int64) {
        if let old = secondsOfLeases.removeValue(forKey: id) { leasesSum &-= StateChecksum.sum(of: [id: old]) }
        current.set(lease: id, seconds: nil)
        if leaseCheckpoint.deadlines[id] != nil { record(LeaseCheckpoint(deadlines: [id: LeaseCheckpoint.reset])) }
    }

    package func record(_ change: LeaseCheckpoint) {
        leaseCheckpoint.apply(change)
        current.record(change)
    }

    // MARK: Layers

    /// Hands the gathered changes out to be written; the last ones are.
    func freeze() -> RevisionLayer {
        frozen = current
        var given = current
        given.unneeded = old
        // A few more than last time: to grow just before the end would copy all.
        let expected = min(given.changes.count, 1 << 15) / 8 * 9
        (old, young, bytesRead) = (young, KeyGeneration(expected: expected), 0)
        current = RevisionLayer(first: given.end, expected: expected)
        layer += 1
        return given
    }

    /// The frozen layer is committed: the file says the same now. Returns it to be freed by whoever has time.
    func dropFrozen() -> RevisionLayer? {
        defer { frozen = nil }
        return frozen
    }

    /// As in `LayeredTable`.
    func renewStoredKeys() { storedKeys.renew() }

    /// As in `LayeredTable`.
    var remembered: Int { young.count + old.count }

    func forget() -> [KeyGeneration] {
        defer { (young, old, bytesRead, lastRead) = (KeyGeneration(), KeyGeneration(), 0, nil) }
        // With the room that was made for more of the burst.
        current = RevisionLayer(first: current.first)
        return [young, old]
    }

    func inMemory(_ change: Int64) -> RevisionChange? { current[change] ?? frozen?[change] }

    /// The keys that the layers have changed, older layer first.
    func touchedKeys() -> (frozen: SortedKeys, current: SortedKeys) { (frozen?.touchedKeys() ?? SortedKeys(), current.touchedKeys()) }

    // MARK: What memory knows

    /// What a layer has changed is always remembered.
    private func remembered(_ key: KeyGeneration.Key) -> KnownKey? {
        if let known = young.find(key) { return known }
        guard let known = old.find(key) else { return nil }
        young.set(known, at: key)
        return known
    }

    private func keep(_ known: KnownKey, at key: KeyGeneration.Key) {
        let bytes = 200 + 2 * key.bytes.bytes.count + (known.state?.value.count ?? 0)
        if known.layer == 0 {
            if bytesRead + bytes > LayeredRevisions.bytesReadMax {
                // Only what the file says too may be forgotten.
                guard current.isEmpty, frozen == nil else { return }
                (old, young, bytesRead) = (young, KeyGeneration(), 0)
            }
            bytesRead += bytes
        }
        young.set(known, at: key)
    }
}
