import Glibc
import SQLite
import TestSupport
import Testing

@Suite("SQLite connection")
struct ConnectionTests {
    private let directory: TemporaryDirectory
    private let database: Connection

    init() throws {
        directory = try TemporaryDirectory()
        database = try Connection(directory.file("a.db"), as: .durableWriter)
        try database.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, text TEXT, blob BLOB) STRICT")
    }

    private func insert(_ id: Int64) throws(StorageError) { try database.execute("INSERT INTO t(id) VALUES (\(id))") }

    private func count() throws -> Int64? { try database.integer("SELECT count(*) FROM t") }

    @Test("A failed transaction rolls back and leaves the connection usable")
    func failedTransactionRollsBackAndLeavesConnectionUsable() throws {
        try database.transaction { () throws(StorageError) in
            try insert(1)
            try insert(2)
        }
        #expect(throws: StorageError.self) {
            try database.transaction { () throws(StorageError) in
                try insert(3)
                try insert(1)
            }
        }
        #expect(try count() == 2)
        try database.transaction { () throws(StorageError) in try insert(3) }
        #expect(try count() == 3)
    }

    @Test(arguments: [ConnectionProfile.scratch, .builder])
    func privateFileHasNoJournalButIsDefended(profile: ConnectionProfile) throws {
        let file = try Connection(directory.file("private.db"), as: profile)
        try file.execute("CREATE TABLE t(a); BEGIN; INSERT INTO t VALUES (1)")
        #expect(!Files.exists(directory.file("private.db-journal")))
        #expect(throws: StorageError.self) { try file.execute("PRAGMA writable_schema=ON; DELETE FROM sqlite_schema") }
    }

    @Test("An error names the file, the statement and the constraint")
    func errorNamesFileStatementAndConstraint() throws {
        try insert(1)
        let error = try #require(throws: StorageError.self) { try insert(1) }
        guard case .sqlite(let result) = error else { throw error }
        #expect(result.code == 19)
        #expect(result.extendedCode == 1555, "SQLITE_CONSTRAINT_PRIMARYKEY")
        #expect(result.file == directory.file("a.db"))
        #expect(error.description.contains("INSERT INTO t(id) VALUES (1)"))
        #expect(!result.isCorruption && !result.isDiskFull)
    }

    @Test(
        "A full disk or quota is transient; a failed fsync never is",
        arguments: [
            (Int32(13), Int32(0), true), (778, 28, true), (778, 122, true), (4874, 28, true), (4874, 0, true),
            (778, 5, false),
            (778, 30, false), (1034, 28, false),
            (1034, 122, false), (1290, 28, false), (1034, 5, false),
        ])
    func outOfSpaceIsTransientUnlessSyncFailed(code: Int32, systemError: Int32, isFull: Bool) {
        let error = StorageError(extendedCode: code, message: "", file: "f", systemError: systemError)
        let isDiskFull = if case .diskFull = error { true } else { false }
        #expect(isDiskFull == isFull)
    }

    @Test("Arbitrary bytes round-trip as TEXT and BLOB: NUL, invalid UTF-8, empty", arguments: 1...10)
    func arbitraryBytesRoundTripAsTextAndBlob(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        var samples: [[UInt8]] = [
            [], [0], [0x61, 0, 0x62], [0xff, 0xfe], [0xc3], Array("é".utf8), [0xed, 0xa0, 0x80],
        ]
        samples += (0..<20).map { _ in
            (0..<Int.random(in: 0...300, using: &generator)).map { _ in UInt8.random(in: 0...255, using: &generator) }
        }
        let insert = try database.prepare("INSERT INTO t VALUES (?, ?, ?)")
        let select = try database.prepare(
            "SELECT text, blob, typeof(text), typeof(blob), length(blob) FROM t WHERE id = ?")
        let find = try database.prepare("SELECT id FROM t WHERE text = ? AND id = ?")
        for (number, bytes) in samples.enumerated() {
            try insert.bind(1, Int64(number))
            try insert.bind(2, text: bytes)
            try insert.bind(3, blob: bytes)
            try insert.run()
            try select.bind(1, Int64(number))
            try #require(try select.step())
            #expect(select.bytes(0) == bytes, "seed \(seed)")
            #expect(select.bytes(1) == bytes, "seed \(seed)")
            #expect(select.text(2) == "text" && select.text(3) == "blob", "an empty string is not NULL")
            #expect(select.integer(4) == Int64(bytes.count))
            select.reset()
            try find.bind(1, text: bytes[...])
            try find.bind(2, Int64(number))
            #expect(try find.step(), "compared byte by byte, seed \(seed)")
            find.reset()
        }
    }

    @Test("64-bit integers and NULL round-trip")
    func integersAndNullRoundTrip() throws {
        try database.execute("CREATE TABLE n(a INTEGER, b INTEGER) STRICT")
        let insert = try database.prepare("INSERT INTO n VALUES (?, ?)")
        try insert.bind(1, Int64.min)
        try insert.bind(2, Int64?.none)
        try insert.run()
        try insert.bind(1, Int64.max)
        try insert.bind(2, Int64?.some(0))
        try insert.run()
        let rows = try database.prepare("SELECT a, b FROM n ORDER BY a")
        try #require(try rows.step())
        #expect(
            rows.integer(0) == .min && rows.isNull(1) && rows.optionalInteger(1) == nil && rows.optionalBytes(1) == nil)
        try #require(try rows.step())
        #expect(rows.integer(0) == .max && rows.optionalInteger(1) == 0)
        #expect(try !rows.step())
    }

    @Test("A STRICT table rejects a value of the wrong type")
    func strictTableRejectsValueOfWrongType() throws {
        let insert = try database.prepare("INSERT INTO t(text, blob) VALUES (NULL, ?)")
        try insert.bind(1, text: "text")
        #expect(throws: StorageError.self) { try insert.run() }
        try insert.bind(1, blob: [1])
        try insert.run()
    }

    @Test("A reader cannot write, creates no file, and sees one snapshot")
    func readerIsReadOnlyAndSeesOneSnapshot() throws {
        try insert(1)
        let reader = try Connection(directory.file("a.db"), as: .reader)
        #expect(throws: StorageError.self) { try reader.execute("INSERT INTO t(id) VALUES (9)") }
        #expect(throws: StorageError.self) { try reader.execute("CREATE TABLE u(a)") }
        try reader.execute("BEGIN")
        #expect(try reader.integer("SELECT count(*) FROM t") == 1)
        try insert(2)
        #expect(try reader.integer("SELECT count(*) FROM t") == 1)
        try reader.execute("COMMIT")
        #expect(try reader.integer("SELECT count(*) FROM t") == 2)

        #expect(throws: StorageError.self) { try Connection(directory.file("missing.db"), as: .reader) }
        #expect(!Files.exists(directory.file("missing.db")))
    }

    @Test(
        "A path with URI metacharacters is taken literally",
        arguments: ["a%41?b#c.db", "é%41?ü#.db", "blank and 'quote'.db"])
    func pathWithURICharactersOpensLiterally(name: String) throws {
        let path = directory.file(name)
        let odd = try Connection(path, as: .scratch)
        try odd.execute("CREATE TABLE t(a)")
        odd.close()
        #expect(Files.exists(path))
        let twice = try Connection("/" + path, as: .reader)
        #expect(try twice.integer("SELECT count(*) FROM t") == 0, "two leading slashes count as one")
    }
}

