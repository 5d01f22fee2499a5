/// The v2 API's users, roles and authentication switch. Replicated, so every member makes the same decisions.
package struct V2AuthStore: Equatable, Sendable {
    /// Whether authentication is on. While it is off, everything is allowed.
    package private(set) var isEnabled: Bool
    /// Sorted by name.
    package private(set) var users: [User]
    /// Sorted by name. The built-in root role is not included.
    package private(set) var roles: [Role]

    package init() { self.init(isEnabled: false, users: [], roles: []) }

    /// Restores a stored state.
    package init(isEnabled: Bool, users: [User], roles: [Role]) {
        self.isEnabled = isEnabled
        self.users = users.sorted { $0.name.lexicographicallyPrecedes($1.name) }
        self.roles = roles.sorted { $0.name.lexicographicallyPrecedes($1.name) }
    }

    /// Whether the store is empty: nothing was set up, or everything was removed again.
    package var isUntouched: Bool { !isEnabled && users.isEmpty && roles.isEmpty }

    // MARK: Reading

    /// Returns the named user. The root user always has the root role.
    package func user(_ name: AuthName) -> User? {
        users.binarySearch(for: name, by: \.name).found.map { V2AuthStore.withRootRole(users[$0]) }
    }

    package func role(_ name: AuthName) -> Role? {
        if name == BuiltIn.root { return Role(name: name, permissions: .everything) }
        return roles.binarySearch(for: name, by: \.name).found.map { roles[$0] }
    }

    /// All roles including the built-in root role, sorted by name.
    package var allRoles: [Role] {
        (roles + [Role(name: BuiltIn.root, permissions: .everything)]).sorted {
            $0.name.lexicographicallyPrecedes($1.name)
        }
    }

    package var allUsers: [User] { users.map(V2AuthStore.withRootRole) }

    private static func withRootRole(_ user: User) -> User {
        guard user.name == BuiltIn.root, !(user.roles ?? []).contains(BuiltIn.root) else { return user }
        return User(name: user.name, password: user.password, roles: (user.roles ?? []) + [BuiltIn.root])
    }

    // MARK: Authorization

    /// Whether `user` may read or write `key`. This one rule applies to every request, log entry and watch event.
    ///
    /// - Parameters:
    ///   - user: Nil for a request without credentials, which gets the guest role's permissions.
    ///   - key: The key as the client sent it, including any trailing slash.
    package func allows(_ user: AuthName?, _ permission: PermissionType, _ key: AuthName, recursive: Bool) -> Bool {
        guard isEnabled else { return true }
        guard let user else {
            // etcd ignores `recursive` for guests.
            return role(BuiltIn.guest)?.permissions.allows(permission, key, recursive: false) ?? false
        }
        return (self.user(user)?.roles ?? []).contains { name in
            name == BuiltIn.root || role(name)?.permissions.allows(permission, key, recursive: recursive) ?? false
        }
    }

    /// The patterns of all keys that `user` may read; see `Permissions`.
    package func readablePatterns(_ user: AuthName?) -> [AuthName] {
        let names = isEnabled ? user.map { self.user($0)?.roles ?? [] } ?? [BuiltIn.guest] : [BuiltIn.root]
        return names.flatMap { role($0)?.permissions.read ?? [] }
    }

    /// Whether `user` may read and change users, roles and members.
    package func isRoot(_ user: AuthName?) -> Bool {
        guard isEnabled else { return true }
        guard let user else { return false }
        return self.user(user)?.roles?.contains(BuiltIn.root) ?? false
    }

    // MARK: Changing

    /// Applies a command atomically: a rejected command changes nothing.
    package mutating func apply(_ command: V2AuthCommand) -> Result<V2AuthOutcome, V2AuthError> {
        do throws(V2AuthError) {
            switch command {
            case .createUser(let user): return .success(.user(try create(user), isNew: false))
            case .setUser(let name, let password):
                guard self.user(name) == nil else {
                    return .success(.user(try update(name, password, [], []), isNew: false))
                }
                return .success(.user(try create(User(name: name, password: password ?? [])), isNew: true))
            case .updateUser(let name, let password, let grant, let revoke):
                return .success(.user(try update(name, password, grant, revoke), isNew: false))
            case .deleteUser(let name): try deleteUser(name)
            case .createRole(let role): return .success(.role(try create(role), isNew: true))
            case .updateRole(let name, let grant, let revoke):
                return .success(.role(try update(name, grant, revoke), isNew: false))
            case .deleteRole(let name): try deleteRole(name)
            case .enable: try enable()
            case .disable:
                guard isEnabled else { throw .alreadyDisabled }
                isEnabled = false
            }
            return .success(.done)
        } catch {
            return .failure(error)
        }
    }

    private mutating func create(_ user: User) throws(V2AuthError) -> User {
        if user.password.isEmpty { throw .emptyPassword(user.name) }
        guard self.user(user.name) == nil else { throw .userExists(user.name) }
        guard users.count < AuthLimits.maxUsers, (user.roles ?? []).count <= AuthLimits.maxGrants else {
            throw .limitExceeded
        }
        users.insert(user, at: users.binarySearch(for: user.name, by: \.name).next)
        return V2AuthStore.withRootRole(user)
    }

    private mutating func update(
        _ name: AuthName, _ password: AuthName?, _ grant: [AuthName], _ revoke: [AuthName]
    ) throws(V2AuthError) -> User {
        guard let position = users.binarySearch(for: name, by: \.name).found else { throw .noSuchUser(name) }
        let old = V2AuthStore.withRootRole(users[position])
        var roles = old.roles ?? []
        for role in grant {
            if roles.contains(role) { throw .roleGranted(role, user: name) }
            roles.append(role)
        }
        for role in revoke {
            guard roles.contains(role) else { throw .roleNotGranted(role, user: name) }
            roles.removeAll { $0 == role }
        }
        guard roles.count <= AuthLimits.maxGrants else { throw .limitExceeded }
        let new = User(name: name, password: password ?? old.password, roles: roles.sortedUnique())
        if new == old { throw .userNotChanged }
        users[position] = new
        return V2AuthStore.withRootRole(new)
    }

    private mutating func deleteUser(_ name: AuthName) throws(V2AuthError) {
        if isEnabled, name == BuiltIn.root { throw .cannotDeleteRootUser }
        guard let position = users.binarySearch(for: name, by: \.name).found else { throw .noUserToDelete(name) }
        users.remove(at: position)
    }

    private mutating func create(_ role: Role) throws(V2AuthError) -> Role {
        if role.name == BuiltIn.root { throw .roleIsBuiltIn(role.name) }
        guard self.role(role.name) == nil else { throw .roleExists(role.name) }
        guard roles.count < AuthLimits.maxRoles, isWithinLimits(role.permissions) else { throw .limitExceeded }
        roles.insert(role, at: roles.binarySearch(for: role.name, by: \.name).next)
        return role
    }

    private mutating func update(_ name: AuthName, _ grant: Permissions?, _ revoke: Permissions?) throws(V2AuthError)
        -> Role
    {
        if name == BuiltIn.root { throw .roleIsBuiltIn(name) }
        guard let position = roles.binarySearch(for: name, by: \.name).found else { throw .noSuchRole(name) }
        var permissions = roles[position].permissions
        if let grant { permissions = try permissions.granting(grant) }
        if let revoke { permissions = permissions.revoking(revoke) }
        guard isWithinLimits(permissions) else { throw .limitExceeded }
        if permissions == roles[position].permissions { throw .roleNotChanged }
        roles[position].permissions = permissions
        return roles[position]
    }

    private mutating func deleteRole(_ name: AuthName) throws(V2AuthError) {
        if name == BuiltIn.root { throw .roleIsBuiltIn(name) }
        guard let position = roles.binarySearch(for: name, by: \.name).found else { throw .noRoleToDelete(name) }
        roles.remove(at: position)
    }

    /// Creates the guest role with all permissions if it is missing, so that enabling authentication locks no client
    /// out.
    private mutating func enable() throws(V2AuthError) {
        if isEnabled { throw .alreadyEnabled }
        guard user(BuiltIn.root) != nil else { throw .noRootUser }
        if role(BuiltIn.guest) == nil { _ = try create(Role(name: BuiltIn.guest, permissions: .everything)) }
        isEnabled = true
    }

    private func isWithinLimits(_ permissions: Permissions) -> Bool {
        [permissions.read, permissions.write].allSatisfy { ($0 ?? []).count <= AuthLimits.maxGrants }
    }
}
