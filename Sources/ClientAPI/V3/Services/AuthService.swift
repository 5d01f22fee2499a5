import Access
import EtcdMessages
import FoundationEssentials
import NIOCore
import ReplicaHost
import Revisions

/// `etcdserverpb.Auth`: users, roles, and tokens (spec v3.md §7).
final class AuthService {
    private let core: V3Core
    private var authority: V3Authority { core.authority }

    /// The rule of every method that changes or lists users and roles.
    static let accessRule = AccessRule.rootOf(.v3, .linearizable)
    /// How often a password is looked at when users and roles change all the time.
    private static let attemptsMax = 10

    init(_ core: V3Core) { self.core = core }

    // MARK: Whether they count

    func enable(_ request: Etcdserverpb_AuthEnableRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) { change(.enable, caller, answer) }

    func disable(_ request: Etcdserverpb_AuthDisableRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) { change(.disable, caller, answer) }

    func status(_ request: Etcdserverpb_AuthStatusRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        look(answer) { (access) throws(V3Error) in
            var status = Etcdserverpb_AuthStatusResponse()
            status.enabled = access.isEnabled
            status.authRevision = access.revision
            return status.encoded(self.core.header)
        }
    }

    // MARK: Tokens

    func authenticate(_ request: Etcdserverpb_AuthenticateRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        // A user that was added through another member is known here, too.
        caller.catchUp(core.revisions, withdrawingFrom: core.replica) { [self] reason in
            if let reason { return answer(.failure(V3Error(reason))) }
            logIn(AccessName(request.name.utf8), Array(request.password.utf8), caller, attempts: 1, answer)
        }
    }

    private func logIn(_ user: AccessName, _ password: [UInt8], _ caller: V3Caller, attempts: Int, _ answer: @escaping UnaryAnswer) {
        guard !caller.hasLeft else { return }
        guard authority.access.isRangeAccessEnabled else { return logInAsV2Root(user, password, caller, answer) }
        let revision = authority.access.rangeAccess.revision
        authority.passwords.check(password, of: user, from: caller.address) { [self] verdict in
            switch verdict {
            case .wrong: answer(.failure(.authenticationFailed))
            case .busy: answer(.failure(.tooManyRequests))
            case .right:
                authority.makeToken(for: user, revision: revision, caller) { [self] result in
                    switch result {
                    case .success(let token):
                        var response = Etcdserverpb_AuthenticateResponse()
                        response.token = token
                        answer(.success(response.encoded(core.header)))
                    // The password is remembered, unless it is the one that has changed.
                    case .failure(.accessRevisionOld) where attempts < Self.attemptsMax:
                        logIn(user, password, caller, attempts: attempts + 1, answer)
                    case .failure(let error): answer(.failure(error))
                    }
                }
            }
        }
    }

    /// Lets the v2 root administer the cluster with a v3 client while v3 authentication is off. Such clients send only tokens,
    /// so the token is the Basic credentials themselves: every member can verify it, and it ends with the password.
    private func logInAsV2Root(_ user: AccessName, _ password: [UInt8], _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        guard core.replica.isAccessEnabled else { return answer(.failure(.authenticationOff)) }
        core.gate.authenticator.passwords.check(password, of: user, from: caller.address) { [core] verdict in
            if verdict == .busy { return answer(.failure(.tooManyRequests)) }
            guard verdict == .right, core.replica.access.isRoot(user) else { return answer(.failure(.authenticationOff)) }
            var response = Etcdserverpb_AuthenticateResponse()
            response.token = "Basic " + Data(user + [UInt8(ascii: ":")] + password).base64EncodedString()
            answer(.success(response.encoded(core.header)))
        }
    }

    // MARK: Users

    func addUser(_ request: Etcdserverpb_AuthUserAddRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let name = AccessName(request.name.utf8)
        if name.isEmpty { return answer(.failure(.userEmpty)) }
        if request.options.noPassword { return change(.addUser(name, password: nil), caller, answer) }
        hash(request.password, caller, answer) { .addUser(name, password: $0) }
    }

    func changePassword(_ request: Etcdserverpb_AuthUserChangePasswordRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        hash(request.password, caller, answer) { .changePassword($0, of: AccessName(request.name.utf8)) }
    }

    /// Nobody but who may change users has passwords hashed.
    private func hash(
        _ password: String, _ caller: V3Caller, _ answer: @escaping UnaryAnswer, _ command: @escaping (AccessName) -> RangeAccessCommand
    ) {
        // No password is right for a user with an empty hash.
        if password.isEmpty { return change(command([]), caller, answer) }
        authority.passwords.hash(Array(password.utf8), from: caller.address) { [self] hash in
            guard let hash else { return answer(.failure(.tooManyRequests)) }
            guard core.gate.stillAllows(caller, Self.accessRule) else { return answer(.failure(.permissionDenied)) }
            change(command(hash), caller, answer)
        }
    }

    func deleteUser(_ request: Etcdserverpb_AuthUserDeleteRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        change(.deleteUser(AccessName(request.name.utf8)), caller, answer)
    }

    /// Everybody may look at himself.
    func getUser(_ request: Etcdserverpb_AuthUserGetRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let name = AccessName(request.name.utf8)
        look(answer) { (access) throws(V3Error) in
            if !access.isRoot(caller.identity?.user), caller.identity?.user != name { throw .permissionDenied }
            guard let user = access.user(name) else { throw .userNotFound }
            var response = Etcdserverpb_AuthUserGetResponse()
            response.roles = user.roles.map(\.text)
            return response.encoded(self.core.header)
        }
    }

