import Auth
import Codec
import MVCC
import Raft
import Storage
import V2Store

/// Lists the entries of a Raft log, with optional filters.
package struct LogListing: Sendable {
    /// The first and last index to list; nil leaves that end of the range open.
    package var from: UInt64?
    package var to: UInt64?
    /// Lists only changes to keys with this prefix, in both stores. For v2 keys the leading slash is optional.
    package var pathPrefix: [UInt8]?
    /// Lists only this user's requests.
    package var user: [UInt8]?
    /// Lists only entries proposed at or after this time, in nanoseconds since the Unix epoch.
    package var since: Int64?

    package init(from: UInt64? = nil, to: UInt64? = nil, pathPrefix: [UInt8]? = nil, since: Int64? = nil, user: [UInt8]? = nil) {
        self.from = from
        self.to = to
        self.pathPrefix = pathPrefix
        self.since = since
        self.user = user
    }

    /// A log entry with its decoded kind and operation.
    package struct Line: Sendable {
        package let entry: LogEntry
        /// `empty`, `keys`, `membership`, `access`, `revisions` or `rangeAccess`; `kind 7` for an unknown kind.
        package let kind: String
        /// `set`, `addMember`, …; empty for an empty entry, `operation 9` for an unknown one.
        package let operation: String
        /// The v2 command of a `keys` entry; nil for other kinds.
        package let command: Command?
        /// False if the directory does not show whether the cluster committed the entry.
        package let isKnownCommitted: Bool
    }

    /// Passes the matching entries to `body` in order, until it returns false. Verifies the checksum chain while reading.
    ///
    /// - Returns: The number of entries passed to `body`.
    @discardableResult
    package func visit(_ path: String, _ body: (Line) -> Bool) throws(RecoveryError) -> Int {
        let directory = try ReadOnlyOpen.directory(path)
        return try mappingStorageErrors { () throws(StorageError) in
            // The log is listed even if the state database is unreadable, although fewer entries are then known to be committed.
            let tree = try? DirectoryReader.storedState(directory)
            let log = try DirectoryReader.logOnly(directory)
            let committed = try log.knownCommitIndex(stored: tree)
            let compactedIndex = log.compactionPoint.position.index
            // The index before the first requested entry. If that entry was compacted, the listing starts at the first index of
            // the log.
            let before = Index(max(compactedIndex.value, (from ?? 1) == 0 ? 0 : (from ?? 1) - 1))
            let tail = try log.verifiedTail(rows: 1)
            guard before < tail.position.index else { return 0 }
            var visited = 0
            try log.visit(from: log.link(at: before)) { (entry: LogEntry, _: UInt32) throws(StorageError) in
                if let to, entry.index.value > to { return false }
                guard matchesFilters(entry.payload) else { return true }
                visited += 1
                return body(Line(entry, isKnownCommitted: entry.index <= committed))
            }
            return visited
        }
    }

    private func matchesFilters(_ payload: EntryPayload) -> Bool {
        if let pathPrefix, !modifiesKeys(payload, pathPrefix) { return false }
        if let user, Requester(payload.client).user != user { return false }
        if let since, payload.time < since { return false }
        return true
    }
}

/// Returns true if the entry requests a change to a key that begins with `prefix`.
private func modifiesKeys(_ payload: EntryPayload, _ prefix: [UInt8]) -> Bool {
    switch EntryKind(rawValue: payload.kind) {
    case .keys: payload.path.starts(with: prefix) || payload.path.dropFirst().starts(with: prefix)
    case .revisions:
        if case .operation(let operation) = MVCCCodec.decode(payload) { operation.modifiesKeys(prefix) } else { false }
    default: false
    }
}

extension Operation {
    fileprivate func modifiesKeys(_ prefix: [UInt8]) -> Bool {
        switch self {
        case .range: false
        case .put(let request): request.key.starts(with: prefix)
        case .delete(let request): request.range.start.starts(with: prefix) || request.range.contains(prefix)
        case .txn(let txn): (txn.success + txn.failure).contains { $0.modifiesKeys(prefix) }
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
        case .empty: (kind, operation) = ("empty", "")
        case .keys:
            kind = "keys"
            operation = Command.Operation(rawValue: payload.operation).map { "\($0)" } ?? "operation \(payload.operation)"
        case .membership:
            kind = "membership"
            switch MembershipCodec.decode(payload) {
            case .add: operation = "addMember"
            case .remove: operation = "removeMember"
            case .update: operation = "updateMember"
            case .publish: operation = "publish"
            case .clusterVersion: operation = "clusterVersion"
            case .alarm: operation = "alarm"
            case nil: operation = "operation \(payload.operation)"
            }
        case .access:
            kind = "access"
            operation = V2AuthCodec.name(ofOperation: payload.operation) ?? "operation \(payload.operation)"
        case .revisions:
            kind = "revisions"
            operation = MVCCCodec.name(ofOperation: payload.operation) ?? "operation \(payload.operation)"
        case .rangeAccess:
            kind = "rangeAccess"
            operation = V3AuthCodec.name(ofOperation: payload.operation) ?? "operation \(payload.operation)"
        case nil: (kind, operation) = ("kind \(payload.kind)", "operation \(payload.operation)")
        }
    }
}
