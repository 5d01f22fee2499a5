import SQLite

/// A row of `sqlite_schema`. Every column is untrusted: `PRAGMA writable_schema` allows any name, type and SQL.
package struct SchemaObject: Equatable, Sendable {
    package let type: String
    package let name: String
    let table: String
    /// Bytes, because `String` treats some different texts as equal. Empty for the automatic index of a constraint.
    package let sql: [UInt8]

    /// `type name`, as messages show it.
    package var label: String { "\(type) \(name)" }

    /// All rows, those with names reserved for SQLite included.
    package static func all(in connection: Connection) throws(StorageError) -> [SchemaObject] {
        guard try connection.text("PRAGMA encoding") == "UTF-8" else {
            throw .corrupted(file: connection.path, location: "the schema", reason: "the text encoding is not UTF-8")
        }
        let rows = try connection.prepare("SELECT type, name, tbl_name, sql FROM sqlite_schema")
        return try rows.mapRows {
            SchemaObject(type: $0.text(0), name: $0.text(1), table: $0.text(2), sql: $0.bytes(3))
        }
    }

    /// Whether both define the same object, apart from comments and the amount of white space.
    func isEquivalent(to other: SchemaObject) -> Bool {
        self == other || (type, name, table) == (other.type, other.name, other.table) && words == other.words
    }

    /// The SQL, split at white space and comments outside of quotes (sqlite.org/lang_comment.html).
    private var words: [[UInt8]] {
        // SQLite ends the statement at a zero byte, even within a comment.
        guard !sql.contains(0) else { return [sql] }
        var words: [[UInt8]] = [[]]
        var rest: ArraySlice<UInt8> = sql[...]
        func take(opening: Int, through closing: [UInt8]) -> ArraySlice<UInt8> {
            let end = rest.dropFirst(opening).firstRange(of: closing)?.upperBound ?? rest.endIndex
            defer { rest = rest[end...] }
            return rest[..<end]
        }
        while let byte = rest.first {
            if rest.starts(with: "--".utf8) {
                _ = take(opening: 2, through: Array("\n".utf8))
            } else if rest.starts(with: "/*".utf8) {
                _ = take(opening: 2, through: Array("*/".utf8))
            } else if " \t\r\n".utf8.contains(byte) {
                rest.removeFirst()
            } else {
                let closing = byte == UInt8(ascii: "[") ? UInt8(ascii: "]") : byte
                words[words.count - 1] +=
                    "'\"`[".utf8.contains(byte) ? take(opening: 1, through: [closing]) : [rest.removeFirst()]
                continue
            }
            if words.last != [] { words.append([]) }
        }
        return words.filter { !$0.isEmpty }
    }

    /// The tables that `ANALYZE` creates, exactly as it creates them (sqlite.org/fileformat2.html#stat1tab).
    package static let statisticsTables = [
        ("sqlite_stat1", "tbl,idx,stat"), ("sqlite_stat4", "tbl,idx,neq,nlt,ndlt,sample"),
    ].map {
        SchemaObject(type: "table", name: $0.0, table: $0.0, sql: Array("CREATE TABLE \($0.0)(\($0.1))".utf8))
    }

    /// Whether an object that no migration creates leaves the results of our statements unchanged.
    ///
    /// True for an operator's own table or view, and for an index on plain columns. A unique index or an index on an
    /// expression can make a write fail on one member, or make `INSERT OR REPLACE` delete a row.
    func isInert(ourTables: Set<String>) -> Bool {
        let isOnOurTable = ourTables.contains(table.lowercased())
        if type == "index", sql.isEmpty { return name.hasPrefix("sqlite_autoindex_\(table)_") && !isOnOurTable }
        guard !name.lowercased().hasPrefix("sqlite_") else { return false }
        switch type {
        case "table": return sql.starts(with: "CREATE TABLE ".utf8)
        case "view": return sql.starts(with: "CREATE VIEW ".utf8)
        case "index" where isOnOurTable: return sql.starts(with: "CREATE INDEX ".utf8) && listsOnlyColumns
        case "index": return sql.starts(with: "CREATE INDEX ".utf8) || sql.starts(with: "CREATE UNIQUE INDEX ".utf8)
        default: return false
        }
    }

    /// Whether the SQL ends with one list in parentheses, and has no operators or literals.
    private var listsOnlyColumns: Bool {
        let punctuation = String(decoding: sql, as: UTF8.self).filter {
            !($0.isLetter || $0.isNumber || $0.isWhitespace || "_,\"".contains($0))
        }
        return punctuation == "()" && sql.last == UInt8(ascii: ")")
    }
}
