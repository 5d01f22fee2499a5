import Algorithms
import Codec
import Raft
import SQLite
import StorageFiles

/// Reads a `log.db` through any connection: the server's writer or a tool's reader.
package struct LogContents {
    package let identity: Identity
    package let hardState: HardState
    package let compactionPoint: ChainLink
    package let connection: Connection

    package init(_ connection: Connection) throws(StorageError) {
        self.connection = connection
        let file = connection.path
        let row = try connection.prepare("SELECT member_id, cluster_id, origin, checksum FROM identity")
        guard try row.step() else {
            throw .corrupted(file: file, location: "table identity", reason: "it is empty")
        }
        guard let member = MemberID(hex: row.text(0)), let cluster = ClusterID(hex: row.text(1)), member != .none else {
            throw .corrupted(file: file, location: "table identity", reason: "an id is not hexadecimal")
        }
        identity = Identity(member: member, cluster: cluster, origin: row.text(2))
        guard row.integer(3) == Int64(identity.checksum) else {
            throw .corrupted(
                file: file, location: "table identity", reason: "its checksum is wrong: the row was modified")
        }
        row.reset()

        hardState = try RowChecksum.readHardState(connection)
        let selectCompactionPoint = try connection.prepare(RowChecksum.compactionPointSQL)
        compactionPoint = try RowChecksum.readCompactionPoint(selectCompactionPoint, file: file) ?? .origin
    }

    /// The index of the last entry, or the compaction point if the log is empty.
    package func last() throws(StorageError) -> Index {
        let last = try connection.integer("SELECT max(\"index\") FROM log") ?? 0
        return max(compactionPoint.position.index, Index(UInt64(max(last, 0))))
    }

    /// The most that the start-up check covers at the end of the log, unless a single entry is larger. It reads that
    /// twice, a page at a time.
    static let quickCheckBytes = 2 << 20

    /// Verifies the checksum chain of the last `rows` entries (fewer if they are large) and returns the last link.
    package func verifiedTail(rows: UInt64) throws(StorageError) -> ChainLink {
        let last = try last()
        guard last > compactionPoint.position.index else { return compactionPoint }
        let distance = last.value - compactionPoint.position.index.value
        let start = max(
            Index(last.value - min(distance, rows)),
            try start(ofLast: rows, bytes: LogContents.quickCheckBytes).previous)
        var tail = try link(at: start)
        try visit(from: tail) { (entry: LogEntry, checksum: UInt32) throws(StorageError) in
            tail = ChainLink(position: entry.position, checksum: checksum)
            return true
        }
        return tail
    }

    /// The first of the last `count` entries that together fit in `bytes`; the last entry if it alone is larger.
    private func start(ofLast count: UInt64, bytes: Int) throws(StorageError) -> Index {
        let rows = try connection.prepare(
            "SELECT \"index\", length(CAST(path AS BLOB)) + length(CAST(value AS BLOB)) FROM log ORDER BY \"index\" DESC LIMIT \(count)"
        )
        defer { rows.reset() }
        var start: Int64 = 1
        var remainingBytes = Int64(bytes)
        while try rows.step() {
            remainingBytes -= rows.integer(1)
            guard remainingBytes >= 0 || start == 1 else { break }
            start = max(rows.integer(0), 1)
            if remainingBytes < 0 { break }
        }
        return Index(UInt64(start))
    }

    /// Up to `limit` entries after `index`, with their checksum chain verified. Only the first entry may exceed
    /// `bytes`.
    package func entries(after index: Index, limit: Int, bytes: Int = .max) throws(StorageError) -> [LogEntry] {
        var entries: [LogEntry] = []
        var remainingBytes = bytes
        try visit(from: link(at: index)) { (entry: LogEntry, _: UInt32) throws(StorageError) in
            remainingBytes -= entry.payload.size
            guard entries.isEmpty || remainingBytes >= 0 else { return false }
            entries.append(entry)
            return entries.count < limit
        }
        return entries
    }

    /// The stored link of an entry or of the compaction point.
    package func link(at index: Index) throws(StorageError) -> ChainLink {
        if index == compactionPoint.position.index { return compactionPoint }
        let row = try connection.prepare(LogContents.linkSQL)
        try row.bind(1, Int64(bitPattern: index.value))
        guard let link = try row.firstLink() else { throw corruption(index, "the entry is missing") }
        return link
    }

    /// Visits the entries after `start` until `body` returns false. Throws at the first one that breaks the checksum
    /// chain.
    package func visit(
        from start: ChainLink, _ body: (LogEntry, UInt32) throws(StorageError) -> Bool
    ) throws(StorageError) {
        let rows = try connection.prepare(
            "SELECT \(LogContents.columns) FROM log WHERE \"index\" > ? ORDER BY \"index\"")
        try rows.bind(1, Int64(bitPattern: start.position.index.value))
        defer { rows.reset() }
        var link = start
        while try rows.step() {
            let expected = link.position.index.next
            guard rows.integer(0) == Int64(bitPattern: expected.value) else {
                throw corruption(expected, "the entry is missing; the next one is \(rows.integer(0))")
            }
            guard let entry = LogContents.entry(rows), let stored = UInt32(exactly: rows.integer(13)) else {
                throw corruption(expected, "a number is out of range")
            }
            let checksum = entry.checksum(after: link.checksum)
            guard checksum == stored else {
                throw corruption(
                    expected,
                    "stored checksum \(stored) differs from computed \(checksum): the row or its predecessor was modified"
                )
            }
            guard entry.term >= link.position.term else { throw corruption(expected, "the term decreases") }
            link = ChainLink(position: entry.position, checksum: checksum)
            guard try body(entry, checksum) else { return }
        }
    }

    /// Checks the hard state against the log: an entry is durable before it is committed, and a term before its
    /// entries.
    package func requireHardState(consistentWith tail: ChainLink) throws(StorageError) {
        let file = connection.path
        guard hardState.commit <= tail.position.index else {
            throw .corrupted(
                file: file, location: "table hard_state, commit",
                reason:
                    "entry \(hardState.commit) is committed, but the log ends at \(tail.position.index): it has lost entries"
            )
        }
        guard hardState.term >= tail.position.term else {
            throw .corrupted(
                file: file, location: "table hard_state, term",
                reason: "it is \(hardState.term), but the log ends in term \(tail.position.term)")
        }
    }

    package func corruption(_ index: Index, _ reason: String) -> StorageError {
        .corrupted(file: connection.path, location: "table log, index \(index)", reason: reason)
    }

    static let linkSQL = "SELECT \"index\", term, checksum FROM log WHERE \"index\" = ?"

    /// The columns in the order that `entry` reads them, followed by the checksum.
    static let columns =
        "\"index\", term, kind, version, operation, path, value, options, time, client, request, proposer, run, checksum"

    package static func entry(_ row: Statement) -> LogEntry? {
        guard let kind = UInt8(exactly: row.integer(2)), let version = UInt8(exactly: row.integer(3)),
            let operation = UInt8(exactly: row.integer(4)), row.integer(0) >= 0, row.integer(1) >= 0
        else { return nil }
        return LogEntry(
            index: Index(UInt64(row.integer(0))), term: Term(UInt64(row.integer(1))),
            payload: EntryPayload(
                rawKind: kind, version: version, operation: operation, path: row.bytes(5), value: row.bytes(6),
                options: row.bytes(7), time: row.integer(8), client: row.bytes(9),
                request: UInt64(bitPattern: row.integer(10)),
                proposer: Proposer(
                    member: MemberID(UInt64(bitPattern: row.integer(11))), run: UInt64(bitPattern: row.integer(12)))))
    }

    package func pendingInstallation() throws(StorageError) -> LogStore.Installation? {
        let row = try connection.prepare("SELECT \"index\", term, state_hash FROM install")
        defer { row.reset() }
        guard try row.step() else { return nil }
        guard let position = row.position else {
            throw .corrupted(file: connection.path, location: "table install", reason: "a number is out of range")
        }
        return LogStore.Installation(position: position, stateHash: row.text(2))
    }
}

