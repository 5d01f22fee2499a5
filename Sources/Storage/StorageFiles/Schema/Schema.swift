import Codec
import Members
import Migrations
import SQLite

/// The embedded migrations of the Raft log, the state database and log segments, in the form that `Migrator` takes.
package enum Schema {
    package static let log = catalogue(Migrations.log, applicationID: "etcL")
    package static let state = catalogue(Migrations.tree, applicationID: "etcT")
    package static let history = catalogue(Migrations.history, applicationID: "etcH")

    private static func catalogue(_ files: [Migrations.File], applicationID letters: String) -> [Migration] {
        assert(letters.utf8.count == 4, "schema: an application ID has 32 bits")
        assert(
            zip(files, files.dropFirst()).allSatisfy { $0.number < $1.number },
            "schema: the last migration is the latest")
        let id = letters.utf8.reduce(Int32(0)) { $0 << 8 | Int32($1) }
        return files.map {
            Migration(number: $0.number, format: $0.format, title: $0.title, sql: $0.sql, applicationID: id)
        }
    }

    /// The `FormatVersion` of a state database with this schema number; nil if the number is unknown.
    package static func format(ofState number: Int) -> Int? { state.first { $0.number == number }?.format }

    /// The `FormatVersion` of a file of any kind; the first if it is empty.
    package static func format(of connection: Connection) throws(StorageError) -> Int {
        let number: Int = try Migrator.version(of: connection)
        return (log + state + history).first { $0.number == number }?.format ?? FormatVersion.initial
    }

    /// Whether `schema_migrations` is our table and nothing else. A view, a virtual table or a generated column of that
    /// name would run the file's own SQL.
    static func canReadVersion(_ objects: [SchemaObject]) -> Bool {
        let name = "schema_migrations"
        let ours = SchemaObject(
            type: "table", name: name, table: name, sql: Array("CREATE TABLE \(Migrator.tableDefinition)".utf8))
        let found = objects.filter { $0.name.lowercased() == name }
        return found.count == 1 && found[0].isEquivalent(to: ours)
    }

    /// Rejects a database whose application ID or schema number is not in `catalogue`, without writing anything.
    ///
    /// Reading a WAL would change its `-shm` file, so only the main file is read. Whatever else is wrong with it is
    /// reported when it is opened.
    package static func requireKnownNumber(of path: String, _ catalogue: [Migration]) throws(StorageError) {
        guard (try? FileOperations.requireFile(path, followLinks: true)) != nil,
            let file = try? Connection(path, as: .immutable)
        else { return }
        defer { file.close() }
        guard let objects = try? SchemaObject.all(in: file), canReadVersion(objects) else { return }
        do {
            try Migrator.requireKnown(file, catalogue)
        } catch {
            switch error {
            case .rejected, .newerFormat: throw error
            case .diskFull, .locked, .removed, .corrupted, .sqlite, .failed: return
            }
        }
    }

    /// The differences between a file's schema and the one that the migrations create.
    package struct Difference: Sendable {
        /// Objects that are missing or whose SQL differs from ours.
        package var mismatched: [String] = []
        /// Objects that no migration creates, as `type name`: an operator's own index, or something malicious.
        package var extra: [String] = []
        /// The part of `extra` that could change what our statements do.
        package var dangerous: [String] = []
    }

    /// Compares the file with the catalogue up to the file's schema version. Reads only the schema table first, so that
    /// a view substituted for a table cannot run.
    ///
    /// - Throws: `rejected` if the schema is newer than this program or missing.
    package static func compare(
        _ connection: Connection, _ catalogue: [Migration], allowing: Set<String> = []
    ) throws(StorageError) -> Difference {
        let found = try SchemaObject.all(in: connection)
        guard found.contains(where: { $0.label == migrationsTable }) else {
            throw .rejected(
                "\(connection.path) is a SQLite file, but not an etclite database: it has no table schema_migrations")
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

    /// The latest schema of each file, keyed by its last migration, and cached because every start needs it. An entry
    /// that could not be built is absent; the caller then builds it again and gets the error.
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
        throw .corrupted(
            file: connection.path, location: "the schema, \(object)", reason: "it is missing or was modified")
    }

    /// Rejects an operator's object whose name a pending migration needs. Once the finalizing entry is committed, that
    /// would stop the member under any release.
    package static func requireMigratable(_ connection: Connection, _ catalogue: [Migration]) throws(StorageError) {
        guard let last = catalogue.last, try Migrator.version(of: connection) < last.number else { return }
        let reserved: Set<String> = Set((latestSchemas[last] ?? []).map(\.name))
        let extra: [String] = try compare(connection, catalogue).extra
        let taken: SchemaObject? = try SchemaObject.all(in: connection).first {
            extra.contains($0.label) && reserved.contains($0.name.lowercased())
        }
        guard let taken else { return }
        throw .rejected(
            "\(connection.path) has the \(taken.label), whose name this release needs; drop it, or give it a name that "
                + "begins with user_. The previous release can still run this member")
    }
}

extension LogEntry {
    /// Throws `newerFormat` if the entry finalizes an upgrade beyond this program.
    package func requireSupportedFormat() throws(StorageError) {
        guard let format = payload.unsupportedFormat else { return }
        throw .newerFormat("log index \(index) raises the cluster to format \(format)")
    }
}
