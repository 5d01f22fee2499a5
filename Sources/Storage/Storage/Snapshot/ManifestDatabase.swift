import SQLite

/// The format shared by backups and snapshots: the tables of the state database plus a manifest table that describes the file.
enum ManifestDatabase {
    /// Opens an untrusted file if it has our schema and passes SQLite's integrity check. Nothing in the file runs before that.
    ///
    /// - Parameters:
    ///   - sql: The exact statement that created the manifest table.
    ///   - checksIntegrity: False skips the check, which reads every page.
    ///   - cancellation: Interrupts any later use of the connection too.
    /// - Returns: Nil if the manifest table is missing or has another definition.
    static func open(
        _ path: String, manifest: String, createdBy sql: String, checksIntegrity: Bool = true,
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
            if checksIntegrity { try requireIntegrity(connection) }
            return connection
        } catch {
            connection.close()
            throw error
        }
    }

    /// Runs SQLite's integrity check, which reads every page.
    static func requireIntegrity(_ connection: Connection) throws(StorageError) {
        try mapErrors { () throws(SQLiteError) in
            let result = try connection.text("PRAGMA integrity_check(1)") ?? ""
            guard result == "ok" else {
                throw SQLiteError(extendedCode: 11, message: result, file: connection.path, sql: "PRAGMA integrity_check")
            }
        }
    }

    /// The actual contents of a file, for comparison with its manifest.
    struct Contents {
        let state: StateMetadata
        let summary: StateSummary
        /// The number of the last migration.
        let schema: Int
    }

    /// Reads every node and the MVCC history. Throws if the file's metadata does not match its contents.
    ///
    /// - Parameter claims: Returns the location, the stored value and the actual value of each manifest field.
    @discardableResult
    static func verify(
        _ connection: Connection, _ claims: (Contents) -> [(location: String, stored: String, found: String)]
    ) throws(StorageError) -> Contents {
        let reader = try StateReader(connection)
        let contents = Contents(
            state: try reader.state(), summary: try StateSummary(reader),
            schema: try mapErrors { () throws(SQLiteError) in try Migrator.version(of: connection) })
        let (state, summary) = (contents.state, contents.summary)
        for claim in claims(contents) + [("state.state_hash", state.hash.hex, summary.hash.hex)] where claim.stored != claim.found
        {
            throw .corrupted(
                file: connection.path, location: claim.location,
                reason: "the stored value is \(claim.stored), but the contents give \(claim.found)")
        }
        try summary.require(state, file: connection.path)
        if let problem = try reader.findMVCCProblem(state) {
            throw .corrupted(file: connection.path, location: "tables newest, deleted and revisions", reason: problem)
        }
        return contents
    }
}
