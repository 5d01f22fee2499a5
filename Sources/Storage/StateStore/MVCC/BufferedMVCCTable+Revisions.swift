import Algorithms
import MVCC
import StorageFiles

/// Events from the history, the first revision that is not complete, and the position in it if it is read in pieces.
package typealias RevisionChunk = (events: [MVCCEvent], next: Int64, rest: RevisionCursor?)

extension BufferedMVCCTable {
    /// The bounds and limits of one history read.
    struct RevisionRequest {
        var first: Int64
        var last: Int64
        var ranges: [KeyRange]
        var wantsPrevious: Bool
        /// The compaction revision. Earlier states are not returned, not even as the previous value of its own changes.
        var compacted: Int64
        /// Soft limits on the changes scanned and the bytes returned. They apply between revisions.
        var maxChanges: Int
        var maxBytes: Int
        /// The limits within one revision. A larger one is read in pieces, by requests with a `cursor`.
        var pieceLimit = RangeLimit.none
        var cursor: RevisionCursor?

        /// The request as an open transaction with this compaction revision can serve it; nil if its first rows may be
        /// gone.
        func limited(by storedCompaction: Int64, _ isRetained: (Int64) -> Bool) -> RevisionRequest? {
            var request = self
            if storedCompaction > compacted, !isRetained(compacted) { request.compacted = storedCompaction }
            return first >= request.compacted ? request : nil
        }
    }

    /// The progress and results of a history read.
    struct RevisionCollector {
        let request: RevisionRequest
        var events: [MVCCEvent] = []
        /// The union of the requested ranges: disjoint and in order.
        private(set) var ranges: [KeyRange] = []
        private var scannedChanges = 0
        private var bytes = 0
        private var revision: Int64 = 0
        /// Whether the read should end as soon as it can be continued.
        private var isOverdue = false
        /// The first revision that is not in `events`, once it is known.
        private(set) var next: Int64?

        /// Where to continue if revision `next` has reached `pieceLimit`.
        private(set) var rest: RevisionCursor?
        /// The first change of `revision`, and the progress before it.
        private var revisionStart: (change: Int64, scanned: Int, bytes: Int, events: Int) = (0, 0, 0, 0)

        /// A short history arrives in one response, as in etcd, however slow the read is.
        private static let minChanges = 64

        init(_ request: RevisionRequest) {
            self.request = request
            for range in request.ranges.sorted(by: { $0.start.compareBytes(to: $1.start) < 0 }) where !range.isEmpty {
                ranges.append(ranges.last?.contains(range.start) == true ? ranges.removeLast().spanning(range) : range)
            }
        }

        /// Returns false if the change is left for the next call.
        ///
        /// - Parameter position: The position of the change within a tombstone, if `change` is its first.
        mutating func admits(_ revision: Int64, change: Int64, at position: (end: Int64, key: [UInt8])? = nil) -> Bool {
            // A tombstone is read on the apply thread, so writes wait while its previous values come from the disk.
            let maxPieceBytes = request.pieceLimit.bytes / (position == nil ? 1 : 64)
            if revision != self.revision {
                let isFull =
                    scannedChanges >= request.maxChanges || bytes >= request.maxBytes
                    || isOverdue && scannedChanges >= Self.minChanges
                if revision > request.last || isFull && scannedChanges > 0 {
                    next = min(revision, request.last + 1)
                    return false
                }
                revisionStart = (change, scannedChanges, bytes, events.count)
                self.revision = revision
            } else if scannedChanges - revisionStart.scanned >= request.pieceLimit.keys
                || bytes - revisionStart.bytes >= maxPieceBytes || isOverdue && request.cursor != nil
            {
                next = revision
                if let cursor = request.cursor {
                    let (end, key) = position ?? (cursor.deletionEnd, cursor.key)
                    rest = RevisionCursor(revision: revision, change: change, deletionEnd: end, key: key)
                } else {
                    events.removeSubrange(revisionStart.events...)
                    if revisionStart.scanned == 0 {
                        rest = RevisionCursor(revision: revision, change: revisionStart.change)
                    }
                }
                return false
            }
            scannedChanges += 1
            return true
        }

        /// The key from which a deletion's change has not been read. Earlier pieces may have read it from its
        /// tombstone.
        func firstUnreadKey(at change: Int64) -> [UInt8] {
            request.cursor.flatMap { change < $0.deletionEnd ? $0.key : nil } ?? []
        }

        func matches(_ key: [UInt8]) -> Bool {
            let following = ranges.partitioningIndex { $0.start.compareBytes(to: key) > 0 }
            return following > 0 && ranges[following - 1].contains(key)
        }

        /// A newly created key has no previous state.
        func wantsPrevious(revision: Int64, version: Int64) -> Bool {
            request.wantsPrevious && revision > request.compacted && version != 1
        }

