import SQLite
import StorageFiles

/// A new, plain SQLite file with one table, which has an index on its column `key`.
///
/// The file holds raw values, so only its owner may read it. It gets its name in `finish`, and replaces no file. See
/// "A table of your own" in docs/sql.md.
package final class TableExport {
    package enum ColumnType: String, Sendable {
        case integer = "INTEGER"
        case text = "TEXT"
        case blob = "BLOB"
        /// Text that is stored only if SQLite accepts it as JSON, because one bad row would fail a whole query.
        case json
    }

    /// A nil value is NULL.
    package enum Cell {
        case integer(Int64?)
        case blob([UInt8]?)
        case text(String?)
        /// Text or a literal, as in the views.
        case name([UInt8]?)
        /// The same, but text may have tabs and line breaks.
        case value([UInt8]?)
    }

    private let staged: StagedFile
    private let connection: Connection
    private let insert: Statement

    package init(_ path: String, table: String, columns: KeyValuePairs<String, ColumnType>) throws(StorageError) {
        guard path != "", path != "-" else { throw .rejected("--into needs the name of a new file") }
        staged = try StagedFile(for: path)
        // SQLite would apply the journal of an earlier file with this name to the new one.
        if let journal = [path + "-wal", path + "-journal"].first(where: FileOperations.exists) {
            throw .rejected("\(journal) is left from an earlier database; remove it, or choose another name")
        }
        // SQLite keeps the permissions of a file that exists.
        try staged.create()
        try staged.endAppending()
        connection = try Connection(staged.path, as: .scratch, copyOf: path)
        let definitions: [String] = columns.map { "\"\($0)\" \(($1 == .json ? .text : $1).rawValue)" }
        // SQLite would sort the keys of a later index in memory (`temp_store`), so the index grows with the table.
        try connection.execute(
            "BEGIN; CREATE TABLE \(table)(\(definitions.joined(separator: ", "))); CREATE INDEX \(table)_key ON \(table)(key)"
        )
        let parameters: [String] = zip(1..., columns).map { number, column in
            column.value == .json ? "CASE WHEN json_valid(?\(number)) THEN ?\(number) END" : "?\(number)"
        }
        insert = try connection.prepare("INSERT INTO \(table) VALUES (\(parameters.joined(separator: ", ")))")
    }

    deinit { connection.close() }

    /// - Parameter cells: One for each column.
    package func append(_ cells: [Cell]) throws(StorageError) {
        for (position, cell) in zip(Int32(1)..., cells) {
            switch cell {
            case .integer(let number?): try insert.bind(position, number)
            case .blob(let bytes?): try insert.bind(position, blob: bytes)
            case .text(let text?): try insert.bind(position, text: text)
            case .name(let bytes?): try insert.bind(position, text: Literals.shown(bytes, isValue: false))
            case .value(let bytes?): try insert.bind(position, text: Literals.shown(bytes, isValue: true))
            case .integer, .blob, .text, .name, .value: try insert.bindNull(position)
            }
        }
        try insert.run()
    }

    /// Syncs the file, and gives it its name.
    package func finish() throws(StorageError) {
        try connection.execute("COMMIT")
        connection.close()
        try staged.publish()
    }
}
