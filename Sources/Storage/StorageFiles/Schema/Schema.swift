import Migrations
import SQLite

/// The embedded migrations of the Raft log, the state database and log segments, in the form that `Migrator` takes.
package enum Schema {
    package static let log = catalogue(Migrations.log)
    package static let state = catalogue(Migrations.tree)
    package static let history = catalogue(Migrations.history)

    private static func catalogue(_ files: [Migrations.File]) -> [Migration] {
        files.map { Migration(number: $0.number, format: $0.format, title: $0.title, sql: $0.sql) }
    }

    /// The `FormatVersion` of a state database with this schema number; nil if the number is unknown.
    package static func format(ofState number: Int) -> Int? { state.first { $0.number == number }?.format }

    /// Rejects a database whose schema number is outside of `catalogue`, without writing anything.
    ///
    /// Reading a WAL would change its `-shm` file, so only the main file is read. Whatever else is wrong with it is reported when it
    /// is opened.
    package static func requireKnownNumber(of path: String, _ catalogue: [Migration]) throws(StorageError) {
        guard (try? FileOperations.requireFile(path, followLinks: true)) != nil, let file = try? Connection(path, as: .immutable)
        else { return }
        defer { file.close() }
        // A view or a virtual table of that name would run the file's own SQL.
        guard let objects = try? SchemaObject.all(in: file).filter({ $0.name.lowercased() == "schema_migrations" }),
            objects.count == 1, objects[0].sql.starts(with: "CREATE TABLE ".utf8)
        else { return }
        do {
            try Migrator.requireKnown(file, catalogue)
        } catch {
            if case .sqlite = error { return }
            throw StorageError(error)
        }
    }
}
