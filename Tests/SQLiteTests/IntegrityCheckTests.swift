import SQLite
import TestSupport
import Testing

@Suite("The integrity check")
struct IntegrityCheckTests {
    private let directory: TemporaryDirectory
    private let path: String

    /// A file with free pages, whose view makes SQLite leave out the search for lost pages.
    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("a.db")
        let sql = """
            CREATE TABLE t(id INTEGER PRIMARY KEY, value BLOB);
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
                INSERT INTO t SELECT i, zeroblob(3000 + i % 2 * 9000) FROM n;
            DELETE FROM t WHERE id < 20;
            CREATE VIEW v AS SELECT id FROM t;
            PRAGMA wal_checkpoint(TRUNCATE)
            """
        try Connection.execute(sql, in: path, as: .stateWriter)
    }

    @Test func pagesOfAnImmutableFileAreCountedWithoutAnotherPass() throws {
        try Connection.execute("PRAGMA incremental_vacuum; PRAGMA wal_checkpoint(TRUNCATE)", in: path, as: .stateWriter)
        func reads(_ body: (Connection) throws -> Void) throws -> Int {
            let file = try Connection(path, as: .immutable)
            var pages = 0
            try file.observingReads({ _ in pages += 1 }, during: { try body(file) })
            return pages
        }
        let alone = try reads { try $0.execute("PRAGMA integrity_check") }
        #expect(try reads { try $0.checkIntegrity() } < alone * 11 / 10)
    }

    @Test(arguments: [ConnectionProfile.immutable, .reader])
    func pagesThatTheFreelistHasLostAreFound(profile: ConnectionProfile) throws {
        #expect(try Connection(path, as: profile).integrityProblems(limit: 1) == [])
        let writer = try Connection(path, as: .stateWriter)
        try writer.checkpoint(.truncate)
        try writer.seal()
        try writer.checkpoint(.truncate)
        var header = try writer.readMainFile(at: 0, count: 4096)
        header.replaceSubrange(32..<40, with: [UInt8](repeating: 0, count: 8))
        try writer.commitPages([1], contents: header)
        try writer.checkpoint(.truncate)
        writer.close()
        let problems = try Connection(path, as: profile).integrityProblems(limit: 1)
        #expect(problems.description.contains(/are in use and 0 are free|never used/), "\(problems)")
    }
}
