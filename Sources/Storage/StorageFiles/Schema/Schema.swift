import Migrations
import SQLite

/// The embedded migrations of the Raft log, the state database and log segments, in the form that `Migrator` takes.
package enum Schema {
    package static let log = Migrations.log.map { Migration(number: $0.number, title: $0.title, sql: $0.sql) }
    package static let state = Migrations.tree.map { Migration(number: $0.number, title: $0.title, sql: $0.sql) }
    package static let history = Migrations.history.map { Migration(number: $0.number, title: $0.title, sql: $0.sql) }

    /// Rejects a database whose schema number is outside of `catalogue`, without writing anything.
    ///
    /// Reading a WAL would change its `-shm` file, so only the main file is read. Whatever else is wrong with it is reported when it
    /// is opened.
    ///
    /// - Returns: False if the file has no readable number.
    @discardableResult
    package static func requireKnownNumber(of path: String, _ catalogue: [Migration]) throws(StorageError) -> Bool {
        guard (try? FileOperations.requireFile(path, followLinks: true)) != nil, let file = try? Connection(path, as: .immutable)
        else { return false }
        defer { file.close() }
        // A view or a virtual table of that name would run the file's own SQL.
        guard let objects = try? SchemaObject.all(in: file).filter({ $0.name.lowercased() == "schema_migrations" }),
            objects.count == 1, objects[0].sql.starts(with: "CREATE TABLE ".utf8)
        else { return false }
        do {
            return try Migrator.requireKnown(file, catalogue) > 0
        } catch {
            if case .sqlite = error { return false }
            throw StorageError(error)
        }
    }
}
