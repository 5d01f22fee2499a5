import Auth

/// Encodes a v2 auth command as an entry payload, version 1; see `AuthPayload`.
package enum V2AuthCodec {
    package static let version: UInt8 = 1

    /// The raw values are stored (`log.operation`); never renumber.
    enum Operation: UInt8 {
        case createUser = 1
        case setUser = 2
        case updateUser = 3
        case deleteUser = 4
        case createRole = 5
        case updateRole = 6
        case deleteRole = 7
        case enable = 8
        case disable = 9
    }

    /// The keywords of the lines. A keyword without text marks a list as present, even if it is empty.
    private enum Keyword {
        static let password = "password"
        static let roles = "roles"
        static let role = "role"
        static let grantRole = "grant-role"
        static let revokeRole = "revoke-role"
        static let reads = "reads"
        static let read = "read"
        static let writes = "writes"
        static let write = "write"
        static let grant = "grant"
        static let grantRead = "grant-read"
        static let grantWrite = "grant-write"
        static let revoke = "revoke"
        static let revokeRead = "revoke-read"
        static let revokeWrite = "revoke-write"
        static let all: Set = [
            password, roles, role, grantRole, revokeRole, reads, read, writes, write, grant, grantRead, grantWrite,
            revoke,
            revokeRead, revokeWrite,
        ]
    }

    // MARK: Encoding

    package static func encode(_ command: V2AuthCommand, time: Int64, client: [UInt8], request: UInt64) -> EntryPayload
    {
        var lines = TextLines()
        let (operation, path): (Operation, AuthName)
        switch command {
        case .createUser(let user):
            operation = .createUser
            path = AuthPath.users + user.name
            lines.add(Keyword.password, user.password)
            lines.add(list: Keyword.roles, Keyword.role, user.roles)
        case .setUser(let name, let password):
            operation = .setUser
            path = AuthPath.users + name
            if let password { lines.add(Keyword.password, password) }
        case .updateUser(let name, let password, let grant, let revoke):
            operation = .updateUser
            path = AuthPath.users + name
            if let password { lines.add(Keyword.password, password) }
            for role in grant { lines.add(Keyword.grantRole, role) }
            for role in revoke { lines.add(Keyword.revokeRole, role) }
        case .deleteUser(let name):
            operation = .deleteUser
            path = AuthPath.users + name
        case .createRole(let role):
            operation = .createRole
            path = AuthPath.roles + role.name
            lines.add(list: Keyword.reads, Keyword.read, role.permissions.read)
            lines.add(list: Keyword.writes, Keyword.write, role.permissions.write)
        case .updateRole(let name, let grant, let revoke):
            operation = .updateRole
            path = AuthPath.roles + name
            lines.add(permissions: Keyword.grant, Keyword.grantRead, Keyword.grantWrite, grant)
            lines.add(permissions: Keyword.revoke, Keyword.revokeRead, Keyword.revokeWrite, revoke)
        case .deleteRole(let name):
            operation = .deleteRole
            path = AuthPath.roles + name
        case .enable:
            operation = .enable
            path = []
        case .disable:
            operation = .disable
            path = []
        }
        return EntryPayload(
            kind: .v2Auth, version: version, operation: operation.rawValue, path: path, value: lines.bytes, time: time,
            client: client,
            request: request)
    }

    // MARK: Decoding

    /// Returns the operation's name, such as `createUser`, or nil if it is unknown.
    package static func name(ofOperation raw: UInt8) -> String? { Operation(rawValue: raw).map { "\($0)" } }

    /// Returns nil if the payload is not one that this version writes.
    package static func decode(_ payload: EntryPayload) -> V2AuthCommand? {
        guard let entry = AuthPayload<Operation>(payload, kind: .v2Auth, version: version, keywords: Keyword.all) else {
            return nil
        }
        let parsed = entry.lines
        let user = entry.user == [] ? nil : entry.user
        let role = entry.role == [] ? nil : entry.role
        let password = parsed[Keyword.password]
        switch entry.operation {
        case .enable: return .enable
        case .disable: return .disable
        case .createUser:
            let roles = parsed.list(Keyword.roles, Keyword.role)
            return user.map { .createUser(User(name: $0, password: password ?? [], roles: roles)) }
        case .setUser: return user.map { .setUser(name: $0, password: password) }
        case .updateUser:
            let grant = parsed.all(Keyword.grantRole)
            let revoke = parsed.all(Keyword.revokeRole)
            return user.map { .updateUser(name: $0, password: password, grant: grant, revoke: revoke) }
        case .deleteUser: return user.map { .deleteUser($0) }
        case .createRole:
            let read = parsed.list(Keyword.reads, Keyword.read)
            let write = parsed.list(Keyword.writes, Keyword.write)
            return role.map { .createRole(Role(name: $0, permissions: Permissions(read: read, write: write))) }
        case .updateRole:
            let grant = parsed.permissions(Keyword.grant, Keyword.grantRead, Keyword.grantWrite)
            let revoke = parsed.permissions(Keyword.revoke, Keyword.revokeRead, Keyword.revokeWrite)
            return role.map { .updateRole(name: $0, grant: grant, revoke: revoke) }
        case .deleteRole: return role.map { .deleteRole($0) }
        }
    }
}

extension TextLines {
    fileprivate mutating func add(list: String, _ word: String, _ names: [AuthName]?) {
        guard let names else { return }
        add(list)
        for name in names { add(word, name) }
    }

    fileprivate mutating func add(permissions: String, _ read: String, _ write: String, _ value: Permissions?) {
        guard let value else { return }
        add(permissions)
        for pattern in value.read ?? [] { add(read, pattern) }
        for pattern in value.write ?? [] { add(write, pattern) }
    }
}

extension ParsedLines {
    fileprivate func list(_ marker: String, _ word: String) -> [AuthName]? { self[marker] == nil ? nil : all(word) }

    fileprivate func permissions(_ marker: String, _ read: String, _ write: String) -> Permissions? {
        self[marker] == nil ? nil : Permissions(read: all(read), write: all(write))
    }
}
