import Keyspace
import Revisions
import SQLite

extension LayeredRevisions {
    /// Goes through the keys of a range as they are now, or were: what the layers have changed merged with what the file says.
    private struct Merge {
        private let table: LayeredRevisions
        private let range: KeyRange
        /// Nil: the newest states.
        private let bound: Int64?
        private let withValues: Bool
        private let walk: RevisionRows.Walk?
        private let touched: (frozen: SortedKeys, current: SortedKeys)
        private var places: (frozen: SortedKeys.Position, current: SortedKeys.Position)
        private var stored: (key: KeyBytes, known: KnownKey)?
        private var changed: KeyBytes?

        init(_ table: LayeredRevisions, _ range: KeyRange, upTo bound: Int64?, withValues: Bool) throws(StorageError) {
            (self.table, self.range, self.bound, self.withValues) = (table, range, bound, withValues)
            touched = table.touchedKeys()
            let start = KeyBytes(range.start)
            places = (touched.frozen.start(at: start), touched.current.start(at: start))
            walk = try storing { () throws(SQLiteError) in
                try table.rows?.walk(range, withValues: withValues, withDeleted: bound != nil)
            }
            try readStored()
            readChanged()
        }

        private mutating func readStored() throws(StorageError) { stored = try storing { () throws(SQLiteError) in try walk?.next() } }

        private mutating func readChanged() {
            let (one, other) = (touched.frozen.element(at: places.frozen), touched.current.element(at: places.current))
            let next = [one?.key, other?.key].compactMap { $0 }.min()
            if let next, one?.key == next { touched.frozen.advance(&places.frozen) }
            if let next, other?.key == next { touched.current.advance(&places.current) }
            changed = next.flatMap { range.contains($0.bytes) ? $0 : nil }
        }

        /// The next key that is there; nil at the end.
        mutating func next() throws(StorageError) -> KeyValue? {
            while true {
                if let changed, stored.map({ changed <= $0.key }) ?? true {
                    if stored?.key == changed { try readStored() }
                    readChanged()
                    if let state = try table.state(of: changed, upTo: bound, withValue: withValues) { return state }
                } else if let (key, known) = stored {
                    try readStored()
                    guard let bound else { return known.state }
                    if let state = try table.state(of: key, known, upTo: bound, withValue: withValues) { return state }
                } else {
                    return nil
                }
            }
        }

        func stop() { walk?.stop() }
    }

