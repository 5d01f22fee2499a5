import Codec
import Raft
import RaftLog
import SQLite
import StorageFiles

/// One pass over the checksum chain of a log, in short slices. Entries that are appended after it began wait for the next pass.
package struct LogScrub {
    private let path: String
    private var verified: Index = 0
    private var end: Index?

    package init(_ path: String) { self.path = path }

    /// Reads entries until `shouldContinue`, which gets the size of each, returns false.
    ///
    /// - Returns: Whether the pass is complete.
    package mutating func step(while shouldContinue: (Int) -> Bool) throws(StorageError) -> Bool {
        let connection = try Connection(path, as: .reader)
        defer { connection.close() }
        try connection.execute("BEGIN")
        let log = try LogContents(connection)
        // The log may have been compacted or truncated since the last slice.
        let last = min(end ?? Index(.max), try log.last())
        var position = max(verified, log.compactionPoint.position.index)
        if position < last {
            try log.visit(from: log.link(at: position)) { (entry: LogEntry, _: UInt32) in
                position = entry.index
                return shouldContinue(entry.payload.size) && position < last
            }
        }
        (verified, end) = (position, last)
        return position >= last
    }
}
