import GoCompat
import OperatorText

/// The command line of etcd's offline tool. The program has it under the name `etcdutl`, and `etcliteutl` passes it the
/// commands that it does not have itself.
package enum Etcdutl {
    /// Whether a command line of `etcliteutl`, without the program name, is one of etcdutl's.
    package static func hasCommand(in words: [String]) -> Bool {
        let name = V3.Runner.operands(of: words).map(\.word).first { $0 != "help" }
        return ["snapshot", "hashkv", "defrag", "version"].contains(name)
    }

    static let flags =
        V3.Options.flags.filter { ["write-out", "etcd-version"].contains($0.names.first) } + [
            Flag(
                "timeout", kind: .duration(default: 10_000_000_000, text: "10s"),
                usage: "no effect: a file that a server has locked is an error at once")
        ]

    static let commands: [Command] = [
        Command(
            name: "backup", usage: "Copies a data directory into one for a new single-member cluster",
            flags: CommandTable.backup.flags, action: .v2(backup)),
        Command(
            name: "defrag", usage: "Returns the free space in a stopped member's data directory to the file system",
            flags: [Flag("data-dir", kind: .string(), usage: "the data directory (required)")],
            action: .v3(V3.OfflineCommands.defragment)),
        Command(
            name: "hashkv", usage: "Prints the hash of the keys in a snapshot", argumentsUsage: "<filename>",
            description: """
                Prints the hash, the revision that was hashed, and the compaction revision. A file in etcd's format has the hash that
                etcd reports for it; an etclite backup has the hash that etclite reports.
                """,
            flags: [Flag("rev", kind: .int, usage: "the revision to hash (default: the latest)")],
            action: .v3(V3.OfflineCommands.hash)),
        Command(
            name: "snapshot", usage: "Manages etcd node snapshots", argumentsUsage: "<subcommand>",
            action: .group([
                V3.CommandTable.snapshotRestore, V3.CommandTable.snapshotStatus,
                .unsupported(
                    "save", "it needs a running server; run: etcdctl snapshot save FILE", status: CommandError.badUsage),
            ])),
        V3.CommandTable.version(of: "etcdutl"),
        Command(
            name: "completion", usage: CommandTable.completion.usage,
            argumentsUsage: CommandTable.completion.argumentsUsage,
            action: .v2(completion)),
        .unsupported("check", "etclite keeps serving v2 keys; to check a data directory, run: etcliteutl verify DIR"),
        .unsupported(
            "migrate", "a server upgrades its files when it starts; to go back to etcd, run: etcliteutl export"),
        .unsupported("hash", "etclite has no bbolt buckets; run: etcdutl hashkv FILE"),
        .unsupported("list-bucket", "etclite has no bbolt buckets; run: sqlite3 -readonly DIR/member/tree.db .tables"),
        .unsupported("iterate-bucket", "etclite has no bbolt buckets; run: etcliteutl ls DIR"),
    ]

    /// Without a directory, the v2 command would download from a server.
    @Sendable private static func backup(_ invocation: Invocation) async throws {
        guard !invocation.flags.string("data-dir").isEmpty else {
            throw CommandError(v3: "required flag(s) \"data-dir\" not set")
        }
        try await BackupCommand.run(invocation)
    }

    @Sendable private static func completion(_ invocation: Invocation) async throws {
        try CompletionCommand.print(
            ProgramManual(
                name: "etcdutl", summary: "etcd's offline commands for etclite", version: BuildVersion.etclite,
                chapter: 1,
                synopsis: ["etcdutl command [options] [arguments...]"],
                options: [("Global options", flags.map(CompletionCommand.describe))],
                commands: commands.filter(\.isSupported).map(CompletionCommand.describe),
                sections: [
                    ProgramManual.Section(
                        "Description",
                        ["Inspects and restores snapshots in etcd's format and in etclite's, with etcdutl's syntax."])
                ], seeAlso: ["etcliteutl (1)", "etclitectl (1)"]), invocation)
    }
}
