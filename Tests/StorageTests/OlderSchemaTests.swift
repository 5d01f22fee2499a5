import Keyspace
import Raft
import Revisions
import SQLite
import Storage
import TestSupport
import Testing
import Wire

/// A directory whose files know the migrations up to a number, with the rows that today's files have of the same entries.
struct OlderDirectory {
    let directory: DataDirectory
    let state: TreeState
    /// What `dump` says of today's tree.
    let rows: [String]

    /// - Parameter entries: from the first on, and only such as that schema has room for.
    init(in place: TemporaryDirectory, schema: Int, _ entries: [LogEntry]) throws {
        let (logPath, treePath) = (place.file("today-log.db"), place.file("today-tree.db"))
        try Logs.createSmall(logPath)
        let log = try LogStore(logPath)
        try log.write(nil, entries)
        try log.close()
        let tree = try TreeBench(treePath)
        for entry in entries { _ = try tree.applier.apply(entry) }
        try tree.close()
        state = tree.store.state
        rows = try dump(treePath)
        directory = DataDirectory(path: place.file("older"))
        try FileOperations.makeDirectories(directory.member)
        try Self.fill(Connection(directory.log, as: .durableWriter), Schema.log.filter { $0.number <= schema }, from: logPath)
        try Self.fill(Connection(directory.tree, as: .viewWriter), Schema.tree.filter { $0.number <= schema }, from: treePath)
    }

    private static func fill(_ connection: Connection, _ migrations: [Migration], from source: String) throws {
        defer { connection.close() }
        _ = try Migrator.migrate(connection, migrations)
        let tables = try connection.text("SELECT group_concat(name) FROM sqlite_schema WHERE type = 'table' AND name <> 'schema_migrations'") ?? ""
        var sql = "ATTACH '\(source)' AS source;"
        for table in tables.split(separator: ",") {
            let columns = try connection.text("SELECT group_concat('\"' || name || '\"') FROM pragma_table_info('\(table)')") ?? ""
            sql += "INSERT OR REPLACE INTO main.\(table)(\(columns)) SELECT \(columns) FROM source.\(table);"
        }
        try connection.execute(sql + "DETACH source")
    }
}

extension Logs {
    /// Of the store with revisions; its value is a long one.
    static func put(_ index: UInt64, term: Term = 1) -> LogEntry {
        let request = PutRequest(key: Array("key \(index)".utf8), value: [UInt8](repeating: 118, count: 300))
        let payload = RevisionCodec.encode(.operation(.put(request)), time: Int64(index) * 1_000_000_000, client: [], request: index)
        return LogEntry(index: Index(index), term: term, payload: payload)
    }
}

@Suite("Directories of every earlier schema")
struct OlderSchemaTests {
    /// From the first with both files on.
    static let schemas: [Int] = Array(2..<(Schema.log.count + Schema.tree.count))

    private let place: TemporaryDirectory

    init() throws { place = try TemporaryDirectory() }

    @Test("They are read as they are, open with their keys, and go on", arguments: schemas)
    func opens(schema: Int) throws {
        var entries = Logs.entries(1...10)
        if schema >= 8 { entries.append(Logs.entry(11, value: [UInt8](repeating: 108, count: 300))) }
        if schema >= 9 { entries.append(Logs.put(12)) }
        let keys: Int64 = schema >= 9 ? 1 : 0
        let older = try OlderDirectory(in: place, schema: schema, entries)
        let found = try DirectoryReader(older.directory).schemas()
        #expect(max(found.log, found.tree) == schema)
        #expect(try DirectoryReader(older.directory).currentTree().state == older.state)

        let log = try LogStore(older.directory.log)
        let tree = try TreeBench(older.directory.tree)
        try Verification.quick(log: log, tree: tree.store)
        #expect(try Logs.contents(of: log) == entries)
        #expect(try tree.file.node(at: "/key/7")?.value == Array("value 7".utf8))
        #expect(try TreeSummary(tree.file).hash == older.state.hash)
        let next = Logs.put(UInt64(entries.count + 1))
        try log.write(nil, [next])
        _ = try tree.applier.apply(next)
        try tree.flush()
        #expect(try tree.applier.keyCount() == keys + 1)
        #expect(FullVerification(older.directory).findings == [])
    }
}
