import History
import SQLite
import StorageFiles

/// The lines of a dump in key order, and what the preview of `load` found in the cluster for each.
///
/// It is a private, temporary database, because the lines may be in any order and may not fit in memory. It also ensures
/// that the command writes what it has checked, even if the file changes meanwhile.
package final class LoadPlan {
    package struct Entry {
        package let line: Int
        package let key: [UInt8]
        package let value: [UInt8]
        package let isDirectory: Bool
        /// Whether the key had a lease or a TTL.
        package let expires: Bool
        /// What `record` has noted.
        package fileprivate(set) var finding: Finding?

        package init(line: Int, key: [UInt8], value: [UInt8], isDirectory: Bool, expires: Bool) {
            self.line = line
            self.key = key
            self.value = value
            self.isDirectory = isDirectory
            self.expires = expires
        }
    }

    package struct Finding {
        package let status: WriteStatus
        /// The key in the cluster, without its value; nil if it is absent.
        package let current: KeyState?
    }

    private let scratch: ScratchDirectory
    private let connection: Connection
    private let insertEntry: Statement
    private let insertFinding: Statement
    private let selectEntries: Statement
    package private(set) var count: Int = 0

    package init() throws(StorageError) {
        scratch = try ScratchDirectory(prefix: nil)
        connection = try Connection(scratch.path + "/load.db", as: .scratch)
        try connection.execute(
            """
            CREATE TABLE entries(line INTEGER PRIMARY KEY, key BLOB UNIQUE, dir, expires, value);
            CREATE TABLE findings(line INTEGER PRIMARY KEY, status, created, modified, dir);
            BEGIN
            """)
        insertEntry = try connection.prepare("INSERT OR IGNORE INTO entries VALUES (?, ?, ?, ?, ?)")
        insertFinding = try connection.prepare("INSERT OR REPLACE INTO findings VALUES (?, ?, ?, ?, ?)")
        selectEntries = try connection.prepare(
            """
            SELECT line, key, value, entries.dir, expires, status, created, modified, findings.dir
            FROM entries LEFT JOIN findings USING (line) WHERE key >= ? ORDER BY key
            """)
    }

    deinit { connection.close() }

    /// Returns the number of an earlier line with the same key, if there is one. The entry is then not added.
    package func add(_ entry: Entry) throws(StorageError) -> Int? {
        try insertEntry.bind(1, Int64(entry.line))
        try insertEntry.bind(2, blob: entry.key)
        try insertEntry.bind(3, entry.isDirectory ? 1 : 0)
        try insertEntry.bind(4, entry.expires ? 1 : 0)
        try insertEntry.bind(5, blob: entry.value)
        try run(insertEntry)
        guard connection.changes > 0 else {
            return try entries(from: entry.key, limit: PageLimit(items: 1)).first?.line
        }
        count += 1
        return nil
    }

    package func record(_ status: WriteStatus, current: KeyState?, for entry: Entry) throws(StorageError) {
        try insertFinding.bind(1, Int64(entry.line))
        try insertFinding.bind(2, text: status.rawValue)
        try insertFinding.bind(3, current?.created)
        try insertFinding.bind(4, current?.modified)
        try insertFinding.bind(5, current?.isDirectory == true ? 1 : 0)
        try run(insertFinding)
    }

    private func run(_ statement: Statement) throws(StorageError) {
        do { try statement.run() } catch  where error.writeStall == .diskFull {
            throw .diskFull(
                "\(FileOperations.directoryOf(scratch.path)) is full; set TMPDIR to a directory with space for a copy of the file"
            )
        }
    }

    /// A page of the entries whose keys are not less than `start`; empty after the last one.
    package func entries(from start: [UInt8], limit: PageLimit = PageLimit()) throws(StorageError) -> [Entry] {
        let row: Statement = selectEntries
        try row.bind(1, blob: start)
        defer { row.reset() }
        var entries: [Entry] = []
        var bytes: Int = 0
        while entries.count < limit.items, bytes < limit.bytes, try row.step() {
            var entry: Entry = Entry(
                line: Int(row.integer(0)), key: row.bytes(1), value: row.bytes(2), isDirectory: row.integer(3) != 0,
                expires: row.integer(4) != 0)
            if !row.isNull(5) {
                let current: KeyState? = row.optionalInteger(6).map {
                    KeyState(value: [], created: $0, modified: row.integer(7), isDirectory: row.integer(8) != 0)
                }
                guard let status = WriteStatus(rawValue: row.text(5)) else {
                    throw .failed("\(scratch.path) is corrupt")
                }
                entry.finding = Finding(status: status, current: current)
            }
            bytes += entry.key.count + entry.value.count
            entries.append(entry)
        }
        return entries
    }
}
