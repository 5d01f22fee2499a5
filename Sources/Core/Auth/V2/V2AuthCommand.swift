/// A log entry's change to the v2 users, roles or authentication switch. Passwords are already hashed.
package enum V2AuthCommand: Equatable, Sendable {
    case createUser(User)
    /// Creates the user if it does not exist, and otherwise changes only its password.
    case setUser(name: AuthName, password: AuthName?)
    /// A nil `password` leaves the password unchanged.
    case updateUser(name: AuthName, password: AuthName?, grant: [AuthName], revoke: [AuthName])
    case deleteUser(AuthName)
    case createRole(Role)
    case updateRole(name: AuthName, grant: Permissions?, revoke: Permissions?)
    case deleteRole(AuthName)
    case enable
    case disable
}

/// A user of the v2 API.
package struct User: Equatable, Sendable {
    package var name: AuthName
    /// The password hash, in a format that includes its algorithm and parameters. Never the password itself.
    package var password: AuthName
    /// Nil if the user was created without roles and has not been updated since. Clients see nil and empty differently.
    package var roles: [AuthName]?

    package init(name: AuthName, password: AuthName, roles: [AuthName]? = nil) {
        self.name = name
        self.password = password
        self.roles = roles
    }
}

/// A role of the v2 API.
package struct Role: Equatable, Sendable {
    package var name: AuthName
    package var permissions: Permissions

    package init(name: AuthName, permissions: Permissions = Permissions()) {
        self.name = name
        self.permissions = permissions
    }
}

/// The result of a successful change, for the response to the client.
package enum V2AuthOutcome: Equatable, Sendable {
    case done
    /// With `isNew`, etcd responds with 201.
    case user(User, isNew: Bool)
    case role(Role, isNew: Bool)
}

/// The reason that a change was rejected; the same on every member.
package enum V2AuthError: Error, Equatable, Sendable {
    case emptyPassword(AuthName)
    case userExists(AuthName)
    case noSuchUser(AuthName)
    case noUserToDelete(AuthName)
    case userNotChanged
    case roleGranted(AuthName, user: AuthName)
    case roleNotGranted(AuthName, user: AuthName)
    case cannotDeleteRootUser
    case roleIsBuiltIn(AuthName)
    case roleExists(AuthName)
    case noSuchRole(AuthName)
    case noRoleToDelete(AuthName)
    case roleNotChanged
    case permissionExists(AuthName, isRead: Bool)
    case noRootUser
    case alreadyEnabled
    case alreadyDisabled
    /// The change would exceed `AuthLimits`.
    case limitExceeded
}

/// Limits on users and roles in both APIs. Every member holds them all in memory and rewrites them on each change.
package enum AuthLimits {
    package static let maxUsers = 10_000
    package static let maxRoles = 10_000
    /// The maximum number of roles per user, and of read patterns, write patterns or key ranges per role.
    package static let maxGrants = 1_000
    /// The maximum length of a name or a pattern.
    package static let maxNameBytes = 4_096
}
