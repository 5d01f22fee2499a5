import Auth
import MVCC
import SQLite

/// Stores the v3 users, roles and permissions in the state database; see `V2AuthTables`.
enum V3AuthTables {
    private static let permissionNames: [(RangePermission.Kind, String)] = [
        (.read, "read"), (.write, "write"), (.readWrite, "readwrite"),
    ]

    static func write(_ access: V3AuthStore, into connection: Connection) throws(StorageError) {
        for table in ["v3_auth", "v3_users", "v3_user_roles", "v3_roles", "v3_role_permissions"] {
            try connection.execute("DELETE FROM \(table)")
        }
        if access.isUntouched { return }
        try connection.execute("INSERT INTO v3_auth VALUES (1, \(access.isEnabled ? 1 : 0), \(access.revision))")
        let user = try connection.prepare("INSERT INTO v3_users VALUES (?, ?)")
        let userRole = try connection.prepare("INSERT INTO v3_user_roles VALUES (?, ?)")
        for item in access.users {
            try user.run([.text(item.name), item.password.map(SQLValue.text) ?? .null])
            for role in item.roles {
                try userRole.run([.text(item.name), .text(role)])
            }
        }
        let role = try connection.prepare("INSERT INTO v3_roles VALUES (?)")
        let grant = try connection.prepare("INSERT INTO v3_role_permissions VALUES (?, ?, ?, ?, ?)")
        for item in access.roles {
            try role.run([.text(item.name)])
            for (position, granted) in item.grants.enumerated() {
                try grant.bind(1, text: item.name)
                try grant.bind(2, Int64(position))
                for (permissionType, text) in permissionNames where permissionType == granted.kind {
                    try grant.bind(3, text: text)
                }
                try grant.bind(4, blob: granted.range.start)
                try grant.bind(5, blob: granted.range.rangeEnd)
                try grant.run()
            }
        }
    }

    static func read(from connection: Connection) throws(StorageError) -> V3AuthStore {
        var isEnabled = false
        var revision = UInt64(1)
        try connection.forEachRow("SELECT enabled, revision FROM v3_auth") { row in
            isEnabled = row.integer(0) == 1
            revision = UInt64(max(1, row.integer(1)))
        }
        var granted: [AuthName: [AuthName]] = [:]
        try connection.forEachRow("SELECT user, role FROM v3_user_roles ORDER BY user, role") { row in
            granted[row.bytes(0), default: []].append(row.bytes(1))
        }
        let users = try connection.prepare("SELECT name, password FROM v3_users").mapRows { row in
            let name = row.bytes(0)
            return V3User(name: name, password: row.optionalBytes(1), roles: granted[name] ?? [])
        }
        var grants: [AuthName: [RangePermission]] = [:]
        try connection.forEachRow("SELECT role, type, key, range_end FROM v3_role_permissions ORDER BY role, position")
        {
            row in
            // Any other value is corruption, which the state checksum detects.
            let permissionType = permissionNames.first { $0.1 == row.text(1) }?.0 ?? .read
            grants[row.bytes(0), default: []].append(
                RangePermission(permissionType, KeyRange(key: row.bytes(2), rangeEnd: row.bytes(3))))
        }
        let roles = try connection.prepare("SELECT name FROM v3_roles").mapRows { row in
            V3Role(name: row.bytes(0), grants: grants[row.bytes(0)] ?? [])
        }
        return V3AuthStore(isEnabled: isEnabled, revision: revision, users: users, roles: roles)
    }
}
