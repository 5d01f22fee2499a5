import SQLite
import StorageFiles

/// Gives the keys that were imported from etcd the column `literals`, as their cluster changes to format 2.
///
/// An import writes format 1, for whose rows the views test the bytes with a `GLOB`. All rows are read, but only the few
/// that this test may get wrong are written.
enum ImportedLiterals {
    /// Call it in the transaction of the migration.
    static func classify(in connection: Connection) throws(StorageError) {
        try update("revisions", by: "change", as: { .integer($0.integer($1)) }, reading: "key, value", in: connection) {
            Literals(key: $0, value: $1)
        }
        try update("newest", by: "key", as: { .blob($0.bytes($1)) }, reading: "key, x''", in: connection) { key, _ in
            Literals(key: key)
        }
        let long: String = #"(SELECT long.value FROM change_values AS long WHERE long."index" = value_index)"#
        try update(
            "nodes", by: "parent, name", as: { .text($0.bytes($1)) },
            reading: "parent || '/' || name, coalesce(\(long), value)", in: connection
        ) { Literals(node: $0, value: $1) }
    }

    /// - Parameters:
    ///   - primaryKey: Its columns, separated by commas.
    ///   - read: Reads one of those.
    ///   - contents: The expressions for a row's key and value.
    private static func update(
        _ table: String, by primaryKey: String, as read: (Statement, Int32) -> SQLValue, reading contents: String,
        in connection: Connection,
        _ classify: (_ key: [UInt8], _ value: [UInt8]) -> Literals
    ) throws(StorageError) {
        let columns: Int32 = Int32(primaryKey.split(separator: ",").count)
        let parameters: String = (1...columns).map { _ in "?" }.joined(separator: ", ")
        let set: Statement = try connection.prepare(
            "UPDATE \(table) SET literals = ? WHERE (\(primaryKey)) = (\(parameters))")
        // SQLite allows changing the present row of a query. It may then appear again, which the condition rules out.
        let rows: Statement = try connection.prepare(
            "SELECT \(contents), \(primaryKey) FROM \(table) WHERE literals IS NULL")
        defer { rows.reset() }
        while try rows.step() {
            let key: [UInt8] = rows.bytes(0)
            let value: [UInt8] = rows.bytes(1)
            let literals: Literals = classify(key, value)
            guard
                literals.contains(.key) || isDoubtful(key, isLiteral: false)
                    || isDoubtful(value, isLiteral: literals.contains(.value))
            else { continue }
            try set.run([.integer(literals.rawValue)] + (2..<2 + columns).map { read(rows, $0) })
        }
    }

    /// The `GLOB` finds every low control character, which all of Kubernetes' binary objects have. It misses some invalid UTF-8, and
    /// takes U+FFFD to U+FFFF, which begin with 0xEF 0xBF, for invalid.
    private static func isDoubtful(_ bytes: [UInt8], isLiteral: Bool) -> Bool {
        if isLiteral { return !bytes.contains { $0 < 0x09 } }
        return bytes.contains(0xef) && bytes.contains([0xef, 0xbf])
    }
}
