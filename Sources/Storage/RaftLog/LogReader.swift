import Codec
import Raft
import SQLite
import StorageFiles

/// Reads `log.db` for replication, concurrently with the log thread that appends, compacts and truncates. Each call
/// reads one snapshot, and returns nil for an entry that is already compacted or not yet written. Confined to one
/// thread.
package final class LogReader {
    private let connection: Connection
    private let selectCompactionPoint: Statement
    private let selectLink: Statement
    private let selectEntries: Statement

    package init(_ path: String) throws(StorageError) {
        connection = try Connection(path, as: .reader)
        try Migrator.requireKnown(connection, Schema.log)
        selectCompactionPoint = try connection.prepare(RowChecksum.compactionPointSQL)
        selectLink = try connection.prepare(LogContents.linkSQL)
        selectEntries = try connection.prepare(
            "SELECT \(LogContents.columns) FROM log WHERE \"index\" >= ? ORDER BY \"index\"")
    }

    package func close() { connection.close() }

    /// Up to `count` entries from `first`, with their checksum chain verified. Only the first entry may exceed `bytes`.
    /// Nil if `first` is not in the log.
    package func entries(from first: Index, count: Int, bytes: Int) throws(StorageError) -> [LogEntry]? {
        var entries: [LogEntry] = []
        var remainingBytes = bytes
        try visit(from: first) { (entry: LogEntry) in
            remainingBytes -= entry.payload.size
            guard entries.isEmpty || remainingBytes >= 0 else { return false }
            entries.append(entry)
            return entries.count < count
        }
        return entries.isEmpty ? nil : entries
    }

    /// The payloads of as many leading `headers` as fit in `bytes`, and at least one. Nil if the log does not hold
    /// exactly those entries.
    package func payloads(of headers: ArraySlice<EntryHeader>, bytes: Int) throws(StorageError) -> [EntryPayload]? {
        guard let first = headers.first?.position.index,
            let entries = try entries(from: first, count: headers.count, bytes: bytes)
        else { return nil }
        for (header, entry) in zip(headers, entries) where header.position != entry.position { return nil }
        return entries.map(\.payload)
    }

    /// The position and chain checksum of an entry or of the compaction point.
    package func link(at index: Index) throws(StorageError) -> ChainLink? {
        try connection.execute("BEGIN")
        defer { connection.rollBack() }
        return try storedLink(index)
    }

    private func visit(from first: Index, _ body: (LogEntry) -> Bool) throws(StorageError) {
        try connection.execute("BEGIN")
        defer { connection.rollBack() }
        guard first > 0, var link = try storedLink(first.previous) else { return }
        try selectEntries.bind(1, Int64(clamping: first.value))
        defer { selectEntries.reset() }
        while try selectEntries.step() {
            let expected = link.position.index.next
            guard let entry = LogContents.entry(selectEntries), entry.index == expected,
                entry.term >= link.position.term,
                selectEntries.integer(13) == Int64(entry.checksum(after: link.checksum))
            else {
                throw .corrupted(
                    file: connection.path, location: "table log, index \(expected)",
                    reason: "the entry is missing, or it or its predecessor was modified")
            }
            link = ChainLink(position: entry.position, checksum: UInt32(truncatingIfNeeded: selectEntries.integer(13)))
            if !body(entry) { return }
        }
    }

    private func storedLink(_ index: Index) throws(StorageError) -> ChainLink? {
        if index == 0 { return try compactionPoint() == nil ? .origin : nil }
        try selectLink.bind(1, Int64(clamping: index.value))
        if let entryLink = try selectLink.firstLink() { return entryLink }
        guard let link = try compactionPoint(), link.position.index == index else { return nil }
        return link
    }

    /// The verified compaction point, or nil if the log was never compacted.
    private func compactionPoint() throws(StorageError) -> ChainLink? {
        try RowChecksum.readCompactionPoint(selectCompactionPoint, file: connection.path)
    }
}

extension Statement {
    /// The index and term in the first two columns; nil if either is negative.
    var position: LogPosition? {
        guard integer(0) >= 0, integer(1) >= 0 else { return nil }
        return LogPosition(index: Index(UInt64(integer(0))), term: Term(UInt64(integer(1))))
    }

    /// The index, term and checksum of the first row.
    func firstLink() throws(StorageError) -> ChainLink? {
        defer { reset() }
        guard try step(), let position, let checksum = UInt32(exactly: integer(2)) else { return nil }
        return ChainLink(position: position, checksum: checksum)
    }
}
