import GoCompat
import OperatorText

/// Helpers for the `member`, `user`, `role` and `auth` commands, whose failed requests exit with status 1.
extension Invocation {
    /// Reports any error of `body` as a single line.
    @discardableResult
    func reportingErrors<Value>(prefix: String = "", _ body: () async throws -> Value) async throws -> Value {
        do {
            return try await body()
        } catch {
            throw CommandError(lines: "\(prefix)\(error)")
        }
    }

    func sendAdmin(_ request: ClusterRequest, expecting statuses: some Sequence<Int> = 200..<300) async throws {
        var client = try await connect()
        try await reportingErrors { try await client.send(request, expecting: statuses, before: deadline) }
    }

    fileprivate func read<Value: Decodable>(_ type: Value.Type, at path: String) async throws -> Value {
        var client = try await connect()
        return try await reportingErrors {
            try await client.send(.admin("GET", path), before: deadline).decoded(as: type)
        }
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
        try await invocation.sendAdmin(
            isEnabled ? .admin("PUT", "auth/enable", json: "") : .admin("DELETE", "auth/enable"))
        invocation.console.line("Authentication \(isEnabled ? "Enabled" : "Disabled")")
    }
}

/// The `user` commands.
enum UserCommands {
    private static let missingNameMessage = "Please provide a username"

    @Sendable static func list(_ invocation: Invocation) async throws {
        struct Users: Decodable { let users: [UserRecord]? }
        guard invocation.arguments.isEmpty else { throw CommandError(lines: "No arguments accepted") }
        let found = try await invocation.read(Users.self, at: "auth/users")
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
        let user = try await invocation.read(UserRecord.self, at: "auth/users/\(name)")
        invocation.console.safeLine("User: \(user.user)")
        // As in etcdctl, a space precedes each role.
        invocation.console.safeLine("Roles: \((user.roles ?? []).map { " " + $0.role }.joined())")
    }

    @Sendable static func remove(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        try await invocation.sendAdmin(.admin("DELETE", "auth/users/\(name)"))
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
        try await change(
            invocation, make(name, roles.split(separator: ",", omittingEmptySubsequences: false).map(String.init)))
        invocation.console.safeLine("User \(name) updated")
    }

    private static func change(_ invocation: Invocation, _ change: UserChange) async throws {
        try await invocation.sendAdmin(.admin("PUT", "auth/users/\(change.user)", body: change))
    }

    private static func newPassword(_ invocation: Invocation) throws(CommandError) -> String {
        guard let password = try invocation.console.readPassword("New password: ") else {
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
        do {
            let found = try await invocation.read(Roles.self, at: "auth/roles")
            for role in found.roles ?? [] { invocation.console.line(SafeText.escaped(role.role.utf8)) }
        } catch let error as CommandError where error == CommandError(lines: "Insufficient credentials") {
            // etcdctl ignores the error body of this request.
            throw CommandError(lines: "\(UnexpectedResponse.unexpectedStatus(401))")
        }
    }

    @Sendable static func add(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        var client = try await invocation.connect()
        let existing = try? await client.send(.admin("GET", "auth/roles/\(name)"), before: invocation.deadline)
        guard (try? existing?.decoded(as: RoleRecord.self)) == nil else {
            throw CommandError(lines: "Role \(name) already exists")
        }
        let request = try ClusterRequest.admin(
            "PUT", "auth/roles/\(name)", body: RoleChange(role: name, permissions: .init()))
        try await invocation.reportingErrors { try await client.send(request, before: invocation.deadline) }
        invocation.console.safeLine("Role \(name) created")
    }

    @Sendable static func get(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        let role = try await invocation.read(RoleRecord.self, at: "auth/roles/\(name)")
        invocation.console.safeLine("Role: \(role.role)")
        for (title, patterns) in [("KV Read:", role.permissions?.kv.read), ("KV Write:", role.permissions?.kv.write)] {
            invocation.console.line(title)
            for pattern in patterns ?? [] { invocation.console.safeLine("\t\(pattern)") }
        }
    }

    @Sendable static func remove(_ invocation: Invocation) async throws {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        try await invocation.sendAdmin(.admin("DELETE", "auth/roles/\(name)"))
        invocation.console.safeLine("Role \(name) removed")
    }

    @Sendable static func grant(_ invocation: Invocation) async throws {
        try await update(invocation) { RoleChange(role: $0, grant: $1) }
    }

    @Sendable static func revoke(_ invocation: Invocation) async throws {
        try await update(invocation) { RoleChange(role: $0, revoke: $1) }
    }

    private static func update(_ invocation: Invocation, _ make: (String, RoleRecord.Permissions) -> RoleChange)
        async throws
    {
        let name = try invocation.singleArgument(orFailWith: missingNameMessage)
        let flags = invocation.flags
        let path = flags.string("path")
        guard !path.isEmpty else { throw CommandError(lines: "No path specified; please use `--path`") }
        let canonical = GoText.cleaned(path: path)
        guard canonical == path else {
            throw CommandError(lines: "Not canonical path; please use `--path=\(canonical)`")
        }
        guard [flags.bool("read"), flags.bool("write"), flags.bool("readwrite")].count(where: { $0 }) == 1 else {
            throw CommandError(lines: "Please specify exactly one of --read, --write or --readwrite")
        }
        var permissions = RoleRecord.Permissions()
        if !flags.bool("write") { permissions.kv.read = [path] }
        if !flags.bool("read") { permissions.kv.write = [path] }
        let change = make(name, permissions)
        try await invocation.sendAdmin(.admin("PUT", "auth/roles/\(name)", body: change))
        invocation.console.safeLine("Role \(name) updated")
    }
}
