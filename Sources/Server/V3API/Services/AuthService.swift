import APICommon
import Auth
import Bcrypt
import EtcdProto
import FoundationEssentials
import MVCC
import NIOCore
import ReplicaCore

/// `etcdserverpb.Auth`: users, roles and tokens.
final class AuthService {
    private let context: ServiceContext
    private var authorizer: V3Authorizer { context.authorizer }

    /// The rule of every method that changes or lists users and roles.
    static let accessRule = AccessRule.rootOf(.v3, .linearizable)
    /// The maximum number of login attempts when users or roles keep changing during the password check.
    private static let maxAttempts = 10

    init(_ context: ServiceContext) { self.context = context }

    // MARK: Enabling and disabling

    func enable(_ request: Etcdserverpb_AuthEnableRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        change(.enable, caller, completion)
    }

    func disable(_ request: Etcdserverpb_AuthDisableRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
    {
        change(.disable, caller, completion)
    }

    /// Open to all, as in etcd 3.7: a client that signs its own JWTs needs the auth revision before it has a valid
    /// token.
    func status(_ request: Etcdserverpb_AuthStatusRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        caller.catchUp(context.replica) { [self] reason in
            if let reason { return completion(.failure(V3Error(reason))) }
            let access = authorizer.backend.v3AuthStore
            var status = Etcdserverpb_AuthStatusResponse()
            status.enabled = access.isEnabled
            status.authRevision = access.revision
            completion(.success(status.encoded(context.header)))
        }
    }

    // MARK: Tokens

    func authenticate(
        _ request: Etcdserverpb_AuthenticateRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        guard caller.keepRequest() else { return completion(.failure(.tooManyRequests)) }
        // Catch up first, so that a user added through another member is known here.
        caller.catchUp(context.replica) { [self] reason in
            if let reason { return completion(.failure(V3Error(reason))) }
            logIn(AuthName(request.name.utf8), Array(request.password.utf8), caller, attempts: 1, completion)
        }
    }

    private func logIn(
        _ user: AuthName, _ password: [UInt8], _ caller: Caller, attempts: Int, _ completion: @escaping UnaryCompletion
    ) {
        guard !caller.isCancelled else { return }
        guard authorizer.backend.isV3AuthEnabled else { return logInAsV2Root(user, password, caller, completion) }
        let revision = authorizer.backend.v3AuthStore.revision
        authorizer.passwords.check(password, of: user, for: caller) { [self] verdict in
            switch verdict {
            case .invalid: completion(.failure(.authenticationFailed))
            case .valid:
                authorizer.makeToken(for: user, revision: revision, caller) { [self] result in
                    switch result {
                    case .success(let token):
                        var response = Etcdserverpb_AuthenticateResponse()
                        response.token = token
                        completion(.success(response.encoded(context.header)))
                    // The retry hits the credential cache, unless this user's password is what changed.
                    case .failure(.authRevisionOld) where attempts < Self.maxAttempts:
                        logIn(user, password, caller, attempts: attempts + 1, completion)
                    case .failure(let error): completion(.failure(error))
                    }
                }
            }
        }
    }

    /// Lets the v2 root administer the cluster with a v3 client while v3 authentication is off. Such clients send only
    /// tokens, so the token is the Basic credentials themselves: every member can verify it, and it is valid until the
    /// password changes.
    private func logInAsV2Root(
        _ user: AuthName, _ password: [UInt8], _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        guard context.replica.isV2AuthEnabled else { return completion(.failure(.authenticationOff)) }
        context.gate.authenticator.passwords.check(password, of: user, for: caller) { [context] verdict in
            guard verdict == .valid, context.replica.authStores.v2.isRoot(user) else {
                return completion(.failure(.authenticationOff))
            }
            var response = Etcdserverpb_AuthenticateResponse()
            response.token = "Basic " + Data(user + [UInt8(ascii: ":")] + password).base64EncodedString()
            completion(.success(response.encoded(context.header)))
        }
    }

    // MARK: Users

    func addUser(_ request: Etcdserverpb_AuthUserAddRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
    {
        let name = AuthName(request.name.utf8)
        if name.isEmpty { return completion(.failure(.userEmpty)) }
        if request.options.noPassword { return change(.addUser(name, password: nil), caller, completion) }
        hash(request.password, caller, completion) { .addUser(name, password: $0) }
    }

    func changePassword(
        _ request: Etcdserverpb_AuthUserChangePasswordRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) throws(V3Error) {
        let name = AuthName(request.name.utf8)
        guard request.password.isEmpty, !request.hashedPassword.isEmpty else {
            return hash(request.password, caller, completion) { .changePassword($0, of: name) }
        }
        change(.changePassword(try storedForm(ofHash: request.hashedPassword), of: name), caller, completion)
    }

    /// Decodes a hash that a client supplied. As in etcd, anything but bcrypt matches no password, and UserAdd ignores
    /// the field.
    private func storedForm(ofHash base64: String) throws(V3Error) -> AuthName {
        guard let bytes = Data(base64Encoded: base64) else {
            throw V3Error(.unknown, "auth: authentication failed, password was given for no password user")
        }
        guard let hash = BcryptHash(Array(bytes)) else { return [] }
        guard authorizer.passwords.hasher.format.accepts(hash) else {
            throw V3Error(
                .invalidArgument, "etcdserver: bcrypt cost \(hash.cost) is too high; lower it, or raise --bcrypt-cost")
        }
        return hash.text
    }

    /// Hashes a new password and proposes the change. Only callers that may change users get this far.
    private func hash(
        _ password: String, _ caller: Caller, _ completion: @escaping UnaryCompletion,
        _ command: @escaping (AuthName) -> V3AuthCommand
    ) {
        // An empty hash matches no password.
        if password.isEmpty { return change(command([]), caller, completion) }
        if let reason = PasswordHash.rejection(of: Array(password.utf8)) {
            return completion(.failure(V3Error(.unknown, reason)))
        }
        authorizer.passwords.hasher.hash(Array(password.utf8), for: caller) { [self] hash in
            guard let hash else { return completion(.failure(.tooManyRequests)) }
            guard context.gate.stillAllows(caller, Self.accessRule) else {
                return completion(.failure(.permissionDenied))
            }
            change(command(hash), caller, completion)
        }
    }

    func deleteUser(
        _ request: Etcdserverpb_AuthUserDeleteRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        change(.deleteUser(AuthName(request.name.utf8)), caller, completion)
    }

    /// Any user may read their own account.
    func getUser(_ request: Etcdserverpb_AuthUserGetRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
        throws(V3Error)
    {
        let name = AuthName(request.name.utf8)
        // The method's access rule has already made this member catch up.
        let access = authorizer.backend.v3AuthStore
        if !access.isRoot(caller.identity?.user), caller.identity?.user != name { throw .permissionDenied }
        guard let user = access.user(name) else { throw .userNotFound }
        var response = Etcdserverpb_AuthUserGetResponse()
        response.roles = user.roles.map(\.text)
        completion(.success(response.encoded(context.header)))
    }

    func listUsers(
        _ request: Etcdserverpb_AuthUserListRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        var response = Etcdserverpb_AuthUserListResponse()
        response.users = authorizer.backend.v3AuthStore.users.map(\.name.text)
        completion(.success(response.encoded(context.header)))
    }

    func grantRole(
        _ request: Etcdserverpb_AuthUserGrantRoleRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        change(.grantRole(AuthName(request.role.utf8), to: AuthName(request.user.utf8)), caller, completion)
    }

    func revokeRole(
        _ request: Etcdserverpb_AuthUserRevokeRoleRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        change(.revokeRole(AuthName(request.role.utf8), from: AuthName(request.name.utf8)), caller, completion)
    }

    // MARK: Roles

    func addRole(_ request: Etcdserverpb_AuthRoleAddRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
    {
        change(.addRole(AuthName(request.name.utf8)), caller, completion)
    }

    func deleteRole(
        _ request: Etcdserverpb_AuthRoleDeleteRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        change(.deleteRole(AuthName(request.role.utf8)), caller, completion)
    }

    /// Any user may read their own roles.
    func getRole(_ request: Etcdserverpb_AuthRoleGetRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
        throws(V3Error)
    {
        let name = AuthName(request.role.utf8)
        // The method's access rule has already made this member catch up.
        let access = authorizer.backend.v3AuthStore
        if !access.isRoot(caller.identity?.user),
            caller.identity.flatMap({ access.user($0.user) })?.roles.contains(name) != true
        {
            throw .permissionDenied
        }
        guard let role = access.role(name) else { throw .roleNotFound }
        var response = Etcdserverpb_AuthRoleGetResponse()
        response.perm = role.grants.map { grant in
            var permission = Authpb_Permission()
            permission.permType = Authpb_Permission.TypeEnum(rawValue: Int(grant.kind.rawValue)) ?? .read
            permission.key = Data(grant.range.start)
            permission.rangeEnd = Data(grant.range.rangeEnd)
            return permission
        }
        completion(.success(response.encoded(context.header)))
    }

    func listRoles(
        _ request: Etcdserverpb_AuthRoleListRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        var response = Etcdserverpb_AuthRoleListResponse()
        response.roles = authorizer.backend.v3AuthStore.roles.map(\.name.text)
        completion(.success(response.encoded(context.header)))
    }

    func grantRange(
        _ request: Etcdserverpb_AuthRoleGrantPermissionRequest, _ caller: Caller,
        _ completion: @escaping UnaryCompletion
    ) {
        guard request.hasPerm,
            let kind = UInt8(exactly: request.perm.permType.rawValue).flatMap(RangePermission.Kind.init)
        else {
            return completion(.failure(.permissionNotGiven))
        }
        let range = KeyRange(key: Array(request.perm.key), rangeEnd: Array(request.perm.rangeEnd))
        change(.grantRange(RangePermission(kind, range), to: AuthName(request.name.utf8)), caller, completion)
    }

    func revokeRange(
        _ request: Etcdserverpb_AuthRoleRevokePermissionRequest, _ caller: Caller,
        _ completion: @escaping UnaryCompletion
    ) {
        let range = KeyRange(key: Array(request.key), rangeEnd: Array(request.rangeEnd))
        change(.revokeRange(range, from: AuthName(request.role.utf8)), caller, completion)
    }

    // MARK: Responses

    private func change(_ command: V3AuthCommand, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        authorizer.backend.changeV3Auth(command, client: caller.client) { [context] result in
            switch result {
            case .done: completion(.success(ByteBuffer(header: context.header)))
            case .rejected(let error): completion(.failure(V3Error(error)))
            case .denied: completion(.failure(.permissionDenied))
            case .unavailable(let reason): completion(.failure(V3Error(reason)))
            }
        }
    }
}

extension AuthName {
    fileprivate var text: String { String(decoding: self, as: UTF8.self) }
}

extension V3Error {
    /// The error as etcd 3.5's maintenance service returns it: the auth package's internal message, with the code
    /// Unknown.
    var untranslated: V3Error {
        switch self {
        case .permissionDenied: V3Error(.unknown, "auth: permission denied")
        case .userEmpty: V3Error(.unknown, "auth: user name is empty")
        case .userNotFound: V3Error(.unknown, "auth: user not found")
        case .tokenInvalid: V3Error(.unknown, "auth: invalid auth token")
        default: self
        }
    }
}
