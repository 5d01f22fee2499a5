import History
import MVCC
import SQLite
import StorageFiles

/// The space that one key takes.
package struct KeySize: Equatable, Sendable {
    package let key: [UInt8]
    /// Nil for a deleted v3 key that is not compacted yet.
    package let valueBytes: Int?
    /// v3 only: the key and the value of each earlier revision, and of a deletion.
    package let oldBytes: Int
    /// v2 only.
    package let isDirectory: Bool
}

extension StateReader {
    /// Returns a page of the selected keys with their sizes. Each call is one short read, and loads no long value.
    ///
    /// v3 keys come in key order; v2 nodes by range, parent and name. A page may be empty although more follow.
    ///
    /// - Parameter cursor: Nil for the first page; then the previous page's `next`, or any key that was returned.
    /// - Returns: `next` is nil on the last page.
    package func keySizes(of keys: KeySelection, after cursor: [UInt8]?, count: Int = 4096) throws(StorageError)
        -> (sizes: [KeySize], next: [UInt8]?)
    {
        var sizes = [KeySize]()
        var scanned = 0
        var keyBytes = 0
        let selectChange: Statement = try connection.prepare(
            "SELECT previous, length(key) + length(value) FROM revisions WHERE change = ?")
        /// Follows a key's changes back to the first one that is still stored.
        func oldBytes(before latest: Int64, isDeleted: Bool) throws(StorageError) -> Int {
            var bytes: Int = 0
            var change: Int64 = latest
            while change > 0 {
                try selectChange.bind(1, change)
                defer { selectChange.reset() }
                guard try selectChange.step() else { break }
                if change < latest || isDeleted { bytes += Int(selectChange.integer(1)) }
                if change < latest { scanned += 1 }
                // A corrupt link must not lead in a circle.
                change = selectChange.integer(0) < change ? selectChange.integer(0) : 0
            }
            return bytes
        }
        for range in keys.space == .v3 ? keys.rangesToScan : keys.extent {
            // A client chooses the cursor, so it must not start a scan outside the range.
            let start = cursor.flatMap { $0.compareBytes(to: range.start) < 0 ? nil : $0 }
            guard start.map(range.contains) ?? true else { continue }
            let rows = try keys.space == .v3 ? selectV3Sizes(range, after: start) : selectV2Sizes(range, after: start)
            defer { rows.reset() }
            while try rows.step() {
                let key = rows.bytes(0)
                if rows.isNull(1) { throw ValueLog.missingValueError(connection.path) }
                if keys.contains(key) {
                    let isDeleted: Bool = rows.integer(1) < 0
                    sizes.append(
                        KeySize(
                            key: key, valueBytes: isDeleted ? nil : Int(clamping: rows.integer(1)),
                            oldBytes: keys.space == .v3
                                ? try oldBytes(before: rows.integer(3), isDeleted: isDeleted) : 0,
                            isDirectory: rows.integer(2) != 0))
                }
                scanned = scanned + 1
                keyBytes = keyBytes + key.count
                if scanned >= count || keyBytes >= 4 << 20 { return (sizes, key) }
            }
        }
        return (sizes, nil)
    }

    private func selectV3Sizes(_ range: KeyRange, after cursor: [UInt8]?) throws(StorageError) -> Statement {
        let condition: String = "key >= ?1" + (range.end == .open ? "" : " AND key < ?2")
        let rows = try connection.prepare(
            """
            SELECT key, CASE WHEN sum IS NULL THEN length(value)
                ELSE (SELECT length(long.value) FROM revisions AS long WHERE long.change = newest.change) END, 0, change
            FROM newest WHERE \(condition)
            UNION ALL SELECT key, -1, 0, change FROM deleted WHERE \(condition) ORDER BY 1
            """)
        try rows.bind(1, blob: cursor.map { $0 + [0] } ?? range.start)
        if let end = range.upperBound { try rows.bind(2, blob: end) }
        return rows
    }

    /// Selects the nodes whose parent is the directory of `range.start`, and then the deeper ones, whose parents sort
    /// after it.
    ///
    /// - Parameter range: A single path, or all paths with a prefix.
    private func selectV2Sizes(_ range: KeyRange, after cursor: [UInt8]?) throws(StorageError) -> Statement {
        func length(_ text: String) -> String {
            SQLiteLibrary.hasOctetLength ? "octet_length(\(text))" : "length(CAST(\(text) AS BLOB))"
        }
        let long = #"(SELECT \#(length("long.value")) FROM change_values AS long WHERE long."index" = value_index)"#
        let size = "CASE WHEN value_index IS NULL THEN \(length("value")) ELSE \(long) END"
        let select = "SELECT parent || '/' || name, \(size), dir FROM nodes WHERE"
        func split(_ path: [UInt8]) -> (parent: ArraySlice<UInt8>, name: ArraySlice<UInt8>) {
            let slash = path.lastIndex(of: UInt8(ascii: "/")) ?? 0
            return (path[..<slash], path[slash...].dropFirst())
        }
        let isSingle = range.end == .single || range.end == .before(range.start + [0])
        let path = range.start.isEmpty && !isSingle ? [UInt8(ascii: "/")] : range.start
        let first = split(path)
        let last = cursor.map(split)
        let isInDirectory = last.map { $0.parent == first.parent } ?? true
        let names =
            isSingle
            ? KeyRange(Array(first.name), .before(first.name + [0]))
            : KeySelection(.v2, prefix: Array(first.name)).range
        let isPath = path.first == UInt8(ascii: "/")
        let rows = try connection.prepare(
            """
            SELECT * FROM (
                \(select) \(isPath && isInDirectory) AND parent = ?1 AND name >= ?2 \(names.end == .open ? "" : "AND name < ?3")
                ORDER BY name LIMIT -1)
            UNION ALL SELECT * FROM (
                \(select) \(isPath && !isSingle) AND (parent, name) > (?4, ?5) AND parent < ?6 ORDER BY parent, name LIMIT -1)
            """)
        let deeper = (isInDirectory ? nil : last) ?? (parent: path[...], name: [])
        try rows.bind(1, text: first.parent)
        try rows.bind(2, text: last.map { Array($0.name) + [0] } ?? names.start)
        try rows.bind(3, text: names.rangeEnd)
        try rows.bind(4, text: deeper.parent)
        try rows.bind(5, text: deeper.name)
        try rows.bind(6, text: KeySelection(.v2, prefix: path).range.rangeEnd)
        return rows
    }
}
