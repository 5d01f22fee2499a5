import MVCC
import SQLite
import StorageFiles
import V2Store

/// The MVCC table: recent changes in write buffers, everything else in the state database.
///
/// Lookups go through a `BufferCache`. Unlike in `BufferedNodeTable`, a buffer holds every change, not only the last
/// one of each key, because all of them stay in the history. Changes are numbered consecutively across the buffers and
/// the database, so the number locates a change. The changes of one key form a chain (`previous`) that leads from
/// memory into the database.
///
/// A class, like `BufferedNodeTable`. Confined to one thread.
package final class BufferedMVCCTable: MVCCTable {
    package typealias Failure = StorageError

    private(set) var active: MVCCWriteBuffer
    private(set) var frozen: MVCCWriteBuffer?
    /// Those of both buffers, oldest first.
    private(set) var tombstones: [RangeTombstone] = []
    /// Nil if no deletion becomes a tombstone.
    var largeDeletionLimit: LargeDeletionLimit?
    /// The change to the hash of all live keys since this table was created, except by tombstones.
    private(set) var hash = StateHash()
    /// The time and client of the entry being applied, which are recorded in the history.
    var time: Int64 = 0
    var client: [UInt8] = []

    let reader: StateReader
    let rows: MVCCReader
    var existenceFilter = KeyExistenceFilter(maxSegments: 7)
    private var cache = BufferCache<KeyCache>()
    /// The last lookup, even if it did not fit in the cache: usually that key is changed next.
    private var lastRead: LastRead?
    private(set) var leases: StoredLeases
    private let pageCounts = PageCountCache()
    let published: PublishedBuffers
    private var countIndex = RangeCountIndex()
    /// The revision of the last change.
    private(set) var latestRevision: Int64

    /// The size up to which a cache generation outlasts its write buffer, so that most puts to a small store read
    /// nothing.
    private static var generationBytes: Int { CacheScale.scale(12 << 20) }

    private struct LastRead {
        let key: KeyCache.Key
        let cached: CachedKey
    }

    init(reader: StateReader, _ counters: MVCCCounters, leases: StoredLeases) {
        self.reader = reader
        latestRevision = counters.current
        rows = reader.mvcc
        active = MVCCWriteBuffer(first: counters.change + 1)
        self.leases = leases
        published = PublishedBuffers(
            BufferSnapshot.Unsorted(
                active: active.shared, storedRevision: counters.current, latestRevision: counters.current,
                pageCounts: pageCounts)
        )
    }

    /// The number of the last change.
    var change: Int64 { active.end - 1 }

    /// The last revision before the write buffers. The state database has reached it.
    var storedRevision: Int64 {
        let firstChange = frozen?.changes.first?.revision ?? active.changes.first?.revision
        return min((firstChange ?? .max) - 1, (tombstones.first?.deletion.revision ?? .max) - 1, latestRevision)
    }

    // MARK: Single keys

    package func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(StorageError) -> KeyValue? {
        let key = KeyBytes(key)
        guard let revision, revision < latestRevision else { return try latestState(key, withValue: withValue) }
        return try withView { (view) throws(StorageError) in
            try view.state(of: key.bytes, at: revision, withValue: withValue)
        }
    }

    private func latestState(_ key: KeyBytes, withValue: Bool) throws(StorageError) -> KeyValue? {
        var cached = try lookUp(key)
        guard var state = cached.state else { return nil }
        guard withValue else {
            state.value = []
            return state
        }
        if cached.hasValue { return state }
        state.value = try value(of: cached.change)
        if state.value.count < BufferCache<KeyCache>.maxBytesRead / 16 {
            cached.state = state
            cached.hasValue = true
            lastRead = nil
            addToCache(cached, at: KeyCache.Key(key))
        }
        return state
    }

    private func value(of change: Int64) throws(StorageError) -> [UInt8] {
        if let change = bufferedChange(change) { return change.value }
        return try rows.value(of: change)
    }

    /// The latest state of a key, from the cache or the database. A long stored value is not loaded.
    func lookUp(_ key: KeyBytes) throws(StorageError) -> CachedKey { try read(key).cached }

    private func read(_ key: KeyBytes) throws(StorageError) -> LastRead {
        if let lastRead, lastRead.key.bytes == key { return lastRead }
        let key = KeyCache.Key(key)
        let read = LastRead(key: key, cached: try fetch(key))
        lastRead = read
        return read
    }

    /// Caches the result if it took a database lookup.
    private func fetch(_ key: KeyCache.Key) throws(StorageError) -> CachedKey {
        if let cached = cache.find(key) { return cached }
        let absent = CachedKey(state: nil, change: MVCCChange.unknown)
        guard existenceFilter.mayContain(key.bytes.bytes) else { return absent }
        let cached = try readStoredKey(key.bytes) ?? absent
        addToCache(cached, at: key)
        return cached
    }

    private func readStoredKey(_ key: KeyBytes) throws(StorageError) -> CachedKey? {
        if let cached = try rows.newest(key) {
            return cached.state.map { tombstones.hide($0, writtenBy: cached.change) } == true ? nil : cached
        }
        try existenceFilter.recordMiss { last, count throws(StorageError) in
            try rows.keys(after: last, count: count, maxBytes: KeyExistenceFilter.bytesPerLoad)
        }
        return nil
    }

    // MARK: Changes

    package func put(_ state: KeyValue, over _: KeyValue?) throws(StorageError) {
        let key = KeyBytes(state.key)
        let before = try read(key)
        let sum = StateHash.sum(of: state.value)
        removeFromHash(of: before.cached)
        hash.add(state, valueSum: sum)
        let change = MVCCChange(
            key: key, revision: state.modified, created: state.created, version: state.version, lease: state.lease,
            previous: before.cached.change,
            time: time, client: client, value: state.value, valueSum: sum, isNew: !before.cached.exists)
        append(
            change, over: before,
            CachedKey(state: state, valueSum: sum, change: active.end, bufferNumber: cache.bufferNumber))
    }

    package func delete(_ old: KeyValue, at revision: Int64) throws(StorageError) {
        let key = KeyBytes(old.key)
        let before = try read(key)
        removeFromHash(of: before.cached)
        let change = MVCCChange(
            key: key, revision: revision, created: 0, version: 0, lease: 0, previous: before.cached.change, time: time,
            client: client, value: [],
            valueSum: 0)
        append(change, over: before, CachedKey(state: nil, change: active.end, bufferNumber: cache.bufferNumber))
    }

    private func append(_ change: consuming MVCCChange, over read: LastRead, _ cached: consuming CachedKey) {
        let existed = read.cached.exists
        let exists = cached.exists
        if !existed, exists { existenceFilter.insert(change.key.bytes) }
        if existed, !exists { existenceFilter.recordDeletions(1) }
        if existed != exists { countIndex.recordChange(change.key, exists: exists) }
        latestRevision = change.revision
        active.append(change)
        cache.young.set(cached, at: read.key)
        lastRead = nil
    }

    func add(_ tombstone: RangeTombstone) {
        active.append(tombstone)
        tombstones.append(tombstone)
        existenceFilter.recordDeletions(Int(tombstone.end - tombstone.first))
        cache.young.delete(tombstone.target)
        cache.old.delete(tombstone.target)
        countIndex = RangeCountIndex()
        latestRevision = tombstone.deletion.revision
        lastRead = nil
    }

    private func removeFromHash(of cached: CachedKey) {
        guard let state = cached.state else { return }
        hash.remove(
            key: state.key, created: state.created, modified: state.modified, version: state.version,
            lease: state.lease,
            valueSum: cached.valueSum)
    }

    /// Nothing to do here: the store rejects reads of compacted revisions, and `MVCCWriter.sweep` deletes the rows
    /// later.
    package func compact(to _: Int64) {}

    // MARK: Leases

    package func grantedTTL(ofLease id: Int64) -> Int64? { leases.table[id]?.seconds }

    package func grant(lease id: Int64, seconds: Int64) {
        leases.set(id, seconds: seconds)
        active.set(lease: id, seconds: seconds)
    }

    package func remove(lease id: Int64) {
        if let lease = leases.table[id], lease.deadline != LeaseCheckpoint.reset {
            active.record(LeaseCheckpoint(deadlines: [id: LeaseCheckpoint.reset]))
        }
        leases.set(id, seconds: nil)
        active.set(lease: id, seconds: nil)
    }

    package func recordCheckpoint(_ change: LeaseCheckpoint) {
        leases.apply(change)
        active.record(change)
    }

    // MARK: Write buffers

    func beginBatch() { active.batchStart = (active.changes.count, active.bytes) }

    /// Freezes the active buffer and returns it for flushing. The previous flush must be complete.
    func freeze() -> MVCCWriteBuffer {
        active.leasesChecksum = leases.checksum
        active.share()
        frozen = active
        var buffer = active
        // Reserve slightly more than last time, because growing near the end would copy everything.
        let expected = min(buffer.changes.count, 1 << 15) / 8 * 9
        buffer.retiredCache = cache.startNextBuffer(
            expected: expected, keepsYoung: cache.young.bytes < Self.generationBytes)
        active = MVCCWriteBuffer(first: buffer.end, expected: expected)
        return buffer
    }

    /// Drops the frozen buffer after its commit. Returns it so that another thread can free it.
    func dropFrozen() -> MVCCWriteBuffer? {
        let dropped = frozen.take()
        tombstones = active.tombstones
        publish()
        return dropped
    }

    /// As in `BufferedNodeTable`.
    func resetFilterIfFull() { existenceFilter.resetIfFull() }

    /// As in `BufferedNodeTable`.
    var cachedCount: Int { cache.count }

    func dropCache() -> [KeyCache] {
        lastRead = nil
        // Also release the capacity that was reserved for the burst to continue.
        active = MVCCWriteBuffer(first: active.first)
        return cache.removeAll()
    }

    func bufferedChange(_ change: Int64) -> MVCCChange? { active[change] ?? frozen?[change] }

    // MARK: Snapshots

    func snapshot() -> BufferSnapshot { BufferSnapshot(unsortedSnapshot()) }

    /// Shows the changes so far to other threads. Called between two entries.
    func publish() { published.publish(unsortedSnapshot()) }

    private func unsortedSnapshot() -> BufferSnapshot.Unsorted {
        active.share()
        return BufferSnapshot.Unsorted(
            active: active.shared, frozen: frozen?.shared, tombstones: tombstones, storedRevision: storedRevision,
            latestRevision: latestRevision, countIndex: countIndex, pageCounts: pageCounts)
    }

    /// Takes over the counts whose transaction lacked only changes that are still in the write buffers.
    func learn(_ counts: BucketCounts) {
        for bucket in counts.all where bucket.storedRevision >= storedRevision {
            var buffers = snapshot()
            // Or each bucket would copy the index.
            buffers.countIndex = RangeCountIndex()
            if buffers.hasTombstone(in: bucket.range, after: bucket.storedRevision, at: ReadPoint()) { continue }
            countIndex.add(bucket.range, storedKeys: bucket.keys) {
                buffers.addedKeys(in: bucket.range, after: bucket.storedRevision, at: ReadPoint())
            }
        }
    }

    // MARK: Cache

    func findCached(_ key: KeyBytes) -> CachedKey? { cache.find(KeyCache.Key(key)) }

    private func addToCache(_ cached: CachedKey, at key: KeyCache.Key) {
        if cached.bufferNumber == 0 {
            let bytes = KeyCache.bytes(of: cached, at: key)
            guard cache.admitRead(bytes: bytes, areBuffersEmpty: active.isEmpty && frozen == nil) else { return }
        }
        cache.young.set(cached, at: key)
    }
}

