import MVCC
import SQLite
import V2Store

extension BufferedMVCCTable {
    /// Iterates over the keys of a range at some revision, merging the write buffers with the state database.
    struct MergeIterator {
        private let table: BufferedMVCCTable
        /// The last visible change; nil for the latest state.
        private let bound: Int64?
        private let withValues: Bool
        private let withDeleted: Bool
        private var cursor: MVCCReader.RangeCursor?
        /// The parts of the range that follow that of `cursor`. Deleted ranges are left out, so that their rows are not scanned.
        private var parts: ArraySlice<KeyRange>
        private var bufferedKeys: BufferedKeys
        private var stored: (key: KeyBytes, known: CachedKey)?
        private var buffered: KeyBytes?

        /// - Parameter isAfterStored: Whether `bound` is known not to precede the last stored change.
        init(_ table: BufferedMVCCTable, _ range: KeyRange, upTo bound: Int64?, withValues: Bool, isAfterStored: Bool = false)
            throws(StorageError)
        {
            withDeleted = bound != nil && !isAfterStored
            (self.table, self.bound, self.withValues) = (table, bound, withValues)
            bufferedKeys = BufferedKeys(table.touchedKeys(), in: range)
            parts = try table.unflushedTombstones().filter { $0.first <= bound ?? .max }.remainder(of: range)[...]
            try advanceStored()
            advanceBuffered()
        }

        private mutating func advanceStored() throws(StorageError) {
            stored = try mapErrors { () throws(SQLiteError) in try cursor?.next() }
            while stored == nil, let part = parts.popFirst() {
                cursor?.stop()
                cursor = try mapErrors { () throws(SQLiteError) in
                    try table.rows.makeCursor(part, withValues: withValues, withDeleted: withDeleted)
                }
                stored = try mapErrors { () throws(SQLiteError) in try cursor?.next() }
            }
        }

        private mutating func advanceBuffered() { buffered = bufferedKeys.next() }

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
            while !remaining.isExhausted, let state = try iterator.next() {
                remaining.subtract(state)
                states.append(state)
            }
            return states
        }
    }

    package func count(in range: KeyRange, at revision: Int64?) throws(StorageError) -> Int64 {
        try reader.withSnapshot { () throws(StorageError) -> Int64 in
            guard let bound = try bound(at: revision) else { return try countLatest(range) }
            var iterator = try MergeIterator(self, range, upTo: bound, withValues: false)
            defer { iterator.stop() }
            var count: Int64 = 0
            while try iterator.next() != nil { count += 1 }
            return count
        }
    }

    /// The last change that is visible at `revision`; nil for the latest revision.
    private func bound(at revision: Int64?) throws(StorageError) -> Int64? {
        guard let revision, revision < latestRevision else { return nil }
        return try lastChange(upTo: revision)
    }

    func state(of key: KeyBytes, upTo bound: Int64?, withValue: Bool) throws(StorageError) -> KeyValue? {
        guard let bound else { return try state(of: key.bytes, at: nil, withValue: withValue) }
        return try state(of: key, lookUp(key), upTo: bound, withValue: withValue)
    }

    // MARK: Old revisions

    /// The number of the last change at or before `revision`.
    func lastChange(upTo revision: Int64) throws(StorageError) -> Int64 {
        if let change = active.lastChange(upTo: revision) ?? frozen?.lastChange(upTo: revision) { return change }
        let newest = frozen?.first ?? active.first
        if revision >= storedRevision { return newest - 1 }
        if let lastBound, lastBound.revision == revision { return lastBound.change }
        // The revision is no lower bound for the change number: a store imported from etcd has fewer changes than revisions.
        let change = try mapErrors { () throws(SQLiteError) in
            try rows.findLastChange(upTo: revision, from: 0, to: newest - 1)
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
            state = try mapErrors { () throws(SQLiteError) in try rows.state(after: change, key: key.bytes, withValue: withValue)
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
                if creation != 0, let pointers = try mapErrors({ () throws(SQLiteError) in try rows.pointers(of: creation) }) {
                    change = pointers.previous
                } else if let hidden = try lastChange(ofHidden: key, before: creation == 0 ? .max : creation) {
                    change = hidden
                } else {
                    change = try mapErrors { () throws(SQLiteError) in try rows.deletion(of: key) ?? 0 }
                }
            } else if let cached = bufferedChange(change) {
                (creation, change) = (change, cached.previous)
            } else {
                return try mapErrors { () throws(SQLiteError) in try rows.change(from: change, upTo: bound) }
            }
        }
        return change
    }
}