@Suite("Checkpoints")
struct CheckpointTests {
    private let directory: TemporaryDirectory
    private let path: String

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("a.db")
    }

    private func writer(_ profile: ConnectionProfile = .stateWriter) throws -> Connection {
        let connection = try Connection(path, as: profile)
        try connection.execute("CREATE TABLE IF NOT EXISTS t(a TEXT) STRICT")
        return connection
    }

    @Test("Only the writer checkpoints; a reader does not, even as the last connection to close")
    func readerNeverCheckpoints() throws {
        var connection: Connection? = try writer()
        let frames = try #require(connection).countFrames()
        for number in 0..<50 { try connection?.execute("INSERT INTO t VALUES ('\(number)')") }
        #expect(frames.frames >= 50, "no automatic checkpoint has reset the WAL")

        // Copy the files while they are open, to get the state after a crash.
        let copy = directory.file("copy.db")
        try Files.write(Files.read(path), to: copy)
        try Files.write(Files.read(path + "-wal"), to: copy + "-wal")
        connection = nil
        let before = try Files.read(copy)
        let wal = try Files.read(copy + "-wal")
        var reader: Connection? = try Connection(copy, as: .reader)
        #expect(try reader?.integer("SELECT count(*) FROM t") == 50)
        #expect(throws: StorageError.self) { try reader?.checkpoint(.passive) }
        reader?.close()
        reader = nil
        #expect(try Files.read(copy) == before)
        #expect(try Files.read(copy + "-wal") == wal)
    }

    @Test("A checkpoint blocked by a reader reports its progress and completes when the reader ends")
    func blockedCheckpointReportsProgressAndCompletesLater() throws {
        let connection = try writer()
        try connection.execute("INSERT INTO t VALUES ('1')")
        let reader = try Connection(path, as: .reader)
        try reader.execute("BEGIN")
        _ = try reader.integer("SELECT count(*) FROM t")
        for _ in 0..<10 { try connection.execute("INSERT INTO t VALUES ('x')") }
        let first = try connection.checkpoint(.passive)
        #expect(!first.isComplete)
        #expect(first.copied < first.frames)
        try reader.execute("COMMIT")
        #expect(try connection.checkpoint(.restart, timeoutMilliseconds: 100).isComplete)
    }

    @Test("The writer excludes other writers and checkpoints until it closes, even if a statement outlives it")
    func writerHoldsLocksUntilClosed() throws {
        let connection = try writer(.durableWriter)
        let retained = try connection.prepare("INSERT INTO t VALUES ('1')")
        try retained.run()
        let other = try Connection(path, as: .durableWriter)
        let error = try #require(throws: StorageError.self) { try other.execute("INSERT INTO t VALUES ('2')") }
        guard case .locked = error else { throw error }
        #expect(try !other.checkpoint(.passive).isComplete)
        #expect(try other.integer("SELECT count(*) FROM t") == 1)
        connection.close()
        try other.execute("INSERT INTO t VALUES ('2')")
        #expect(try other.checkpoint(.restart).isComplete)
        withExtendedLifetime(retained) {}
    }

    @Test("The WAL keeps its size on a restart checkpoint and is emptied by a truncate checkpoint")
    func walKeepsSizeOnRestartAndShrinksOnTruncate() throws {
        let connection = try writer(.durableWriter)
        for _ in 0..<20 { try connection.execute("INSERT INTO t VALUES ('x')") }
        let grown = Files.size(path + "-wal")
        #expect(grown > 20 * 1024)
        #expect(try connection.checkpoint(.restart).isComplete)
        try connection.execute("INSERT INTO t VALUES ('y')")
        #expect(Files.size(path + "-wal") == grown)
        try connection.checkpoint(.truncate)
        #expect(Files.size(path + "-wal") == 0)
        connection.close()
        #expect(Files.exists(path + "-wal"), "the WAL persists after its writer closes")
    }
}
