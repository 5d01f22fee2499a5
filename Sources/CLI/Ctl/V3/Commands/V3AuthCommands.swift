import EtcdProto
import OperatorText
import SwiftProtobuf

/// The v3 `auth` commands.
extension V3 {
    enum AuthCommands {
        @Sendable static func enable(_ invocation: Invocation) async throws {
            try invocation.requireArguments(0, "auth enable command does not accept any arguments")
            let client = try await invocation.connect()
            do {
                _ = try await client.call(.authEnable)
            } catch CallError.rejected(_, "etcdserver: root user does not have root role") {
                // The root user exists but lacks the root role, so create and grant it.
                _ = try await client.call(.roleAdd, .with { $0.name = "root" })
                let grant = Etcdserverpb_AuthUserGrantRoleRequest.with {
                    $0.user = "root"
                    $0.role = "root"
                }
                _ = try await client.call(.userGrantRole, grant)
                _ = try await client.call(.authEnable)
            }
            invocation.console.line("Authentication Enabled")
        }

        @Sendable static func disable(_ invocation: Invocation) async throws {
            try invocation.requireArguments(0, "auth disable command does not accept any arguments")
            _ = try await invocation.connect().call(.authDisable)
            invocation.console.line("Authentication Disabled")
        }

        @Sendable static func status(_ invocation: Invocation) async throws {
            try invocation.requireArguments(0, "auth status command does not accept any arguments")
            let response = try await invocation.connect().call(.authStatus)
            try invocation.printer.print(
                response,
                simple: {
                    $0.add("Authentication Status: \(response.enabled)", "AuthRevision: \(response.authRevision)")
                },
                fields: { lines in
                    invocation.printer.addFields(response.header, to: &lines)
                    lines.add("\"Enabled\" : \(response.enabled)", "\"AuthRevision\" : \(response.authRevision)")
                })
        }
    }

    /// The v3 `user` commands.
    enum UserCommands {
        @Sendable static func add(_ invocation: Invocation) async throws {
            var name = try invocation.singleArgument("user add command requires user name as its argument")
            let flags = invocation.flags
            var password = flags.string("new-user-password")
            if flags.bool("no-password") {
                password = ""
            } else if password.isEmpty {
                if let colon = name.firstIndex(of: ":") {
                    password = String(name[name.index(after: colon)...])
                    name = String(name[..<colon])
                    guard !name.isEmpty else { throw CommandError(usage: "empty user name is not allowed") }
                } else {
                    password = try newPassword(of: name, invocation)
                }
            }
            let request = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = name
                $0.password = password
                $0.options.noPassword = flags.bool("no-password")
            }
            let response = try await invocation.connect().call(.userAdd, request)
            try invocation.printer.print(done: response, response.header, "User \(name) created")
        }

        @Sendable static func delete(_ invocation: Invocation) async throws {
            let name = try invocation.singleArgument("user delete command requires user name as its argument")
            let response = try await invocation.connect().call(.userDelete, .with { $0.name = name })
            try invocation.printer.print(done: response, response.header, "User \(name) deleted")
        }

        @Sendable static func get(_ invocation: Invocation) async throws {
            let name = try invocation.singleArgument("user get command requires user name as its argument")
            let client = try await invocation.connect()
            let response = try await client.call(.userGet, .with { $0.name = name })
            guard invocation.flags.bool("detail") else {
                return try invocation.printer.print(
                    response,
                    simple: { $0.add("User: \(name)", "Roles:" + response.roles.map { " " + $0 }.joined()) })
            }
            invocation.console.safeLine("User: \(name)")
            for role in response.roles {
                invocation.console.line("")
                try invocation.printer.print(
                    role: role, await client.call(.roleGet, .with { $0.role = role }))
            }
        }

        @Sendable static func list(_ invocation: Invocation) async throws {
            try invocation.requireArguments(0, "user list command requires no arguments")
            let response = try await invocation.connect().call(.userList)
            try invocation.printer.print(
                response, simple: { $0.add(rows: response.users.map { [SafeText.escaped($0.utf8)] }) })
        }

        @Sendable static func changePassword(_ invocation: Invocation) async throws {
            let name = try invocation.singleArgument("user passwd command requires user name as its argument")
            let password = try newPassword(of: name, invocation)
            let request = Etcdserverpb_AuthUserChangePasswordRequest.with {
                $0.name = name
                $0.password = password
            }
            let response = try await invocation.connect().call(.userChangePassword, request)
            try invocation.printer.print(done: response, response.header, "Password updated")
        }

        @Sendable static func grantRole(_ invocation: Invocation) async throws {
            let names = invocation.arguments
            try invocation.requireArguments(2, "user grant command requires user name and role name as its argument")
            let request = Etcdserverpb_AuthUserGrantRoleRequest.with {
                $0.user = names[0]
                $0.role = names[1]
            }
            let response = try await invocation.connect().call(.userGrantRole, request)
            try invocation.printer.print(
                done: response, response.header, "Role \(names[1]) is granted to user \(names[0])")
        }

        @Sendable static func revokeRole(_ invocation: Invocation) async throws {
            let names = invocation.arguments
            try invocation.requireArguments(2, "user revoke-role requires user name and role name as its argument")
            let request = Etcdserverpb_AuthUserRevokeRoleRequest.with {
                $0.name = names[0]
                $0.role = names[1]
            }
            let response = try await invocation.connect().call(.userRevokeRole, request)
            try invocation.printer.print(
                done: response, response.header, "Role \(names[1]) is revoked from user \(names[0])")
        }

        /// Prompts twice without echo or, with `--interactive=false`, reads one word from stdin.
        private static func newPassword(of name: String, _ invocation: Invocation) throws(CommandError) -> String {
            let console = invocation.console
            guard invocation.flags.bool("interactive") else {
                let words = try Console.password(in: console.readInputLine(.answer)).split(
                    whereSeparator: \.isWhitespace)
                // etcdctl takes the first word, which would be a shorter password than the user knows.
                guard words.count == 1 else {
                    throw CommandError(
                        usage: words.isEmpty
                            ? "empty password"
                            : "--interactive=false reads one word; for a password with blanks, omit it, and give the line twice"
                    )
                }
                return String(words[0])
            }
            guard let password = try console.readPassword("Password of \(name): ") else {
                throw CommandError(usage: "failed to ask password: EOF")
            }
            guard !password.isEmpty else { throw CommandError(usage: "empty password") }
            guard let confirmation = try console.readPassword("Type password of \(name) again for confirmation: ")
            else {
                throw CommandError(usage: "failed to ask password: EOF")
            }
            guard password == confirmation else { throw CommandError(usage: "given passwords are different") }
            return password
        }
    }
}
