import MVCC

/// The v3 API's users, roles and authentication switch. Replicated, so every member makes the same decisions.
package struct V3AuthStore: Equatable, Sendable {
    /// Whether authentication is on. While it is off, everything is allowed.
    package private(set) var isEnabled: Bool
    /// etcd's auth revision. Starts at 1, and advances on each change to users or roles and when authentication is
    /// disabled.
    package private(set) var revision: UInt64
    /// Sorted by name.
    package private(set) var users: [V3User]
    /// Sorted by name.
    package private(set) var roles: [V3Role]
    /// The merged permissions of each user that has roles. Updated on each change, because every request reads them.
    private var effective: [AuthName: EffectivePermissions] = [:]

    private struct EffectivePermissions: Equatable {
        var isRoot: Bool
        var read: MergedRanges
        var write: MergedRanges
    }

    package init() { self.init(isEnabled: false, revision: 1, users: [], roles: []) }

    /// Restores a stored state.
    package init(isEnabled: Bool, revision: UInt64, users: [V3User], roles: [V3Role]) {
        self.isEnabled = isEnabled
        self.revision = revision
        self.users = users.sorted { $0.name.lexicographicallyPrecedes($1.name) }
        self.roles = roles.sorted { $0.name.lexicographicallyPrecedes($1.name) }
        for user in users { updatePermissions(user) }
    }

    /// Whether the store has never been changed.
    package var isUntouched: Bool { !isEnabled && revision == 1 && users.isEmpty && roles.isEmpty }

    // MARK: Reading

    package func user(_ name: AuthName) -> V3User? { users.binarySearch(for: name, by: \.name).found.map { users[$0] } }

    /// Returns the named role. The root role allows everything, regardless of what was granted to it.
    package func role(_ name: AuthName) -> V3Role? {
        guard let role = roles.binarySearch(for: name, by: \.name).found.map({ roles[$0] }) else { return nil }
        return name == BuiltIn.root ? V3Role(name: name, grants: [.everything]) : role
    }

    // MARK: Authorization

    /// Whether `user` may read or write every key in `range`. This one rule applies to every request, log entry and
    /// watch event.
    package func allows(_ user: AuthName?, _ permission: PermissionType, _ range: KeyRange) -> Bool {
        guard isEnabled else { return true }
        guard let user, let effective = effective[user] else { return false }
        return effective.isRoot || (permission == .read ? effective.read : effective.write).covers(range)
    }

    /// The largest range around `key` that `allows` accepts; nil if it denies the key.
    package func allowedRange(_ user: AuthName?, _ permission: PermissionType, around key: [UInt8]) -> KeyRange? {
        if isRoot(user) { return KeyRange([], .open) }
        guard let user, let effective = effective[user] else { return nil }
        return (permission == .read ? effective.read : effective.write).range(containing: key)
    }

    /// All keys that `user` may read, as sorted, disjoint ranges.
    package func readableRanges(_ user: AuthName?) -> [KeyRange] {
        isRoot(user) ? [KeyRange([], .open)] : user.flatMap { effective[$0]?.read.ranges } ?? []
    }

    /// Whether `user` may read and change users, roles and members.
    package func isRoot(_ user: AuthName?) -> Bool {
        guard isEnabled else { return true }
        return user.flatMap { effective[$0]?.isRoot } ?? false
    }

    /// Whether the roles of `user` let it read only keys that they did in `earlier`, were authentication on.
    func readsNoMore(_ user: AuthName, than earlier: V3AuthStore) -> Bool {
        guard let new = effective[user] else { return true }
        guard let old = earlier.effective[user] else { return false }
        return old.isRoot || !new.isRoot && new.read.ranges.allSatisfy(old.read.covers)
    }

    /// Whether `name` was a user while authentication was on in `earlier`, and has kept its password and its readable
    /// keys.
    package func keepsReadAccess(of name: AuthName, since earlier: V3AuthStore) -> Bool {
        guard earlier.isEnabled, let old = earlier.user(name), let new = user(name) else { return false }
        return old.password == new.password && earlier.readsNoMore(name, than: self)
    }

    private mutating func updatePermissions(_ user: V3User) {
        guard !user.roles.isEmpty else {
            effective[user.name] = nil
            return
        }
        let grants = user.roles.flatMap { name in
            roles.binarySearch(for: name, by: \.name).found.map { roles[$0].grants } ?? []
        }
        effective[user.name] = EffectivePermissions(
            isRoot: user.roles.contains(BuiltIn.root),
            read: MergedRanges(grants.lazy.filter { $0.kind != .write }.map(\.range)),
            write: MergedRanges(grants.lazy.filter { $0.kind != .read }.map(\.range)))
    }

    private mutating func updatePermissionsOfUsers(with role: AuthName) {
        for user in users where user.roles.binarySearch(for: role, by: \.self).found != nil { updatePermissions(user) }
    }

    // MARK: Changing

    /// Applies a command atomically: a rejected command changes nothing.
    package mutating func apply(_ command: V3AuthCommand) -> Result<V3AuthOutcome, V3AuthError> {
        do throws(V3AuthError) {
            switch command {
            case .enable:
                try enable()
                return .success(.done)
            case .disable:
                guard isEnabled else { return .success(.done) }
                isEnabled = false
            case .logIn(let name, let checkedRevision, let digest):
                guard isEnabled else { throw .notEnabled }
                guard checkedRevision == revision else { throw .oldRevision }
                guard let user = user(name), user.password != nil else { throw .noSuchUser }
                return .success(.loggedIn(user, digest: digest))
            case .grantRole(let role, let user):
                guard try grantRole(role, to: user) else { return .success(.done) }
            case .addUser(let name, let password): try addUser(name, password)
            case .changePassword(let password, let name):
                let position = try index(ofUser: name)
                if users[position].password != nil { users[position].password = password }
            case .deleteUser(let name):
                if isEnabled, name == BuiltIn.root { throw .cannotRemoveRoot }
                users.remove(at: try index(ofUser: name))
                effective[name] = nil
            case .revokeRole(let role, let user): try revokeRole(role, from: user)
            case .addRole(let name): try addRole(name)
            case .deleteRole(let name): try deleteRole(name)
            case .grantRange(let grant, let role): try grantRange(grant, to: role)
            case .revokeRange(let range, let role):
                let position = try index(ofRole: role)
                guard let grant = roles[position].grants.firstIndex(where: { $0.range == range }) else {
                    throw .rangeNotGranted
                }
                roles[position].grants.remove(at: grant)
                updatePermissionsOfUsers(with: role)
            }
            revision += 1
            return .success(.done)
        } catch {
            return .failure(error)
        }
    }

    private func index(ofUser name: AuthName) throws(V3AuthError) -> Int {
        guard let position = users.binarySearch(for: name, by: \.name).found else { throw .noSuchUser }
        return position
    }

    private func index(ofRole name: AuthName) throws(V3AuthError) -> Int {
        guard let position = roles.binarySearch(for: name, by: \.name).found else { throw .noSuchRole }
        return position
    }

    private mutating func enable() throws(V3AuthError) {
        if isEnabled { return }
        guard let root = user(BuiltIn.root) else { throw .noRootUser }
        guard root.roles.contains(BuiltIn.root) else { throw .rootHasNoRole }
        isEnabled = true
    }

    private mutating func addUser(_ name: AuthName, _ password: AuthName?) throws(V3AuthError) {
        if name.isEmpty { throw .userNameIsEmpty }
        let (found, next) = users.binarySearch(for: name, by: \.name)
        if found != nil { throw .userExists }
        guard users.count < AuthLimits.maxUsers, name.count <= AuthLimits.maxNameBytes else { throw .limitExceeded }
        users.insert(V3User(name: name, password: password), at: next)
    }

    /// Returns false if the user already has the role.
    private mutating func grantRole(_ role: AuthName, to user: AuthName) throws(V3AuthError) -> Bool {
        let position = try index(ofUser: user)
        // The root role can be granted without having been created.
        if role != BuiltIn.root { _ = try index(ofRole: role) }
        let (found, next) = users[position].roles.binarySearch(for: role, by: \.self)
        if found != nil { return false }
        guard users[position].roles.count < AuthLimits.maxGrants else { throw .limitExceeded }
        users[position].roles.insert(role, at: next)
        updatePermissions(users[position])
        return true
    }

    private mutating func revokeRole(_ role: AuthName, from user: AuthName) throws(V3AuthError) {
        if isEnabled, user == BuiltIn.root, role == BuiltIn.root { throw .cannotRemoveRoot }
        let position = try index(ofUser: user)
        guard let found = users[position].roles.binarySearch(for: role, by: \.self).found else { throw .roleNotGranted }
        users[position].roles.remove(at: found)
        updatePermissions(users[position])
    }

    private mutating func addRole(_ name: AuthName) throws(V3AuthError) {
        if name.isEmpty { throw .roleNameIsEmpty }
        let (found, next) = roles.binarySearch(for: name, by: \.name)
        if found != nil { throw .roleExists }
        guard roles.count < AuthLimits.maxRoles, name.count <= AuthLimits.maxNameBytes else { throw .limitExceeded }
        roles.insert(V3Role(name: name), at: next)
    }

    /// Also revokes the role from its users, so that they do not get a later role of the same name.
    private mutating func deleteRole(_ name: AuthName) throws(V3AuthError) {
        if isEnabled, name == BuiltIn.root { throw .cannotRemoveRoot }
        roles.remove(at: try index(ofRole: name))
        for position in users.indices {
            guard let found = users[position].roles.binarySearch(for: name, by: \.self).found else { continue }
            users[position].roles.remove(at: found)
            updatePermissions(users[position])
        }
    }

    private mutating func grantRange(_ grant: RangePermission, to role: AuthName) throws(V3AuthError) {
        let position = try index(ofRole: role)
        if let found = roles[position].grants.firstIndex(where: { $0.range == grant.range }) {
            roles[position].grants[found] = grant
        } else {
            guard roles[position].grants.count < AuthLimits.maxGrants, grant.range.isWithinLimits else {
                throw .limitExceeded
            }
            let next = roles[position].grants.firstIndex { grant.range.start.lexicographicallyPrecedes($0.range.start) }
            roles[position].grants.insert(grant, at: next ?? roles[position].grants.endIndex)
        }
        updatePermissionsOfUsers(with: role)
    }
}

extension KeyRange {
    fileprivate var isWithinLimits: Bool { max(start.count, rangeEnd.count) <= AuthLimits.maxNameBytes }
}
