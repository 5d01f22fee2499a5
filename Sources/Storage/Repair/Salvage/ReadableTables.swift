import SQLite
import StorageFiles

/// The readable rows of a corrupt state database, copied into a scratch database with the same tables.
final class ReadableTables {
    /// A place where rows may be missing, between two readable rows. Nil stands for an end of the table.
    struct Gap {
        let after: [SQLValue]?
        var before: [SQLValue]?
    }

    /// Has an open transaction that is never committed.
    let connection: Connection
    /// The `FormatVersion` of the file; 1 if that is unreadable, and `schema_migrations` then has a gap.
    let format: Int
    /// The row of the table `backup`, if the file is a backup.
    private(set) var manifest: [SQLValue]?
    private(set) var corruptPages: [UInt32] = []
    /// Whether any table has a readable row.
    private(set) var hasRows = false
    private var gapsByTable: [String: [Gap]] = [:]

    /// - Parameter scratch: The file to create.
    init(of path: String, verifiesPages: Bool, scratch: String, progress: ProgressReport?) throws(StorageError) {
        let file = try PageFile(path, verifiesPages: verifiesPages)
        let walker = BTreeWalker(file)
        // `Migrator.apply` records the number in `user_version`, except in format 1.
        let headerNumber = file.page(1).map { header in
            header[60..<62].elementsEqual("et".utf8) ? Int(header[62]) << 8 | Int(header[63]) : 0
        }
        let (roots, isSchemaComplete) = try ReadableTables.rootPages(
            walker, format: Schema.format(ofState: headerNumber ?? 0) ?? 1)
        guard !isSchemaComplete || roots["schema_migrations"] != nil else {
            throw .rejected("\(path) is not an etclite state database or backup; name a data directory or a backup")
        }
        if let id = file.page(1)?[68..<72].reduce(Int64(0), { $0 << 8 | Int64($1) }),
            id != Schema.state[0].applicationID
        {
            throw Migrator.unknownFormat(of: path, applicationID: id)
        }
        let number = try ReadableTables.schemaNumber(walker, roots["schema_migrations"]) ?? headerNumber
        format = try ReadableTables.requireKnownFormat(number ?? 0, path)
        connection = try ReadableTables.makeDatabase(scratch, format: format)
        if number == nil { gapsByTable["schema_migrations"] = [Gap(after: nil, before: nil)] }
        if let root = roots["backup"] { try walker.walk(root) { manifest = $0 } }
        try connection.execute("BEGIN")
        for table in try ReadableTables.tables(in: connection).keys.sorted() where table != "schema_migrations" {
            guard let root = roots[table] else {
                gapsByTable[table] = [Gap(after: nil, before: nil)]
                continue
            }
            try copy(table, root, walker) {
                progress?("reading pages", UInt64(walker.pagesRead), UInt64(file.pageCount))
            }
        }
        corruptPages = file.corrupt.sorted()
    }

    func gaps(in table: String) -> [Gap] { gapsByTable[table] ?? [] }

    func isComplete(_ tables: String...) -> Bool { tables.allSatisfy { gaps(in: $0).isEmpty } }

    var areAllComplete: Bool { gapsByTable.values.allSatisfy(\.isEmpty) }

    private var statements: [String: Statement] = [:]

    /// Runs a statement that is prepared only once.
    func run(_ sql: String, _ values: [SQLValue]) throws(StorageError) {
        let statement = if let prepared = statements[sql] { prepared } else { try connection.prepare(sql) }
        statements[sql] = statement
        try statement.run(values)
    }

    private func copy(_ table: String, _ root: UInt32, _ walker: BTreeWalker, onRow: () -> Void) throws(StorageError) {
        let columns = try connection.prepare("PRAGMA table_info(\(table))").mapRows { $0.text(1) }
        let sql = "INSERT INTO \(table) VALUES (\(columns.map { _ in "?" }.joined(separator: ",")))"
        var gaps: [Gap] = []
        var last: [SQLValue]? = nil
        var isInGap: Bool = false
        try walker.walk(root) { (row) throws(StorageError) in
            onRow()
            guard let row = row.map({ Self.fit($0, of: table, to: columns.count) }), row.count == columns.count,
                try insert(row, sql)
            else {
                if !isInGap { gaps.append(Gap(after: last, before: nil)) }
                isInGap = true
                return
            }
            if isInGap { gaps[gaps.count - 1].before = Array(row.prefix(2)) }
            last = Array(row.prefix(2))
            isInGap = false
            hasRows = true
        }
        gapsByTable[table] = gaps
    }

