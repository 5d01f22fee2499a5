import GoCompat
import History
import OperatorText
import SQLite
import StorageFiles

/// A new, plain SQLite file with one table, `history`, which has the columns of the view of that name in a log segment.
///
/// The file holds raw values, so only its owner may read it. It gets its name in `finish`, and replaces no file. See
/// "The whole history in one table" in docs/sql.md.
package final class HistoryExport {
    private let staged: StagedFile
    private let connection: Connection
    private let insert: Statement

    // SQLite would sort the keys of a later index in memory (`temp_store`), so the index grows with the table.
    private static let schema = """
        CREATE TABLE history(
            "index" INTEGER, revision INTEGER, time TEXT, api TEXT, action TEXT, key TEXT, value TEXT,
            previous_value TEXT, user TEXT, client TEXT, raw_key BLOB, raw_value BLOB, size INTEGER,
            raw_previous_value BLOB, previous_size INTEGER
        );
        CREATE INDEX history_key ON history(key);
        """

    package init(_ path: String) throws(StorageError) {
        staged = try StagedFile(for: path)
        // SQLite would apply the journal of an earlier file with this name to the new one.
        if let journal = [path + "-wal", path + "-journal"].first(where: FileOperations.exists) {
            throw .rejected("\(journal) is left from an earlier database; remove it, or choose another name")
        }
        // SQLite keeps the permissions of a file that exists.
        try staged.create()
        try staged.endAppending()
        connection = try Connection(staged.path, as: .scratch, copyOf: path)
        try connection.execute("BEGIN; " + Self.schema)
        insert = try connection.prepare("INSERT INTO history VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")
    }

    deinit { connection.close() }

    package func append(_ change: KeyChange) throws(StorageError) {
        try insert.bind(1, Int64(clamping: change.index))
        try insert.bind(2, change.revision)
        try insert.bind(3, text: RFC3339(nanoseconds: change.time).text(.nanoseconds))
        try insert.bind(4, text: change.space.name)
        try insert.bind(5, text: change.action.name)
        try show(change.key, at: 6, isValue: false)
        try show(change.after?.value, at: 7, isValue: true)
        try show(change.before?.value, at: 8, isValue: true)
        try show(change.user, at: 9, isValue: false)
        try show(change.client, at: 10, isValue: false)
        try insert.bind(11, blob: change.key)
        try bind(change.after?.value, withSizeAt: 12)
        try bind(change.before?.value, withSizeAt: 14)
        try insert.run()
    }

    private func show(_ bytes: [UInt8]?, at position: Int32, isValue: Bool) throws(StorageError) {
        guard let bytes else { return try insert.bindNull(position) }
        try insert.bind(position, text: Literals.shown(bytes, isValue: isValue))
    }

    /// Binds the bytes, and their number at the next position.
    private func bind(_ bytes: [UInt8]?, withSizeAt position: Int32) throws(StorageError) {
        if let bytes { try insert.bind(position, blob: bytes) } else { try insert.bindNull(position) }
        try insert.bind(position + 1, bytes.map { Int64($0.count) })
    }

    /// Syncs the file, and gives it its name.
    package func finish() throws(StorageError) {
        try connection.execute("COMMIT")
        connection.close()
        try staged.publish()
    }
}
