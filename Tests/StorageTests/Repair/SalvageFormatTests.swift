import Repair
import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing

@Suite("Salvage without a readable schema_migrations")
struct SalvageFormatTests {
    private let directory: TemporaryDirectory
    private let database: Connection

    init() throws {
        directory = try TemporaryDirectory()
        let fixture = try StateFixture(directory.file("tree.db"))
        for entry in Logs.entries(1...3) { _ = try fixture.stateMachine.apply(entry) }
        try fixture.flush()
        database = try Connection(fixture.path, as: .stateWriter)
    }

    /// Returns the problems that salvage reports for a copy in which that table and `pages` are corrupt.
    private func salvage(alsoCorrupting pages: [Int] = []) throws -> [String] {
        let file = directory.file("copy.db")
        try database.copy(to: file)
        let copy = try Connection(file, as: .immutable)
        let root = try #require(try copy.integer("SELECT rootpage FROM sqlite_schema WHERE name = 'schema_migrations'"))
        copy.close()
        var bytes = try Files.read(file)
        for page in pages + [Int(root)] { bytes[(page - 1) * 4096 + 200] ^= 1 }
        try Files.write(bytes, to: file)
        let salvage = try StateSalvage(
            file, log: nil, history: nil, scratch: directory.file("scratch.db"), progress: nil)
        return try salvage.write(to: directory.file("backup.db"), mayDropAuth: false).losses.problems
    }

    @Test func laterFormatIsRejected() throws {
        let later = Migration(
            number: 999, format: 2, title: "later", sql: "CREATE TABLE later(x)",
            applicationID: Schema.state[0].applicationID)
        try Migrator.apply(later, to: database)
        let failure = try #require(throws: StorageError.self) { try salvage() }
        #expect("\(failure)".contains("has schema number 999"))
    }

    @Test func operatorsUserVersionIsIgnored() throws {
        #expect(try database.integer("PRAGMA user_version") == 0)
        try database.execute("PRAGMA user_version = 999")
        #expect(try salvage() == [])
    }

    @Test func assumedFormatIsReported() throws {
        let problems = try salvage(alsoCorrupting: [1])
        #expect(problems.contains { $0.contains("read as format 1") }, "\(problems)")
    }
}
