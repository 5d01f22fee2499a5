import Auth
import Bcrypt
import Crypto
import EtcdProto
import FoundationEssentials
import MVCC

/// A request in etcd's log to change the v3 users, roles or authentication switch.
package struct LoggedAuthChange: Equatable {
    private var change: V3AuthCommand
    /// etcd 3.4 and earlier log the password itself, and each member hashes it.
    private var plainPassword: [UInt8]?

    /// Returns nil for any other request, and for one that etcd rejects whatever its state.
    init?(_ request: Etcdfiles_InternalRaftRequest) {
        switch request.auth {
        case nil: return nil
        case .authEnable?: change = .enable
        case .authDisable?: change = .disable
        case .authUserAdd(let user)? where user.options.noPassword: change = .addUser(Array(user.name), password: nil)
        case .authUserAdd(let user)?:
            guard let hash = Data(base64Encoded: user.hashedPassword) else { return nil }
            change = .addUser(Array(user.name), password: Array(hash))
            if hash.isEmpty, !user.password.isEmpty { plainPassword = Array(user.password) }
        case .authUserChangePassword(let user)?:
            guard let hash = Data(base64Encoded: user.hashedPassword) else { return nil }
            change = .changePassword(Array(hash), of: Array(user.name))
            if hash.isEmpty, !user.password.isEmpty { plainPassword = Array(user.password) }
        case .authUserDelete(let user)?: change = .deleteUser(Array(user.name))
        case .authUserGrantRole(let user)?: change = .grantRole(Array(user.role), to: Array(user.name))
        case .authUserRevokeRole(let user)?: change = .revokeRole(Array(user.role), from: Array(user.name))
        case .authRoleAdd(let role)?: change = .addRole(Array(role.name))
        case .authRoleDelete(let role)?: change = .deleteRole(Array(role.name))
        case .authRoleGrantPermission(let role)?:
            guard let grant = RangePermission(role.perm), !grant.range.isEmpty else { return nil }
            change = .grantRange(grant, to: Array(role.name))
        case .authRoleRevokePermission(let role)?:
            change = .revokeRange(
                KeyRange(key: Array(role.key), rangeEnd: Array(role.rangeEnd)), from: Array(role.name))
        }
    }

    /// Returns the command, after hashing its password if etcd logged it in plain text. A password that bcrypt cannot
    /// represent gets the empty hash, which matches nothing.
    ///
    /// - Parameter seed: Identifies the entry. It determines the salt, so that every import of a directory gives the
    ///   same state.
    package func command(seed: String) -> V3AuthCommand {
        guard let plainPassword else { return change }
        let salt = Array(Array(SHA256.hash(data: Array(seed.utf8))).prefix(BcryptHash.saltBytes))
        let hash = BcryptHash(of: Array(plainPassword.prefix(72)), cost: BcryptHash.defaultCost, salt: salt)?.text ?? []
        if case .addUser(let name, _) = change { return .addUser(name, password: hash) }
        if case .changePassword(_, let name) = change { return .changePassword(hash, of: name) }
        return change
    }
}

/// The user on whose behalf etcd logged a request.
package struct LoggedRequester: Equatable {
    /// Nil for a request without credentials.
    package let user: AuthName?
    /// The auth revision at which the user was identified.
    package let authRevision: UInt64

    init(_ header: Etcdfiles_RequestHeader) {
        user = header.username.isEmpty ? nil : Array(header.username)
        authRevision = header.authRevision
    }
}
