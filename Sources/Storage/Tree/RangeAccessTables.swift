import Access
import Revisions
import SQLite

/// Who may do what in the store with revisions, as `tree.db` keeps it; see `AccessTables`.
enum RangeAccessTables {
    /// Number of the migration that makes the tables.
    static let schema = 11

    private static let acts: [(RangeGrant.Acts, String)] = [(.read, "read"), (.write, "write"), (.readWrite, "readwrite")]

    static func write(_ access: RangeAccess, into connection: Connection) throws(SQLiteError) {
        for table in ["range_access", "range_users", "range_user_roles", "range_roles", "range_grants"] {
            try connection.execute("DELETE FROM \(table)")
        }
        if access.isUntouched { return }
        try connection.execute("INSERT INTO range_access VALUES (1, \(access.isEnabled ? 1 : 0), \(access.revision))")
        let user = try connection.prepare("INSERT INTO range_users VALUES (?, ?)")
        let userRole = try connection.prepare("INSERT INTO range_user_roles VALUES (?, ?)")
        for one in access.users {
            try user.bind(1, text: one.name)
            if let password = one.password { try user.bind(2, text: password) } else { try user.bindNull(2) }
            try user.run()
            for role in one.roles {
                try userRole.bind(1, text: one.name)
                try userRole.bind(2, text: role)
                try userRole.run()
            }
        }
        let role = try connection.prepare("INSERT INTO range_roles VALUES (?)")
        let grant = try connection.prepare("INSERT INTO range_grants VALUES (?, ?, ?, ?, ?)")
        for one in access.roles {
            try role.bind(1, text: one.name)
            try role.run()
            for (position, granted) in one.grants.enumerated() {
                try grant.bind(1, text: one.name)
                try grant.bind(2, Int64(position))
                for (acts, text) in acts where acts == granted.acts { try grant.bind(3, text: text) }
                try grant.bind(4, blob: granted.range.start)
                try grant.bind(5, blob: granted.range.rangeEnd)
                try grant.run()
            }
        }
    }

    static func read(from connection: Connection) throws(SQLiteError) -> RangeAccess {
        var (isEnabled, revision) = (false, UInt64(1))
        try AccessTables.each(connection, "SELECT enabled, revision FROM range_access") { row in
            (isEnabled, revision) = (row.integer(0) == 1, UInt64(max(1, row.integer(1))))
        }
        var granted: [AccessName: [AccessName]] = [:]
        try AccessTables.each(connection, "SELECT user, role FROM range_user_roles ORDER BY user, role") { row in
            granted[row.bytes(0), default: []].append(row.bytes(1))
        }
        var users: [RangeUser] = []
        try AccessTables.each(connection, "SELECT name, password FROM range_users") { row in
            let name = row.bytes(0)
            users.append(RangeUser(name: name, password: row.optionalBytes(1), roles: granted[name] ?? []))
        }
        var grants: [AccessName: [RangeGrant]] = [:]
        try AccessTables.each(connection, "SELECT role, act, key, range_end FROM range_grants ORDER BY role, position") { row in
            // Another word would be damage, and is found by the checksum.
            let act = acts.first { $0.1 == row.text(1) }?.0 ?? .read
            grants[row.bytes(0), default: []].append(RangeGrant(act, KeyRange(key: row.bytes(2), rangeEnd: row.bytes(3))))
        }
        var roles: [RangeRole] = []
        try AccessTables.each(connection, "SELECT name FROM range_roles") { row in
            roles.append(RangeRole(name: row.bytes(0), grants: grants[row.bytes(0)] ?? []))
        }
        return RangeAccess(isEnabled: isEnabled, revision: revision, users: users, roles: roles)
    }
}
