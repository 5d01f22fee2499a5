import GoCompat

extension V3 {
    /// The v3 commands, in etcdctl's order.
    enum CommandTable {
        static let commands: [Command] =
            [
                get, put, del, txn, compaction, alarm, defrag, endpoint, moveLeader, watch, version(of: "etcdctl"),
                lease,
                member, snapshot, mirror,
                lock, elect, auth, user,
                role, check, DowngradeCommands.command, Ctl.CommandTable.completion,
                .unsupported("diagnosis", "use the commands endpoint status, endpoint health and top instead"),
                .unsupported("migrate", "etclite keeps serving the v2 keys, so they need no conversion"),
            ]

        private static func bool(_ name: String, _ usage: String) -> Flag { Flag(name, kind: .bool, usage: usage) }
        private static func text(_ name: String, _ usage: String, default value: String = "") -> Flag {
            Flag(name, kind: .string(default: value), usage: usage)
        }

        static let get = Command(
            name: "get", usage: "Gets the key or a range of keys", argumentsUsage: "[options] <key> [range_end]",
            flags: [
                text("consistency", "Linearizable(l) or Serializable(s)", default: "l"),
                text("order", "Order of results; ASCEND or DESCEND (ASCEND by default)"),
                text("sort-by", "Sort target; CREATE, KEY, MODIFY, VALUE, or VERSION"),
                Flag("limit", kind: .int, usage: "Maximum number of results"),
                bool("prefix", "Get keys with matching prefix"),
                bool("from-key", "Get keys that are greater than or equal to the given key using byte compare"),
                Flag("rev", kind: .int, usage: "Specify the kv revision"), bool("keys-only", "Get only the keys"),
                bool("count-only", "Get only the count"),
                bool("print-value-only", "Only write values when using the \"simple\" output format"),
                Flag("min-create-rev", kind: .int, usage: "Leave out keys that were created before this revision"),
                Flag("max-create-rev", kind: .int, usage: "Leave out keys that were created after this revision"),
                Flag("min-mod-rev", kind: .int, usage: "Leave out keys that were last changed before this revision"),
                Flag("max-mod-rev", kind: .int, usage: "Leave out keys that were last changed after this revision"),
                bool("stream", "No effect: the result is the same"),
            ], action: .v3(KeyCommands.get))

        private static let put = Command(
            name: "put", usage: "Puts the given key into the store",
            argumentsUsage: "[options] <key> <value> (<value> can also be given from stdin)",
            description: """
                Puts the given key into the store.

                When <value> begins with '-', <value> is interpreted as a flag.
                Insert '--' for workaround:

                $ put <key> -- <value>
                $ put -- <key> <value>

                If <value> is omitted, it is read from standard input, unless '--ignore-value' is set.
                """,
            flags: [
                text("lease", "lease ID (in hexadecimal) to attach to the key", default: "0"),
                bool("prev-kv", "return the previous key-value pair before modification"),
                bool("ignore-value", "updates the key using its current value"),
                bool("ignore-lease", "updates the key using its current lease"),
            ], action: .v3(KeyCommands.put))

        private static let del = Command(
            name: "del", usage: "Removes the specified key or range of keys [key, range_end)",
            argumentsUsage: "[options] <key> [range_end]",
            flags: [
                bool("prefix", "delete keys with matching prefix"), bool("prev-kv", "return deleted key-value pairs"),
                bool("from-key", "delete keys that are greater than or equal to the given key using byte compare"),
                bool("range", "no effect: a range is deleted without a warning or a delay"),
            ], action: .v3(KeyCommands.del))

        /// The commands that are allowed in a transaction.
        static let operations = [get, put, del]

        private static let txn = Command(
            name: "txn", usage: "Txn processes all the requests in one transaction", argumentsUsage: "[options]",
            flags: [Flag("interactive", "i", kind: .bool, usage: "Input transaction in interactive mode")],
            action: .v3(TransactionCommand.run))

        private static let compaction = Command(
            name: "compaction", usage: "Compacts the event history in etcd", argumentsUsage: "[options] <revision>",
            flags: [bool("physical", "'true' to wait for compaction to physically remove all old revisions")],
            action: .v3(KeyCommands.compact))

        private static let alarm = Command(
            name: "alarm", usage: "Alarm related commands", argumentsUsage: "<subcommand>",
            action: .group([
                Command(name: "disarm", usage: "Disarms all alarms", action: .v3(MaintenanceCommands.disarm)),
                Command(name: "list", usage: "Lists all alarms", action: .v3(MaintenanceCommands.alarms)),
            ]))

        private static let cluster = bool("cluster", "use all endpoints from the cluster member list")