    /// A row from before format 2 lacks the last column of these tables. A later one has a column too many if the format
    /// is unreadable. The keys depend on none of them.
    private static func fit(_ row: [SQLValue], of table: String, to count: Int) -> [SQLValue] {
        guard abs(row.count - count) == 1, extendedTables.contains(table) else { return row }
        return Array((row + [.null]).prefix(count))
    }

    private static let extendedTables: Set<String> = ["state", "members", "nodes", "events", "revisions", "newest"]

    /// Returns false if the row does not fit the table, as when the file mixes pages of two transactions.
    private func insert(_ row: [SQLValue], _ sql: String) throws(StorageError) -> Bool {
        do { try run(sql, row) } catch {
            let mismatches = [ResultCode.constraint, ResultCode.mismatch]
            guard case .sqlite(let result) = error, mismatches.contains(result.code) else { throw error }
            return false
        }
        return true
    }

    // MARK: The schema

    private static func makeDatabase(_ path: String, format: Int) throws(StorageError) -> Connection {
        let connection = try Connection(path, as: .scratch)
        try connection.execute(ConnectionProfile.incrementalVacuumPragma)
        // A statement that violates a constraint must be undone.
        try connection.execute("PRAGMA journal_mode=MEMORY")
        _ = try Migrator.migrate(connection, Schema.state, upTo: format)
        return connection
    }

    private static func tables(in connection: Connection) throws(StorageError) -> [String: UInt32] {
        var roots: [String: UInt32] = [:]
        try connection.forEachRow("SELECT name, rootpage FROM sqlite_schema WHERE type = 'table'") {
            roots[$0.text(0)] = UInt32(clamping: $0.integer(1))
        }
        return roots
    }

    /// Root pages are numbered in the order of their creation, so the layout depends on the format in which the file
    /// was last rebuilt by `VACUUM`, if ever. If part of the schema is unreadable, the layouts that match the remaining
    /// rows supply the roots on which they agree.
    private static func rootPages(_ walker: BTreeWalker, format: Int) throws(StorageError) -> (
        roots: [String: UInt32], isComplete: Bool
    ) {
        var roots = [String: UInt32]()
        var isComplete = true
        try walker.walk(1) { row in
            guard let row, row.count == 5, let root = row[3].integer else {
                isComplete = false
                return
            }
            if row[0].bytes.elementsEqual("table".utf8) {
                roots[String(decoding: row[1].bytes, as: UTF8.self)] = UInt32(clamping: root)
            }
        }
        guard !isComplete else { return (roots, true) }
        var layouts: [[String: UInt32]] = [try tables(in: makeDatabase(":memory:", format: format))]
        for rebuilt in 1...format {
            let reference: Connection = try makeDatabase(":memory:", format: rebuilt)
            try reference.execute("VACUUM")
            _ = try Migrator.migrate(reference, Schema.state, upTo: format)
            layouts.append(try tables(in: reference))
        }
        layouts.removeAll { layout in !roots.allSatisfy { layout[$0.key] ?? $0.value == $0.value } }
        let agreed: [String: UInt32] = (layouts.first ?? [:]).filter { table, root in
            layouts.allSatisfy { $0[table] == root }
        }
        roots.merge(agreed) { found, _ in found }
        return (roots, false)
    }

    /// Nil if the table is unreadable.
    private static func schemaNumber(_ walker: BTreeWalker, _ root: UInt32?) throws(StorageError) -> Int? {
        guard let root else { return nil }
        var last: Int64?
        try walker.walk(root) { last = $0?.first?.integer }
        return last.map { Int($0) }
    }

    private static func requireKnownFormat(_ version: Int, _ path: String) throws(StorageError) -> Int {
        let known = Schema.state.last?.number ?? 0
        guard version == 0 || Schema.state.contains(where: { $0.number == version }) else {
            throw .rejected(
                "\(path) has schema number \(version), but this version reads state databases up to number \(known); "
                    + "name a data directory or a backup, and use the version that wrote it")
        }
        return Schema.format(ofState: version) ?? 1
    }
}
