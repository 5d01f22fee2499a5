import SQLite

/// One pass over every table and index of a state database, in short slices, so that each page's checksum is verified.
///
/// The pass reads rows, not the file. SQLite then takes each page from the WAL or the file as appropriate, and skips free pages,
/// which need not have a checksum. It keeps only the last key between slices, so the file may change in any way meanwhile.
package struct StateScrub {
    /// A table or an index, with the columns that order it.
    private struct BTree {
        let label: String
        let source: String
        let key: [String]
        let isTable: Bool
        /// The condition of a partial index.
        var filter = "1"

        func query(isContinued: Bool) -> String {
            let columns = key.joined(separator: ", ")
            let after = isContinued ? " AND (\(columns)) > (\(key.map { _ in "?" }.joined(separator: ", ")))" : ""
            return "SELECT \(columns)\(isTable ? ", *" : "") FROM \(source) WHERE (\(filter))\(after) ORDER BY \(columns)"
        }
    }

    private let path: String
    /// Nil before the first slice.
    private var remaining: [BTree]?
    private var lastKey: [Statement.Value] = []

    package init(_ path: String) { self.path = path }

    /// Reads rows until `shouldContinue`, which gets the size of each, returns false.
    ///
    /// - Returns: Whether the pass is complete.
    package mutating func step(while shouldContinue: (Int) -> Bool) throws(StorageError) -> Bool {
        do throws(SQLiteError) {
            // A new connection has no cached pages.
            let connection = try Connection(path, as: .reader)
            defer { connection.close() }
            if remaining == nil { remaining = try Self.trees(connection) }
            while let tree = remaining?.last {
                guard try scan(tree, connection, shouldContinue) else { return false }
                remaining?.removeLast()
                lastKey = []
            }
            return true
        } catch {
            if error.isCorruption {
                throw .corrupted(file: path, location: remaining?.last?.label ?? "the schema", reason: error.message)
            }
            // A snapshot may have replaced the file with one that lacks an operator's own table.
            (remaining, lastKey) = (nil, [])
            throw StorageError(error)
        }
    }

    private mutating func scan(_ tree: BTree, _ connection: Connection, _ shouldContinue: (Int) -> Bool) throws(SQLiteError)
        -> Bool
    {
        let rows = try connection.prepare(tree.query(isContinued: !lastKey.isEmpty))
        defer { rows.reset() }
        for (offset, value) in lastKey.enumerated() { try rows.bind(Int32(offset + 1), value: value) }
        while try rows.step() {
            if shouldContinue(rows.rowBytes) { continue }
            lastKey = tree.key.indices.compactMap { rows.value(Int32($0)) }
            // Only an operator's own index has keys of other types. The rest of it is skipped.
            return lastKey.count < tree.key.count
        }
        return true
    }

    private static func trees(_ connection: Connection) throws(SQLiteError) -> [BTree] {
        func quoted(_ name: String) -> String { "\"" + name.replacing("\"", with: "\"\"") + "\"" }
        func columns(_ sql: String, of name: String) throws(SQLiteError) -> [String] {
            let rows = try connection.prepare(sql)
            try rows.bind(1, text: name)
            var names: [String] = []
            while try rows.step() { names.append(rows.isNull(0) ? "rowid" : quoted(rows.text(0))) }
            return names
        }
        var trees: [BTree] = []
        let objects = try connection.prepare("SELECT name, tbl_name, sql FROM sqlite_schema WHERE rootpage > 0")
        while try objects.step() {
            let (name, table) = (objects.text(0), objects.text(1))
            if name == table {
                // For a table, this pragma lists the primary key if it is WITHOUT ROWID, and otherwise nothing.
                let key = try columns("SELECT name FROM pragma_index_info(?)", of: name)
                trees.append(
                    BTree(label: "table \(name)", source: quoted(name), key: key.isEmpty ? ["rowid"] : key, isTable: true))
            } else {
                let key = try columns("SELECT name FROM pragma_index_xinfo(?)", of: name)
                var index = BTree(
                    label: "index \(name)", source: "\(quoted(table)) INDEXED BY \(quoted(name))", key: key, isTable: false)
                let parts = objects.text(2).split(separator: " WHERE ", maxSplits: 1)
                if parts.count == 2 { index.filter = String(parts[1]) }
                trees.append(index)
            }
        }
        return trees
    }
}