        private static let defrag = Command(
            name: "defrag", usage: "Defragments the storage of the etcd members with given endpoints",
            flags: [
                cluster, text("data-dir", "Optional. If present, defragments a data directory not in use by etcd."),
            ],
            action: .v3(MaintenanceCommands.defragment))

        private static let endpoint = Command(
            name: "endpoint", usage: "Endpoint related commands", argumentsUsage: "<subcommand>", flags: [cluster],
            action: .group([
                Command(
                    name: "hashkv", usage: "Prints the KV history hash for each endpoint in --endpoints",
                    flags: [Flag("rev", kind: .int, usage: "maximum revision to hash (default: all revisions)")],
                    action: .v3(EndpointCommands.hash)),
                Command(
                    name: "health", usage: "Checks the healthiness of endpoints specified in `--endpoints` flag",
                    action: .v3(EndpointCommands.health)),
                Command(
                    name: "status", usage: "Prints out the status of endpoints specified in `--endpoints` flag",
                    description: """
                        When --write-out is set to simple, this command prints out comma-separated status lists for each endpoint.
                        The items in the lists are endpoint, ID, version, db size, is leader, is learner, raft term, raft index, raft applied index, errors.
                        """, action: .v3(EndpointCommands.status)),
            ]))

        private static let moveLeader = Command(
            name: "move-leader", usage: "Transfers leadership to another etcd cluster member.",
            argumentsUsage: "<transferee-member-id>",
            action: .v3(MaintenanceCommands.moveLeader))

        private static let watch = Command(
            name: "watch", usage: "Watches events stream on keys or prefixes",
            argumentsUsage: "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
            flags: [Flag("interactive", "i", kind: .bool, usage: "Interactive mode")] + watchFlags,
            action: .v3(WatchCommand.run))

        /// Also accepted by each `watch` line in interactive mode.
        static let watchFlags = [
            bool("prefix", "Watch on a prefix if prefix is set"),
            Flag("rev", kind: .int, usage: "Revision to start watching"),
            bool("prev-kv", "get the previous key-value pair before the event happens"),
            bool("progress-notify", "print the revision periodically while there are no events"),
        ]

        static func version(of program: String) -> Command {
            Command(
                name: "version", usage: "Prints the version of \(program)",
                action: .v3 {
                    $0.console.out($0.options.release.versionText(of: program) + $0.context.program.releaseLine)
                })
        }

        private static let lease = Command(
            name: "lease", usage: "Lease related commands", argumentsUsage: "<subcommand>",
            action: .group([
                Command(
                    name: "grant", usage: "Creates leases", argumentsUsage: "<ttl>", action: .v3(LeaseCommands.grant)),
                Command(
                    name: "keep-alive", usage: "Keeps leases alive (renew)", argumentsUsage: "[options] <leaseID>",
                    flags: [bool("once", "Resets the keep-alive time to its original value and exits immediately")],
                    action: .v3(LeaseCommands.keepAlive)),
                Command(name: "list", usage: "List all active leases", action: .v3(LeaseCommands.list)),
                Command(
                    name: "revoke", usage: "Revokes leases", argumentsUsage: "<leaseID>",
                    action: .v3(LeaseCommands.revoke)),
                Command(
                    name: "timetolive", usage: "Get lease information", argumentsUsage: "<leaseID> [options]",
                    flags: [bool("keys", "Get keys attached to this lease")], action: .v3(LeaseCommands.timeToLive)),
            ]))

        private static let member = Command(
            name: "member", usage: "Membership related commands", argumentsUsage: "<subcommand>",
            action: .group([
                Command(
                    name: "add", usage: "Adds a member into the cluster", argumentsUsage: "<memberName> [options]",
                    flags: [
                        text("peer-urls", "comma separated peer URLs for the new member."),
                        bool("learner", "indicates if the new member is raft learner"),
                    ],
                    action: .v3(MemberCommands.add)),
                Command(
                    name: "list", usage: "Lists all members in the cluster",
                    description: """
                        When --write-out is set to simple, this command prints out comma-separated member lists for each endpoint.
                        The items in the lists are ID, Status, Name, Peer Addrs, Client Addrs, Is Learner.
                        """, flags: [text("consistency", "Linearizable(l) or Serializable(s)", default: "l")],
                    action: .v3(MemberCommands.list)),
                Command(
                    name: "promote", usage: "Promotes a non-voting member in the cluster", argumentsUsage: "<memberID>",
                    description: "Promotes a non-voting learner member to a voting one in the cluster.",
                    action: .v3(MemberCommands.promote)),
                Command(
                    name: "remove", usage: "Removes a member from the cluster", argumentsUsage: "<memberID>",
                    action: .v3(MemberCommands.remove)),
                Command(
                    name: "update", usage: "Updates a member in the cluster", argumentsUsage: "<memberID> [options]",
                    flags: [text("peer-urls", "comma separated peer URLs for the updated member.")],
                    action: .v3(MemberCommands.update)),
            ]))

