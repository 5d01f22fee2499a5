import Migrations
import SQLite

/// The embedded migrations of the Raft log, the state database and log segments, in the form that `Migrator` takes.
package enum Schema {
    package static let log = catalogue(Migrations.log, applicationID: "etcL")
    package static let state = catalogue(Migrations.tree, applicationID: "etcT")
    package static let history = catalogue(Migrations.history, applicationID: "etcH")

    private static func catalogue(_ files: [Migrations.File], applicationID letters: String) -> [Migration] {
        let id = letters.utf8.reduce(Int32(0)) { $0 << 8 | Int32($1) }
        return files.map { Migration(number: $0.number, format: $0.format, title: $0.title, sql: $0.sql, applicationID: id) }
    }

    /// The `FormatVersion` of a state database with this schema number; nil if the number is unknown.
    package static func format(ofState number: Int) -> Int? { state.first { $0.number == number }?.format }

    /// Whether `schema_migrations` is our table and nothing else. A view, a virtual table or a generated column of that name would run
    /// the file's own SQL.
    static func canReadVersion(_ objects: [SchemaObject]) -> Bool {
        let name = "schema_migrations"
        let ours = SchemaObject(
            type: "table", name: name, table: name, sql: Array("CREATE TABLE \(Migrator.tableDefinition)".utf8))
        let found = objects.filter { $0.name.lowercased() == name }
        return found.count == 1 && found[0].isEquivalent(to: ours)
    }

    /// Rejects a database whose application ID or schema number is not in `catalogue`, without writing anything.
    ///
    /// Reading a WAL would change its `-shm` file, so only the main file is read. Whatever else is wrong with it is reported when it
    /// is opened.
    package static func requireKnownNumber(of path: String, _ catalogue: [Migration]) throws(StorageError) {
        guard (try? FileOperations.requireFile(path, followLinks: true)) != nil, let file = try? Connection(path, as: .immutable)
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
}
