import SQLite

/// The format shared by backups and snapshots: the tables of the state database plus a manifest table that describes the file.
enum ManifestDatabase {
    /// Opens an untrusted file if it has our schema. Nothing in the file runs before that.
    ///
    /// - Parameters:
    ///   - sql: The exact statement that created the manifest table.
    ///   - cancellation: Interrupts any later use of the connection too.
    /// - Returns: Nil if the manifest table is missing or has another definition.
    static func open(
        _ path: String, manifest: String, createdBy sql: String,
        _ cancellation: CancellationToken = CancellationToken()
    ) throws(StorageError) -> Connection? {
        if let problem = SQLiteLibrary.problem { throw .rejected(problem) }
        let connection = try mapErrors { () throws(SQLiteError) in try Connection(path, as: .immutable) }
        connection.interrupt { cancellation.isCancelledAfterPause() }
        do throws(StorageError) {
            // Check the schema first, so that a malicious one cannot run.
            let found = try mapErrors { () throws(SQLiteError) in
                try connection.text("SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = '\(manifest)'")
            }
            guard found == sql else {
                connection.close()
                return nil
            }
            let difference = try Schema.compare(connection, Schema.state, allowing: ["table \(manifest)"])
            if let object = (difference.mismatched + difference.extra).first {
                throw .corrupted(file: path, location: "the schema, \(object)", reason: "it is missing, modified or unexpected")
            }
            guard connection.hasPageChecksums else {
                throw .corrupted(file: path, location: "the header", reason: "the file has no page checksums; use another copy")
            }
            return connection
        } catch {
            connection.close()
            throw error
        }
    }

    /// The actual contents of a file, for comparison with its manifest.
    struct Contents {
        let state: StateMetadata
        let summary: StateSummary
        /// The number of the last migration.
        let schema: Int
    }

    /// Runs `StateCheck`. Also throws if the file's metadata does not match its contents.
    ///
    /// - Parameter claims: Returns the location, the stored value and the actual value of each manifest field.
    @discardableResult
    static func verify(
        _ connection: Connection, _ claims: (Contents) -> [(location: String, stored: String, found: String)]
    ) throws(StorageError) -> Contents {
        let (state, summary) = try StateCheck.run(StateReader(connection))
        let contents = Contents(
            state: state, summary: summary,
            schema: try mapErrors { () throws(SQLiteError) in try Migrator.version(of: connection) })
        for claim in claims(contents) where claim.stored != claim.found {
            throw .corrupted(
                file: connection.path, location: claim.location,
                reason: "the stored value is \(claim.stored), but the contents give \(claim.found)")
        }
        return contents
    }
}
