import Auth
import SQLite

/// Stores the v2 users, roles and auth switch in the state database. The data is small, so it is read once and
/// rewritten in full on each change.
enum V2AuthTables {
    static func write(_ access: V2AuthStore, into connection: Connection) throws(StorageError) {
        for table in ["v2_auth", "v2_users", "v2_user_roles", "v2_roles", "v2_role_permissions"] {
            try connection.execute("DELETE FROM \(table)")
        }
        try connection.execute("INSERT INTO v2_auth VALUES (1, \(access.isEnabled ? 1 : 0))")
        let user = try connection.prepare("INSERT INTO v2_users VALUES (?, ?, ?)")
        let grant = try connection.prepare("INSERT INTO v2_user_roles VALUES (?, ?, ?)")
        for item in access.users {
            try user.run([.text(item.name), .text(item.password), .flag(item.roles != nil)])
            for (position, role) in (item.roles ?? []).enumerated() {
                try grant.run([.text(item.name), .integer(Int64(position)), .text(role)])
            }
        }
        let role = try connection.prepare("INSERT INTO v2_roles VALUES (?, ?, ?)")
        let pattern = try connection.prepare("INSERT INTO v2_role_permissions VALUES (?, ?, ?, ?)")
        for item in access.roles {
            try role.run([.text(item.name), .flag(item.permissions.read != nil), .flag(item.permissions.write != nil)])
            for (permissionType, patterns) in [("read", item.permissions.read), ("write", item.permissions.write)] {
                for (position, text) in (patterns ?? []).enumerated() {
                    try pattern.run([.text(item.name), .string(permissionType), .integer(Int64(position)), .text(text)])
                }
            }
        }
    }

    static func read(from connection: Connection) throws(StorageError) -> V2AuthStore {
        let isEnabled = try connection.integer("SELECT enabled FROM v2_auth") == 1
        var granted: [AuthName: [AuthName]] = [:]
        try connection.forEachRow("SELECT user, role FROM v2_user_roles ORDER BY user, position") { row in
            granted[row.bytes(0), default: []].append(row.bytes(1))
        }
        let users = try connection.prepare("SELECT name, password, has_roles FROM v2_users").mapRows { row in
            let name = row.bytes(0)
            return User(name: name, password: row.bytes(1), roles: row.integer(2) == 0 ? nil : granted[name] ?? [])
        }
        var patterns: [AuthName: Permissions] = [:]
        try connection.forEachRow("SELECT role, type, pattern FROM v2_role_permissions ORDER BY role, type, position") {
            row in
            var permissions = patterns[row.bytes(0)] ?? Permissions(read: [], write: [])
            if row.text(1) == "read" {
                permissions.read?.append(row.bytes(2))
            } else {
                permissions.write?.append(row.bytes(2))
            }
            patterns[row.bytes(0)] = permissions
        }
        let roles = try connection.prepare("SELECT name, has_read, has_write FROM v2_roles").mapRows { row in
            var permissions = patterns[row.bytes(0)] ?? Permissions(read: [], write: [])
            if row.integer(1) == 0 { permissions.read = nil }
            if row.integer(2) == 0 { permissions.write = nil }
            return Role(name: row.bytes(0), permissions: permissions)
        }
        return V2AuthStore(isEnabled: isEnabled, users: users, roles: roles)
    }
}
