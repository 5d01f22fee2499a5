import MVCC
import SQLite

/// Large deletions, and the keys of leases.
///
/// Three rules make a `RangeTombstone` visible. Cached keys are marked as deleted when it is added. A stored row is deleted if a
/// later tombstone covers it. Scans and counts leave out what the tombstones that the database lacks cover.
extension BufferedMVCCTable {
    /// Whether the hash still includes keys that a tombstone has deleted.
    var hasTombstones: Bool { !tombstones.isEmpty }

    /// The tombstones that the database does not reflect. The frozen buffer may be committed before this thread is notified.
    ///
    /// - Precondition: A read transaction is open, and the result is used only within it.
    func unflushedTombstones() throws(StorageError) -> [RangeTombstone] {
        guard hasTombstones else { return [] }
        let stored = try mapErrors { () throws(SQLiteError) in try rows?.lastChange() ?? 0 }
        return tombstones.filter { $0.first > stored }
    }

    package func deleteIfLarge(_ target: LargeDeletion.Target, at revision: Int64, withValues: Bool) throws(StorageError)
        -> LargeDeletion?
    {
        guard let limit = largeDeletionLimit, target.range.end != .single else { return nil }
        return try reader.withSnapshot { () throws(StorageError) -> LargeDeletion? in
            // Many smaller deletions add up before the buffer can be frozen, in one entry or in one batch of entries.
            let (changes, bytes) = (active.changes.count - active.batchStart.changes, active.bytes - active.batchStart.bytes)
            let isCrowded = changes / 8 > limit.keys || bytes / 8 > limit.bytes
            let allowed = isCrowded ? RangeLimit(keys: limit.keys / 64 + 1, bytes: limit.bytes / 64 + 1) : limit
            // The keys come first, because each value may have to be read from the disk.
            var isLarge = try exhausts(allowed, target, withValues: false)
            if withValues, !isLarge { isLarge = try exhausts(allowed, target, withValues: true) }
            guard isLarge else { return nil }
            let count = try countKeys(of: target)
            let buffered = try bufferedKeys(of: target)
            let deletion = LargeDeletion(range: try bounds(of: target, buffered), revision: revision, count: count)
            add(
                RangeTombstone(
                    target: target, deletion: deletion, first: active.end, offset: active.changes.count, bufferedKeys: buffered,
                    time: time, client: client))
            return deletion
        }
    }

    private func countKeys(of target: LargeDeletion.Target) throws(StorageError) -> Int64 {
        guard let lease = target.lease else { return try countLatest(target.range) }
        let unflushed = try unflushedTombstones()
        return try storedCount(target.range, lease: lease, without: unflushed)
            + bufferedDelta(target.range, lease: lease, without: unflushed)
    }

    /// Whether there are keys to delete, and they reach the limit.
    private func exhausts(_ limit: RangeLimit, _ target: LargeDeletion.Target, withValues: Bool) throws(StorageError) -> Bool {
        var remaining = limit
        switch target {
        case .range(let range):
            for state in try states(in: range, at: nil, limit: limit, withValues: withValues) { remaining.subtract(state) }
        case .lease(let id):
            try visitKeys(ofLease: id) { (key) throws(StorageError) in
                remaining.subtract(try (withValues ? state(of: key, at: nil, withValue: true) : nil) ?? KeyValue(key: key))
                return !remaining.isExhausted
            }
        }
        return remaining.isExhausted && remaining.keys < limit.keys
    }

    /// `RangeTombstone.bufferedKeys`.
    private func bufferedKeys(of target: LargeDeletion.Target) throws(StorageError) -> [KeyBytes: Int64] {
        var found: [KeyBytes: Int64] = [:]
        let (touched, range) = (touchedKeys(), target.range)
        for keys in [touched.frozen, touched.current] {
            var position = keys.start(at: KeyBytes(range.start))
            while let key = keys.element(at: position)?.key, range.contains(key.bytes) {
                keys.advance(&position)
                let cached = try lookUp(key)
                if let state = cached.state, target.covers(key.bytes, lease: state.lease) { found[key] = cached.change }
            }
        }
        return found
    }

    /// `LargeDeletion.range`.
    private func bounds(of target: LargeDeletion.Target, _ buffered: [KeyBytes: Int64]) throws(StorageError) -> KeyRange {
        guard let lease = target.lease else { return target.range }
        let keys = try mapErrors { () throws(SQLiteError) in try rows?.outermostKeys(ofLease: lease) ?? [] } + buffered.keys
        guard let first = keys.min(), let last = keys.max() else { return target.range }
        return KeyRange(first.bytes, .before(last.bytes + [0]))
    }

    /// The last change of a deleted key before change `number`, if a tombstone that the database lacks has deleted the key.
    func lastChange(ofHidden key: KeyBytes, before number: Int64) throws(StorageError) -> Int64? {
        let unflushed = try unflushedTombstones().filter { $0.first < number }
        if unflushed.isEmpty { return nil }
        for tombstone in unflushed.reversed() { if let change = tombstone.bufferedKeys[key] { return change } }
        return try mapErrors { () throws(SQLiteError) in try rows?.newest(key)?.change }
    }

    // MARK: The keys of a lease

    package func keys(ofLease id: Int64) throws(StorageError) -> [[UInt8]] {
        var keys: [KeyBytes] = []
        try visitKeys(ofLease: id) { key in
            keys.append(KeyBytes(key))
            return true
        }
        return keys.sorted().map(\.bytes)
    }

    /// Visits the keys that are attached to a lease, in no particular order, until `body` returns false.
    func visitKeys(ofLease id: Int64, _ body: ([UInt8]) throws(StorageError) -> Bool) throws(StorageError) {
        try reader.withSnapshot { () throws(StorageError) in
            var buffered = Set<KeyBytes>()
            for buffer in [frozen, active] {
                for key in buffer?.leased[id] ?? [] where buffered.insert(key).inserted {
                    if try lookUp(key).state?.lease == id, try !body(key.bytes) { return }
                }
            }
            let unflushed = try unflushedTombstones()
            guard let rows, !unflushed.contains(where: { $0.target == .lease(id) }) else { return }
            for part in unflushed.remainder(of: KeyRange([], .open)) {
                let keys = try mapErrors { () throws(SQLiteError) in try rows.selectKeys(ofLease: id, in: part) }
                defer { keys.reset() }
                while try mapErrors({ () throws(SQLiteError) in try keys.step() }) {
                    let key = KeyBytes(keys.bytes(0))
                    // A key that is not cached has not changed since the last flush.
                    if buffered.contains(key) || findCached(key).map({ $0.state?.lease != id }) ?? false { continue }
                    if try !body(key.bytes) { return }
                }
            }
        }
    }
}
