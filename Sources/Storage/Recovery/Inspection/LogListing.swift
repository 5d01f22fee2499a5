import Auth
import Codec
import History
import HistoryStore
import MVCC
import OperatorText
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles
import V2Store

/// Lists the entries of a Raft log and of its history, with their outcomes and optional filters.
package struct LogListing: Sendable {
    /// The first and last index to list; nil leaves that end of the range open.
    package var from: UInt64?
    package var to: UInt64?
    /// Lists only entries that changed keys with this prefix, in both stores, and other entries that asked to. For v2
    /// keys the leading slash is optional.
    package var pathPrefix: [UInt8]?
    /// Lists only this user's requests.
    package var user: [UInt8]?
    /// Lists only entries proposed at or after this time, in nanoseconds since the Unix epoch.
    package var since: Int64?
    /// Selects one timeline of an archive.
    package var timeline: String?

    package init(
        from: UInt64? = nil, to: UInt64? = nil, pathPrefix: [UInt8]? = nil, since: Int64? = nil, user: [UInt8]? = nil
    ) {
        self.from = from
        self.to = to
        self.pathPrefix = pathPrefix
        self.since = since
        self.user = user
    }

    /// A log entry with its decoded kind and operation, and its outcome.
    package struct Line: Sendable {
        package let entry: LogEntry
        package var user: [UInt8]? { Requester(entry.payload.client).user }
        package var address: [UInt8] { Requester(entry.payload.client).address }
        /// Nil for an unknown kind.
        package var kind: EntryKind? { EntryKind(rawValue: entry.payload.kind) }
        /// `empty`, `v2`, `membership`, `v2Auth`, `v3`, `v3Auth` or `clock`; `kind 7` for an unknown kind.
        package let kindName: String
        /// `set`, `addMember`, …; empty for an empty entry, `operation 9` for an unknown one.
        package let operationName: String
        /// The v2 command of a `v2` entry; nil for other kinds.
        package let command: Command?
        /// False if the directory does not show whether the cluster committed the entry.
        package let isKnownCommitted: Bool
        /// Nil if the history does not have the entry.
        package fileprivate(set) var outcome: EntryOutcome?
        /// The recorded changes; with `pathPrefix`, only those of matching keys.
        package fileprivate(set) var changes = EntryChanges()

        /// Nil for an unknown operation, and for an entry that is not for the v3 store.
        private var v3Operation: MVCCCodec.Kind? {
            kind == .mvcc ? MVCCCodec.Kind(rawValue: entry.payload.operation) : nil
        }

        package var isTransaction: Bool { v3Operation == .txn }

        /// Whether the entry is a request to either key store.
        package var isKeyRequest: Bool {
            switch v3Operation {
            case .compact, .grant, .checkpoint: false
            default: command != nil || kind == .mvcc
            }
        }
        /// Whether `value` is a key's value rather than a description of the request.
        package var hasKeyValue: Bool { command != nil || v3Operation == .put || isTransaction }

        /// The entry's value, without password hashes.
        package var value: [UInt8] {
            guard kind == .v2Auth || kind == .v3Auth else { return entry.payload.value }
            let lines = entry.payload.value.split(separator: UInt8(ascii: "\n"))
            let shown = lines.map { $0.starts(with: "password ".utf8) ? ArraySlice("password (hidden)".utf8) : $0 }
            return Array(shown.joined(separator: [UInt8(ascii: "\n")]))
        }
    }

    /// Passes the matching entries to `body` in order, until it returns false. They come from the history where it has
    /// them, and otherwise from the log, whose checksum chain is verified while reading.
    ///
    /// - Parameters:
    ///   - path: A data directory or an archive.
    ///   - onNotice: Receives what the operator should know about the completeness of the listing.
    package func visit(
        _ path: String, progress: ProgressReport? = nil, onNotice: (String) -> Void = { _ in }, _ body: (Line) -> Bool
    ) throws(StorageError) {
        let source = try Source(path, timeline: timeline, progress: progress)
        source.notices.forEach(onNotice)
        var listing = self
        if let since, let start = source.index(before: since, onNotice: onNotice) {
            listing.from = max(from ?? 0, start + 1)
            listing.since = nil
        }
        try listing.visit(source, progress: progress, onNotice: onNotice, body)
    }

    private func visit(_ source: Source, progress: ProgressReport?, onNotice: (String) -> Void, _ body: (Line) -> Bool)
        throws(StorageError)
    {
        var index = max(from ?? 1, 1) - 1
        var isFirst = true
        var shouldContinue = true
        func offer(_ line: Line) -> Bool {
            let number = line.entry.index.value
            let isCutOff = from != nil || since.map { $0 < line.entry.payload.time } == true
            if number > index + 1, !isFirst || isCutOff {
                onNotice("the entries \(index + 1) to \(number - 1) are not retained")
            }
            if number % 1024 == 0 { progress?("reading entries", number, nil) }
            index = number
            isFirst = false
            if matchesFilters(line) { shouldContinue = body(line) }
            return shouldContinue
        }
        let last = to ?? .max
        for window in source.windows where shouldContinue && window.upperBound > index && index < last {
            try source.visitLog(after: index, upTo: min(window.lowerBound, last), offer)
            let start = max(index, window.lowerBound)
            let end = min(window.upperBound, last)
            guard shouldContinue, start < end else { continue }
            do throws(HistoryError) {
                try source.recorded?.visitEntries(after: start, upTo: end, changesOf: selections) { recorded, changes in
                    var line = Line(recorded.entry, isKnownCommitted: true)
                    line.outcome = recorded.outcome
                    line.changes = changes
                    return offer(line)
                }
            } catch { throw StorageError(error) }
        }
        if shouldContinue { try source.visitLog(after: index, upTo: last, offer) }
        let end = min(last, source.lastIndex)
        if isFirst, from != nil, index < end { onNotice("the entries \(index + 1) to \(end) are not retained") }
    }

    /// `pathPrefix` in both stores.
    private var selections: [KeySelection]? {
        pathPrefix.map { prefix in
            let slash = [UInt8(ascii: "/")]
            return [
                KeySelection(.v2, prefix: prefix.starts(with: slash) ? prefix : slash + prefix),
                KeySelection(.v3, prefix: prefix),
            ]
        }
    }

    private func matchesFilters(_ line: Line) -> Bool {
        let payload = line.entry.payload
        if let user, Requester(payload.client).user != user { return false }
        if let since, payload.time < since { return false }
        guard let selections, line.changes.count == 0 else { return true }
        // The other branch of a transaction that succeeded, or a wider deletion that found no such key, is of no
        // interest.
        let isApplied = line.outcome == .applied
        if isApplied, line.isTransaction { return false }
        return payload.requestedKeys.contains { requested in
            selections.contains { prefix in
                prefix.space == requested.space
                    && (prefix.contains(requested.range.start) || !isApplied && requested.contains(prefix.range.start))
            }
        }
    }
}

