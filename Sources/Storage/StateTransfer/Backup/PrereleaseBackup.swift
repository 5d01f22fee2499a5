import Auth
import Codec
import Raft
import SQLite
import StateStore
import StorageFiles

/// Converts a backup of the last pre-release build. No other code reads the formats of those builds.
///
/// Only the rows of plain tables are taken from the untrusted file, so nothing else in its schema reaches the result. The result is
/// verified like any backup, against the state hash and the checksum that came with the rows.
package enum PrereleaseBackup {
    private static let convertibleSchema = 15

    private static let tables = [
        "state", "members", "nodes", "events", "change_values", "past_values", "revisions", "newest", "deleted", "leases",
        "lease_checkpoints", "access", "users", "user_roles", "roles", "role_patterns", "range_access", "range_users",
        "range_user_roles", "range_roles", "range_grants",
    ]

    /// The current names of the tables and columns that were renamed.
    private static let newNames = [
        "past_values": "event_only_values", "access": "v2_auth", "users": "v2_users", "user_roles": "v2_user_roles",
        "roles": "v2_roles", "role_patterns": "v2_permissions", "range_access": "v3_auth", "range_users": "v3_users",
        "range_user_roles": "v3_user_roles", "range_roles": "v3_roles", "range_grants": "v3_permissions",
        "swept_revision": "purged_revision", "swept_change": "purged_change", "seconds": "ttl", "act": "type",
    ]

    /// The last migration in a database, ignoring its WAL; nil if there is none, or the file is unreadable.
    static func schema(of path: String) -> Int? {
        guard (try? FileOperations.requireFile(path, followLinks: true)) != nil,
            let file = try? Connection(path, as: .immutable)
        else { return nil }
        defer { file.close() }
        guard (try? columns(of: "schema_migrations", in: file)) != nil, let number = try? Migrator.version(of: file) else {
            return nil
        }
        return number == 0 ? nil : number
    }

    package static func isConvertible(_ path: String) -> Bool { schema(of: path) == convertibleSchema }

    /// Writes a backup in the current format to `path`, in a private directory.
    ///
    /// - Returns: Warnings for the operator.
    package static func convert(_ source: String, to path: String) throws(StorageError) -> [String] {
        // The original could be modified after its schema was checked.
        let copy = path + ".source"
        try FileOperations.copy(source, to: copy)
        defer { try? FileOperations.remove(copy) }
        do throws(StorageError) {
            let old = try mapErrors { () throws(SQLiteError) in try Connection(copy, as: .immutable) }
            defer { old.close() }
            _ = try BackupFile.write(to: path, identity: identity(in: old), isDurable: false) { (partial) throws(StorageError) in
                try copyRows(from: old, to: partial)
            }
        } catch {
            guard case .corrupted(_, let location, let reason) = error else { throw error }
            throw .corrupted(file: source, location: location, reason: reason)
        }
        let reader = try StateReader(path: path, as: .immutable)
        defer { reader.close() }
        return try passwordNotices(reader.access())
    }

    private static func identity(in old: Connection) throws(StorageError) -> Identity {
        _ = try columns(of: "backup", in: old)
        let ids = try mapErrors { () throws(SQLiteError) in
            (try old.text("SELECT member_id FROM backup"), try old.text("SELECT cluster_id FROM backup"))
        }
        guard let member = MemberID(hex: ids.0 ?? ""), let cluster = MemberID(hex: ids.1 ?? "") else {
            throw malformed("backup", in: old)
        }
        return Identity(member: member, cluster: cluster, origin: "")
    }

    private static func copyRows(from old: Connection, to path: String) throws(StorageError) {
        try StateWriter(path, historyEvents: StateReader.defaultHistoryEvents).closeAsFile()
        let new = try mapErrors { () throws(SQLiteError) in try Connection(path, as: .scratch) }
        defer { new.close() }
        var sql = "BEGIN; DELETE FROM main.state;"
        for table in tables {
            let (target, names) = (newNames[table] ?? table, try columns(of: table, in: old))
            let renamed = names.map { newNames[$0] ?? $0 }
            guard Set(try columns(of: target, in: new)).isSuperset(of: renamed) else { throw malformed(table, in: old) }
            func list(_ names: [String]) -> String { names.map { "\"\($0)\"" }.joined(separator: ", ") }
            sql += "INSERT INTO main.\(target)(\(list(renamed))) SELECT \(list(names)) FROM source.\(table) NOT INDEXED;"
        }
        try mapErrors { () throws(SQLiteError) in
            let attach = try new.prepare("ATTACH ? AS source")
            // A relative path could pass for a URI.
            try attach.bind(1, text: old.path.hasPrefix("/") ? old.path : "./" + old.path)
            try attach.run()
            try new.execute(sql + "COMMIT")
        }
    }

    /// Throws for a view, a virtual table or a generated column, any of which would run the file's own SQL.
    private static func columns(of table: String, in file: Connection) throws(StorageError) -> [String] {
        let objects = try SchemaObject.all(in: file).filter { $0.name.lowercased() == table }
        guard objects.count == 1, objects[0].sql.starts(with: "CREATE TABLE \(table)(".utf8) else {
            throw malformed(table, in: file)
        }
        var columns: [(name: String, isStored: Bool)] = []
        try mapErrors { () throws(SQLiteError) in
            try file.forEachRow("PRAGMA table_xinfo(\(table))") { columns.append(($0.text(1), $0.integer(6) == 0)) }
        }
        guard columns.allSatisfy(\.isStored) else { throw malformed(table, in: file) }
        return columns.map(\.name)
    }

    private static func malformed(_ table: String, in file: Connection) -> StorageError {
        .corrupted(file: file.path, location: "table \(table)", reason: "it is missing or was modified; restore another backup")
    }

    /// Names the users with scrypt hashes, which match no password. Throws if that locks out every root of an API.
    private static func passwordNotices(_ auth: V2AuthStore) throws(StorageError) -> [String] {
        typealias Login = (name: AuthName, hash: [UInt8], isRoot: Bool)
        let v2: [Login] = auth.users.map {
            ($0.name, $0.password, $0.name == BuiltIn.root || $0.roles?.contains(BuiltIn.root) == true)
        }
        let v3: [Login] = auth.v3.users.map { ($0.name, $0.password ?? [], auth.v3.isRoot($0.name)) }
        func isLost(_ login: Login) -> Bool { login.hash.starts(with: "$scrypt$".utf8) }
        var notices: [String] = []
        for (api, isEnabled, logins) in [("v2", auth.isEnabled, v2), ("v3", auth.v3.isEnabled, v3)]
        where logins.contains(where: isLost) {
            let names = logins.filter(isLost).map { String(decoding: $0.name, as: UTF8.self).debugDescription }
            let problem =
                "the \(api) passwords of \(names.joined(separator: ", ")) have scrypt hashes, which this version cannot verify"
            let roots = logins.filter { $0.isRoot && !$0.hash.isEmpty }
            guard !isEnabled || roots.isEmpty || !roots.allSatisfy(isLost) else {
                throw .rejected(
                    "no root could log in: \(problem). With the build that made the backup, give root a new password of up to "
                        + "72 bytes, and make another backup")
            }
            notices.append("\(problem). For each, run: etclitectl user passwd NAME")
        }
        return notices
    }
}
