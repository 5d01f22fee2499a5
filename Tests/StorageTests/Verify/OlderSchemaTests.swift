import Codec
import MVCC
import Raft
import SQLite
import Storage
import TestSupport
import Testing
import V2Store

/// A data directory at an older schema version, filled with the rows that the current schema has for the same entries.
struct OlderDirectory {
    let directory: DataDirectory
    let state: StateMetadata
    /// The `dump` of the current-schema state database.
    let rows: [String]

    /// - Parameter entries: Entries from index 1, limited to kinds that the schema supports.
    init(in temporary: TemporaryDirectory, schema: Int, _ entries: [LogEntry]) throws {
        let (logPath, statePath) = (temporary.file("today-log.db"), temporary.file("today-tree.db"))
        try Logs.createSmall(logPath)
        let log = try LogStore(logPath)
        try log.write(nil, entries)
        try log.close()
        let fixture = try StateFixture(statePath)
        for entry in entries { _ = try fixture.stateMachine.apply(entry) }
        try fixture.close()
        state = fixture.store.state
        rows = try dump(statePath)
        directory = DataDirectory(path: temporary.file("older"))
        try FileOperations.makeDirectories(directory.member)
        try Self.fill(Connection(directory.log, as: .durableWriter), Schema.log.filter { $0.number <= schema }, from: logPath)
        try Self.fill(
            Connection(directory.stateDatabase, as: .stateWriter), Schema.state.filter { $0.number <= schema }, from: statePath)
    }

    private static func fill(_ connection: Connection, _ migrations: [Migration], from source: String) throws {
        defer { connection.close() }
        _ = try Migrator.migrate(connection, migrations)
        let tables =
            try connection.text(
                "SELECT group_concat(name) FROM sqlite_schema WHERE type = 'table' AND name <> 'schema_migrations'") ?? ""
        var sql = "ATTACH '\(source)' AS source;"
        for table in tables.split(separator: ",") {
            let columns =
                try connection.text("SELECT group_concat('\"' || name || '\"') FROM pragma_table_info('\(table)')") ?? ""
            sql += "INSERT OR REPLACE INTO main.\(table)(\(columns)) SELECT \(columns) FROM source.\(table);"
        }
        try connection.execute(sql + "DETACH source")
    }
}

extension Logs {
    /// An MVCC put with a long value.
    static func put(_ index: UInt64, term: Term = 1) -> LogEntry {
        let request = PutRequest(key: Array("key \(index)".utf8), value: [UInt8](repeating: 118, count: 300))
        let payload = MVCCCodec.encode(.operation(.put(request)), time: Int64(index) * 1_000_000_000, client: [], request: index)
        return LogEntry(index: Index(index), term: term, payload: payload)
    }
}

@Suite("Directories with earlier schemas")
struct OlderSchemaTests {
    /// Starts at the first version that has both files.
    static let schemas: [Int] = Array(2..<(Schema.log.count + Schema.state.count))

    private let temporary: TemporaryDirectory

    init() throws { temporary = try TemporaryDirectory() }

    @Test("An older directory is readable as is, migrates with its keys, and accepts new entries", arguments: schemas)
    func olderDirectoryIsReadableMigratesAndAcceptsWrites(schema: Int) throws {
        var entries = Logs.entries(1...10)
        if schema >= 8 { entries.append(Logs.entry(11, value: [UInt8](repeating: 108, count: 300))) }
        if schema >= 9 { entries.append(Logs.put(12)) }
        let keys: Int64 = schema >= 9 ? 1 : 0
        let older = try OlderDirectory(in: temporary, schema: schema, entries)
        let found = try DirectoryReader(older.directory).schemas()
        #expect(max(found.log, found.tree) == schema)
        #expect(try DirectoryReader(older.directory).currentState().state == older.state)

        let log = try LogStore(older.directory.log)
        let fixture = try StateFixture(older.directory.stateDatabase)
        try Verification.quickCheck(log: log, stateWriter: fixture.store)
        #expect(try Logs.contents(of: log) == entries)
        #expect(try fixture.reader.node(at: "/key/7")?.value == Array("value 7".utf8))
        #expect(try StateSummary(fixture.reader).hash == older.state.hash)
        let next = Logs.put(UInt64(entries.count + 1))
        try log.write(nil, [next])
        _ = try fixture.stateMachine.apply(next)
        try fixture.flush()
        #expect(try fixture.stateMachine.keyCount() == keys + 1)
        #expect(FullVerification(older.directory).findings == [])
    }
}