    func listUsers(_ request: Etcdserverpb_AuthUserListRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        look(answer) { (access) throws(V3Error) in
            var response = Etcdserverpb_AuthUserListResponse()
            response.users = access.users.map(\.name.text)
            return response.encoded(self.core.header)
        }
    }

    func grantRole(_ request: Etcdserverpb_AuthUserGrantRoleRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        change(.grantRole(AccessName(request.role.utf8), to: AccessName(request.user.utf8)), caller, answer)
    }

    func revokeRole(_ request: Etcdserverpb_AuthUserRevokeRoleRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        change(.revokeRole(AccessName(request.role.utf8), from: AccessName(request.name.utf8)), caller, answer)
    }

    // MARK: Roles

    func addRole(_ request: Etcdserverpb_AuthRoleAddRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        change(.addRole(AccessName(request.name.utf8)), caller, answer)
    }

    func deleteRole(_ request: Etcdserverpb_AuthRoleDeleteRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        change(.deleteRole(AccessName(request.role.utf8)), caller, answer)
    }

    /// Everybody may look at the roles that he has.
    func getRole(_ request: Etcdserverpb_AuthRoleGetRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let name = AccessName(request.role.utf8)
        look(answer) { (access) throws(V3Error) in
            if !access.isRoot(caller.identity?.user), caller.identity.flatMap({ access.user($0.user) })?.roles.contains(name) != true {
                throw .permissionDenied
            }
            guard let role = access.role(name) else { throw .roleNotFound }
            var response = Etcdserverpb_AuthRoleGetResponse()
            response.perm = role.grants.map { grant in
                var permission = Authpb_Permission()
                permission.permType = Authpb_Permission.TypeEnum(rawValue: Int(grant.acts.rawValue)) ?? .read
                permission.key = Data(grant.range.start)
                permission.rangeEnd = Data(grant.range.rangeEnd)
                return permission
            }
            return response.encoded(self.core.header)
        }
    }

    func listRoles(_ request: Etcdserverpb_AuthRoleListRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        look(answer) { (access) throws(V3Error) in
            var response = Etcdserverpb_AuthRoleListResponse()
            response.roles = access.roles.map(\.name.text)
            return response.encoded(self.core.header)
        }
    }

    func grantRange(_ request: Etcdserverpb_AuthRoleGrantPermissionRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        guard request.hasPerm, let acts = UInt8(exactly: request.perm.permType.rawValue).flatMap(RangeGrant.Acts.init) else {
            return answer(.failure(.permissionNotGiven))
        }
        let range = KeyRange(key: Array(request.perm.key), rangeEnd: Array(request.perm.rangeEnd))
        change(.grantRange(RangeGrant(acts, range), to: AccessName(request.name.utf8)), caller, answer)
    }

    func revokeRange(_ request: Etcdserverpb_AuthRoleRevokePermissionRequest, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let range = KeyRange(key: Array(request.key), rangeEnd: Array(request.rangeEnd))
        change(.revokeRange(range, from: AccessName(request.role.utf8)), caller, answer)
    }

    // MARK: Answers

    private func change(_ command: RangeAccessCommand, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        authority.access.changeRangeAccess(command, client: caller.client) { [core] result in
            switch result {
            case .done: answer(.success(ByteBuffer(header: core.header)))
            case .refused(let refusal): answer(.failure(V3Error(refusal)))
            case .denied: answer(.failure(.permissionDenied))
            case .notYet(let reason): answer(.failure(V3Error(.unavailable, "etcdserver: \(reason)")))
            case .unavailable(let reason): answer(.failure(V3Error(reason)))
            }
        }
    }

    /// Reads users and roles. The rule of the method has made this member catch up.
    private func look(_ answer: UnaryAnswer, _ body: (RangeAccess) throws(V3Error) -> ByteBuffer) {
        do throws(V3Error) {
            answer(.success(try body(authority.access.rangeAccess)))
        } catch {
            answer(.failure(error))
        }
    }
}

extension AccessName {
    fileprivate var text: String { String(decoding: self, as: UTF8.self) }
}

extension V3Error {
    init(_ refusal: RangeAccessRefusal) {
        switch refusal {
        case .userNameIsEmpty: self = .userEmpty
        case .userExists: self = .userExists
        case .noSuchUser: self = .userNotFound
        case .roleNameIsEmpty: self = .roleEmpty
        case .roleExists: self = .roleExists
        case .noSuchRole: self = .roleNotFound
        case .roleNotGranted: self = .roleNotGranted
        case .rangeNotGranted: self = .permissionNotGranted
        case .noRootUser: self = .rootUserMissing
        case .rootHasNoRole: self = .rootRoleMissing
        case .rootIsNeeded: self = .managementInvalid
        case .notEnabled: self = .authenticationOff
        case .oldRevision: self = .accessRevisionOld
        case .tooMany: self.init(.resourceExhausted, "etcdserver: too many users, roles or permissions, or a name is too long")
        }
    }

    /// As the maintenance of etcd 3.5 says it: the words of its inner rooms, of which no client knows the code.
    var withoutTranslation: V3Error {
        switch self {
        case .permissionDenied: V3Error(.unknown, "auth: permission denied")
        case .userEmpty: V3Error(.unknown, "auth: user name is empty")
        case .userNotFound: V3Error(.unknown, "auth: user not found")
        case .tokenInvalid: V3Error(.unknown, "auth: invalid auth token")
        default: self
        }
    }
}
