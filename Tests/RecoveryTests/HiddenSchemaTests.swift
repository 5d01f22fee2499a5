import CSQLite
import RaftLog
import Recovery
import Repair
import SQLite
import StateStore
import StateTransfer
import Testing

@Suite("Objects hidden in the schema")
struct HiddenSchemaTests {
    private let scratch = TestDirectory()

    /// `TABLE_NAME` and `COLUMN_NAME` are placeholders for a table of the file and one of its columns.
    private static let body = "AFTER UPDATE ON TABLE_NAME BEGIN DELETE FROM schema_migrations; END"
    private static let insert = "PRAGMA writable_schema = ON; INSERT INTO sqlite_master VALUES "
    static let hiddenObjects = [
        insert + "('trigger', 'sqlite_evil', 'TABLE_NAME', 0, 'CREATE TRIGGER sqlite_evil \(body)')",
        insert + "('trigger', 'SQLITE_evil', 'TABLE_NAME', 0, 'CREATE TRIGGER SQLITE_evil \(body)')",
        insert + "('trigger', 'sqlite_stat1', 'TABLE_NAME', 0, 'CREATE TRIGGER sqlite_stat1 \(body)')",
        insert + "('TRIGGER', 'evil', 'TABLE_NAME', 0, 'CREATE TRIGGER evil \(body)')",
        insert + "('view', 'sqlite_evil', 'sqlite_evil', 0, 'CREATE VIEW sqlite_evil AS SELECT 1')",
        "PRAGMA writable_schema = ON; CREATE TABLE sqlite_evil(x)",
        "PRAGMA writable_schema = ON; CREATE TABLE sqlite_stat1(tbl, idx, stat, more)",
        "PRAGMA writable_schema = ON; CREATE INDEX sqlite_autoindex_evil_1 ON TABLE_NAME(COLUMN_NAME)",
        "CREATE UNIQUE INDEX evil ON TABLE_NAME(COLUMN_NAME)",
        "CREATE INDEX evil ON TABLE_NAME(abs(COLUMN_NAME))",
    ]

    /// Runs SQL through our VFS, so that page checksums stay valid, but without the protections of `Connection`.
    private func forge(_ file: String, _ sql: String) throws {
        let (table, column) = file.hasSuffix("log.db") ? ("hard_state", "term") : ("state", "applied_term")
        var handle: OpaquePointer?
        defer { sqlite3_close(handle) }
        try #require(sqlite3_open_v2(file, &handle, SQLITE_OPEN_READWRITE, "etclite") == SQLITE_OK)
        let text = sql.replacing("TABLE_NAME", with: table).replacing("COLUMN_NAME", with: column)
        let result = sqlite3_exec(handle, text, nil, nil, nil)
        try #require(result == SQLITE_OK, "\(String(cString: sqlite3_errmsg(handle)))")
    }

    /// Runs `sql` on a backup, a snapshot and both databases of a directory. Returns each reader's error, or nil if the
    /// reader accepts the file.
    private func errors(after sql: String) throws -> (copies: [String?], start: [String?], check: [Finding]) {
        let member = try MemberFixture(
            scratch("d"), [MemberFixture.add(1), MemberFixture.put("v")], commit: 2, applied: 2)
        let directory = member.directory
        let cluster = MemberFixture.identity.cluster
        _ = try Backup.make(of: member.path, to: scratch("backup"))
        try PreparedCopy(
            .snapshot(log: directory.log), of: directory.stateDatabase, identity: MemberFixture.identity,
            at: scratch("snapshot")
        ).save()
        for file in [scratch("backup"), scratch("snapshot"), directory.stateDatabase, directory.log] {
            try forge(file, sql)
        }
        func failure(_ body: () throws -> Void) -> String? {
            do { try body() } catch { return "\(error)" }
            return nil
        }
        let copies = [
            failure {
                _ = try Restore(name: nil, peerURLs: nil, bump: 0).run(scratch("backup"), into: scratch("new"))
            },
            failure { _ = try SnapshotFile.verify(scratch("snapshot"), cluster: cluster) },
        ]
        let start = [
            failure { try StateWriter(directory.stateDatabase, maxV2Events: 1000).close() },
            failure { try LogStore(directory.log).close() },
        ]
        return (copies, start, try Check.run(member.path).findings)
    }

    @Test(arguments: hiddenObjects)
    func hiddenObjectIsRejectedByEveryReader(sql: String) throws {
        let found = try errors(after: sql)
        for error in found.copies + found.start { #expect(error?.contains("the schema, ") == true, "\(found)") }
        #expect(found.check.count == 2, "\(found.check)")
    }

    /// SQLite uses the first row of a name. The view fails if it runs.
    @Test func viewBehindASecondRowOfTheMigrationsTableDoesNotRun() throws {
        let member = try MemberFixture(scratch("d"), [MemberFixture.add(1)], commit: 1, applied: 1)
        _ = try Backup.make(of: member.path, to: scratch("backup"))
        let table =
            "'table', 'schema_migrations', 'schema_migrations', 2, 'CREATE TABLE IF NOT EXISTS schema_migrations(number)'"
        try forge(
            scratch("backup"),
            "DROP TABLE schema_migrations; CREATE VIEW schema_migrations AS SELECT abs(-9223372036854775807 - 1) AS number; "
                + Self.insert + "(\(table))")
        let error = try #require(throws: StorageError.self) { try BackupFile.verify(scratch("backup")) }
        #expect(error.description.contains("the schema, table schema_migrations"), "\(error)")
    }

    @Test func analyzeStatisticsAreAccepted() throws {
        let found = try errors(after: "ANALYZE")
        #expect((found.copies + found.start).allSatisfy { $0 == nil } && found.check.isEmpty, "\(found)")
    }

    @Test func inertObjectsDoNotPreventStart() throws {
        let sql =
            "CREATE TABLE mine(x UNIQUE); CREATE VIEW my_view AS SELECT 1; CREATE INDEX my_index ON TABLE_NAME(COLUMN_NAME)"
        #expect(try errors(after: sql).start == [nil, nil])
    }

    @Test func triggersNeverFire() throws {
        let connection = try Connection(":memory:", as: .scratch)
        try connection.execute("CREATE TABLE t(x); CREATE TRIGGER r AFTER INSERT ON t BEGIN DELETE FROM t; END")
        try connection.execute("INSERT INTO t VALUES (1)")
        #expect(try connection.integer("SELECT count(*) FROM t") == 1)
    }
}
