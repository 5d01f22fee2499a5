import Auth
import MVCC

/// Encodes a v3 auth command as an entry payload, version 1; see `AuthPayload`.
package enum V3AuthCodec {
    package static let version: UInt8 = 1

    /// The raw values are stored (`log.operation`); never renumber.
    enum Operation: UInt8 {
        case addUser = 1
        case changePassword = 2
        case deleteUser = 3
        case grantRole = 4
        case revokeRole = 5
        case addRole = 6
        case deleteRole = 7
        case grantRange = 8
        case revokeRange = 9
        case enable = 10
        case disable = 11
        case logIn = 12
    }

    fileprivate enum Keyword {
        static let password = "password"
        static let role = "role"
        static let acts = "acts"
        /// The start of a range. Without `before` or `open`, the range is this single key.
        static let key = "key"
        static let before = "before"
        static let open = "open"
        static let revision = "revision"
        static let mark = "mark"
        static let all: Set = [password, role, acts, key, before, open, revision, mark]
    }

    private static let acts: [(RangePermission.Kind, AuthName)] = [
        (.read, AuthName("read".utf8)), (.write, AuthName("write".utf8)), (.readWrite, AuthName("readwrite".utf8)),
    ]

    package static func encode(_ command: V3AuthCommand, time: Int64, client: [UInt8], request: UInt64) -> EntryPayload
    {
        var lines = TextLines()
        let (operation, path): (Operation, AuthName)
        switch command {
        case .addUser(let name, let password):
            operation = .addUser
            path = AuthPath.users + name
            if let password { lines.add(Keyword.password, password) }
        case .changePassword(let password, let name):
            operation = .changePassword
            path = AuthPath.users + name
            lines.add(Keyword.password, password)
        case .deleteUser(let name):
            operation = .deleteUser
            path = AuthPath.users + name
        case .grantRole(let role, let name):
            operation = .grantRole
            path = AuthPath.users + name
            lines.add(Keyword.role, role)
        case .revokeRole(let role, let name):
            operation = .revokeRole
            path = AuthPath.users + name
            lines.add(Keyword.role, role)
        case .addRole(let name):
            operation = .addRole
            path = AuthPath.roles + name
        case .deleteRole(let name):
            operation = .deleteRole
            path = AuthPath.roles + name
        case .grantRange(let grant, let name):
            operation = .grantRange
            path = AuthPath.roles + name
            for (acts, text) in acts where acts == grant.kind { lines.add(Keyword.acts, text) }
            lines.add(grant.range)
        case .revokeRange(let range, let name):
            operation = .revokeRange
            path = AuthPath.roles + name
            lines.add(range)
        case .enable:
            operation = .enable
            path = []
        case .disable:
            operation = .disable
            path = []
        case .logIn(let name, let revision, let digest):
            operation = .logIn
            path = AuthPath.users + name
            lines.add(Keyword.revision, AuthName("\(revision)".utf8))
            lines.add(Keyword.mark, digest)
        }
        return EntryPayload(
            kind: .v3Auth, version: version, operation: operation.rawValue, path: path, value: lines.bytes, time: time,
            client: client,
            request: request)
    }

    /// Returns the operation's name, such as `addUser`, or nil if it is unknown.
    package static func name(ofOperation raw: UInt8) -> String? { Operation(rawValue: raw).map { "\($0)" } }

    /// Returns nil if the payload is not one that this version writes.
    package static func decode(_ payload: EntryPayload) -> V3AuthCommand? {
        guard let entry = AuthPayload<Operation>(payload, kind: .v3Auth, version: version, keywords: Keyword.all) else {
            return nil
        }
        let operation = entry.operation
        let parsed = entry.lines
        let user = entry.user
        let role = entry.role
        switch operation {
        case .enable: return .enable
        case .disable: return .disable
        case .addUser: return user.map { .addUser($0, password: parsed[Keyword.password]) }
        case .changePassword:
            guard let user, let password = parsed[Keyword.password] else { return nil }
            return .changePassword(password, of: user)
        case .deleteUser: return user.map { .deleteUser($0) }
        case .grantRole:
            guard let user, let role = parsed[Keyword.role] else { return nil }
            return .grantRole(role, to: user)
        case .revokeRole:
            guard let user, let role = parsed[Keyword.role] else { return nil }
            return .revokeRole(role, from: user)
        case .addRole: return role.map { .addRole($0) }
        case .deleteRole: return role.map { .deleteRole($0) }
        case .grantRange:
            guard let role, let range = parsed.range, let acts = acts.first(where: { $0.1 == parsed[Keyword.acts] })?.0
            else {
                return nil
            }
            return .grantRange(RangePermission(acts, range), to: role)
        case .revokeRange:
            guard let role, let range = parsed.range else { return nil }
            return .revokeRange(range, from: role)
        case .logIn:
            guard let user, let digest = parsed[Keyword.mark], let revision = parsed[Keyword.revision],
                let number = UInt64(String(decoding: revision, as: UTF8.self))
            else { return nil }
            return .logIn(user, revision: number, digest: digest)
        }
    }
}

extension TextLines {
    fileprivate mutating func add(_ range: KeyRange) {
        add(V3AuthCodec.Keyword.key, range.start)
        switch range.end {
        case .single: break
        case .open: add(V3AuthCodec.Keyword.open)
        case .before(let end): add(V3AuthCodec.Keyword.before, end)
        }
    }
}

extension ParsedLines {
    fileprivate var range: KeyRange? {
        guard let start = self[V3AuthCodec.Keyword.key] else { return nil }
        if let end = self[V3AuthCodec.Keyword.before] { return KeyRange(start, .before(end)) }
        return KeyRange(start, self[V3AuthCodec.Keyword.open] == nil ? .single : .open)
    }
}