        private static let snapshot = Command(
            name: "snapshot", usage: "Manages etcd node snapshots", argumentsUsage: "<subcommand>",
            action: .group([
                snapshotRestore,
                Command(
                    name: "save", usage: "Stores an etcd node backend snapshot to a given file",
                    argumentsUsage: "<filename>",
                    action: .v3(SnapshotCommands.save)),
                snapshotStatus,
            ]))

        static let snapshotRestore = Command(
            name: "restore", usage: "Restores an etcd member snapshot to an etcd directory",
            argumentsUsage: "<filename> [options]",
            flags: [
                text("data-dir", "Path to the data directory"),
                text("wal-dir", "Path to the WAL directory (use --data-dir if none given)"),
                text(
                    "initial-cluster", "Initial cluster configuration for restore bootstrap",
                    default: "default=http://localhost:2380"),
                text(
                    "initial-cluster-token", "Initial cluster token for the etcd cluster during restore bootstrap",
                    default: "etcd-cluster"),
                text(
                    "initial-advertise-peer-urls",
                    "List of this member's peer URLs to advertise to the rest of the cluster",
                    default: "http://localhost:2380"),
                text("name", "Human-readable name for this member", default: "default"),
                bool(
                    "skip-hash-check", "Ignore snapshot integrity hash value (required if copied from data directory)"),
                text("initial-memory-map-size", "No effect: it tunes bbolt", default: "0"),
                text("bump-revision", BackupCommand.bumpUsage),
                bool(
                    "mark-compacted",
                    "Mark the latest revision after restore as the point of scheduled compaction"
                ),
            ], action: .v3(SnapshotCommands.restore))

        static let snapshotStatus = Command(
            name: "status", usage: "Gets backend snapshot status of a given file", argumentsUsage: "<filename>",
            description: """
                When --write-out is set to simple, this command prints out comma-separated status lists for each endpoint.
                The items in the lists are hash, revision, total keys, total size.
                """, action: .v3(SnapshotCommands.status))

        private static let mirror = Command(
            name: "make-mirror", usage: "Makes a mirror at the destination etcd cluster",
            argumentsUsage: "[options] <destination>",
            flags: [
                text("prefix", "Key-value prefix to mirror"),
                text(
                    "dest-prefix",
                    "destination prefix to mirror a prefix to a different prefix in the destination cluster"),
                bool("no-dest-prefix", "mirror key-values to the root of the destination cluster"),
                text("dest-user", "username[:password] for the destination cluster"),
                text("dest-password", "password for the destination cluster, if --dest-user has none"),
                Flag(
                    "rev", kind: .int,
                    usage: "replicate the changes from this revision on, without copying the keys first"),
                Flag(
                    "max-txn-ops", kind: .number(default: 128),
                    usage: "the most operations in one transaction at the destination"
                ),
                text("dest-cert", "Identify secure client using this TLS certificate file for the destination cluster"),
                text("dest-key", "Identify secure client using this TLS key file"),
                text("dest-cacert", "Verify certificates of TLS enabled secure servers using this CA bundle"),
                Flag(
                    "dest-insecure-transport", kind: .boolDefaultTrue,
                    usage: "Disable transport security for client connections"),
            ], action: .v3(MirrorCommand.run))

        private static let lock = Command(
            name: "lock", usage: "Acquires a named lock", argumentsUsage: "<lockname> [exec-command arg1 arg2 ...]",
            flags: [Flag("ttl", kind: .number(default: 10), usage: "timeout for session")], action: .v3(LockCommand.run)
        )

        private static let elect = Command(
            name: "elect", usage: "Observes and participates in leader election",
            argumentsUsage: "<election-name> [proposal]",
            flags: [Flag("listen", "l", kind: .bool, usage: "observation mode")], action: .v3(ElectCommand.run))

        private static let auth = Command(
            name: "auth", usage: "Enable or disable authentication", argumentsUsage: "<enable or disable>",
            action: .group([
                Command(name: "disable", usage: "Disables authentication", action: .v3(AuthCommands.disable)),
                Command(name: "enable", usage: "Enables authentication", action: .v3(AuthCommands.enable)),
                Command(name: "status", usage: "Returns authentication status", action: .v3(AuthCommands.status)),
            ]))

        private static let interactive = Flag(
            "interactive", kind: .boolDefaultTrue, usage: "Read password from stdin instead of interactive terminal")

