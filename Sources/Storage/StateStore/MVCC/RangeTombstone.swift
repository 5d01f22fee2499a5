import MVCC
import SQLite
import StorageFiles
import V2Store

/// A large deletion in a write buffer. It stands for one change per deleted key, in key order, which only the flush
/// writes.
///
/// Invariant: it deletes exactly the keys that it covers in the state after change `first - 1`, and those are `count`
/// many. The flush checks the number. See docs/architecture/storage.md, "Large deletions".
struct RangeTombstone: Sendable {
    let target: LargeDeletion.Target
    let deletion: LargeDeletion
    /// The number of its first change.
    let first: Int64
    /// How many of the buffer's `changes` precede it.
    let offset: Int
    /// The deleted keys whose last change was in a write buffer, with the number of that change.
    let bufferedKeys: [KeyBytes: Int64]
    let time: Int64
    let client: [UInt8]

    /// The number of the change after it.
    var end: Int64 { first + deletion.count }

    /// The change that deletes one of its keys.
    func change(of key: KeyBytes, previous: Int64) -> MVCCChange {
        MVCCChange(
            key: key, revision: deletion.revision, created: 0, version: 0, lease: 0, previous: previous, time: time,
            client: client, value: [], valueSum: 0)
    }
}

extension LargeDeletion.Target {
    func covers(_ key: [UInt8], lease: Int64) -> Bool {
        switch self {
        case .range(let range): range.contains(key)
        case .lease(let id): id == lease
        }
    }

    /// A state has at most one lease.
    fileprivate func mayOverlap(_ other: Self) -> Bool { lease == nil || other.lease == nil || lease == other.lease }

    var range: KeyRange { if case .range(let range) = self { range } else { KeyRange([], .open) } }
    var lease: Int64? { if case .lease(let id) = self { id } else { nil } }
}

extension [RangeTombstone] {
    /// Whether one of them has deleted `state`, which `change` wrote.
    func hide(_ state: KeyValue, writtenBy change: Int64, at point: ReadPoint = ReadPoint()) -> Bool {
        contains {
            change < $0.first && point.sees($0.deletion.revision, change: $0.first)
                && $0.target.covers(state.key, lease: state.lease)
        }
    }

    /// The parts of `range` outside the deleted ranges, in key order.
    func remainder(of range: KeyRange) -> [KeyRange] {
        reduce([range]) { parts, tombstone in
            guard case .range(let deleted) = tombstone.target else { return parts }
            return parts.flatMap { $0.subtracting(deleted) }
        }
    }
}

extension MVCCWriteBuffer {
    /// Visits the keys that a tombstone deletes, in key order, with their last states. Long values are not loaded.
    ///
    /// - Parameter stored: The state before this buffer.
    func visitKeys(
        ofTombstone index: Int, stored: StateReader, _ body: (KeyValue, CachedKey) throws(StorageError) -> Void
    ) throws(StorageError) {
        let tombstone = tombstones[index]
        let earlier = tombstones[..<index].filter { $0.target.mayOverlap(tombstone.target) }
        var buffered = tombstone.bufferedKeys.filter { $0.value >= first }.sorted { $0.key < $1.key }[...]
        let changed = shared.sort()
        let before = ReadPoint(change: tombstone.first - 1)
        func visitBuffered(before key: KeyBytes?) throws(StorageError) {
            while let next = buffered.first, key.map({ next.key < $0 }) ?? true {
                buffered.removeFirst()
                guard let change = self[next.value] else { continue }
                try body(change.state, CachedKey(state: change.state, valueSum: change.valueSum, change: next.value))
            }
        }
        for part in earlier.remainder(of: tombstone.target.range) {
            let rows = try stored.mvcc.makeLiveKeyCursor(part, lease: tombstone.target.lease)
            defer { rows.stop() }
            while let cached = try rows.next(), let state = cached.state {
                let key = KeyBytes(state.key)
                if changed.last(of: key, at: before) != nil || earlier.hide(state, writtenBy: cached.change) {
                    continue
                }
                try visitBuffered(before: key)
                try body(state, cached)
            }
        }
        try visitBuffered(before: nil)
    }

    /// The hash of the keys that the tombstones delete, which the apply thread has not subtracted.
    ///
    /// - Parameter stored: The state before this buffer.
    func hashOfTombstones(stored: StateReader) throws(StorageError) -> StateHash {
        var hash = StateHash()
        for index in tombstones.indices {
            var count: Int64 = 0
            try visitKeys(ofTombstone: index, stored: stored) { state, cached in
                count += 1
                hash.add(state, valueSum: cached.valueSum)
            }
            // Before the history records a wrong hash.
            try tombstones[index].require(count: count, in: stored.connection)
        }
        return hash
    }
}

extension RangeTombstone {
    /// Reports corruption unless the database has as many keys as were counted when the deletion was applied.
    func require(count: Int64, in connection: Connection) throws(StorageError) {
        guard count != deletion.count else { return }
        throw .corrupted(
            file: connection.path, location: "table newest",
            reason: "revision \(deletion.revision) deleted \(deletion.count) keys, but \(count) were found")
    }
}
