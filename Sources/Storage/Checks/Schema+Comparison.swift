import SQLite

extension Schema {
    /// How an open file differs from what the migrations make.
    package struct Difference: Sendable {
        /// Names of what is missing, or made by other SQL than ours.
        package var wrong: [String] = []
        /// What no migration makes, as `type name`: somebody's own index, or a trap.
        package var extra: [String] = []
        /// The part of `extra` that could change what our statements do.
        package var dangerous: [String] = []
    }

    /// Compares the file with the catalogue up to the number that the file has. Reads nothing but its schema table, so that
    /// a view in the place of a table cannot run.
    ///
    /// - Throws: `refused` when the schema is newer than this program, or there is none.
    package static func compare(
        _ connection: Connection, _ catalogue: [Migration], allowing: Set<String> = []
    ) throws(StorageError) -> Difference {
        let found = try SchemaObject.all(in: connection)
        guard let migrations = found.first(where: { $0.label == migrationsTable }) else {
            throw .refused("\(connection.path) is a SQLite file, but not one of etclite: it has no table schema_migrations")
        }
        // This table is read next. A virtual table of its name could run a view.
        guard migrations.sql.starts(with: "CREATE TABLE ".utf8) else { return Difference(wrong: [migrationsTable]) }
        let version: Int
        do { version = try Migrator.requireKnown(connection, catalogue) } catch { throw StorageError(error) }
        guard let latest = catalogue.last(where: { $0.number == version }) else {
            throw .refused("\(connection.path): its schema is number \(version), which is not one of this file's")
        }
        let expected: [SchemaObject]
        if let known = newest[latest.number] { expected = known } else {
            expected = try model(catalogue.filter { $0.number <= latest.number })
        }
        // With two rows of one name, the row that was compared need not be the one that SQLite uses.
        let byLabel = Dictionary(grouping: found, by: \.label)
        let repeated = byLabel.filter { $0.value.count > 1 }.keys
        let changed = expected.filter { byLabel[$0.label]?.first != $0 }.map(\.label)
        let known = allowing.union(expected.map(\.label))
        let extra = found.filter { !known.contains($0.label) && !SchemaObject.statisticsTables.contains($0) }
        let ourTables = Set(expected.map(\.table))
        return Difference(
            wrong: Set(changed).union(repeated).sorted(), extra: extra.map(\.label).sorted(),
            dangerous: extra.filter { !$0.isInert(ourTables: ourTables) }.map(\.label).sorted())
    }

    private static let migrationsTable = "table schema_migrations"

    /// What all migrations of a file make, by the number of the last one. Kept, because every start asks. One that could not be made is missing:
    /// who asks for it makes it again, and hears why not.
    private static let newest: [Int: [SchemaObject]] = {
        var newest: [Int: [SchemaObject]] = [:]
        for catalogue in [log, tree] { if let last = catalogue.last { newest[last.number] = try? model(catalogue) } }
        return newest
    }()

    private static func model(_ catalogue: [Migration]) throws(StorageError) -> [SchemaObject] {
        let model = try storing { () throws(SQLiteError) in try Connection(":memory:", as: .scratch) }
        defer { model.close() }
        do { _ = try Migrator.migrate(model, catalogue) } catch { throw StorageError(error) }
        return try SchemaObject.all(in: model)
    }

    /// Throws unless our objects are unchanged and no other object can affect our statements.
    package static func require(
        _ connection: Connection, _ catalogue: [Migration], allowing: Set<String> = []
    ) throws(StorageError) {
        let difference = try compare(connection, catalogue, allowing: allowing)
        if let object = difference.dangerous.first {
            throw .damaged(
                file: connection.path, place: "the schema, \(object)",
                reason: "etclite did not create it, and it could change what is stored; drop it, or restore a backup")
        }
        guard let wrong = difference.wrong.first else { return }
        throw .damaged(file: connection.path, place: "the schema, \(wrong)", reason: "it is missing or was changed")
    }
}