extension StateHash {
    mutating func add(_ state: KeyValue, valueSum: UInt64) {
        add(
            key: state.key, created: state.created, modified: state.modified, version: state.version,
            lease: state.lease,
            valueSum: valueSum)
    }
}

/// Ranges and old revisions, which this thread reads through a `MergedView` as the read pools do.
extension BufferedMVCCTable {
    func withView<Value>(_ body: (MergedView) throws(StorageError) -> Value) throws(StorageError) -> Value {
        let (value, counts) = try reader.withSnapshot { () throws(StorageError) in
            let view = MergedView(snapshot(), rows, stored: try rows.counters())
            return (try body(view), view.counts)
        }
        learn(counts)
        return value
    }

    package func scan(
        _ range: KeyRange, at revision: Int64?, isDescending: Bool, withValues: Bool, _ body: (BorrowedKeyValue) -> Bool
    ) throws(StorageError) -> KeyRange? {
        try withView { (view) throws(StorageError) in
            try view.scan(range, at: revision, isDescending: isDescending, withValues: withValues, body)
        }
    }

    package func countSome(in range: KeyRange, at revision: Int64?) throws(StorageError) -> (
        count: Int64, rest: [KeyRange]
    ) {
        try withView { (view) throws(StorageError) in try view.countSome(in: range, at: revision) }
    }

    /// The number of the last change at or before `revision`.
    func lastChange(upTo revision: Int64) throws(StorageError) -> Int64 {
        if let change = active.lastChange(upTo: revision) ?? frozen?.lastChange(upTo: revision) { return change }
        let stored = (frozen?.first ?? active.first) - 1
        if revision >= storedRevision { return stored }
        return try rows.lastChange(upTo: revision, among: stored)
    }
}