/// The queries that initialize the Raft core from a stored log.
extension LogContents {
    /// The first index of each term after the compaction point, in order.
    ///
    /// Terms never decrease, so an exponential search followed by a binary search finds the end of each run: about
    /// forty primary key lookups per term, regardless of the number of entries.
    package func termRuns(upTo last: Index) throws(StorageError) -> [TermRun] {
        let selectTerm = try connection.prepare("SELECT term FROM log WHERE \"index\" = ?")
        func term(at index: UInt64) throws(StorageError) -> Term {
            try selectTerm.bind(1, Int64(clamping: index))
            guard let found = try selectTerm.firstInteger(), found >= 0 else {
                throw corruption(Index(index), "the entry is missing")
            }
            return Term(UInt64(found))
        }
        var runs: [TermRun] = []
        var first = compactionPoint.position.index.value + 1
        while first <= last.value {
            let current = try term(at: first)
            guard current >= runs.last?.term ?? compactionPoint.position.term else {
                throw corruption(Index(first), "the term decreases")
            }
            runs.append(TermRun(first: Index(first), term: current))
            // Invariant: `inside` is in the run. After the loop, `inside + step` is after it or past the end of the
            // log.
            var inside = first
            var step: UInt64 = 1
            while inside + step <= last.value, try term(at: inside + step) == current {
                inside += step
                step *= 2
            }
            let candidates = (inside + 1)..<min(inside + step, last.value + 1)
            do {
                first = try candidates.partitioningIndex { try term(at: $0) != current }
            } catch {
                // `partitioningIndex` erases the type of the error.
                throw error as? StorageError ?? corruption(Index(inside), "\(error)")
            }
        }
        return runs
    }

