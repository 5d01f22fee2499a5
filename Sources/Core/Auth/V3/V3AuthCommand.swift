import MVCC

/// A log entry's change to the v3 auth store. As in etcd, its users and roles are separate from those of the v2 API.
/// Passwords are already hashed.
package enum V3AuthCommand: Equatable, Sendable {
    /// With a nil `password`, the user can authenticate only with a certificate.
    case addUser(AuthName, password: AuthName?)
    /// Has no effect on a user that was created without a password.
    case changePassword(AuthName, of: AuthName)
    case deleteUser(AuthName)
    case grantRole(AuthName, to: AuthName)
    case revokeRole(AuthName, from: AuthName)
    case addRole(AuthName)
    case deleteRole(AuthName)
    /// Replaces the role's permission for exactly that range, if it has one.
    case grantRange(RangePermission, to: AuthName)
    case revokeRange(KeyRange, from: AuthName)
    case enable
    case disable
    /// Records a login whose password was verified at this auth revision. `digest` identifies the issued token.
    case logIn(AuthName, revision: UInt64, digest: [UInt8])
}

/// A user of the v3 API.
package struct V3User: Equatable, Sendable {
    package var name: AuthName
    /// The password hash, in a format that includes its algorithm and parameters; nil for a user without a password.
    package var password: AuthName?
    /// Sorted.
    package var roles: [AuthName]

    package init(name: AuthName, password: AuthName?, roles: [AuthName] = []) {
        self.name = name
        self.password = password
        self.roles = roles
    }
}

/// A role of the v3 API.
package struct V3Role: Equatable, Sendable {
    package var name: AuthName
    /// Sorted by start key. Each range appears once.
    package var grants: [RangePermission]

    package init(name: AuthName, grants: [RangePermission] = []) {
        self.name = name
        self.grants = grants
    }
}

/// A permission on a key range (etcd's `Permission`).
package struct RangePermission: Equatable, Sendable {
    package enum Kind: UInt8, Sendable {
        case read = 0
        case write = 1
        case readWrite = 2
    }

    package var kind: Kind
    package var range: KeyRange

    package init(_ kind: Kind, _ range: KeyRange) {
        self.kind = kind
        self.range = range
    }

    /// The permission of the root role.
    package static let everything = RangePermission(.readWrite, KeyRange([], .open))
}

/// The result of a successful `V3AuthCommand`.
package enum V3AuthOutcome: Equatable, Sendable {
    case done
    /// Carries the user as of the login.
    case loggedIn(V3User, digest: [UInt8])
}

/// The reason that a change was rejected; the same on every member.
package enum V3AuthError: Error, Equatable, Sendable {
    case userNameIsEmpty
    case userExists
    case noSuchUser
    case roleNameIsEmpty
    case roleExists
    case noSuchRole
    case roleNotGranted
    case rangeNotGranted
    case noRootUser
    /// The root user does not have the root role.
    case rootHasNoRole
    /// The root user and its root role cannot be removed while authentication is on.
    case cannotRemoveRoot
    case notEnabled
    /// Users or roles have changed since the password was verified.
    case oldRevision
    /// The change would exceed `AuthLimits`.
    case limitExceeded
}
