import SQLite
import TestSupport
import Testing

@Suite("Migrations")
struct MigratorTests {
    private let directory: TemporaryDirectory
    private let database: Connection

    private static let first = Migration(number: 1, title: "first", sql: "CREATE TABLE a(x); CREATE TABLE b(x);")
    private static let second = Migration(
        number: 4, title: "second", sql: "ALTER TABLE a ADD COLUMN y; INSERT INTO a VALUES (1, 2);")

    init() throws {
        directory = try TemporaryDirectory()
        database = try Connection(directory.file("a.db"), as: .durableWriter)
    }

    @Test("Each migration is applied once, in order, and recorded")
    func migrationsAreAppliedOnceInOrderAndRecorded() throws {
        #expect(try Migrator.version(of: database) == 0)
        #expect(try Migrator.migrate(database, [Self.first], upTo: 1) == [1])
        #expect(try Migrator.migrate(database, [Self.first, Self.second], upTo: 1) == [4])
        #expect(try Migrator.migrate(database, [Self.first, Self.second], upTo: 1) == [])
        #expect(try Migrator.version(of: database) == 4)
        #expect(try database.integer("SELECT count(*) FROM a") == 1)
        #expect(
            try database.text("SELECT group_concat(number || ' ' || title, ', ') FROM schema_migrations")
                == "1 first, 4 second")
    }

    @Test func migrationWaitsForItsFormat() throws {
        let catalogue = [Self.first, Migration(number: 2, format: 2, title: "later", sql: "CREATE TABLE c(x);")]
        #expect(try Migrator.migrate(database, catalogue, upTo: 1) == [1])
        #expect(try Migrator.migrate(database, catalogue, upTo: 2) == [2])
        #expect(try Migrator.migrate(database, catalogue, upTo: 1) == [])
    }

    @Test("A failed migration rolls back, and earlier ones stay applied")
    func failedMigrationRollsBackAndKeepsEarlierOnes() throws {
        let broken = Migration(
            number: 5, title: "broken",
            sql: "CREATE TABLE c(x); INSERT INTO c VALUES (1); INSERT INTO nowhere VALUES (1);")
        #expect(throws: StorageError.self) {
            try Migrator.migrate(database, [Self.first, Self.second, broken], upTo: 1)
        }
        #expect(try Migrator.version(of: database) == 4)
        #expect(try database.integer("SELECT count(*) FROM sqlite_schema WHERE name = 'c'") == 0)
        let fixed = Migration(number: 5, title: "mended", sql: "CREATE TABLE c(x);")
        #expect(try Migrator.migrate(database, [Self.first, Self.second, fixed], upTo: 1) == [5])
    }

    @Test("A file with a newer schema is rejected by name and left unchanged")
    func newerSchemaIsRejectedAndLeftUnchanged() throws {
        _ = try Migrator.migrate(database, [Self.first, Self.second], upTo: 1)
        let failure = try #require(throws: StorageError.self) { try Migrator.migrate(database, [Self.first], upTo: 1) }
        #expect(failure.description.contains(directory.file("a.db")))
        #expect(failure.isNewerFormat && failure.description.contains("number 4"))
        #expect(try Migrator.version(of: database) == 4)
        #expect(throws: StorageError.self) { try Migrator.requireKnown(database, [Self.first]) }
        #expect(try Migrator.requireKnown(database, [Self.first, Self.second]) == 4)
    }
}
