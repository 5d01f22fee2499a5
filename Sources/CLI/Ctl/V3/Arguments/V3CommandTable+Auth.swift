import GoCompat

extension V3.CommandTable {
    static let auth = Command(
        name: "auth", usage: "Enable or disable authentication", argumentsUsage: "<enable or disable>",
        action: .group([
            Command(name: "disable", usage: "Disables authentication", action: .v3(V3.AuthCommands.disable)),
            Command(name: "enable", usage: "Enables authentication", action: .v3(V3.AuthCommands.enable)),
            Command(name: "status", usage: "Returns authentication status", action: .v3(V3.AuthCommands.status)),
        ]))

    private static let interactive = Flag(
        "interactive", kind: .boolDefaultTrue, usage: "Read password from stdin instead of interactive terminal")

    static let user = Command(
        name: "user", usage: "User related commands", argumentsUsage: "<subcommand>",
        action: .group([
            Command(
                name: "add", usage: "Adds a new user", argumentsUsage: "<user name or user:password> [options]",
                flags: [
                    interactive, Flag("new-user-password", kind: .string(), usage: "Supply password from the command line flag"),
                    Flag("no-password", kind: .bool, usage: "Create a user without password (CN based auth only)"),
                ], action: .v3(V3.UserCommands.add)),
            Command(name: "delete", usage: "Deletes a user", argumentsUsage: "<user name>", action: .v3(V3.UserCommands.delete)),
            Command(
                name: "get", usage: "Gets detailed information of a user", argumentsUsage: "<user name> [options]",
                flags: [Flag("detail", kind: .bool, usage: "Show permissions of roles granted to the user")],
                action: .v3(V3.UserCommands.get)),
            Command(
                name: "grant-role", usage: "Grants a role to a user", argumentsUsage: "<user name> <role name>",
                action: .v3(V3.UserCommands.grantRole)),
            Command(name: "list", usage: "Lists all users", action: .v3(V3.UserCommands.list)),
            Command(
                name: "passwd", usage: "Changes password of user", argumentsUsage: "<user name> [options]",
                flags: [
                    Flag(
                        "interactive", kind: .boolDefaultTrue,
                        usage: "If true, read password from stdin instead of interactive terminal")
                ],
                action: .v3(V3.UserCommands.changePassword)),
            Command(
                name: "revoke-role", usage: "Revokes a role from a user", argumentsUsage: "<user name> <role name>",
                action: .v3(V3.UserCommands.revokeRole)),
        ]))

    /// - Parameter verb: `grant` or `revoke`.
    private static func rangeFlags(_ verb: String) -> [Flag] {
        [
            Flag("prefix", kind: .bool, usage: "\(verb) a prefix permission"),
            Flag(
                "from-key", kind: .bool,
                usage: "\(verb) a permission of keys that are greater than or equal to the given key using byte compare"),
        ]
    }

    static let role = Command(
        name: "role", usage: "Role related commands", argumentsUsage: "<subcommand>",
        action: .group([
            Command(name: "add", usage: "Adds a new role", argumentsUsage: "<role name>", action: .v3(V3.RoleCommands.add)),
            Command(name: "delete", usage: "Deletes a role", argumentsUsage: "<role name>", action: .v3(V3.RoleCommands.delete)),
            Command(
                name: "get", usage: "Gets detailed information of a role", argumentsUsage: "<role name>",
                action: .v3(V3.RoleCommands.get)),
            Command(
                name: "grant-permission", usage: "Grants a key to a role",
                argumentsUsage: "[options] <role name> <permission type> <key> [endkey]",
                flags: rangeFlags("grant"), action: .v3(V3.RoleCommands.grantPermission)),
            Command(name: "list", usage: "Lists all roles", action: .v3(V3.RoleCommands.list)),
            Command(
                name: "revoke-permission", usage: "Revokes a key from a role", argumentsUsage: "<role name> <key> [endkey]",
                flags: rangeFlags("revoke"), action: .v3(V3.RoleCommands.revokePermission)),
        ]))

    static let check = Command(
        name: "check", usage: "commands for checking properties of the etcd cluster", argumentsUsage: "<subcommand>",
        action: .group([
            Command(
                name: "datascale",
                usage: "Check the memory usage of holding data for different workloads on a given server endpoint.",
                argumentsUsage: "[options]",
                description:
                    "If no endpoint is provided, localhost will be used. If multiple endpoints are provided, first endpoint will be used.",
                flags: workloadFlags("datascale"), action: .v3(V3.CheckCommands.dataScale)),
            Command(
                name: "perf", usage: "Check the performance of the etcd cluster", argumentsUsage: "[options]",
                flags: workloadFlags("performance", "perf"),
                action: .v3(V3.CheckCommands.performance)),
        ]))

    private static func workloadFlags(_ subject: String, _ name: String? = nil) -> [Flag] {
        [
            Flag(
                "load", kind: .string(default: "s"),
                usage: "The \(subject) check's workload model. Accepted workloads: s(small), m(medium), l(large), xl(xLarge)"),
            Flag(
                "prefix", kind: .string(default: "/etcdctl-check-\(name ?? subject)/"),
                usage: "The prefix for writing the \(subject) check's keys."),
            Flag("auto-compact", kind: .bool, usage: "Compact storage with last revision after test is finished."),
            Flag("auto-defrag", kind: .bool, usage: "Defragment storage after test is finished."),
        ]
    }
}
