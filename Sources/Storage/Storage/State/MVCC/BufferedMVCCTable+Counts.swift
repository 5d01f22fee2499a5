import MVCC
import SQLite

/// Counting live keys at the current revision.
extension BufferedMVCCTable {
    func countLatest(_ range: KeyRange) throws(StorageError) -> Int64 {
        guard range.end != .single else { return try state(of: range.start, at: nil, withValue: false) == nil ? 0 : 1 }
        let start = KeyBytes(range.start)
        let unflushed = try unflushedTombstones()
        if !countIndex.isBoundary(start) {
            let probeCount = try storedCount(range, upTo: countIndex.keysPerBucket + 1, without: unflushed)
            if probeCount <= countIndex.keysPerBucket { return probeCount + (try bufferedDelta(range, without: unflushed)) }
        }
        let end: KeyBytes? = if case .before(let end) = range.end { KeyBytes(end) } else { nil }
        countIndex.split(at: start)
        if let end { countIndex.split(at: end) }
        var index = countIndex.bucketIndex(of: start)
        var count: Int64 = 0
        while index < countIndex.buckets.count, end.map({ countIndex.buckets[index].start < $0 }) ?? true {
            count += try countBucket(index, from: start, to: end, without: unflushed)
            index += 1
        }
        return count
    }

    /// Counts the first `RangeCountIndex.keysPerStep` stored keys of a range that `uncountedBucket` has returned.
    func index(_ range: KeyRange) throws(StorageError) {
        try reader.withSnapshot { () throws(StorageError) in
            let unflushed = try unflushedTombstones()
            for _ in 0..<RangeCountIndex.keysPerStep / countIndex.keysPerBucket {
                guard let bucket = countIndex.uncountedBucket(in: range) else { return }
                let start = KeyBytes(bucket.start)
                _ = try countBucket(countIndex.bucketIndex(of: start), from: start, to: nil, without: unflushed)
            }
        }
    }

    /// Counts the keys of the bucket at `index` that lie between `start` and `end`.
    private func countBucket(_ index: Int, from start: KeyBytes, to end: KeyBytes?, without unflushed: [RangeTombstone])
        throws(StorageError) -> Int64
    {
        let bucket = countIndex.buckets[index]
        let bucketEnd = index + 1 < countIndex.buckets.count ? countIndex.buckets[index + 1].start : nil
        let isPartial = bucket.start < start || end.map { end in bucketEnd.map { end < $0 } ?? true } ?? false
        if !isPartial, let keys = bucket.keys { return keys }
        let subrange = KeyRange(
            max(bucket.start, start).bytes, [bucketEnd, end].compactMap { $0 }.min().map { .before($0.bytes) } ?? .open)
        if isPartial { return try storedCount(subrange, without: unflushed) + bufferedDelta(subrange, without: unflushed) }
        let next = try mapErrors { () throws(SQLiteError) in try rows.key(atOffset: countIndex.keysPerBucket, in: subrange) }
        let counted = next.map { KeyRange(subrange.start, .before($0)) } ?? subrange
        let stored = next != nil && unflushed.isEmpty ? countIndex.keysPerBucket : try storedCount(counted, without: unflushed)
        let keys = try stored + bufferedDelta(counted, without: unflushed)
        countIndex.set(index, keys: keys, end: next.map { KeyBytes($0) })
        return keys
    }

    /// The number of keys in the state database that no tombstone covers.
    ///
    /// - Parameters:
    ///   - lease: Counts only its keys.
    ///   - max: The result if that many rows were scanned.
    func storedCount(_ range: KeyRange, lease: Int64? = nil, upTo max: Int64? = nil, without unflushed: [RangeTombstone])
        throws(StorageError) -> Int64
    {
        let revoked = Set(unflushed.compactMap(\.target.lease))
        guard !(lease.map(revoked.contains) ?? false) else { return 0 }
        return try mapErrors { () throws(SQLiteError) in
            var (scanned, hidden): (Int64, Int64) = (0, 0)
            for part in unflushed.remainder(of: range) {
                scanned += try rows.count(part, lease: lease, upTo: max)
                if let max, scanned >= max { return max }
                for id in revoked where lease == nil { hidden += try rows.count(part, lease: id) }
            }
            return scanned - hidden
        }
    }

    /// The net change that the single changes in the write buffers make to `storedCount`.
    func bufferedDelta(_ range: KeyRange, lease: Int64? = nil, without unflushed: [RangeTombstone]) throws(StorageError) -> Int64
    {
        // The frozen buffer may be committed before this thread is notified.
        let isFrozenFlushed =
            try frozen.map { (frozen) throws(StorageError) in
                try mapErrors { () throws(SQLiteError) in try rows.lastChange() } >= frozen.end - 1
            } ?? true
        let (frozenKeys, activeKeys) = touchedKeys(ofLease: lease)
        let start = KeyBytes(range.start)
        var count: Int64 = 0
        for (keys, isActive) in isFrozenFlushed ? [(activeKeys, true)] : [(frozenKeys, false), (activeKeys, true)] {
            var position = keys.start(at: start)
            while let element = keys.element(at: position), range.contains(element.key.bytes) {
                keys.advance(&position)
                if isActive, !isFrozenFlushed, frozenKeys.contains(element.key) { continue }
                if let state = try lookUp(element.key).state, state.lease == lease ?? state.lease { count += 1 }
                let isStored =
                    element.existed && !unflushed.contains { $0.target.covers(element.key.bytes, lease: element.lease) }
                if isStored, element.lease == lease ?? element.lease { count -= 1 }
            }
        }
        return count
    }
}
