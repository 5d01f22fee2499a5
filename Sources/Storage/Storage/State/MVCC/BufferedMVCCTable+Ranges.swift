import MVCC
import SQLite
import V2Store

extension BufferedMVCCTable {
    /// Iterates over the keys of a range at some revision, merging the write buffers with the state database.
    struct MergeIterator {
        private let table: BufferedMVCCTable
        private let range: KeyRange
        /// The last visible change; nil for the latest state.
        private let bound: Int64?
        private let withValues: Bool
        private let withDeleted: Bool
        private var cursor: MVCCReader.RangeCursor?
        /// The parts of the range that follow that of `cursor`. Deleted ranges are left out, so that their rows are not scanned.
        private var parts: ArraySlice<KeyRange>
        private let touched: (frozen: SortedKeys, current: SortedKeys)
        private var positions: (frozen: SortedKeys.Position, current: SortedKeys.Position)
        private var stored: (key: KeyBytes, known: CachedKey)?
        private var buffered: KeyBytes?

        /// - Parameter isAfterStored: Whether `bound` is known not to precede the last stored change.
        init(_ table: BufferedMVCCTable, _ range: KeyRange, upTo bound: Int64?, withValues: Bool, isAfterStored: Bool = false)
            throws(StorageError)
        {
            withDeleted = bound != nil && !isAfterStored
            (self.table, self.range, self.bound, self.withValues) = (table, range, bound, withValues)
            touched = table.touchedKeys()
            let start = KeyBytes(range.start)
            positions = (touched.frozen.start(at: start), touched.current.start(at: start))
            parts = try table.unflushedTombstones().filter { $0.first <= bound ?? .max }.remainder(of: range)[...]
            try advanceStored()
            advanceBuffered()
        }

        private mutating func advanceStored() throws(StorageError) {
            stored = try mapErrors { () throws(SQLiteError) in try cursor?.next() }
            while stored == nil, let part = parts.popFirst() {
                cursor?.stop()
                cursor = try mapErrors { () throws(SQLiteError) in
                    try table.rows?.makeCursor(part, withValues: withValues, withDeleted: withDeleted)
                }
                stored = try mapErrors { () throws(SQLiteError) in try cursor?.next() }
            }
        }

        private mutating func advanceBuffered() {
            let (one, other) = (touched.frozen.element(at: positions.frozen), touched.current.element(at: positions.current))
            let next = [one?.key, other?.key].compactMap { $0 }.min()
            if let next, one?.key == next { touched.frozen.advance(&positions.frozen) }
            if let next, other?.key == next { touched.current.advance(&positions.current) }
            buffered = next.flatMap { range.contains($0.bytes) ? $0 : nil }
        }

        /// The next live key; nil at the end.
        mutating func next() throws(StorageError) -> KeyValue? {
            while true {
                if let buffered, stored.map({ buffered <= $0.key }) ?? true {
                    if stored?.key == buffered { try advanceStored() }
                    advanceBuffered()
                    if let state = try table.state(of: buffered, upTo: bound, withValue: withValues) { return state }
                } else if let (key, cached) = stored {
                    try advanceStored()
                    guard let bound else {
                        if let state = cached.state, !table.tombstones.hide(state, writtenBy: cached.change) { return state }
                        continue
                    }
                    if let state = try table.state(of: key, cached, upTo: bound, withValue: withValues) { return state }
                } else {
                    return nil
                }
            }
        }

        func stop() { cursor?.stop() }
    }

