import MVCC
import SQLite

extension BufferedMVCCTable {
    /// The bounds and limits of one history read.
    struct HistoryRequest {
        var first: Int64
        var last: Int64
        var ranges: [KeyRange]
        var wantsPrevious: Bool
        /// The compaction revision. Earlier states are not returned, not even as the previous value of its own changes.
        var compacted: Int64
        /// Soft limits on the changes scanned and the bytes returned. The current revision is always completed.
        var maxChanges: Int
        var maxBytes: Int
    }

    /// The progress and results of a history read.
    private struct HistoryCollector {
        let request: HistoryRequest
        var events: [MVCCEvent] = []
        private var scannedChanges = 0
        private var bytes = 0
        private var revision: Int64 = 0
        /// The first revision that is not in `events`, once it is known.
        private(set) var next: Int64?

        init(_ request: HistoryRequest) { self.request = request }

        /// Returns false if the change belongs to a revision that is left for the next call.
        mutating func admits(_ revision: Int64) -> Bool {
            let isFull = scannedChanges >= request.maxChanges || bytes >= request.maxBytes
            if revision > request.last || isFull && revision != self.revision && scannedChanges > 0 {
                next = min(revision, request.last + 1)
                return false
            }
            self.revision = revision
            scannedChanges += 1
            return true
        }

        func matches(_ key: [UInt8]) -> Bool { request.ranges.contains { $0.contains(key) } }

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
    }

    /// - Returns: The events, and the revision to resume from.
    func changes(_ request: HistoryRequest) throws(StorageError) -> (events: [MVCCEvent], next: Int64) {
        guard request.first <= request.last else { return ([], request.first) }
        return try reader.withSnapshot { () throws(StorageError) in
            var scan = HistoryCollector(request)
            let first = try lastChange(upTo: request.first - 1) + 1
            let firstBuffered = frozen?.first ?? active.first
            if first < firstBuffered { try readStored(from: first, upTo: firstBuffered - 1, &scan) }
            for buffer in [frozen, active] where scan.next == nil {
                guard let buffer else { continue }
                for number in max(first, buffer.first)..<max(first, buffer.end) {
                    guard let change = buffer[number], scan.admits(change.revision) else { break }
                    guard scan.matches(change.key.bytes) else { continue }
                    let wantsPrevious = scan.wantsPrevious(revision: change.revision, version: change.version)
                    scan.append(
                        change.state, version: change.version,
                        previous: wantsPrevious ? try state(after: change.previous, change.key) : nil)
                }
            }
            return (scan.events, scan.next ?? request.last + 1)
        }
    }

    private func state(after change: Int64, _ key: KeyBytes) throws(StorageError) -> KeyValue? {
        if let change = bufferedChange(change) { return change.version == 0 ? nil : change.state }
        return try mapErrors { () throws(SQLiteError) in try rows?.state(after: change, key: key.bytes, withValue: true) }
    }

    private func readStored(from first: Int64, upTo last: Int64, _ scan: inout HistoryCollector) throws(StorageError) {
        var draft = scan
        try mapErrors { () throws(SQLiteError) in
            try rows?.changes(from: first) { (row, state) throws(SQLiteError) in
                guard row.change <= last, draft.admits(row.revision) else { return false }
                guard draft.matches(row.key) else { return true }
                let wantsPrevious = draft.wantsPrevious(revision: row.revision, version: row.version)
                let previous = wantsPrevious ? try rows?.state(after: row.previous, key: row.key, withValue: true) : nil
                draft.append(state(), version: row.version, previous: previous)
                return true
            }
        }
        scan = draft
    }
}
