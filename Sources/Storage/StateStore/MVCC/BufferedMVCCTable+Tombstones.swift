import Codec
import MVCC
import SQLite
import StorageFiles

/// Large deletions, and the keys of leases.
///
/// Three rules make a `RangeTombstone` visible. Cached keys are marked as deleted when it is added. A stored row is
/// deleted if a later tombstone covers it. Scans and counts leave out what the tombstones that the database lacks
/// cover.
extension BufferedMVCCTable {
    /// Whether the hash still includes keys that a tombstone has deleted.
    var hasTombstones: Bool { !tombstones.isEmpty }

    /// The tombstones that the database does not reflect. The frozen buffer may be committed before this thread is
    /// notified.
    ///
    /// - Precondition: A read transaction is open, and the result is used only within it.
    func unflushedTombstones() throws(StorageError) -> [RangeTombstone] {
        guard hasTombstones else { return [] }
        let stored = try rows.lastChange()
        return tombstones.filter { $0.first > stored }
    }

    package func deleteIfLarge(_ target: LargeDeletion.Target, at revision: Int64, withValues: Bool)
        throws(StorageError)
        -> LargeDeletion?
    {
        guard let limit = largeDeletionLimit, target.range.end != .single else { return nil }
        return try reader.withSnapshot { () throws(StorageError) -> LargeDeletion? in
            guard try isLarge(target, limit, withValues: withValues) else { return nil }
            let count = try countKeys(of: target)
            let buffered = try bufferedKeys(of: target)
            let deletion = LargeDeletion(range: try bounds(of: target, buffered), revision: revision, count: count)
            add(
                RangeTombstone(
                    target: target, deletion: deletion, first: active.end, offset: active.changes.count,
                    bufferedKeys: buffered,
                    time: time, client: client))
            return deletion
        }
    }

    private func countKeys(of target: LargeDeletion.Target) throws(StorageError) -> Int64 {
        guard let lease = target.lease else { return try count(in: target.range, at: nil) }
        var count: Int64 = 0
        try visitKeys(ofLease: lease) { _ in
            count += 1
            return true
        }
        return count
    }

    /// Reads what an ordinary deletion would read, until that reaches the limit.
    private func isLarge(_ target: LargeDeletion.Target, _ limit: LargeDeletionLimit, withValues: Bool)
        throws(StorageError)
        -> Bool
    {
        let isCrowded = limit.isCrowded(
            changes: active.changes.count - active.batchStart.changes, bytes: active.bytes - active.batchStart.bytes)
        let deadline = limit.now() + LargeDeletionLimit.maxReadNanoseconds
        // The index comes first, because its pages hold many keys each.
        for isIndexOnly in withValues || target.lease != nil ? [true, false] : [true] {
            var full = limit.size
            var reduced = limit.reducedSize
            var isLarge = false
            try visitStates(of: target, isIndexOnly: isIndexOnly, withValues: withValues && !isIndexOnly) { state in
                full.subtract(state)
                reduced.subtract(state)
                isLarge = full.isExhausted || reduced.isExhausted && (isCrowded || limit.now() >= deadline)
                return !isLarge
            }
            if isLarge || !withValues && !reduced.isExhausted { return isLarge }
        }
        return false
    }

    /// Visits the keys of a target until `body` returns false.
    private func visitStates(
        of target: LargeDeletion.Target, isIndexOnly: Bool, withValues: Bool, _ body: (KeyValue) -> Bool
    )
        throws(StorageError)
    {
        switch target {
        case .range(let range):
            _ = try scan(range, at: nil, isDescending: false, withValues: withValues) { body(KeyValue(copying: $0)) }
        case .lease(let id):
            try visitKeys(ofLease: id) { (key) throws(StorageError) in
                body(try (isIndexOnly ? nil : state(of: key, at: nil, withValue: withValues)) ?? KeyValue(key: key))
            }
        }
    }

    /// `RangeTombstone.bufferedKeys`.
    private func bufferedKeys(of target: LargeDeletion.Target) throws(StorageError) -> [KeyBytes: Int64] {
        var found: [KeyBytes: Int64] = [:]
        var keys = target.lease.map { (frozen?.leased[$0] ?? []) + (active.leased[$0] ?? []) } ?? []
        for buffer in target.lease == nil ? snapshot().buffers : [] {
            buffer.forEach(in: target.range) { keys.append($0.key) }
        }
        for key in keys {
            let cached = try lookUp(key)
            if let state = cached.state, target.covers(key.bytes, lease: state.lease) { found[key] = cached.change }
        }
        return found
    }

    /// `LargeDeletion.range`.
    private func bounds(of target: LargeDeletion.Target, _ buffered: [KeyBytes: Int64]) throws(StorageError) -> KeyRange
    {
        guard let lease = target.lease else { return target.range }
        let keys = try rows.outermostKeys(ofLease: lease) + buffered.keys
        guard let first = keys.min(), let last = keys.max() else { return target.range }
        return KeyRange(first.bytes, .before(last.bytes + [0]))
    }

    // MARK: The keys of a lease

    package func keys(ofLease id: Int64) throws(StorageError) -> [[UInt8]] {
        try keys(ofLease: id, below: .none) ?? []
    }

    /// The keys in order; nil if they reach the limit.
    func keys(ofLease id: Int64, below limit: RangeLimit) throws(StorageError) -> [[UInt8]]? {
        var keys = [KeyBytes]()
        var remaining = limit
        try visitKeys(ofLease: id) { key in
            keys.append(KeyBytes(key))
            remaining.subtract(KeyValue(key: key))
            return !remaining.isExhausted
        }
        return remaining.isExhausted ? nil : keys.sorted().map(\.bytes)
    }

    /// Visits the keys that are attached to a lease, in no particular order, until `body` returns false.
    ///
    /// - Parameter skippedRange: Returns a range around a key to leave out all keys in it. Their rows are not read.
    func visitKeys(
        ofLease id: Int64, skipping skippedRange: ([UInt8]) -> KeyRange? = { _ in nil },
        _ body: ([UInt8]) throws(StorageError) -> Bool
    ) throws(StorageError) {
        try reader.withSnapshot { () throws(StorageError) in
            var buffered = Set<KeyBytes>()
            var skipped: KeyRange?
            for buffer in [frozen, active] {
                for key in buffer?.leased[id] ?? [] where skipped?.contains(key.bytes) != true {
                    skipped = skippedRange(key.bytes)
                    guard skipped == nil, buffered.insert(key).inserted else { continue }
                    if try lookUp(key).state?.lease == id, try !body(key.bytes) { return }
                }
            }
            let unflushed = try unflushedTombstones()
            guard !unflushed.contains(where: { $0.target == .lease(id) }) else { return }
            var parts = unflushed.remainder(of: KeyRange([], .open))
            while let part = parts.popLast() {
                let keys = try rows.selectKeys(ofLease: id, in: part)
                defer { keys.reset() }
                while try keys.step() {
                    let key = KeyBytes(keys.bytes(0))
                    if let skipped = skippedRange(key.bytes) {
                        parts += KeyRange(key.bytes, part.end).subtracting(skipped)
                        break
                    }
                    // A key that is not cached has not changed since the last flush.
                    if buffered.contains(key) || findCached(key).map({ $0.state?.lease != id }) ?? false { continue }
                    if try !body(key.bytes) { return }
                }
            }
        }
    }
}
