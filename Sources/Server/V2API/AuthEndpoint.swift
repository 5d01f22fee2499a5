import APICommon
import Auth
import Background
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// Serves `/v2/auth`: users, roles and the authentication switch.
package final class AuthEndpoint {
    private let replica: any ReplicaBackend
    private let clusterID: ClusterIDField
    private let authenticator: Authenticator
    private let loop: any EventLoop
    private let budget: () -> MemoryBudget
    /// A response repeats a role for each of its users, so it can be far larger than the stored users and roles.
    private var maxBytes: Int { min(budget().maxBytes, 1 << 30) }
    private let lists = (users: SharedResult<ByteBuffer>(), roles: SharedResult<ByteBuffer>())

    package init(
        replica: any ReplicaBackend, clusterID: ClusterIDField, authenticator: Authenticator, loop: any EventLoop,
        budget: @escaping () -> MemoryBudget
    ) {
        self.replica = replica
        self.clusterID = clusterID
        self.authenticator = authenticator
        self.loop = loop
        self.budget = budget
    }

    // MARK: Enabling and disabling

    /// - Parameter user: The authenticated user, who is already authorized for this request.
    package func handleEnableRequest(_ request: HTTPRequest, by user: AuthName?, on exchange: HTTPExchange) {
        switch request.verb {
        case .put: change(.enable, request, by: user, on: exchange)
        case .delete: change(.disable, request, by: user, on: exchange)
        default: succeed(ByteBuffer(string: "{\"enabled\":\(replica.authStores.v2.isEnabled)}\n"), on: exchange)
        }
    }

    // MARK: Users

    package func listUsers(on exchange: HTTPExchange, if isAllowed: @escaping () -> Bool) {
        respond(with: lists.users, on: exchange, if: isAllowed) { [maxBytes] access in
            var body = ByteBuffer(string: "{\"users\":")
            for (position, user) in access.v2.allUsers.enumerated() where body.readableBytes <= maxBytes {
                body.writeStaticString(position == 0 ? "[" : ",")
                body.writeUser(user, roles: (user.roles ?? []).compactMap { access.v2.role($0) }, maxBytes: maxBytes)
            }
            body.writeStaticString(access.v2.users.isEmpty ? "null}\n" : "]}\n")
            return body
        }
    }

    package func respond(
        aboutUser name: AuthName, _ request: HTTPRequest, by user: AuthName?, on exchange: HTTPExchange
    ) {
        switch request.verb {
        case .put: setUser(name, request, by: user, on: exchange)
        case .delete: change(.deleteUser(name), request, by: user, on: exchange)
        default:
            let access = replica.authStores
            guard let user = access.v2.user(name) else { return reject(.noSuchUser(name), on: exchange) }
            var roles: [Role] = []
            for role in user.roles ?? [] {
                guard let found = access.v2.role(role) else { return reject(.noSuchRole(role), on: exchange) }
                roles.append(found)
            }
            var body = ByteBuffer()
            body.writeUser(user, roles: roles, maxBytes: maxBytes)
            body.writeStaticString("\n")
            succeed(body, on: exchange)
        }
    }

    private func setUser(_ name: AuthName, _ request: HTTPRequest, by user: AuthName?, on exchange: HTTPExchange) {
        guard let parsed = try? AuthJSON.user(request) else {
            return reject(.badRequest, "Invalid JSON in request body.", on: exchange)
        }
        guard parsed.name == name else {
            return reject(.badRequest, "User JSON name does not match the name in the URL", on: exchange)
        }
        let isUpdate = !parsed.grant.isEmpty || !parsed.revoke.isEmpty
        if isUpdate, !parsed.roles.isEmpty {
            return reject(.badRequest, "User JSON contains both roles and grant/revoke", on: exchange)
        }
        guard parsed.isWithinLimits else { return reject(.limitExceeded, on: exchange) }
        func propose(_ password: [UInt8]?) {
            if isUpdate {
                change(
                    .updateUser(name: name, password: password, grant: parsed.grant, revoke: parsed.revoke), request,
                    by: user,
                    on: exchange)
            } else if parsed.roles.isEmpty {
                change(.setUser(name: name, password: password), request, by: user, on: exchange)
            } else {
                change(
                    .createUser(User(name: name, password: password ?? [], roles: parsed.roles)), request, by: user,
                    on: exchange)
            }
        }
        guard !parsed.password.isEmpty else { return propose(nil) }
        if let reason = PasswordHash.rejection(of: parsed.password) { return reject(.badRequest, reason, on: exchange) }
        let caller = Caller(address: request.remoteAddress)
        caller.follow(exchange)
        authenticator.passwords.hasher.hash(parsed.password, for: caller) { [self] hash in
            guard exchange.isOpen else { return }
            guard let hash else { return rejectAsUnavailable(.overloaded, on: exchange) }
            propose(hash)
        }
    }

    // MARK: Roles

    package func listRoles(on exchange: HTTPExchange, if isAllowed: @escaping () -> Bool) {
        respond(with: lists.roles, on: exchange, if: isAllowed) { [maxBytes] access in
            var body = ByteBuffer()
            for (position, role) in access.v2.allRoles.enumerated() where body.readableBytes <= maxBytes {
                body.writeStaticString(position == 0 ? "{\"roles\":[" : ",")
                body.writeRole(role)
            }
            body.writeStaticString("]}\n")
            return body
        }
    }

    package func respond(
        aboutRole name: AuthName, _ request: HTTPRequest, by user: AuthName?, on exchange: HTTPExchange
    ) {
        switch request.verb {
        case .put: setRole(name, request, by: user, on: exchange)
        case .delete: change(.deleteRole(name), request, by: user, on: exchange)
        default:
            guard let role = replica.authStores.v2.role(name) else { return reject(.noSuchRole(name), on: exchange) }
            var body = ByteBuffer()
            body.writeRole(role)
            body.writeStaticString("\n")
            succeed(body, on: exchange)
        }
    }

    private func setRole(_ name: AuthName, _ request: HTTPRequest, by user: AuthName?, on exchange: HTTPExchange) {
        guard let parsed = try? AuthJSON.role(request) else {
            return reject(.badRequest, "Invalid JSON in request body.", on: exchange)
        }
        guard parsed.name == name else {
            return reject(.badRequest, "Role JSON name does not match the name in the URL", on: exchange)
        }
        guard parsed.isWithinLimits else { return reject(.limitExceeded, on: exchange) }
        let isUpdate = !(parsed.grant?.isEmpty ?? true) || !(parsed.revoke?.isEmpty ?? true)
        guard isUpdate else {
            return change(
                .createRole(Role(name: name, permissions: parsed.permissions)), request, by: user, on: exchange)
        }
        if !parsed.permissions.isEmpty {
            return reject(.badRequest, "Role JSON contains both permissions and grant/revoke", on: exchange)
        }
        change(.updateRole(name: name, grant: parsed.grant, revoke: parsed.revoke), request, by: user, on: exchange)
    }

    // MARK: Responses

    /// Encodes a list on another thread. It may be newer than the request, which is therefore authorized again.
    private func respond(
        with list: SharedResult<ByteBuffer>, on exchange: HTTPExchange, if isAllowed: @escaping () -> Bool,
        encode: @escaping @Sendable (AuthStores) -> ByteBuffer
    ) {
        list.get(on: replica) { [replica, loop] done in
            BackgroundPool.requests.run(on: loop, { [access = replica.authStores] in encode(access) }) {
                done($0.get())
            }
        } completion: { [self] body in
            guard exchange.isOpen else { return }
            if isAllowed() { succeed(body, on: exchange) } else { HTTPResponses.insufficientCredentials(exchange) }
        }
    }

    private func change(_ command: V2AuthCommand, _ request: HTTPRequest, by user: AuthName?, on exchange: HTTPExchange)
    {
        let client = Requester(user: user, address: request.remoteAddress, commonName: request.commonName).client
        replica.changeV2Auth(command, client: client) { [self] result in
            switch result {
            case .done(.done): exchange.respond(.ok, .json, fields: clusterFields)
            case .done(.user(let user, let isNew)):
                var body = ByteBuffer()
                body.writeJSONString(user.name, after: "{\"user\":")
                body.writeNames(user.roles, after: ",\"roles\":")
                body.writeStaticString("}\n")
                HTTPResponses.json(exchange, isNew ? .created : .ok, body, clusterID: clusterFields)
            case .done(.role(let role, let isNew)):
                var body = ByteBuffer()
                body.writeRole(role)
                body.writeStaticString("\n")
                HTTPResponses.json(exchange, isNew ? .created : .ok, body, clusterID: clusterFields)
            case .rejected(let error): reject(error, on: exchange)
            case .denied: HTTPResponses.insufficientCredentials(exchange)
            case .unavailable(let reason): rejectAsUnavailable(reason, on: exchange)
            }
        }
    }

    private var clusterFields: HTTPFieldList { clusterID.fields(for: replica.status.clusterID) }

    private func succeed(_ body: ByteBuffer, on exchange: HTTPExchange) {
        guard body.readableBytes <= maxBytes else {
            return reject(.internalServerError, "auth: the response is too large; request single roles", on: exchange)
        }
        HTTPResponses.json(exchange, .ok, body, clusterID: clusterFields)
    }

    private func reject(_ status: HTTPStatus, _ text: String, on exchange: HTTPExchange) {
        HTTPResponses.message(exchange, status, text, clusterID: clusterFields)
    }

    private func rejectAsUnavailable(_ reason: Unavailable, on exchange: HTTPExchange) {
        HTTPResponses.message(exchange, .internalServerError, V2Error(reason).cause, clusterID: clusterFields)
    }

    private func reject(_ error: V2AuthError, on exchange: HTTPExchange) {
        let (status, text) = AuthEndpoint.errorResponse(to: error)
        HTTPResponses.message(exchange, status, Array("auth: ".utf8) + text, clusterID: clusterFields)
    }

    /// etcd's status and message for each error.
    private static func errorResponse(to error: V2AuthError) -> (HTTPStatus, [UInt8]) {
        func text(_ before: String, _ name: [UInt8], _ after: String) -> [UInt8] {
            Array(before.utf8) + name + Array(after.utf8)
        }
        return switch error {
        case .emptyPassword(let user): (.badRequest, text("Cannot create user ", user, " with an empty password"))
        case .userExists(let user): (.conflict, text("User ", user, " already exists."))
        case .noSuchUser(let user): (.notFound, text("User ", user, " does not exist."))
        case .noUserToDelete(let user): (.notFound, text("User ", user, " does not exist"))
        case .userNotChanged:
            (.badRequest, text("User not updated. Use grant/revoke/password to update the user.", [], ""))
        case .roleGranted(let role, let user): (.conflict, text("Granting duplicate role ", role, " for user ") + user)
        case .roleNotGranted(let role, let user):
            (.conflict, text("Revoking ungranted role ", role, " for user ") + user)
        case .cannotDeleteRootUser: (.forbidden, text("Cannot delete root user while auth is enabled.", [], ""))
        case .roleIsBuiltIn(let role): (.forbidden, text("Cannot modify role ", role, ": is root role."))
        case .roleExists(let role): (.conflict, text("Role ", role, " already exists."))
        case .noSuchRole(let role): (.notFound, text("Role ", role, " does not exist."))
        case .noRoleToDelete(let role): (.notFound, text("Role ", role, " doesn't exist."))
        case .roleNotChanged: (.badRequest, text("Role not updated. Use grant/revoke to update the role.", [], ""))
        case .permissionExists(let pattern, let isRead):
            (.conflict, text("Granting duplicate \(isRead ? "read" : "write") permission ", pattern, ""))
        case .noRootUser: (.conflict, text("No root user available, please create one", [], ""))
        case .alreadyEnabled: (.conflict, text("already enabled", [], ""))
        case .alreadyDisabled: (.conflict, text("already disabled", [], ""))
        case .limitExceeded: (.badRequest, text("too many users, roles or permissions, or a name is too long", [], ""))
        }
    }
}

extension ByteBuffer {
    /// Omits further roles once the buffer exceeds `maxBytes`.
    fileprivate mutating func writeUser(_ user: User, roles: [Role], maxBytes: Int) {
        writeJSONString(user.name, after: "{\"user\":")
        for (position, role) in roles.enumerated() where readableBytes <= maxBytes {
            writeStaticString(position == 0 ? ",\"roles\":[" : ",")
            writeRole(role)
        }
        writeStaticString(roles.isEmpty ? "}" : "]}")
    }

    fileprivate mutating func writeRole(_ role: Role) {
        writeJSONString(role.name, after: "{\"role\":")
        writeNames(role.permissions.read, after: ",\"permissions\":{\"kv\":{\"read\":")
        writeNames(role.permissions.write, after: ",\"write\":")
        writeStaticString("}}}")
    }

    fileprivate mutating func writeNames(_ names: [AuthName]?, after prefix: StaticString) {
        writeJSONArray(names, after: prefix) { $0.writeJSONString($1) }
    }
}