/// The log and the history of a data directory, or the history of an archive.
private struct Source {
    private(set) var recorded: RecordedHistory?
    /// Each has the entries after its lower bound, up to its upper bound.
    private(set) var windows: [ClosedRange<UInt64>] = []
    private(set) var notices: [String] = []
    private(set) var lastIndex: UInt64 = 0
    private var log: (contents: LogContents, committed: Index)?

    init(_ path: String, timeline: String?, progress: ProgressReport?) throws(StorageError) {
        if timeline == nil, SourceKind(path) != .archive {
            let directory = try ReadOnlyOpen.directory(path)
            // The log is listed even if the state database is unreadable, although fewer entries are then known to be
            // committed.
            let files = DirectorySource(directory)
            log = (try files.log.get(), files.freshness.committed)
            lastIndex = files.freshness.logEnd.value
            notices = files.freshness.sourceNotices
        }
        // The history is opened after the log, so it has the entries that a server has compacted meanwhile.
        do throws(StorageError) {
            let view = try StoreView(path, timeline: timeline, scope: .changes(from: nil, to: nil), progress: progress)
            let end = view.lastIndex
            recorded = view.changes
            lastIndex = max(lastIndex, end)
            windows = (recorded?.windows ?? []).filter { $0.start.index < min($0.end.index, end) }
                .map { $0.start.index...min($0.end.index, end) }
            notices = view.notices.filter { $0 != view.uncommittedTail?.omissionNotice }
        } catch {
            guard log != nil else { throw error }
            notices.append("the outcomes are unknown: \(error)")
        }
    }

    /// The last entry before `time`, if the clock was ever set. Otherwise the times of the entries are their own best
    /// guide.
    func index(before time: Int64, onNotice: (String) -> Void) -> UInt64? {
        guard let recorded, (try? recorded.clockSteps().isEmpty) == false else { return nil }
        do { return try recorded.index(at: .time(max(time, 1) - 1), in: .v3) } catch {
            guard let earliest = error.ambiguousIndexes.first else { return error.initialIndex }
            onNotice(UnclearTime.widenedListingNote(index: earliest, isStart: true))
            return earliest
        }
    }

    /// Visits those of the entries that the log still has.
    func visitLog(after index: UInt64, upTo end: UInt64, _ body: (LogListing.Line) -> Bool) throws(StorageError) {
        guard let (contents, committed) = log else { return }
        let start = max(Index(index), contents.compactionPoint.position.index)
        guard start.value < end, start < (try contents.last()) else { return }
        try contents.visit(from: contents.link(at: start)) { entry, _ in
            body(LogListing.Line(entry, isKnownCommitted: entry.index <= committed)) && entry.index.value < end
        }
    }
}

extension LogListing.Line {
    init(_ entry: LogEntry, isKnownCommitted: Bool) {
        self.isKnownCommitted = isKnownCommitted
        self.entry = entry
        let payload = entry.payload
        command = CommandCodec.decode(payload)
        switch EntryKind(rawValue: payload.kind) {
        case .empty:
            kindName = "empty"
            operationName = ""
        case .clock:
            kindName = "clock"
            operationName = "step"
        case .keys:
            kindName = "v2"
            operationName =
                Command.Operation(rawValue: payload.operation).map { "\($0)" } ?? "operation \(payload.operation)"
        case .membership:
            kindName = "membership"
            switch MembershipCodec.decode(payload) {
            case .add: operationName = "addMember"
            case .remove: operationName = "removeMember"
            case .update: operationName = "updateMember"
            case .publish: operationName = "publish"
            case .clusterVersion: operationName = "clusterVersion"
            case .format: operationName = "format"
            case .alarm, .operatorAlarm: operationName = "alarm"
            case nil: operationName = "operation \(payload.operation)"
            }
        case .v2Auth:
            kindName = "v2Auth"
            operationName = V2AuthCodec.name(ofOperation: payload.operation) ?? "operation \(payload.operation)"
        case .mvcc:
            kindName = "v3"
            operationName = MVCCCodec.name(ofOperation: payload.operation) ?? "operation \(payload.operation)"
        case .v3Auth:
            kindName = "v3Auth"
            operationName = V3AuthCodec.name(ofOperation: payload.operation) ?? "operation \(payload.operation)"
        case nil:
            kindName = "kind \(payload.kind)"
            operationName = "operation \(payload.operation)"
        }
    }
}
