/// Since when each user has been allowed to read all that it may read now. The history shows a user nothing older,
/// unless the API still does.
///
/// Only a change that lets a user read further keys moves its time.
package struct Readers: Equatable, Sendable {
    package typealias Row = (api: Int64, user: AuthName, since: Int64)

    /// The v2 index by user. The guests have the empty name, which no user can have.
    package fileprivate(set) var v2: [AuthName: Int64] = [:]
    /// The v3 revision by user.
    package fileprivate(set) var v3: [AuthName: Int64] = [:]

    package init() {}

    package init(rows: [Row]) {
        for (api, user, since) in rows { if api == 2 { v2[user] = since } else { v3[user] = since } }
    }

    /// Ordered by API and user.
    package var rows: [Row] {
        [(2, v2), (3, v3)].flatMap { (api: Int64, users: [AuthName: Int64]) -> [Row] in
            users.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { (api, $0.key, $0.value) }
        }
    }
}

extension AuthStores {
    /// Dates all permissions to the present, for a state that does not know when they were granted.
    package mutating func resetReaders(keysIndex: Int64, revision: Int64) {
        readers = Readers()
        for user in v2.users { readers.v2[user.name] = keysIndex }
        if v2.role(BuiltIn.guest) != nil { readers.v2[[]] = keysIndex }
        for user in v3.users { readers.v3[user.name] = revision }
    }

    /// Call after the command has been applied to `before`.
    package mutating func updateReaders(after command: V3AuthCommand, from before: V3AuthStore, at revision: Int64) {
        var affected: [AuthName] = []
        switch command {
        case .grantRole(_, let user): affected = [user]
        case .grantRange(_, let role): affected = v3.users.filter { $0.roles.contains(role) }.map(\.name)
        case .deleteUser(let user): readers.v3[user] = nil
        case .addUser, .changePassword, .revokeRole, .addRole, .deleteRole, .revokeRange, .enable, .disable, .logIn:
            break
        }
        for user in affected where !v3.readsNoMore(user, than: before) { readers.v3[user] = revision }
    }

    /// Call after the command has been applied to `before`.
    package mutating func updateReaders(after command: V2AuthCommand, from before: V2AuthStore, at keysIndex: Int64) {
        func holders(of role: AuthName) -> [AuthName?] {
            v2.users.filter { $0.roles?.contains(role) == true }.map(\.name) + (role == BuiltIn.guest ? [nil] : [])
        }
        var affected: [AuthName?] = []
        switch command {
        case .createUser(let user): affected = [user.name]
        case .setUser(let user, _), .updateUser(let user, _, _, _): affected = [user]
        // A user may have a role before it exists.
        case .createRole(let role): affected = holders(of: role.name)
        case .updateRole(let role, _, _): affected = holders(of: role)
        case .enable: affected = holders(of: BuiltIn.guest)
        case .deleteUser(let user): readers.v2[user] = nil
        case .deleteRole, .disable: break
        }
        for user in affected where !v2.readsNoMore(user, than: before) { readers.v2[user ?? []] = keysIndex }
    }
}

extension V2AuthStore {
    /// Whether the roles of `user` let it read only keys that they did in `earlier`, were authentication on.
    fileprivate func readsNoMore(_ user: AuthName?, than earlier: V2AuthStore) -> Bool {
        func patterns(in store: V2AuthStore) -> [AuthName] {
            let roles: [AuthName] = user.map { store.user($0)?.roles ?? [] } ?? [BuiltIn.guest]
            return roles.flatMap { store.role($0)?.permissions.read ?? [] }
        }
        let old: [AuthName] = patterns(in: earlier)
        return Set(patterns(in: self)).subtracting(old).allSatisfy { pattern in
            let isPrefix: Bool = pattern.last == UInt8(ascii: "*")
            return Permissions(read: old).allows(.read, isPrefix ? pattern.dropLast() : pattern, recursive: isPrefix)
        }
    }
}
