import SQLite
import TestSupport
import Testing

/// Changes to the files of a member that is not running. A plain shell cannot write to `tree.db`.
enum ForeignEdit {
    /// Leaves valid page checksums, as another version of the server would.
    static func run(_ sql: String, on path: String) throws {
        let connection = try Connection(path, as: path.hasSuffix("tree.db") ? .viewWriter : .durableWriter)
        defer { connection.close() }
        try connection.execute(sql)
    }

    /// Removes the seal from the header of `tree.db` for the duration of the edit, and leaves the changed pages without
    /// checksums.
    static func runWithoutChecksums(_ sql: String, on path: String) throws {
        try #require(try Program.sqlite3(path, "PRAGMA wal_checkpoint(TRUNCATE)").isClean)
        try Files.overwrite(path, at: 18, [2])
        let edit = try Program.sqlite3(path, sql)
        try #require(edit.isClean, "\(edit.text)")
        try Files.overwrite(path, at: 18, [3])
    }
}
