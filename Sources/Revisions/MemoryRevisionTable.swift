/// The reference implementation of a table with revisions: what others are compared with, and enough for tests.
package struct MemoryRevisionTable: RevisionTable, Equatable, Sendable {
    package typealias Failure = Never

    private struct Change: Equatable, Sendable {
        /// Its place among all changes.
        var number: Int
        var state: KeyValue
        var isDeletion = false
    }

    private struct Entry: Equatable, Sendable {
        let key: [UInt8]
        /// In the order in which they were made.
        var changes: [Change]

        func state(at revision: Int64?) -> KeyValue? {
            let change = revision.map { revision in changes.last { $0.state.modified <= revision } } ?? changes.last
            return change.flatMap { $0.isDeletion ? nil : $0.state }
        }
    }

    /// Invariant: ordered by the bytes of the key, each key once, none without changes.
    private var entries: [Entry] = []
    private var changesMade = 0
    private var compacted: Int64 = 0
    private var secondsOfLeases: [Int64: Int64] = [:]
    package private(set) var leaseCheckpoint = LeaseCheckpoint()

    package init() {}

    /// The leases, ordered by id.
    package var leases: [(id: Int64, seconds: Int64)] { secondsOfLeases.sorted { $0.key < $1.key }.map { ($0.key, $0.value) } }

    /// How many states and deletions are kept.
    package var changesKept: Int { entries.reduce(0) { $0 + $1.changes.count } }

    package func state(of key: [UInt8], at revision: Int64?, withValue: Bool) -> KeyValue? {
        states(in: KeyRange(key), at: revision, limit: .none, withValues: withValue).first
    }

    package func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) -> [KeyValue] {
        var found: [KeyValue] = []
        var left = limit
        for entry in entries[places(of: range)] {
            if left.isUsedUp { break }
            guard var state = entry.state(at: revision) else { continue }
            if !withValues { state.value = [] }
            found.append(state)
            left.take(state)
        }
        return found
    }

    package func count(in range: KeyRange, at revision: Int64?) -> Int64 {
        Int64(entries[places(of: range)].count(where: { $0.state(at: revision) != nil }))
    }

    package mutating func put(_ state: KeyValue, over _: KeyValue?) { append(state, isDeletion: false) }

    package mutating func delete(_ old: KeyValue, at revision: Int64) {
        append(KeyValue(key: old.key, modified: revision), isDeletion: true)
    }

    private mutating func append(_ state: KeyValue, isDeletion: Bool) {
        let change = Change(number: changesMade, state: state, isDeletion: isDeletion)
        changesMade += 1
        let place = place(of: state.key)
        if place < entries.count, entries[place].key == state.key {
            entries[place].changes.append(change)
        } else {
            entries.insert(Entry(key: state.key, changes: [change]), at: place)
        }
    }

    package mutating func compact(to revision: Int64) {
        compacted = revision
        for place in entries.indices {
            let changes = entries[place].changes
            let kept = changes.lastIndex { $0.state.modified <= revision } ?? 0
            entries[place].changes = changes[kept...].filter { !$0.isDeletion || $0.state.modified >= revision }
        }
        entries.removeAll { $0.changes.isEmpty }
    }

    // MARK: Leases

    package func seconds(ofLease id: Int64) -> Int64? { secondsOfLeases[id] }

    package func keys(ofLease id: Int64) -> [[UInt8]] { entries.filter { $0.state(at: nil)?.lease == id }.map(\.key) }

    package mutating func grant(lease id: Int64, seconds: Int64) { secondsOfLeases[id] = seconds }

    package mutating func end(lease id: Int64) {
        secondsOfLeases[id] = nil
        leaseCheckpoint.deadlines[id] = nil
    }

    package mutating func record(_ change: LeaseCheckpoint) { leaseCheckpoint.apply(change) }

    // MARK: History

    /// What changed in `range` from one revision to another, both included, in the order in which it did.
    ///
    /// - Parameter wantsPrevious: with the states before, as far as those can still be read.
    package func changes(from first: Int64, upTo last: Int64, in range: KeyRange, wantsPrevious: Bool) -> [RevisionEvent] {
        var found: [(number: Int, event: RevisionEvent)] = []
        for entry in entries[places(of: range)] {
            for (place, change) in entry.changes.enumerated() where change.state.modified >= first && change.state.modified <= last {
                var event = RevisionEvent(change.state, isDeletion: change.isDeletion)
                if wantsPrevious, change.state.modified > compacted, place > 0, !entry.changes[place - 1].isDeletion {
                    event.previous = entry.changes[place - 1].state
                }
                found.append((change.number, event))
            }
        }
        return found.sorted { $0.number < $1.number }.map(\.event)
    }

    // MARK: Places

    private func place(of key: [UInt8]) -> Int {
        var (low, high) = (0, entries.count)
        while low < high {
            let middle = low + (high - low) / 2
            if entries[middle].key.order(against: key) < 0 { low = middle + 1 } else { high = middle }
        }
        return low
    }

    private func places(of range: KeyRange) -> Range<Int> {
        if range.isEmpty { return 0..<0 }
        let start = place(of: range.start)
        switch range.end {
        case .open: return start..<entries.count
        case .before(let end): return start..<place(of: end)
        case .single: return start..<(start < entries.count && entries[start].key == range.start ? start + 1 : start)
        }
    }
}
