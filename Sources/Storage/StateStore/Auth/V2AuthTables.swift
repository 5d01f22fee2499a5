import Auth
import SQLite

/// Stores the v2 users, roles and auth switch in the state database. The data is small, so it is read once and rewritten in full
/// on each change.
enum V2AuthTables {
    static func write(_ access: V2AuthStore, into connection: Connection) throws(StorageError) {
        for table in ["v2_auth", "v2_users", "v2_user_roles", "v2_roles", "v2_role_permissions"] {
            try connection.execute("DELETE FROM \(table)")
        }
        try connection.execute("INSERT INTO v2_auth VALUES (1, \(access.isEnabled ? 1 : 0))")
        let user = try connection.prepare("INSERT INTO v2_users VALUES (?, ?, ?)")
        let grant = try connection.prepare("INSERT INTO v2_user_roles VALUES (?, ?, ?)")
        for item in access.users {
            try user.bind(1, text: item.name)
            try user.bind(2, text: item.password)
            try user.bind(3, item.roles == nil ? 0 : 1)
            try user.run()
            for (position, role) in (item.roles ?? []).enumerated() {
                try grant.bind(1, text: item.name)
                try grant.bind(2, Int64(position))
                try grant.bind(3, text: role)
                try grant.run()
            }
        }
        let role = try connection.prepare("INSERT INTO v2_roles VALUES (?, ?, ?)")
        let pattern = try connection.prepare("INSERT INTO v2_role_permissions VALUES (?, ?, ?, ?)")
        for item in access.roles {
            try role.bind(1, text: item.name)
            try role.bind(2, item.permissions.read == nil ? 0 : 1)
            try role.bind(3, item.permissions.write == nil ? 0 : 1)
            try role.run()
            for (permissionType, patterns) in [("read", item.permissions.read), ("write", item.permissions.write)] {
                for (position, text) in (patterns ?? []).enumerated() {
                    try pattern.bind(1, text: item.name)
                    try pattern.bind(2, text: permissionType)
                    try pattern.bind(3, Int64(position))
                    try pattern.bind(4, text: text)
                    try pattern.run()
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
        var users: [User] = []
        try connection.forEachRow("SELECT name, password, has_roles FROM v2_users") { row in
            let name = row.bytes(0)
            users.append(User(name: name, password: row.bytes(1), roles: row.integer(2) == 0 ? nil : granted[name] ?? []))
        }
        var patterns: [AuthName: Permissions] = [:]
        try connection.forEachRow("SELECT role, type, pattern FROM v2_role_permissions ORDER BY role, type, position") { row in
            var permissions = patterns[row.bytes(0)] ?? Permissions(read: [], write: [])
            if row.text(1) == "read" { permissions.read?.append(row.bytes(2)) } else { permissions.write?.append(row.bytes(2)) }
            patterns[row.bytes(0)] = permissions
        }
        var roles: [Role] = []
        try connection.forEachRow("SELECT name, has_read, has_write FROM v2_roles") { row in
            var permissions = patterns[row.bytes(0)] ?? Permissions(read: [], write: [])
            if row.integer(1) == 0 { permissions.read = nil }
            if row.integer(2) == 0 { permissions.write = nil }
            roles.append(Role(name: row.bytes(0), permissions: permissions))
        }
        return V2AuthStore(isEnabled: isEnabled, users: users, roles: roles)
    }
}