        private static let user = Command(
            name: "user", usage: "User related commands", argumentsUsage: "<subcommand>",
            action: .group([
                Command(
                    name: "add", usage: "Adds a new user", argumentsUsage: "<user name or user:password> [options]",
                    flags: [
                        interactive,
                        Flag("new-user-password", kind: .string(), usage: "Supply password from the command line flag"),
                        Flag("no-password", kind: .bool, usage: "Create a user without password (CN based auth only)"),
                    ], action: .v3(UserCommands.add)),
                Command(
                    name: "delete", usage: "Deletes a user", argumentsUsage: "<user name>",
                    action: .v3(UserCommands.delete)),
                Command(
                    name: "get", usage: "Gets detailed information of a user", argumentsUsage: "<user name> [options]",
                    flags: [Flag("detail", kind: .bool, usage: "Show permissions of roles granted to the user")],
                    action: .v3(UserCommands.get)),
                Command(
                    name: "grant-role", usage: "Grants a role to a user", argumentsUsage: "<user name> <role name>",
                    action: .v3(UserCommands.grantRole)),
                Command(name: "list", usage: "Lists all users", action: .v3(UserCommands.list)),
                Command(
                    name: "passwd", usage: "Changes password of user", argumentsUsage: "<user name> [options]",
                    flags: [
                        Flag(
                            "interactive", kind: .boolDefaultTrue,
                            usage: "If true, read password from stdin instead of interactive terminal")
                    ],
                    action: .v3(UserCommands.changePassword)),
                Command(
                    name: "revoke-role", usage: "Revokes a role from a user", argumentsUsage: "<user name> <role name>",
                    action: .v3(UserCommands.revokeRole)),
            ]))

        /// - Parameter verb: `grant` or `revoke`.
        private static func rangeFlags(_ verb: String) -> [Flag] {
            [
                Flag("prefix", kind: .bool, usage: "\(verb) a prefix permission"),
                bool(
                    "from-key",
                    "\(verb) a permission of keys that are greater than or equal to the given key using byte compare"),
            ]
        }

        private static let role = Command(
            name: "role", usage: "Role related commands", argumentsUsage: "<subcommand>",
            action: .group([
                Command(
                    name: "add", usage: "Adds a new role", argumentsUsage: "<role name>", action: .v3(RoleCommands.add)),
                Command(
                    name: "delete", usage: "Deletes a role", argumentsUsage: "<role name>",
                    action: .v3(RoleCommands.delete)),
                Command(
                    name: "get", usage: "Gets detailed information of a role", argumentsUsage: "<role name>",
                    action: .v3(RoleCommands.get)),
                Command(
                    name: "grant-permission", usage: "Grants a key to a role",
                    argumentsUsage: "[options] <role name> <permission type> <key> [endkey]",
                    flags: rangeFlags("grant"), action: .v3(RoleCommands.grantPermission)),
                Command(name: "list", usage: "Lists all roles", action: .v3(RoleCommands.list)),
                Command(
                    name: "revoke-permission", usage: "Revokes a key from a role",
                    argumentsUsage: "<role name> <key> [endkey]",
                    flags: rangeFlags("revoke"), action: .v3(RoleCommands.revokePermission)),
            ]))

        private static let check = Command(
            name: "check", usage: "commands for checking properties of the etcd cluster",
            argumentsUsage: "<subcommand>",
            action: .group([
                Command(
                    name: "datascale",
                    usage: "Check the memory usage of holding data for different workloads on a given server endpoint.",
                    argumentsUsage: "[options]",
                    description:
                        "If no endpoint is provided, localhost will be used. If multiple endpoints are provided, first endpoint will be used.",
                    flags: workloadFlags("datascale"), action: .v3(CheckCommands.dataScale)),
                Command(
                    name: "perf", usage: "Check the performance of the etcd cluster", argumentsUsage: "[options]",
                    flags: workloadFlags("performance", "perf"),
                    action: .v3(CheckCommands.performance)),
            ]))

        private static func workloadFlags(_ subject: String, _ name: String? = nil) -> [Flag] {
            [
                text(
                    "load",
                    "The \(subject) check's workload model. Accepted workloads: s(small), m(medium), l(large), xl(xLarge)",
                    default: "s"),
                Flag(
                    "prefix", kind: .string(default: "/etcdctl-check-\(name ?? subject)/"),
                    usage: "The prefix for writing the \(subject) check's keys."),
                Flag("auto-compact", kind: .bool, usage: "Compact storage with last revision after test is finished."),
                Flag("auto-defrag", kind: .bool, usage: "Defragment storage after test is finished."),
            ]
        }
    }
}
