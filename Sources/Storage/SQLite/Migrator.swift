/// One numbered schema migration.
package struct Migration: Hashable, Sendable {
    package let number: Int
    /// The cluster's format version from which on the migration applies.
    package let format: Int
    package let title: String
    package let sql: String
    /// The `PRAGMA application_id` of the kind of file that it changes.
    package let applicationID: Int32

    package init(number: Int, format: Int = 1, title: String, sql: String, applicationID: Int32 = 0) {
        self.number = number
        self.format = format
        self.title = title
        self.sql = sql
        self.applicationID = applicationID
    }
}

/// Migrates a database up to a format, and rejects one whose schema is newer than this program.
package enum Migrator {
    /// The table that records the migrations. No release may change it, because it is read before the schema is known.
    package static let tableDefinition =
        "schema_migrations(\n    number INTEGER PRIMARY KEY, title TEXT NOT NULL, applied TEXT NOT NULL) STRICT"

    /// The number of the latest applied migration; 0 for an empty file.
    package static func version(of connection: Connection) throws(StorageError) -> Int {
        let exists =
            try connection.integer(
                "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = 'schema_migrations'") ?? 0
        guard exists > 0 else { return 0 }
        return Int(try connection.integer("SELECT max(number) FROM schema_migrations") ?? 0)
    }

    /// Returns the file's schema version, or throws if the file is not one that `catalogue` creates.
    @discardableResult
    package static func requireKnown(_ connection: Connection, _ catalogue: [Migration]) throws(StorageError) -> Int {
        let found = try version(of: connection)
        let applicationID = try connection.integer("PRAGMA application_id") ?? 0
        guard found != 0 else { return 0 }
        guard let first = catalogue.first, applicationID == first.applicationID, found >= first.number else {
            guard let own = catalogue.first(where: { $0.number == found }) else {
                throw unknownFormat(of: connection.path, applicationID: applicationID)
            }
            // No checksum covers the header of the log.
            throw .rejected(
                "\(connection.path) has an unknown format: its application ID is \(applicationID). If etclite wrote the file, "
                    + "run: sqlite3 \(connection.path) 'PRAGMA application_id = \(own.applicationID)'")
        }
        let known = catalogue.last?.number ?? 0
        guard found <= known else {
            throw .newerFormat("\(connection.path) has a newer format, with schema number \(found)")
        }
        return found
    }

    /// The error for a file of another kind, or from before the first release.
    package static func unknownFormat(of file: String, applicationID: Int64) -> StorageError {
        guard applicationID != 0 else {
            return .rejected(
                "\(file) has an unknown format: it has no application ID. If it is from 1.0.0-rc.1, make a backup with that "
                    + "version, and give it to etcliteutl restore; see docs/upgrading.md")
        }
        return .rejected(
            "\(file) has an unknown format: its application ID or schema number is not valid for this kind of file; "
                + "check the path, or use the program that wrote it")
    }

    /// Applies the pending migrations up to `format`, each in a transaction that also records it. Returns their
    /// numbers.
    package static func migrate(_ connection: Connection, _ catalogue: [Migration], upTo format: Int)
        throws(StorageError)
        -> [Int]
    {
        let found = try requireKnown(connection, catalogue)
        let pending = catalogue.filter { $0.number > found && $0.format <= format }
        for migration in pending {
            try connection.transaction { () throws(StorageError) in try apply(migration, to: connection) }
        }
        return pending.map(\.number)
    }

    /// Runs and records a migration in the caller's transaction.
    package static func apply(_ migration: Migration, to connection: Connection) throws(StorageError) {
        try connection.execute("CREATE TABLE IF NOT EXISTS " + tableDefinition)
        try connection.executeMigration(migration.sql)
        try connection.execute("PRAGMA application_id = \(migration.applicationID)")
        // A second copy of the number, for salvage. The upper half, "et", tells it from a value that an operator has
        // set.
        if migration.format > 1 { try connection.execute("PRAGMA user_version = \(0x6574 << 16 | migration.number)") }
        let record = try connection.prepare("INSERT INTO schema_migrations VALUES (?, ?, datetime('now'))")
        try record.run([.integer(Int64(migration.number)), .string(migration.title)])
    }
}
