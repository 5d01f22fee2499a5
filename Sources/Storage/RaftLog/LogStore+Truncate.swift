import Codec
import Raft
import SQLite
import StorageFiles

/// One change in a log transaction, applied in this order: the hard state, the truncation, the entries.
package struct LogChange: Sendable {
    package var hardState: HardState?
    /// The first entry to remove; it must be uncommitted. An index past the end has no effect.
    package var truncateFrom: Index?
    /// The entries to append. They must directly follow the remaining log.
    package var entries: [LogEntry]

    package init(hardState: HardState? = nil, truncateFrom: Index? = nil, entries: [LogEntry] = []) {
        self.hardState = hardState
        self.truncateFrom = truncateFrom
        self.entries = entries
    }
}

extension LogStore {
    /// Throws if the entry at `first` is committed. It may already be applied on some member, so removing it would be a protocol
    /// violation after which nothing can be trusted.
    func requireUncommitted(_ first: Index) throws(StorageError) {
        let lastCommitted = max(committed, compactionPoint.position.index)
        guard first > lastCommitted else {
            throw .corrupted(
                file: connection.path, location: "table log, index \(first)",
                reason: "cannot replace the entry: entries up to \(lastCommitted) are committed")
        }
    }

    /// Removes the entries from `first` on, and returns the link of the new last entry. Requires an open transaction.
    func truncate(from first: Index) throws(SQLiteError) -> ChainLink {
        try deleteTail.bind(1, Int64(bitPattern: first.value))
        try deleteTail.run()
        Failpoint.hit("log.truncate.deleted")
        let last = first.previous
        if last == compactionPoint.position.index { return compactionPoint }
        try selectLink.bind(1, Int64(bitPattern: last.value))
        defer { selectLink.reset() }
        guard try selectLink.step(), selectLink.integer(0) >= 0, let checksum = UInt32(exactly: selectLink.integer(1)) else {
            throw SQLiteError(
                extendedCode: 11, message: "the entry is missing", file: connection.path, sql: "table log, index \(last)")
        }
        return ChainLink(position: LogPosition(index: last, term: Term(UInt64(selectLink.integer(0)))), checksum: checksum)
    }
}