    package func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) throws(StorageError)
        -> [KeyValue]
    {
        try reader.withSnapshot { () throws(StorageError) in
            let bound = try bound(at: revision)
            var iterator = try MergeIterator(self, range, upTo: bound, withValues: withValues)
            defer { iterator.stop() }
            var states: [KeyValue] = []
            var remaining = limit
            while !remaining.isExhausted, keyBudget >= 0, let state = try iterator.next() {
                keyBudget -= 1
                remaining.subtract(state)
                states.append(state)
            }
            if remaining.isExhausted, let revision, let last = states.last {
                pageCounts.recordPage(range, at: revision, count: states.count, last: last.key)
            }
            return states
        }
    }

    package func count(in range: KeyRange, at revision: Int64?) throws(StorageError) -> Int64 {
        // The request has exceeded its budget, so its result is discarded anyway.
        if keyBudget < 0 { return 0 }
        if let cached = knownCount(in: range, at: revision) { return cached }
        let count = try reader.withSnapshot { () throws(StorageError) -> Int64 in
            guard let bound = try bound(at: revision) else { return try countLatest(range) }
            return try countHistorical(range, at: revision ?? latestRevision, upTo: bound)
        }
        // The count is incomplete.
        if keyBudget < 0 || bucketBudget < 0 { return count }
        if let revision { pageCounts.recordCount(range, at: revision, count) }
        return count
    }

    package func knownCount(in range: KeyRange, at revision: Int64?) -> Int64? {
        revision.flatMap { pageCounts.count(of: range, at: $0) }
    }

    /// Counts at an old revision as far as the budget allows, resuming a partial count.
    private func countHistorical(_ range: KeyRange, at revision: Int64, upTo bound: Int64) throws(StorageError) -> Int64 {
        let partial = partialCounts.firstIndex { $0.revision == revision && $0.range == range }.map {
            partialCounts.remove(at: $0)
        }
        let rest = partial.map { KeyRange($0.next, range.end) } ?? range
        // Always make progress, however much of the budget the listing has used.
        let (count, next) = try count(rest, upTo: bound, maxKeys: max(keyBudget, PartialCount.minKeys))
        let sum = (partial?.count ?? 0) + count
        guard let next else {
            keyBudget = max(0, keyBudget - Int(count))
            return sum
        }
        // Only a single range is retried.
        if bucketBudget == .max {
            keyBudget = -1
        } else {
            bucketBudget = -1
            if partialCounts.count == PartialCount.maxRetained { partialCounts.removeFirst() }
            partialCounts.append(PartialCount(range: range, revision: revision, count: sum, next: next))
        }
        return sum
    }

    /// Counts one chunk of a long range.
    ///
    /// - Returns: The count, and the key to resume from if `maxKeys` was reached.
    func countChunk(of range: KeyRange, at revision: Int64, maxKeys: Int) throws(StorageError) -> (count: Int64, next: [UInt8]?) {
        try reader.withSnapshot { () throws(StorageError) in
            guard let bound = try bound(at: revision) else { return (try countLatest(range), nil) }
            return try count(range, upTo: bound, maxKeys: maxKeys)
        }
    }

    private func count(_ range: KeyRange, upTo bound: Int64, maxKeys: Int) throws(StorageError) -> (count: Int64, next: [UInt8]?)
    {
        var iterator = try MergeIterator(self, range, upTo: bound, withValues: false)
        defer { iterator.stop() }
        var count = 0
        while let state = try iterator.next() {
            // This key starts the next chunk.
            if count >= maxKeys { return (Int64(count), state.key) }
            count += 1
        }
        return (Int64(count), nil)
    }

    /// The last change that is visible at `revision`; nil for the latest revision.
    private func bound(at revision: Int64?) throws(StorageError) -> Int64? {
        guard let revision, revision < latestRevision else { return nil }
        return try lastChange(upTo: revision)
    }

    private func state(of key: KeyBytes, upTo bound: Int64?, withValue: Bool) throws(StorageError) -> KeyValue? {
        guard let bound else { return try state(of: key.bytes, at: nil, withValue: withValue) }
        return try state(of: key, lookUp(key), upTo: bound, withValue: withValue)
    }

    // MARK: Old revisions

    /// The number of the last change at or before `revision`.
    func lastChange(upTo revision: Int64) throws(StorageError) -> Int64 {
        if let change = active.lastChange(upTo: revision) ?? frozen?.lastChange(upTo: revision) { return change }
        if let lastBound, lastBound.revision == revision { return lastBound.change }
        // The revision is no lower bound for the change number: a store imported from etcd has fewer changes than revisions.
        let newest = frozen?.first ?? active.first
        let change = try mapErrors { () throws(SQLiteError) in
            try rows?.findLastChange(upTo: revision, from: 0, to: newest - 1) ?? 0
        }
        lastBound = (revision, change)
        return change
    }

    /// The state of a key after change `bound`.
    ///
    /// - Parameter cached: The key's latest state.
    func state(of key: KeyBytes, _ cached: CachedKey, upTo bound: Int64, withValue: Bool) throws(StorageError) -> KeyValue? {
        let change = try change(of: key, from: cached.change, upTo: bound)
        var state: KeyValue?
        if change == cached.change, cached.exists, cached.hasValue || !withValue {
            state = cached.state
        } else if let change = bufferedChange(change) {
            state = change.version == 0 ? nil : change.state
        } else if change > 0 {
            state = try mapErrors { () throws(SQLiteError) in try rows?.state(after: change, key: key.bytes, withValue: withValue)
            }
        }
        guard var state, !tombstones.hide(state, writtenBy: change, upTo: bound) else { return nil }
        if !withValue { state.value = [] }
        return state
    }

    /// Follows a key's change chain back to the last change at or before `bound`; 0 if there is none. The chain lacks the deletions
    /// by tombstones that are not flushed.
    private func change(of key: KeyBytes, from newest: Int64, upTo bound: Int64) throws(StorageError) -> Int64 {
        var change = newest
        // The buffered change that created the key; its predecessor is known only to the state database.
        var creation: Int64 = 0
        while change == MVCCChange.unknown || change > bound {
            if change == MVCCChange.unknown {
                // Once the buffer is flushed, the change's row has the link, and the row in `deleted` is gone.
                if creation != 0, let pointers = try mapErrors({ () throws(SQLiteError) in try rows?.pointers(of: creation) }) {
                    change = pointers.previous
                } else if let hidden = try lastChange(ofHidden: key, before: creation == 0 ? .max : creation) {
                    change = hidden
                } else {
                    change = try mapErrors { () throws(SQLiteError) in try rows?.deletion(of: key) ?? 0 }
                }
            } else if let cached = bufferedChange(change) {
                (creation, change) = (change, cached.previous)
            } else {
                let pointers = try mapErrors { () throws(SQLiteError) in try rows?.pointers(of: change) }
                guard let pointers else { return 0 }
                change = pointers.jump > bound ? pointers.jump : pointers.previous
            }
        }
        return change
    }
}

/// The saved progress of a count at an old revision.
struct PartialCount {
    let range: KeyRange
    let revision: Int64
    let count: Int64
    let next: [UInt8]

    static let maxRetained = 16
    static let minKeys = 1000
}
