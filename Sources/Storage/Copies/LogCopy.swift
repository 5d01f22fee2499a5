import Raft
import SQLite
import Wire

/// A `log.db` of its own, with the identity of another.
package enum LogCopy {
    /// Makes a log with the entries of `source` up to `last`, and its term and vote. The chain of checksums proves the copy.
    ///
    /// - Parameter start: a committed entry at which the copy is cut; nil keeps the cut of `source`.
    package static func make(
        of source: LogContents, behind start: ChainLink? = nil, upTo last: Index, to path: String, origin: String,
        progress: ProgressReport?
    ) throws(StorageError) {
        let start = start ?? source.cut
        var identity = source.identity
        identity.origin = origin
        var hardState = source.hardState
        // Nothing is committed that is not there yet.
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
                    hardState.commit = max(hardState.commit, min(source.hardState.commit, entry.index))
                    try store.write(hardState, batch)
                    try store.checkpointIfDue()
                    progress?("copying the log", entry.index.value - first, last.value - first)
                    batch.removeAll(keepingCapacity: true)
                }
                return entry.index < last
            }
        }
        guard store.tail == expected, expected.position.index == last else {
            throw .damaged(
                file: path, place: "table log", reason: "the copy ends at \(store.tail.position.index), not at \(last)")
        }
        try store.close()
    }

    /// Frees the spare pages that a new log has from when its WAL was given its size.
    package static func shrink(_ path: String) throws(StorageError) {
        try storing { () throws(SQLiteError) in
            let connection = try Connection(path, as: .durableWriter)
            defer { connection.close() }
            try connection.execute("VACUUM")
            try connection.checkpoint(.restart)
        }
    }
}
