import Auth
import Members
import SQLite
import StorageFiles

/// Stores the users and roles of both APIs, and what format 2 keeps about them.
enum AuthTables {
    static func write(_ access: AuthStores, into connection: Connection, format: Int) throws(StorageError) {
        try V2AuthTables.write(access.v2, into: connection)
        try V3AuthTables.write(access.v3, into: connection)
        guard format >= FormatVersion.second else { return }
        try connection.execute("DELETE FROM readers; DELETE FROM literal_names")
        let reader: Statement = try connection.prepare("INSERT INTO readers VALUES (?, ?, ?)")
        for (api, user, since) in access.readers.rows { try reader.run([.integer(api), .blob(user), .integer(since)]) }
        let literal: Statement = try connection.prepare("INSERT OR IGNORE INTO literal_names VALUES (?)")
        for name in names(in: access) where !Literals.isText(name, isValue: false) { try literal.run([.blob(name)]) }
    }

    static func read(from connection: Connection) throws(StorageError) -> AuthStores {
        var access: AuthStores = AuthStores(
            v2: try V2AuthTables.read(from: connection), v3: try V3AuthTables.read(from: connection))
        guard try Schema.format(of: connection) >= FormatVersion.second else { return access }
        access.readers = Readers(
            rows: try connection.prepare("SELECT api, user, since FROM readers").mapRows {
                ($0.integer(0), $0.bytes(1), $0.integer(2))
            })
        return access
    }

    /// All bytes that the views of the permissions show.
    private static func names(in access: AuthStores) -> [[UInt8]] {
        var names: [[UInt8]] = []
        for user in access.v2.users { names += [user.name] + (user.roles ?? []) }
        for role in access.v2.roles { names += (role.permissions.read ?? []) + (role.permissions.write ?? []) }
        for user in access.v3.users { names += [user.name] + user.roles }
        for grant in access.v3.roles.flatMap(\.grants) { names += [grant.range.start, grant.range.rangeEnd] }
        return names
    }
}
