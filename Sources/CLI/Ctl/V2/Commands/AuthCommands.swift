import GoCompat
import HTTPTransport
import OperatorText

/// Helpers for the `user`, `role` and `auth` commands, whose failed requests exit with status 1.
extension Invocation {
    /// Runs `body` with a connected client, and reports any error as a single line.
    func withAuthClient<Value>(_ body: (inout ClusterClient) async throws -> Value) async throws -> Value {
        var client = try await connect()
        do {
            return try await body(&client)
        } catch let failure as CommandError {
            throw failure
        } catch {
            throw CommandError(lines: "\(error)")
        }
    }

    func sendAuthRequest(_ request: ClusterRequest) async throws {
        _ = try await withAuthClient { try await $0.sendAuthRequest(request, before: deadline) }
    }

    func sendAuthRequest<Value: Decodable>(_ type: Value.Type, _ request: ClusterRequest) async throws -> Value {
        try await withAuthClient { try await $0.sendAuthRequest(type, request, before: deadline) }
    }

    func singleArgument(orFailWith text: String) throws(CommandError) -> String {
        guard arguments.count == 1, let argument = arguments.first else { throw CommandError(lines: text) }
        return argument
    }
}

/// The `auth` commands.
enum AuthCommands {
    @Sendable static func enable(_ invocation: Invocation) async throws { try await set(invocation, isEnabled: true) }

    @Sendable static func disable(_ invocation: Invocation) async throws { try await set(invocation, isEnabled: false) }

    private static func set(_ invocation: Invocation, isEnabled: Bool) async throws {
        guard invocation.arguments.isEmpty else { throw CommandError(lines: "No arguments accepted") }
        try await invocation.sendAuthRequest(.enableAuth(isEnabled))
        invocation.console.line("Authentication \(isEnabled ? "Enabled" : "Disabled")")
    }
}

/// The `user` commands.
enum UserCommands {
    private static let missingNameMessage = "Please provide a username"

    @Sendable static func list(_ invocation: Invocation) async throws {
        struct Users: Decodable { let users: [UserRecord]? }
        guard invocation.arguments.isEmpty else { throw CommandError(lines: "No arguments accepted") }
        let found = try await invocation.sendAuthRequest(Users.self, .read(auth: "users"))
        for user in found.users ?? [] { invocation.console.line(SafeText.escaped(user.user.utf8)) }
    }

    /// Takes the password from `name:password`, or prompts for it.
    @Sendable static func add(_ invocation: Invocation) async throws {
        let words = try invocation.singleArgument(orFailWith: missingNameMessage).split(
            separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        let name = String(words.first ?? "")
        let password = words.count > 1 ? String(words[1]) : try newPassword(invocation)
        try await change(invocation, UserChange(user: name, password: password))
        invocation.console.safeLine("User \(name) created")
    }

    @Sendable static func get(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        let user = try await invocation.sendAuthRequest(UserRecord.self, .read(auth: "users/\(name)"))
        invocation.console.safeLine("User: \(user.user)")
        // As in etcdctl, a space precedes each role.
        invocation.console.safeLine("Roles: \((user.roles ?? []).map { " " + $0.role }.joined())")
    }

    @Sendable static func remove(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        try await invocation.sendAuthRequest(.remove(auth: "users/\(name)"))
        invocation.console.safeLine("User \(name) removed")
    }

    @Sendable static func passwd(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        try await change(invocation, UserChange(user: name, password: newPassword(invocation)))
        invocation.console.line("Password updated")
    }

    @Sendable static func grant(_ invocation: Invocation) async throws {
        try await update(invocation) { UserChange(user: $0, grant: $1) }
    }

    @Sendable static func revoke(_ invocation: Invocation) async throws {
        try await update(invocation) { UserChange(user: $0, revoke: $1) }
    }

    private static func update(_ invocation: Invocation, _ make: (String, [String]) -> UserChange) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        let roles = invocation.flags.string("roles")
        guard !roles.isEmpty else { throw CommandError(lines: "No roles specified; please use `--roles`") }
        try await change(invocation, make(name, roles.split(separator: ",", omittingEmptySubsequences: false).map(String.init)))
        invocation.console.safeLine("User \(name) updated")
    }

