import SQLite
import V2Store

/// One pass over every table and index of a state database, in short slices, so that each page's checksum is verified.
/// It also compares the tables of the v3 store with each other, which finds a wrong row in a page with a valid checksum.
///
/// The pass reads rows, not the file. SQLite then takes each page from the WAL or the file as appropriate, and skips free pages,
/// which need not have a checksum. It keeps only the last key between slices, so the file may change in any way meanwhile.
package struct StateScrub {
    /// A condition that each row of a table meets in every committed state.
    private struct RowCheck {
        /// The expressions that `isMet` reads, from the given column on.
        let columns: String
        let isMet: @Sendable (Statement, Int32) -> Bool
        let problem: String
    }

    private static let rowChecks = [
        "newest": RowCheck(
            columns: """
                newest.sum, (SELECT row.value FROM revisions AS row
                    WHERE row.change = newest.change AND row.key = newest.key AND row.revision = newest.revision
                        AND row.created = newest.created AND row.version = newest.version AND row.lease = newest.lease
                        AND (newest.sum IS NOT NULL OR row.value = newest.value))
                """,
            isMet: { row, sum in
                !row.isNull(sum + 1)
                    && (row.isNull(sum) || StateHash.sum(of: row.bytes(sum + 1)) == UInt64(bitPattern: row.integer(sum)))
            }, problem: "a key does not match its change in table revisions"),
        "revisions": RowCheck(
            columns: """
                EXISTS (SELECT 1 FROM newest WHERE newest.key = revisions.key AND newest.change >= revisions.change)
                    OR EXISTS (SELECT 1 FROM deleted WHERE deleted.key = revisions.key AND deleted.change >= revisions.change)
                """,
            isMet: { row, column in row.integer(column) == 1 }, problem: "a change is missing from the tables newest and deleted"),
    ]

    /// A table or an index, with the columns that order it.
    private struct BTree {
        let label: String
        let source: String
        let key: [String]
        let isTable: Bool
        /// The condition of a partial index.
        var filter = "1"
        var check: RowCheck?

        func query(isContinued: Bool) -> String {
            let columns = key.joined(separator: ", ")
            let after = isContinued ? " AND (\(columns)) > (\(key.map { _ in "?" }.joined(separator: ", ")))" : ""
            let selected = columns + (check.map { ", " + $0.columns } ?? "") + (isTable ? ", *" : "")
            return "SELECT \(selected) FROM \(source) WHERE (\(filter))\(after) ORDER BY \(columns)"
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
            if let check = tree.check, !check.isMet(rows, Int32(tree.key.count)) {
                throw SQLiteError(extendedCode: 11, message: check.problem, file: path, sql: "")
            }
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
                    BTree(
                        label: "table \(name)", source: quoted(name), key: key.isEmpty ? ["rowid"] : key, isTable: true,
                        check: rowChecks[name]))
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
