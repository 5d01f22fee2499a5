import Ctl
import FoundationEssentials
import GoCompat
import History
import Presentation

/// The commands that etcdctl does not have, and that only read. They serve both key stores, so they do not depend on ETCDCTL_API.
/// See "Who changed what" in docs/history.md.
package enum InspectCommands {
    package static let commands = [history, diff, dump, usage, top, StatusCommand.command]

    package static let progressFlag = Flag(
        "progress", kind: .bool, usage: "report progress even if standard error is not a terminal")
    package static let v3Flag = Flag("v3", kind: .bool, usage: "use the v3 API (the default)")
    private static let storeFlags =
        V3.Invocation.sourceFlags + [
            Flag("v2", kind: .bool, usage: "use the v2 keys, where a prefix names a directory"),
            Flag("v3", kind: .bool, usage: "use the v3 keys (the default, unless only v2 keys match in --source)"),
            consistency,
        ]
    static let consistency = Flag(
        "consistency", kind: .string(default: "l"),
        usage: "Linearizable(l), or Serializable(s), which works without a quorum but may miss recent writes")

    private static let history = Command(
        name: "history", usage: "Shows who changed a key, when, and from which value to which",
        argumentsUsage: "[options] <key>",
        description: """
            Prints the changes oldest first, also those of revisions that have been compacted. With -w json, one object per line.

            <when> is \(Moment.syntax).
            """,
        examples: ["/config/colour", "/config/ --prefix --since '1h ago' --by alice"],
        flags: [
            Flag("prefix", kind: .bool, usage: "show all keys with this prefix"),
            Flag("since", kind: .string(), usage: "show the changes after <when>, instead of all that are retained"),
            Flag("until", kind: .string(), usage: "show the changes up to <when>"),
            Flag("limit", kind: .int, usage: "stop after this many changes; 0 shows all"),
            Flag("last", kind: .int, usage: "show only this many of the newest changes"),
            Flag("brief", kind: .bool, usage: "print one line for each change, without the values"),
            Flag("action", kind: .strings, usage: "show only these actions, such as put or delete,expire"),
            Flag(
                "by", kind: .strings, usage: "show only the changes of this user or client certificate; may be repeated"
            ),
            Flag("exclude", kind: .strings, usage: "leave out the keys with this prefix; may be repeated"),
            Flag("into", kind: .string(), usage: "write the changes to a new SQLite file, as the table history"),
        ] + storeFlags, action: .v3(printHistory))

    private static let diff = Command(
        name: "diff",
        usage: "Shows the keys that differ between two points in time, or between --source and the cluster",
        argumentsUsage: "[options] [prefix] (--from <when> | --source <path>)",
        description: """
            Prints the keys that were added, changed or deleted, in byte order. With -w json, one object per line.

            With --source and no --from, the source is the earlier state and the cluster, which may be etcd, the later one.
            To compare two sources, use `etcliteutl diff`.

            <when> is \(Moment.syntax).
            """,
        examples: ["/config/ --from '10m ago'", "/config/ --source backup.db --brief"],
        flags: [
            Flag("from", kind: .string(), usage: "the earlier point in time"),
            Flag("brief", kind: .bool, usage: "print one line for each key, without the values"),
            Flag(
                "exit-code", kind: .bool,
                usage: "exit with 1 if there are differences, and with 2 if the comparison fails"),
            Flag("to", kind: .string(), usage: "the later point in time, instead of the present"),
            Flag("prefix", kind: .bool, usage: "compare the keys with this prefix (the default)"),
        ] + storeFlags, action: .v3(printDifferences))

    private static let dump: Command = Command(
        name: "dump", usage: "Writes the keys with a prefix as text, for load, or as a table of SQLite",
        argumentsUsage: "[options] [prefix]",
        description: """
            Prints the keys of one revision in byte order, as one JSON object per line. The cluster may be etcd. Kubernetes
            Secrets are not hidden. `etclitectl load` writes such a file to a cluster. For a backup, give --source.

            <when> is \(Moment.syntax).
            """,
        examples: [
            "/config/ > config.jsonl", "/registry/ --at '1h ago' --into cluster.db",
        ],
        flags: [
            Flag("at", kind: .string(), usage: "dump the keys as they were at <when>"),
            Flag(
                "into", kind: .string(),
                usage: "write a new SQLite file with the table keys, in which Kubernetes objects are JSON"),
            Flag("prefix", kind: .bool, usage: "dump the keys with this prefix (the default)"),
        ] + storeFlags, action: .v3(writeDump))

    private static let usage = Command(
        name: "du", usage: "Shows the keys and bytes below a prefix, largest group first",
        argumentsUsage: "[options] [prefix]",
        description: """
            Counts the bytes of the keys and their values, and those of the old revisions that a compaction would remove.

            <when> is \(Moment.syntax).
            """,
        examples: ["/registry/ --depth 2", "--source /var/lib/etclite --at '2h ago'"],
        flags: [
            Flag("at", kind: .string(), usage: "with --source, count the keys as they were at <when>"),
            Flag(
                "depth", kind: .number(default: 1),
                usage: "the number of path components after the prefix that name a group"),
            Flag("prefix", kind: .bool, usage: "count the keys with this prefix (the default)"),
        ] + storeFlags, action: .v3(printUsage))

    private static let top = Command(
        name: "top", usage: "Shows the busiest prefixes and clients", argumentsUsage: "[options]",
        description: "Counts the reads and writes of both APIs on all members for a few seconds. Needs the role root.",
        examples: ["", "--duration 30s --depth 3"],
        flags: [
            Flag(
                "duration", kind: .duration(default: 3_000_000_000, text: "3s", allowsDays: true),
                usage: "how long to count"),
            Flag("depth", kind: .number(default: 2), usage: "the number of directories that name a prefix"),
            Flag("limit", kind: .number(default: 20), usage: "the number of prefixes and of clients to list"),
            Flag("v2", kind: .bool, usage: "count only the requests of the v2 API"),
            Flag("v3", kind: .bool, usage: "count only the requests of the v3 API"),
        ], action: .v3(TopCommand.run))

    @Sendable private static func printHistory(_ invocation: V3.Invocation) async throws {
        guard !invocation.arguments.isEmpty, invocation.flags.int("limit") >= 0 else {
            throw CommandError(usage: "history needs a key, and a --limit that is not negative")
        }
        let flags = invocation.flags
        let last: Int? = flags.given.contains("last") ? try invocation.positive("last") : nil
        guard last == nil || flags.int("limit") == 0 else { throw CommandError(usage: "give either --limit or --last") }
        let filter: ChangeFilter
        do {
            filter = try ChangeFilter(
                actions: flags.list("action"), users: flags.list("by"), excluded: flags.list("exclude"))
        } catch {
            throw CommandError(usage: "--action: \(error)")
        }
        try await query(invocation, isPrefix: flags.bool("prefix")).printHistory(
            since: invocation.moment("since"), until: invocation.moment("until"), filter: filter,
            limit: Int(clamping: flags.int("limit")), last: last, isBrief: flags.bool("brief"),
            into: invocation.text("into"))
    }

    @Sendable private static func printDifferences(_ invocation: V3.Invocation) async throws {
        let from: Moment? = try invocation.moment("from")
        let to: Moment? = try invocation.moment("to")
        let query: KeyQuery = try query(invocation)
        let isBrief: Bool = invocation.flags.bool("brief")
        if from == nil {
            guard !query.source.traits.isLive, to == nil else {
                throw CommandError(
                    usage: "diff needs --from, such as --from '10m ago', or a --source to compare with the cluster")
            }
        }
        let isStrict: Bool = invocation.flags.bool("exit-code")
        let differs: Bool
        do {
            differs =
                if let from {
                    try await query.printDifferences(from: from, to: to, isBrief: isBrief, isStrict: isStrict)
                } else {
                    try await query.printDifferences(
                        from: nil, with: ClusterSource(invocation), at: nil, isBrief: isBrief, isStrict: isStrict)
                }
        } catch  where isStrict { throw CommandError(v3: reason(for: error), status: 2) }
        if differs, isStrict { throw CommandError(text: "", status: 1) }
    }

    @Sendable private static func writeDump(_ invocation: V3.Invocation) async throws {
        let path: String? = invocation.text("into")
        try await KeyQuery.dump(into: path, write: invocation.console.write) {
            guard invocation.arguments.count <= 1 else {
                throw CommandError(
                    usage:
                        "dump takes one prefix; write a file with > FILE, and quote a point in time such as '10m ago'")
            }
            return try (query(invocation), invocation.moment("at"))
        }
    }

    @Sendable private static func printUsage(_ invocation: V3.Invocation) async throws {
        try await query(invocation).printUsage(at: invocation.moment("at"), depth: invocation.positive("depth"))
    }

    private static func query(_ invocation: V3.Invocation, isPrefix: Bool = true) throws -> KeyQuery {
        guard invocation.arguments.count <= 1 else {
            throw CommandError(usage: "expected one key or prefix; quote a point in time such as '10m ago'")
        }
        return try KeyQuery(
            KeyArgument(invocation.arguments.first ?? "", isPrefix: isPrefix),
            in: invocation.source(orElse: ClusterSource(invocation)), isJSON: invocation.printsJSON(),
            line: invocation.console.line, errorLine: invocation.console.errorLine)
    }
}