    package func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) throws(StorageError) -> [KeyValue] {
        try file.atOneMoment { () throws(StorageError) in
            let bound = try bound(at: revision)
            var merge = try Merge(self, range, upTo: bound, withValues: withValues)
            defer { merge.stop() }
            var states: [KeyValue] = []
            var left = limit
            while !left.isUsedUp, keysLeft >= 0, let state = try merge.next() {
                keysLeft -= 1
                left.take(state)
                states.append(state)
            }
            if left.isUsedUp, let revision, let last = states.last {
                pages.noteListed(range, at: revision, count: states.count, last: last.key)
            }
            return states
        }
    }

    package func count(in range: KeyRange, at revision: Int64?) throws(StorageError) -> Int64 {
        // Its answer is given up already.
        if keysLeft < 0 { return 0 }
        if let known = knownCount(in: range, at: revision) { return known }
        let count = try file.atOneMoment { () throws(StorageError) -> Int64 in
            guard let bound = try bound(at: revision) else { return try countNewest(range) }
            return try countPast(range, at: revision ?? newestRevision, upTo: bound)
        }
        // Not all of them.
        if keysLeft < 0 || stretchesLeft < 0 { return count }
        if let revision { pages.noteCounted(range, at: revision, count) }
        return count
    }

    package func knownCount(in range: KeyRange, at revision: Int64?) -> Int64? {
        revision.flatMap { pages.count(of: range, at: $0) }
    }

    /// As much of it as there is time for, behind what was counted before.
    private func countPast(_ range: KeyRange, at revision: Int64, upTo bound: Int64) throws(StorageError) -> Int64 {
        let begun = begunCounts.firstIndex { $0.revision == revision && $0.range == range }.map { begunCounts.remove(at: $0) }
        let rest = begun.map { KeyRange($0.next, range.end) } ?? range
        // However many keys were listed before: it must come to an end.
        let (count, next) = try count(rest, upTo: bound, keysMax: max(keysLeft, BegunCount.keysMin))
        let sum = (begun?.count ?? 0) + count
        guard let next else {
            keysLeft = max(0, keysLeft - Int(count))
            return sum
        }
        // Only a single range is asked for again.
        if stretchesLeft == .max {
            keysLeft = -1
        } else {
            stretchesLeft = -1
            if begunCounts.count == BegunCount.keptMax { begunCounts.removeFirst() }
            begunCounts.append(BegunCount(range: range, revision: revision, count: sum, next: next))
        }
        return sum
    }

    /// A part of a longer count.
    ///
    /// - Returns: how many keys are there, and the one to go on from when `keysMax` were found.
    func countPiece(of range: KeyRange, at revision: Int64, keysMax: Int) throws(StorageError) -> (count: Int64, next: [UInt8]?) {
        try file.atOneMoment { () throws(StorageError) in
            guard let bound = try bound(at: revision) else { return (try countNewest(range), nil) }
            return try count(range, upTo: bound, keysMax: keysMax)
        }
    }

    private func count(_ range: KeyRange, upTo bound: Int64, keysMax: Int) throws(StorageError) -> (count: Int64, next: [UInt8]?) {
        var merge = try Merge(self, range, upTo: bound, withValues: false)
        defer { merge.stop() }
        var count = 0
        while let state = try merge.next() {
            // It is the first of the next piece.
            if count >= keysMax { return (Int64(count), state.key) }
            count += 1
        }
        return (Int64(count), nil)
    }

    /// Up to which change the state of `revision` goes; nil when that is the newest one.
    private func bound(at revision: Int64?) throws(StorageError) -> Int64? {
        guard let revision, revision < newestRevision else { return nil }
        return try last(upTo: revision)
    }

    private func state(of key: KeyBytes, upTo bound: Int64?, withValue: Bool) throws(StorageError) -> KeyValue? {
        guard let bound else { return try state(of: key.bytes, at: nil, withValue: withValue) }
        return try state(of: key, known(key), upTo: bound, withValue: withValue)
    }

    // MARK: The past

    /// The number of the last change that was made up to `revision`.
    func last(upTo revision: Int64) throws(StorageError) -> Int64 {
        if let change = current.last(upTo: revision) ?? frozen?.last(upTo: revision) { return change }
        if let lastBound, lastBound.revision == revision { return lastBound.change }
        // The revision is no lower bound for the change number: a store imported from etcd has fewer changes than revisions.
        let newest = frozen?.first ?? current.first
        let change = try storing { () throws(SQLiteError) in
            try rows?.last(upTo: revision, from: 0, to: newest - 1) ?? 0
        }
        lastBound = (revision, change)
        return change
    }

    /// The state that a key had after change `bound`.
    ///
    /// - Parameter known: what is known of the key now.
    func state(of key: KeyBytes, _ known: KnownKey, upTo bound: Int64, withValue: Bool) throws(StorageError) -> KeyValue? {
        if var state = known.state, known.change <= bound, known.hasValue || !withValue {
            if !withValue { state.value = [] }
            return state
        }
        let change = try change(of: key, from: known.change, upTo: bound)
        if change <= 0 { return nil }
        if let change = inMemory(change) {
            if change.version == 0 { return nil }
            var state = change.state
            if !withValue { state.value = [] }
            return state
        }
        return try storing { () throws(SQLiteError) in try rows?.state(after: change, key: key.bytes, withValue: withValue) }
    }

    /// Follows the changes of a key back to the last one that is not after `bound`; 0: there is none.
    private func change(of key: KeyBytes, from newest: Int64, upTo bound: Int64) throws(StorageError) -> Int64 {
        var change = newest
        // The key came to be in memory, after this change, and nobody knows what was before.
        var birth: Int64 = 0
        while change == RevisionChange.unknown || change > bound {
            if change == RevisionChange.unknown {
                change = try storing { () throws(SQLiteError) in
                    // Once the layer is committed, the row tells, and the deletion is forgotten.
                    if birth != 0, let pointers = try rows?.pointers(of: birth) { return pointers.previous }
                    return try rows?.deletion(of: key) ?? 0
                }
            } else if let known = inMemory(change) {
                (birth, change) = (change, known.previous)
            } else {
                let pointers = try storing { () throws(SQLiteError) in try rows?.pointers(of: change) }
                guard let pointers else { return 0 }
                change = pointers.jump > bound ? pointers.jump : pointers.previous
            }
        }
        return change
    }
}

/// How far a count at an old revision has come.
struct BegunCount {
    let range: KeyRange
    let revision: Int64
    let count: Int64
    let next: [UInt8]

    static let keptMax = 16
    static let keysMin = 1000
}
