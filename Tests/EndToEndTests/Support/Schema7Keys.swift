import Codec
import SQLite
import Storage
import V2Store

/// Bulk keys for the data directory of release "schema-7", inserted directly into its files without running migrations.
struct Schema7Keys {
    let count: Int

    /// The number of directories, each with at most 1,000 keys. Key `n` is in directory `n % directories`, and its value is `n`
    /// padded to 64 digits.
    var directories: Int { (count + 999) / 1000 }

    /// Inserts the keys, marks the directory as cleanly shut down, and returns its state hash.
    func add(to directory: String) throws -> String {
        let hash = try insertKeys(directory + "/member/tree.db")
        try compactLog(directory + "/member/log.db")
        try Files.truncate(directory + "/member/lock", to: 0)
        return hash
    }

    private func insertKeys(_ path: String) throws -> String {
        let tree = try Connection(path, as: .stateWriter)
        defer { tree.close() }
        func numbers(_ end: Int) -> String {
            "WITH RECURSIVE numbers(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < \(end))"
        }
        // `/short` would expire at the first start, and change the hash.
        try tree.execute(
            """
            DELETE FROM nodes WHERE parent = '' AND name = 'short';
            \(numbers(directories)) INSERT INTO nodes SELECT '', 'many' || n, 1, '', 1, 1, NULL FROM numbers;
            \(numbers(count)) INSERT INTO nodes SELECT '/many' || (n % \(directories)), 'key' || n, 0, printf('%064d', n), 1, 1, NULL FROM numbers;
            """)
        let hash = try StateSummary(StateReader(tree)).hash.hex
        // The row may lack its checksum until it is written again.
        try tree.execute("UPDATE state SET state_hash = '\(hash)', checksum = NULL")
        guard try tree.checkpoint(.truncate).isComplete, try Migrator.version(of: tree) == 7,
            try tree.integer("PRAGMA auto_vacuum") == 0
        else {
            throw Failure("\(path) does not match the format of that release")
        }
        return hash
    }

    /// Compacts the log, because replaying a complete log would reveal that no entry created these keys.
    private func compactLog(_ path: String) throws {
        let log = try Connection(path, as: .durableWriter)
        defer { log.close() }
        let last: Int64 = 100
        guard let term = try log.integer("SELECT term FROM log WHERE rowid = \(last)"),
            let chain = try log.integer("SELECT checksum FROM log WHERE rowid = \(last)")
        else { throw Failure("\(path) has no entry \(last)") }
        var checksum = CRC32C()
        for value in [last, term, chain] { checksum.update(UInt64(value)) }
        try log.execute(
            """
            INSERT INTO snapshots VALUES (\(last), \(term), \(chain), datetime('now'), \(checksum.value));
            DELETE FROM log WHERE rowid <= \(last);
            """)
    }
}
