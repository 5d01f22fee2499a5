import Glibc
import SQLite
import TestSupport
import Testing

@Suite("Sealed databases and the SQLite library check")
struct SealTests {
    private let directory: TemporaryDirectory
    private let path: String
    private let writer: Connection

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("a.db")
        writer = try Connection(path, as: .stateWriter)
        try writer.seal()
        try writer.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, value BLOB)")
    }

    private func insertLongValue() throws {
        try writer.execute("INSERT INTO t VALUES (1, hex(zeroblob(5000)) || '~' || hex(zeroblob(5000)))")
    }

    /// Flips a bit in the middle of the long value.
    private func corrupt(_ file: String) throws {
        var bytes = try Files.read(file)
        let marker = try #require(bytes.firstRange(of: Array("0000~0000".utf8)))
        bytes[marker.lowerBound] ^= 1
        try Files.write(bytes, to: file)
    }

    private func expectValueIsRejected() throws {
        let error = #expect(throws: StorageError.self) { try Connection(path, as: .reader).text("SELECT value FROM t") }
        #expect(error?.isCorruption == true)
    }

    @Test func libraryPassesStartupTest() {
        #expect(SQLiteLibrary.problem == nil)
        // Set by tools/test-sqlite-versions, so that it cannot test the system's library by mistake.
        if let expected = getenv("ETCLITE_EXPECTED_SQLITE") {
            #expect(SQLiteLibrary.version == String(cString: expected))
        }
    }

    @Test func oldLibraryIsRejected() {
        #expect(SQLiteLibrary.versionProblem(number: 3_036_000, name: "3.36.0")?.contains("3.37.0 or later") == true)
        #expect(SQLiteLibrary.versionProblem(number: 3_037_000, name: "3.37.0") == nil)
    }

    @Test func corruptOverflowPageIsNotServed() throws {
        try insertLongValue()
        try writer.checkpoint(.truncate)
        writer.close()
        try corrupt(path)
        try expectValueIsRejected()
    }

    @Test func pageCorruptedInOpenWALIsNeitherServedNorCheckpointed() throws {
        try insertLongValue()
        try corrupt(path + "-wal")
        try expectValueIsRejected()
        let error = #expect(throws: StorageError.self) { try writer.checkpoint(.passive) }
        #expect(error?.isCorruption == true)
    }

    @Test func pageBeyondEndOfTruncatedFileIsNotServedAsZeros() throws {
        try insertLongValue()
        try writer.checkpoint(.truncate)
        // With a commit in the WAL, SQLite takes the size of the database from there.
        try writer.execute("PRAGMA user_version=1")
        writer.close()
        try Files.write(Array(Files.read(path).dropLast(4096)), to: path)
        try expectValueIsRejected()
    }

    @Test(.enabled(if: Shell.path != nil, "needs the sqlite3 command (apt-get install sqlite3)"))
    func shellCheckpointsValidPagesAfterSpillsAndRollbacks() throws {
        var generator = SeededGenerator(seed: 1)
        let digest = "SELECT count(*) || ' ' || ifnull(group_concat(hex(substr(value, -4)), ''), '') FROM t"
        try writer.execute("PRAGMA cache_size=10; PRAGMA cache_spill=10")
        for round in 1...15 {
            try writer.execute("BEGIN")
            for step in 1...30 {
                let id = Int.random(in: 0..<40, using: &generator)
                let bytes = Int.random(in: 0..<20_000, using: &generator)
                let insert = "INSERT OR REPLACE INTO t VALUES (\(id), randomblob(\(bytes)))"
                try writer.execute(step % 7 == 0 ? "SAVEPOINT s; \(insert); ROLLBACK TO s; RELEASE s" : insert)
            }
            try writer.execute(round % 4 == 0 ? "ROLLBACK" : "COMMIT")
            if round % 5 == 0 { try writer.checkpoint(.restart) }
            let crashed = directory.file("crashed\(round).db")
            for suffix in ["", "-wal"] { try Files.write(Files.read(path + suffix), to: crashed + suffix) }
            let expected = try #require(try writer.text(digest))
            #expect(try Shell.run(crashed, digest) == expected + "\n")
            #expect(!Files.exists(crashed + "-wal"))
            let reader = try Connection(crashed, as: .reader)
            #expect(try reader.text("PRAGMA integrity_check") == "ok")
            #expect(try reader.text(digest) == expected)
        }
    }

    @Test func copyOfSealedDatabaseIsNotSealed() throws {
        try writer.checkpoint(.truncate)
        #expect(try Files.read(path)[18] == 3)
        try Connection(path, as: .copier).copy(to: directory.file("copy.db"))
        #expect(try Files.read(directory.file("copy.db"))[18] == 1)
    }

    /// The copy is larger than its cache, so most pages are written before the header that announces the checksums.
    @Test func everyPageOfALargeCopyHasItsChecksum() throws {
        try writer.execute("CREATE TABLE large(v); INSERT INTO large VALUES (randomblob(12000000))")
        let copy = directory.file("a copy?%41.db")
        try Connection(path, as: .copier).copy(to: copy)
        let wrong = try Files.read(copy).withUnsafeBytes { bytes in
            (0..<bytes.count / 4096).filter {
                !PageChecksum.isValid(.init(rebasing: bytes[$0 * 4096..<($0 + 1) * 4096]), number: UInt32($0 + 1))
            }
        }
        #expect(wrong == [])
    }

    @Test func twinOpensOnlyOnAMainFileThatHasAllAndCannotChange() throws {
        try writer.execute("CREATE TABLE counter(n); INSERT INTO counter VALUES (1)")
        let reader = try Connection(path, as: .reader)
        func begin() throws { try reader.execute("BEGIN; SELECT 1 FROM counter") }
        try begin()
        #expect(reader.openTwin() == nil, "the last commit is only in the WAL")
        reader.rollBack()
        try writer.checkpoint(.passive)
        #expect(reader.openTwin() == nil, "nothing holds back the next checkpoint")
        try begin()
        let twin = try #require(reader.openTwin())
        try writer.execute("UPDATE counter SET n = 2")
        try writer.checkpoint(.passive)
        #expect(try twin.integer("SELECT n FROM counter") == 1)
    }

    @Test func twinDoesNotOpenAFileThatHasTakenThePath() throws {
        let copies = ["first.db", "second.db"].map(directory.file)
        for copy in copies { try Connection(path, as: .copier).copy(to: copy) }
        let first = try Connection(copies[0], as: .immutable)
        #expect(first.openTwin() != nil)
        try #require(rename(copies[1], copies[0]) == 0)
        #expect(first.openTwin() == nil)
    }
}
