import Algorithms
import Codec
import Raft
import SQLite
import StorageFiles

/// The queries that initialize the Raft core from a stored log.
extension LogContents {
    /// The first index of each term after the compaction point, in order.
    ///
    /// Terms never decrease, so an exponential search followed by a binary search finds the end of each run: about forty primary
    /// key lookups per term, regardless of the number of entries.
    package func termRuns(upTo last: Index) throws(StorageError) -> [TermRun] {
        let selectTerm = try connection.prepare("SELECT term FROM log WHERE \"index\" = ?")
        func term(at index: UInt64) throws(StorageError) -> Term {
            try selectTerm.bind(1, Int64(clamping: index))
            defer { selectTerm.reset() }
            let found: Int64? = try selectTerm.step() ? selectTerm.integer(0) : nil
            guard let found, found >= 0 else { throw corruption(Index(index), "the entry is missing") }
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
            // Invariant: `inside` is in the run. After the loop, `inside + step` is after it or past the end of the log.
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

    /// All configuration changes in the log, in order. The checksum chain is verified after `applied`, because votes may depend
    /// on those entries. The state database covers the earlier ones.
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

    /// Rejects a log that finalizes an upgrade beyond this program, even if that entry is not known to be committed: the entries
    /// after it may be unreadable. Corruption is left to the checks that can locate it.
    package func requireSupportedFormat() throws(StorageError) {
        for entry in (try? membershipEntries(after: 0, upTo: last())) ?? [] { try entry.requireSupportedFormat() }
    }

    /// The membership entries in order, found through their partial index. The checksum chain is not verified.
    package func membershipEntries(after first: Index, upTo last: Index) throws(StorageError) -> [LogEntry] {
        let rows = try connection.prepare(
            "SELECT \(LogContents.columns) FROM log WHERE kind = 2 AND \"index\" > ? AND \"index\" <= ? ORDER BY \"index\"")
        try rows.bind(1, Int64(clamping: first.value))
        try rows.bind(2, Int64(clamping: last.value))
        defer { rows.reset() }
        var entries: [LogEntry] = []
        while try rows.step() {
            guard let entry = LogContents.entry(rows) else {
                throw corruption(Index(UInt64(max(rows.integer(0), 0))), "a number is out of range")
            }
            entries.append(entry)
        }
        return entries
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
