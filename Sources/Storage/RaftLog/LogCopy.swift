import Codec
import Raft
import SQLite
import StorageFiles

/// Creates a separate `log.db` with the identity of an existing one.
package enum LogCopy {
    /// Creates a log with the term, the vote and the entries up to `last` of `source`. The checksum chain verifies the
    /// copy.
    ///
    /// - Parameter start: A committed entry up to which the copy is compacted; nil keeps the compaction point of
    ///   `source`.
    /// - Parameter committed: An entry that is known to be committed, although the hard state may not say so.
    package static func make(
        of source: LogContents, after start: ChainLink? = nil, upTo last: Index, committed: Index = 0, to path: String,
        origin: String, progress: ProgressReport?
    ) throws(StorageError) {
        let start = start ?? source.compactionPoint
        var identity = source.identity
        identity.origin = origin
        var hardState = source.hardState
        // The commit index must not exceed the entries copied so far.
        hardState.commit = start.position.index
        try LogStore.create(path, identity: identity, hardState: hardState, start: start)
        let store = try LogStore(path)
        var batch: [LogEntry] = []
        var expected = start
        let first = start.position.index.value
        if start.position.index < last {
            try source.visit(from: start) { (entry: LogEntry, checksum: UInt32) throws(StorageError) in
                batch.append(entry)
                expected = ChainLink(position: entry.position, checksum: checksum)
                if batch.count == 2000 || entry.index == last {
                    hardState.commit = max(hardState.commit, min(max(source.hardState.commit, committed), entry.index))
                    try store.write(hardState, batch)
                    try store.checkpointIfDue()
                    progress?("copying the log", entry.index.value - first, last.value - first)
                    batch.removeAll(keepingCapacity: true)
                }
                return entry.index < last
            }
        }
        guard store.tail == expected, expected.position.index == last else {
            throw .corrupted(
                file: path, location: "table log",
                reason: "the copy ends at \(store.tail.position.index), not at \(last)")
        }
        try store.close()
    }

    /// Releases the free pages that preallocating the WAL left in a new log.
    package static func shrink(_ path: String) throws(StorageError) {
        let connection = try Connection(path, as: .durableWriter)
        defer { connection.close() }
        try connection.execute("VACUUM")
        try connection.checkpoint(.restart)
    }
}
