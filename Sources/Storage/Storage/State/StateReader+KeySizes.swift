import History
import MVCC
import SQLite

/// A key that exists, and the size of its value.
package struct KeySize: Equatable, Sendable {
    package let key: [UInt8]
    package let valueBytes: Int
    /// v2 only.
    package let isDirectory: Bool
}

extension StateReader {
    /// Returns a page of the selected keys with their sizes. Each call is one short read, and loads no long value.
    ///
    /// v3 keys come in key order; v2 nodes by parent and name. A page may be empty although more follow.
    ///
    /// - Parameter cursor: Nil for the first page; then the previous page's `next`, or any key that was returned.
    /// - Returns: `next` is nil on the last page.
    package func keySizes(of keys: KeySelection, after cursor: [UInt8]?, count: Int = 4096) throws(StorageError)
        -> (sizes: [KeySize], next: [UInt8]?)
    {
        try mapErrors { () throws(SQLiteError) in
            let rows = try keys.space == .v3 ? selectV3Sizes(keys.range, after: cursor) : selectV2Sizes(keys, after: cursor)
            defer { rows.reset() }
            var (sizes, scanned, keyBytes) = ([KeySize](), 0, 0)
            while try rows.step() {
                let key = rows.bytes(0)
                if rows.isNull(1) { throw ValueLog.missingValueError(connection.path) }
                if keys.contains(key) {
                    sizes.append(KeySize(key: key, valueBytes: Int(clamping: rows.integer(1)), isDirectory: rows.integer(2) != 0))
                }
                (scanned, keyBytes) = (scanned + 1, keyBytes + key.count)
                if scanned >= count || keyBytes >= 4 << 20 { return (sizes, key) }
            }
            return (sizes, nil)
        }
    }

    private func selectV3Sizes(_ range: KeyRange, after cursor: [UInt8]?) throws(SQLiteError) -> Statement {
        let rows = try connection.prepare(
            """
            SELECT key, CASE WHEN sum IS NULL THEN length(value)
                ELSE (SELECT length(long.value) FROM revisions AS long WHERE long.change = newest.change) END, 0
            FROM newest WHERE key >= ?1 \(range.end == .open ? "" : "AND key < ?2") ORDER BY key
            """)
        try rows.bind(1, blob: cursor.map { $0 + [0] } ?? range.start)
        switch range.end {
        case .single: try rows.bind(2, blob: range.start + [0])
        case .before(let end): try rows.bind(2, blob: end)
        case .open: break
        }
        return rows
    }

    /// Selects a superset. The root of a subtree comes first, because its parent sorts before the parents of its descendants.
    private func selectV2Sizes(_ keys: KeySelection, after cursor: [UInt8]?) throws(SQLiteError) -> Statement {
        func length(_ text: String) -> String {
            SQLiteLibrary.hasOctetLength ? "octet_length(\(text))" : "length(CAST(\(text) AS BLOB))"
        }
        let long = #"(SELECT \#(length("long.value")) FROM change_values AS long WHERE long."index" = value_index)"#
        let size = "CASE WHEN value_index IS NULL THEN \(length("value")) ELSE \(long) END"
        let select = "SELECT parent || '/' || name, \(size), dir FROM nodes WHERE"
        let root = keys.subtree ?? (keys.range.end == .single ? keys.range.start : [])
        func split(_ path: [UInt8]) -> (parent: ArraySlice<UInt8>, name: ArraySlice<UInt8>) {
            let slash = path.lastIndex(of: UInt8(ascii: "/")) ?? 0
            return (path[..<slash], path[slash...].dropFirst())
        }
        let rows = try connection.prepare(
            """
            \(cursor == nil ? "\(select) parent = ?4 AND name = ?5 UNION ALL" : "")
            SELECT * FROM (\(select) (parent, name) > (?1, ?2) AND parent < ?3 ORDER BY parent, name LIMIT -1)
            """)
        let start = cursor.flatMap { $0 == root ? nil : split($0) } ?? (parent: root[...], name: [])
        try rows.bind(1, text: start.parent)
        try rows.bind(2, text: start.name)
        try rows.bind(3, text: root + [UInt8(ascii: "0")])
        if cursor == nil {
            try rows.bind(4, text: split(root).parent)
            try rows.bind(5, text: split(root).name)
        }
        return rows
    }
}