    private static func change(_ invocation: Invocation, _ change: UserChange) async throws {
        try await invocation.sendAuthRequest(.change(auth: "users/\(change.user)", change))
    }

    private static func newPassword(_ invocation: Invocation) throws(CommandError) -> String {
        guard let password = invocation.console.readPassword("New password: ") else {
            throw CommandError(lines: "Error reading password: EOF")
        }
        return password
    }
}

/// The `role` commands.
enum RoleCommands {
    private static let missingNameMessage = "Please provide a role name"

    @Sendable static func list(_ invocation: Invocation) async throws {
        struct Roles: Decodable { let roles: [RoleRecord]? }
        guard invocation.arguments.isEmpty else { throw CommandError(lines: "No arguments accepted") }
        let found: Roles = try await invocation.withAuthClient { client in
            do {
                return try await client.sendAuthRequest(Roles.self, .read(auth: "roles"), before: invocation.deadline)
            } catch UnexpectedResponse.serverMessage("Insufficient credentials") {
                // etcdctl ignores the error body of this request.
                throw UnexpectedResponse.unexpectedStatus(401)
            }
        }
        for role in found.roles ?? [] { invocation.console.line(SafeText.escaped(role.role.utf8)) }
    }

    @Sendable static func add(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        try await invocation.withAuthClient { client in
            if (try? await client.sendAuthRequest(RoleRecord.self, .read(auth: "roles/\(name)"), before: invocation.deadline))
                != nil
            {
                throw CommandError(lines: "Role \(name) already exists")
            }
            _ = try await client.sendAuthRequest(
                .change(auth: "roles/\(name)", RoleChange(role: name, permissions: .init())), before: invocation.deadline)
        }
        invocation.console.safeLine("Role \(name) created")
    }

    @Sendable static func get(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        let role = try await invocation.sendAuthRequest(RoleRecord.self, .read(auth: "roles/\(name)"))
        invocation.console.safeLine("Role: \(role.role)")
        for (title, patterns) in [("KV Read:", role.permissions?.kv.read), ("KV Write:", role.permissions?.kv.write)] {
            invocation.console.line(title)
            for pattern in patterns ?? [] { invocation.console.safeLine("\t\(pattern)") }
        }
    }

    @Sendable static func remove(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        try await invocation.sendAuthRequest(.remove(auth: "roles/\(name)"))
        invocation.console.safeLine("Role \(name) removed")
    }

    @Sendable static func grant(_ invocation: Invocation) async throws {
        try await update(invocation) { RoleChange(role: $0, grant: $1) }
    }

    @Sendable static func revoke(_ invocation: Invocation) async throws {
        try await update(invocation) { RoleChange(role: $0, revoke: $1) }
    }

    private static func update(_ invocation: Invocation, _ make: (String, RoleRecord.Permissions) -> RoleChange) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        let flags = invocation.flags
        let path = flags.string("path")
        guard !path.isEmpty else { throw CommandError(lines: "No path specified; please use `--path`") }
        let canonical = GoText.cleaned(path: path)
        guard canonical == path else { throw CommandError(lines: "Not canonical path; please use `--path=\(canonical)`") }
        guard [flags.bool("read"), flags.bool("write"), flags.bool("readwrite")].count(where: { $0 }) == 1 else {
            throw CommandError(lines: "Please specify exactly one of --read, --write or --readwrite")
        }
        var permissions = RoleRecord.Permissions()
        if !flags.bool("write") { permissions.kv.read = [path] }
        if !flags.bool("read") { permissions.kv.write = [path] }
        let change = make(name, permissions)
        try await invocation.sendAuthRequest(.change(auth: "roles/\(name)", change))
        invocation.console.safeLine("Role \(name) updated")
    }
}