    /// All configuration changes in the log, in order. The checksum chain is verified after `applied`, because votes
    /// may depend on those entries. The state database covers the earlier ones.
    package func configurationChanges(applied: Index) throws(StorageError) -> [(Index, ConfigurationChange)] {
        var changes: [(Index, ConfigurationChange)] = []
        for entry in try membershipEntries(after: 0, upTo: applied) {
            if let change = entry.payload.configurationChange { changes.append((entry.index, change)) }
        }
        try visit(from: link(at: applied)) { (entry: LogEntry, _: UInt32) throws(StorageError) in
            if let change = entry.payload.configurationChange { changes.append((entry.index, change)) }
            return true
        }
        return changes
    }

    /// Rejects a log that finalizes an upgrade beyond this program, even if that entry is not known to be committed:
    /// the entries after it may be unreadable. Corruption is left to the checks that can locate it.
    package func requireSupportedFormat() throws(StorageError) {
        for entry in (try? membershipEntries(after: 0, upTo: last())) ?? [] { try entry.requireSupportedFormat() }
    }

    /// The membership entries in order, found through their partial index. The checksum chain is not verified.
    package func membershipEntries(after first: Index, upTo last: Index) throws(StorageError) -> [LogEntry] {
        let rows = try connection.prepare(
            "SELECT \(LogContents.columns) FROM log WHERE kind = 2 AND \"index\" > ? AND \"index\" <= ? ORDER BY \"index\""
        )
        try rows.bind(1, Int64(clamping: first.value))
        try rows.bind(2, Int64(clamping: last.value))
        return try rows.mapRows { (row) throws(StorageError) in
            guard let entry = LogContents.entry(row) else {
                throw corruption(Index(UInt64(max(row.integer(0), 0))), "a number is out of range")
            }
            return entry
        }
    }
}

extension LogStore {
    /// The log as the Raft core sees it: positions without payloads.
    package func termRuns() throws(StorageError) -> TermRuns {
        let runs = try LogContents(connection).termRuns(upTo: tail.position.index)
        return TermRuns(compacted: compactionPoint.position, runs: runs, last: tail.position.index)
    }

    /// The membership entries after `index`, in order. Unlike `configurationChanges`, this does not verify checksums.
    package func membershipEntries(after index: Index) throws(StorageError) -> [LogEntry] {
        try LogContents(connection).membershipEntries(after: index, upTo: tail.position.index)
    }

    /// All configuration changes in the log, in order. `applied` is the applied index of the state database.
    package func configurationChanges(applied: Index) throws(StorageError) -> [(Index, ConfigurationChange)] {
        try LogContents(connection).configurationChanges(applied: max(applied, compactionPoint.position.index))
    }
}
