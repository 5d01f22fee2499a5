/// One numbered schema migration.
package struct Migration: Sendable {
    package let number: Int
    /// The cluster's format version from which on the migration applies.
    package let format: Int
    package let title: String
    package let sql: String

    package init(number: Int, format: Int = 1, title: String, sql: String) {
        self.number = number
        self.format = format
        self.title = title
        self.sql = sql
    }
}

/// Migrates a database up to a format, and rejects one whose schema is newer than this program.
package enum Migrator {
    package enum MigrationError: Error, CustomStringConvertible {
        case sqlite(SQLiteError)
        /// The file was written by a newer version.
        case newer(file: String, found: Int, known: Int)
        /// The file's schema precedes the first migration.
        case older(file: String, found: Int)

        package var description: String {
            switch self {
            case .sqlite(let error): return error.description
            case .older(let file, let found):
                return "\(file) has an unknown format: schema number \(found) is not valid for this kind of file; "
                    + "check the path, or use the program that wrote it"
            case .newer(let file, let found, let known):
                return "\(file): its schema is number \(found), but this version supports only up to \(known); "
                    + "use the version that wrote it, or a newer one"
            }
        }
    }

    /// The number of the latest applied migration; 0 for an empty file.
    package static func version(of connection: Connection) throws(SQLiteError) -> Int {
        let exists =
            try connection.integer("SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = 'schema_migrations'") ?? 0
        guard exists > 0 else { return 0 }
        return Int(try connection.integer("SELECT max(number) FROM schema_migrations") ?? 0)
    }

    /// Returns the file's schema version, or throws if it is outside the range of `catalogue`.
    @discardableResult
    package static func requireKnown(_ connection: Connection, _ catalogue: [Migration]) throws(MigrationError) -> Int {
        let found: Int
        do { found = try version(of: connection) } catch { throw .sqlite(error) }
        let known = catalogue.last?.number ?? 0
        guard found <= known else { throw .newer(file: connection.path, found: found, known: known) }
        guard found == 0 || found >= catalogue.first?.number ?? 0 else { throw .older(file: connection.path, found: found) }
        return found
    }

    /// Applies the pending migrations up to `format`, each in a transaction that also records it. Returns their numbers.
    package static func migrate(_ connection: Connection, _ catalogue: [Migration], upTo format: Int) throws(MigrationError)
        -> [Int]
    {
        let found = try requireKnown(connection, catalogue)
        let pending = catalogue.filter { $0.number > found && $0.format <= format }
        do {
            for migration in pending {
                try connection.transaction { () throws(SQLiteError) in try apply(migration, to: connection) }
            }
        } catch { throw .sqlite(error) }
        return pending.map(\.number)
    }

    /// Runs and records a migration in the caller's transaction.
    package static func apply(_ migration: Migration, to connection: Connection) throws(SQLiteError) {
        try connection.execute(
            """
            CREATE TABLE IF NOT EXISTS schema_migrations(
                number INTEGER PRIMARY KEY, title TEXT NOT NULL, applied TEXT NOT NULL) STRICT
            """)
        try connection.execute(migration.sql)
        // A second copy of the number, for salvage. The upper half, "et", tells it from a value that an operator has set.
        if migration.format > 1 { try connection.execute("PRAGMA user_version = \(0x6574 << 16 | migration.number)") }
        let record = try connection.prepare("INSERT INTO schema_migrations VALUES (?, ?, datetime('now'))")
        try record.bind(1, Int64(migration.number))
        try record.bind(2, text: migration.title)
        try record.run()
    }
}
