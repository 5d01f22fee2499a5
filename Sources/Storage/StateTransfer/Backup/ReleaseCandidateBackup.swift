import SQLite
import StorageFiles

/// Converts a backup of etclite 1.0.0-rc.1 into one of the first released format. Nothing else reads the files of that
/// version.
///
/// The rows are the same. Such a file has other views, other names for two tables, another schema number, and no
/// application ID.
package enum ReleaseCandidateBackup {
    private static let schemaNumber = 18
    private static let views = [
        "keys", "history", "rights", "v3_keys", "v3_history", "v3_leases", "v3_compaction", "v3_rights",
    ]
    private static let renamedTables = [
        "v2_permissions": "\"v2_role_permissions\"", "v3_permissions": "\"v3_role_permissions\"",
    ]

    /// Whether the file is a backup without an application ID. Nothing in the file runs.
    package static func isOne(_ path: String) -> Bool {
        guard (try? FileOperations.requireFile(path, followLinks: true)) != nil,
            let file = try? Connection(path, as: .immutable)
        else { return false }
        defer { file.close() }
        let hasManifest = (try? SchemaObject.all(in: file))?.contains { $0.label == "table backup" } ?? false
        return hasManifest && (try? file.integer("PRAGMA application_id")) == 0
    }

    /// Writes the converted backup to `path`, where the caller verifies it. The original is only read.
    package static func convert(_ file: String, to path: String) throws(StorageError) {
        try FileOperations.copy(file, to: path)
        try BackupFile.reportingErrors(file, inPlaceOf: path) { () throws(StorageError) in
            try convertInPlace(path)
        }
    }

    private static func convertInPlace(_ path: String) throws(StorageError) {
        let initial = Schema.state[0]
        let firstView = initial.sql.firstRange(of: "CREATE VIEW")?.lowerBound ?? initial.sql.endIndex
        let database = try Connection(path, as: .scratch)
        defer { database.close() }
        try requireSchema(database, tables: String(initial.sql[..<firstView]))
        for view in views { try database.execute("DROP VIEW IF EXISTS \(view)") }
        for (old, new) in renamedTables { try database.execute("ALTER TABLE \(old) RENAME TO \(new)") }
        try database.execute(String(initial.sql[firstView...]))
        try database.execute("UPDATE schema_migrations SET number = \(initial.number)")
        try database.execute("UPDATE backup SET schema = \(initial.number) WHERE schema = \(schemaNumber)")
        try database.execute("PRAGMA application_id = \(initial.applicationID)")
    }

    /// Ensures that the conversion runs no SQL of the file's own. The views are dropped unread, so their definitions do
    /// not matter.
    private static func requireSchema(_ database: Connection, tables: String) throws(StorageError) {
        let sql = renamedTables.reduce(tables) { $0.replacing($1.value, with: $1.key) } + ManifestDatabase.manifestSQL
        let difference = try Schema.compare(database, [Migration(number: schemaNumber, title: "1.0.0-rc.1", sql: sql)])
        let unexpected = difference.extra.filter { label in !views.contains { label == "view " + $0 } }
        if let object = (difference.mismatched + difference.dangerous + unexpected).first {
            throw .corrupted(
                file: database.path, location: "the schema, \(object)", reason: "it is missing, modified or unexpected")
        }
    }
}