        mutating func append(_ state: KeyValue, version: Int64, previous: KeyValue?) {
            let isDeletion = version == 0
            let state = isDeletion ? KeyValue(key: state.key, modified: state.modified) : state
            events.append(MVCCEvent(state, isDeletion: isDeletion, previous: previous))
            bytes += state.key.count + state.value.count + (previous?.value.count ?? 0) + 64
        }

        /// Collects the stored changes from number `first` to `last`.
        mutating func read(_ rows: MVCCReader, from first: Int64, upTo last: Int64, shouldStop: () -> Bool = { false })
            throws(StorageError)
        {
            try rows.changes(from: first, compacted: request.compacted) { (row, state) throws(StorageError) in
                guard row.change <= last, admits(row.revision, change: row.change) else { return false }
                if matches(row.key), row.key.compareBytes(to: firstUnreadKey(at: row.change)) >= 0 {
                    let wantsPrevious = wantsPrevious(revision: row.revision, version: row.version)
                    let previous = wantsPrevious ? try rows.replacedState(row.previous, key: row.key) : nil
                    append(state(), version: row.version, previous: previous)
                }
                isOverdue = shouldStop()
                return true
            }
        }
    }

    /// - Returns: The events, and the revision to resume from. With a cursor in the request, the events are one piece
    ///   of its revision. Otherwise they are whole revisions, and there are none if `rest` is set.
    func changes(_ request: RevisionRequest, isRetained: (Int64) -> Bool = { _ in false }) throws(StorageError)
        -> RevisionChunk
    {
        guard request.first <= request.last else { return ([], request.first, nil) }
        return try reader.withSnapshot { () throws(StorageError) in
            let stored = try rows.counters()
            guard let request = request.limited(by: stored.compacted, isRetained) else {
                return ([], request.first, nil)
            }
            var scan = RevisionCollector(request)
            let first =
                if let cursor = request.cursor { cursor.change } else { try lastChange(upTo: request.first - 1) + 1 }
            // The states that a flushed tombstone has deleted may be compacted, so its own rows are read.
            let buffers =
                try unflushedTombstones().count < tombstones.count ? [active] : [frozen, active].compactMap { $0 }
            if first < buffers[0].first {
                try scan.read(rows, from: first, upTo: buffers[0].first - 1)
            }
            for buffer in buffers {
                var number = max(first, buffer.first)
                while scan.next == nil, number < buffer.end {
                    if let change = buffer[number] {
                        try read(change, number, &scan)
                        number += 1
                    } else if let tombstone = buffer.tombstones.first(where: { number < $0.end }) {
                        try read(tombstone, &scan)
                        number = tombstone.end
                    }
                }
            }
            return (scan.events, scan.next ?? request.last + 1, scan.rest)
        }
    }

    private func read(_ change: MVCCChange, _ number: Int64, _ scan: inout RevisionCollector) throws(StorageError) {
        guard scan.admits(change.revision, change: number), scan.matches(change.key.bytes) else { return }
        let wantsPrevious = scan.wantsPrevious(revision: change.revision, version: change.version)
        scan.append(
            change.state, version: change.version,
            previous: wantsPrevious ? try replacedState(change.previous, change.key) : nil)
    }

    /// Derives the events of a tombstone that is not flushed from the state before it, for the watched keys only.
    private func read(_ tombstone: RangeTombstone, _ scan: inout RevisionCollector) throws(StorageError) {
        let revision = tombstone.deletion.revision
        let watched = scan.ranges.compactMap(tombstone.deletion.range.intersection)
        let unread = KeyRange(scan.firstUnreadKey(at: tombstone.first), .open)
        guard let one = watched.first, let range = watched.reduce(one, { $0.spanning($1) }).intersection(unread) else {
            return
        }
        let wantsPrevious = scan.wantsPrevious(revision: revision, version: 0)
        // Many other keys may lie between those of a lease, and their values are not needed.
        let point = ReadPoint(change: tombstone.first - 1)
        let scansValues = wantsPrevious && tombstone.target.lease == nil
        _ = try withView { (view) throws(StorageError) in
            try view.merge(range, at: point, withValues: scansValues) { (row) throws(StorageError) in
                let state = KeyValue(copying: row)
                guard scan.admits(revision, change: tombstone.first, at: (tombstone.end, state.key)) else {
                    return false
                }
                guard tombstone.target.covers(state.key, lease: state.lease), scan.matches(state.key) else {
                    return true
                }
                var previous = scansValues ? state : nil
                if wantsPrevious, !scansValues {
                    previous = try view.state(of: KeyBytes(state.key), at: point, withValue: true)
                }
                scan.append(KeyValue(key: state.key, modified: revision), version: 0, previous: previous)
                return true
            }
        }
    }

    private func replacedState(_ change: Int64, _ key: KeyBytes) throws(StorageError) -> KeyValue? {
        if let change = bufferedChange(change) { return change.version == 0 ? nil : change.state }
        return try rows.replacedState(change, key: key.bytes)
    }
}
