import SQLite
import TestSupport
import Testing

/// Edits the files of a stopped member. The stock `sqlite3` shell cannot write to `tree.db`.
enum ExternalEdit {
    /// Leaves valid page checksums, as another version of the server would.
    static func run(_ sql: String, on path: String) throws {
        let connection = try Connection(path, as: path.hasSuffix("tree.db") ? .stateWriter : .durableWriter)
        defer { connection.close() }
        try connection.execute(sql)
    }

    /// Makes `tree.db` writable for the shell by lowering the write version in its header for the duration of the edit.
    /// The changed pages are left without checksums.
    static func runWithoutChecksums(_ sql: String, on path: String) throws {
        try #require(try Program.sqlite3(path, "PRAGMA wal_checkpoint(TRUNCATE)").succeeded)
        try Files.overwrite(path, at: 18, [2])
        let edit = try Program.sqlite3(path, sql)
        try #require(edit.succeeded, "\(edit.text)")
        try Files.overwrite(path, at: 18, [3])
    }
}
