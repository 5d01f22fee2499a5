import Algorithms
import MVCC

/// An in-memory `MVCCTable`: the reference implementation that tests use and compare other tables with.
package struct MemoryMVCCTable: MVCCTable, Equatable, Sendable {
    package typealias Failure = Never

    private struct Change: Equatable, Sendable {
        /// The sequence number among all changes.
        var number: Int
        var state: KeyValue
        var isDeletion = false
    }

    private struct Entry: Equatable, Sendable {
        let key: [UInt8]
        /// Oldest first.
        var changes: [Change]

        func state(at revision: Int64?) -> KeyValue? {
            let change = revision.map { revision in changes.last { $0.state.modified <= revision } } ?? changes.last
            return change.flatMap { $0.isDeletion ? nil : $0.state }
        }
    }

    /// Invariant: sorted by key, each key appears once, and every entry has at least one change.
    private var entries: [Entry] = []
    private var nextChangeNumber = 0
    private var compacted: Int64 = 0
    private var leaseTTLs: [Int64: Int64] = [:]
    package private(set) var leaseCheckpoint = LeaseCheckpoint()

    package init() {}

    /// The leases, ordered by id.
    package var leases: [(id: Int64, seconds: Int64)] {
        leaseTTLs.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// The number of retained states and tombstones.
    package var retainedChangeCount: Int { entries.reduce(0) { $0 + $1.changes.count } }

    package func state(of key: [UInt8], at revision: Int64?, withValue: Bool) -> KeyValue? {
        entries[entryIndices(of: KeyRange(key))].first?.state(at: revision)?.with(value: withValue)
    }

    package func scan(
        _ range: KeyRange, at revision: Int64?, isDescending: Bool, withValues: Bool, _ body: (BorrowedKeyValue) -> Bool
    ) -> KeyRange? {
        let states = entries[entryIndices(of: range)].compactMap { $0.state(at: revision)?.with(value: withValues) }
        return (isDescending ? states.reversed() : states).first { !$0.withBorrowed(body) }.map {
            range.rest(after: $0.key, isDescending: isDescending)
        }
    }

    package func countSome(in range: KeyRange, at revision: Int64?) -> (count: Int64, rest: [KeyRange]) {
        (Int64(entries[entryIndices(of: range)].count(where: { $0.state(at: revision) != nil })), [])
    }

    package mutating func put(_ state: KeyValue, over _: KeyValue?) { append(state, isDeletion: false) }

    package mutating func delete(_ old: KeyValue, at revision: Int64) {
        append(KeyValue(key: old.key, modified: revision), isDeletion: true)
    }

    private mutating func append(_ state: KeyValue, isDeletion: Bool) {
        let change = Change(number: nextChangeNumber, state: state, isDeletion: isDeletion)
        nextChangeNumber += 1
        let index = lowerBound(of: state.key)
        if index < entries.count, entries[index].key == state.key {
            entries[index].changes.append(change)
        } else {
            entries.insert(Entry(key: state.key, changes: [change]), at: index)
        }
    }

    package mutating func compact(to revision: Int64) {
        compacted = revision
        for index in entries.indices {
            let changes = entries[index].changes
            let kept = changes.lastIndex { $0.state.modified <= revision } ?? 0
            entries[index].changes = changes[kept...].filter { !$0.isDeletion || $0.state.modified >= revision }
        }
        entries.removeAll { $0.changes.isEmpty }
    }

    // MARK: Leases

    package func grantedTTL(ofLease id: Int64) -> Int64? { leaseTTLs[id] }

    package func keys(ofLease id: Int64) -> [[UInt8]] { entries.filter { $0.state(at: nil)?.lease == id }.map(\.key) }

    package mutating func grant(lease id: Int64, seconds: Int64) { leaseTTLs[id] = seconds }

    package mutating func remove(lease id: Int64) {
        leaseTTLs[id] = nil
        leaseCheckpoint.deadlines[id] = nil
    }

    package mutating func recordCheckpoint(_ change: LeaseCheckpoint) { leaseCheckpoint.apply(change) }

    // MARK: History

    /// Returns the events in `range` from revision `first` through `last`, in the order in which they were applied.
    ///
    /// - Parameter wantsPrevious: Whether to include previous states, where they have not been compacted.
    package func changes(from first: Int64, upTo last: Int64, in range: KeyRange, wantsPrevious: Bool) -> [MVCCEvent] {
        var found: [(number: Int, event: MVCCEvent)] = []
        for entry in entries[entryIndices(of: range)] {
            for (index, change) in entry.changes.enumerated()
            where change.state.modified >= first && change.state.modified <= last {
                var event = MVCCEvent(change.state, isDeletion: change.isDeletion)
                if wantsPrevious, change.state.modified > compacted, index > 0, !entry.changes[index - 1].isDeletion {
                    event.previous = entry.changes[index - 1].state
                }
                found.append((change.number, event))
            }
        }
        return found.sorted { $0.number < $1.number }.map(\.event)
    }

    // MARK: Binary search

    private func lowerBound(of key: [UInt8]) -> Int { entries.partitioningIndex { $0.key.compareBytes(to: key) >= 0 } }

    private func entryIndices(of range: KeyRange) -> Range<Int> {
        if range.isEmpty { return 0..<0 }
        let start = lowerBound(of: range.start)
        switch range.end {
        case .open: return start..<entries.count
        case .before(let end): return start..<lowerBound(of: end)
        case .single: return start..<(start < entries.count && entries[start].key == range.start ? start + 1 : start)
        }
    }
}

extension LeaseCheckpoint {
    /// Applies a change to this state. The clock never goes back.
    package mutating func apply(_ change: LeaseCheckpoint) {
        clock = max(clock, change.clock)
        for (lease, deadline) in change.deadlines { deadlines[lease] = deadline == Self.reset ? nil : deadline }
    }
}
