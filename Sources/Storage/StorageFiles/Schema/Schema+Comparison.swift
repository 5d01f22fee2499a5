import SQLite

extension Schema {
    /// The differences between a file's schema and the one that the migrations create.
    package struct Difference: Sendable {
        /// Objects that are missing or whose SQL differs from ours.
        package var mismatched: [String] = []
        /// Objects that no migration creates, as `type name`: an operator's own index, or something malicious.
        package var extra: [String] = []
        /// The part of `extra` that could change what our statements do.
        package var dangerous: [String] = []
    }

    /// Compares the file with the catalogue up to the file's schema version. Reads only the schema table first, so that a view
    /// substituted for a table cannot run.
    ///
    /// - Throws: `rejected` if the schema is newer than this program or missing.
    package static func compare(
        _ connection: Connection, _ catalogue: [Migration], allowing: Set<String> = []
    ) throws(StorageError) -> Difference {
        let found = try SchemaObject.all(in: connection)
        guard found.contains(where: { $0.label == migrationsTable }) else {
            throw .rejected("\(connection.path) is a SQLite file, but not an etclite database: it has no table schema_migrations")
        }
        guard canReadVersion(found) else { return Difference(mismatched: [migrationsTable]) }
        let version = try Migrator.requireKnown(connection, catalogue)
        guard let latest = catalogue.last(where: { $0.number == version }) else {
            throw .rejected("\(connection.path): schema number \(version) is not valid for this kind of file")
        }
        let expected: [SchemaObject]
        if let known = latestSchemas[latest] {
            expected = known
        } else {
            expected = try buildReference(catalogue.filter { $0.number <= latest.number })
        }
        // With two rows of one name, the row that was compared need not be the one that SQLite uses.
        let byLabel = Dictionary(grouping: found, by: \.label)
        let repeated = byLabel.filter { $0.value.count > 1 }.keys
        let changed = expected.filter { byLabel[$0.label]?.first?.isEquivalent(to: $0) != true }.map(\.label)
        let known = allowing.union(expected.map(\.label))
        let extra = found.filter { !known.contains($0.label) && !SchemaObject.statisticsTables.contains($0) }
        let ourTables = Set(expected.map(\.table))
        return Difference(
            mismatched: Set(changed).union(repeated).sorted(), extra: extra.map(\.label).sorted(),
            dangerous: extra.filter { !$0.isInert(ourTables: ourTables) }.map(\.label).sorted())
    }

    private static let migrationsTable = "table schema_migrations"

    /// The latest schema of each file, keyed by its last migration, and cached because every start needs it. An entry that
    /// could not be built is absent; the caller then builds it again and gets the error.
    private static let latestSchemas: [Migration: [SchemaObject]] = {
        var latestSchemas: [Migration: [SchemaObject]] = [:]
        for catalogue in [log, state, history] {
            if let last = catalogue.last { latestSchemas[last] = try? buildReference(catalogue) }
        }
        return latestSchemas
    }()

    private static func buildReference(_ catalogue: [Migration]) throws(StorageError) -> [SchemaObject] {
        let reference = try Connection(":memory:", as: .scratch)
        defer { reference.close() }
        _ = try Migrator.migrate(reference, catalogue, upTo: .max)
        return try SchemaObject.all(in: reference)
    }

    /// Throws unless our objects are unchanged and no other object can affect our statements.
    package static func require(
        _ connection: Connection, _ catalogue: [Migration], allowing: Set<String> = []
    ) throws(StorageError) {
        let difference = try compare(connection, catalogue, allowing: allowing)
        if let object = difference.dangerous.first {
            throw .corrupted(
                file: connection.path, location: "the schema, \(object)",
                reason: "etclite did not create it, and it could change what is stored; drop it, or restore a backup")
        }
        guard let object = difference.mismatched.first else { return }
        throw .corrupted(file: connection.path, location: "the schema, \(object)", reason: "it is missing or was modified")
    }
}
