import GoCompat
import OperatorText

/// The `completion` command: generates shell completion scripts and the manual page from the flag and command tables.
enum CompletionCommand {
    @Sendable static func run(_ invocation: Invocation) async throws {
        try print(manual(invocation.context), invocation)
    }

    static func print(_ manual: ProgramManual, _ invocation: Invocation) throws(CommandError) {
        guard invocation.arguments.count == 1, let text = invocation.arguments.first.flatMap(manual.text) else {
            throw CommandError(lines: "Provide a shell name (bash, zsh or fish), or man for the manual page")
        }
        invocation.console.out(text)
    }

    private static func manual(_ context: ControlContext) -> ProgramManual {
        let v2Names = GlobalOptions.flags.map(\.name)
        return ProgramManual(
            name: "etclitectl", aliases: ["etcdctl"], summary: "a command line client for etclite and etcd",
            version: context.program.isOfEtcd ? HelpText.version : BuildVersion.etclite, chapter: 1,
            synopsis: ["etclitectl [global options] command [command options] [arguments...]"],
            options: [
                ("Global options", (GlobalOptions.flags + CommandLineRunner.programFlags).map(describe)),
                ("Global options of API 3", V3.Options.flags.filter { !v2Names.contains($0.name) }.map(describe)),
            ],
            commands: merged(
                CommandTable.commands.map(describe), V3.CommandTable.commands.filter(\.isSupported).map(describe)),
            ownCommands: context.extraCommands.map(describe),
            sections: [
                ProgramManual.Section(
                    "Description",
                    [
                        "Reads, writes and watches the keys of a cluster, and manages its members, users and roles, as etcdctl does.",
                        "If ETCDCTL_API is set, it selects the API version for all commands. Otherwise, a command that exists in only one version uses that version (2: set, mk, ls; 3: put, txn, lease), and a command that exists in both (get, watch, member, user, role, auth) uses version 3, unless it is written as only version 2 allows, such as watch --recursive or member add NAME URL. If version 3 has no such key, get KEY also looks in the v2 store.",
                        "The commands of etclite work under either version and accept the global options of both. They use the v3 keys unless --v2 is given.",
                        "With --source, revert and kube read the past from a data directory, a backup or an archive, and the cluster may be etcd.",
                    ]),
                ProgramManual.Section(
                    "Environment",
                    [
                        "ETCDCTL_ENDPOINTS, ETCDCTL_USERNAME, ETCDCTL_CERT_FILE, ETCDCTL_KEY_FILE, ETCDCTL_CA_FILE and similar variables set the global options of the same name. NO_COLOR disables colours."
                    ]),
                ProgramManual.Section(
                    "Exit status",
                    [
                        "0: success. 1: invalid arguments, or the output cannot be written. 2: connection failure. 3: unknown command. 4: server error. 5: the cluster is not healthy."
                    ]),
            ], seeAlso: ["etclite (8)", "etcliteutl (1)"])
    }

    /// Merges two command lists. A command that exists in both appears once, with the union of its options.
    private static func merged(_ primary: [ProgramManual.Command], _ secondary: [ProgramManual.Command])
        -> [ProgramManual
        .Command]
    {
        var commands = primary
        for other in secondary {
            guard let index = primary.firstIndex(where: { $0.name == other.name }) else {
                commands.append(other)
                continue
            }
            let own = primary[index]
            let forms = own.operands == other.operands ? [own.operands] : [own.operands, other.operands]
            commands[index].operands = forms.filter { !$0.isEmpty }.joined(separator: " | ")
            commands[index].options += other.options.filter { !own.options.map(\.names.first).contains($0.names.first) }
            commands[index].commands = merged(own.commands, other.commands)
        }
        return commands
    }

    static func describe(_ flag: Flag) -> ProgramManual.Option {
        let isFile = ["file", "snap", "cert", "key", "cacert", "source", "plan"].contains(where: flag.name.hasSuffix)
        let value: ProgramManual.Option.Value =
            switch flag.kind {
            case .bool, .boolDefaultTrue: .none
            case .string where flag.name == "write-out": .words(["fields", "json", "protobuf", "simple", "table"])
            case .string where flag.name == "output": .words(["simple", "extended", "json"])
            case .string where flag.name.hasSuffix("-dir"): .directory
            case .string: isFile ? .file : .any
            case .strings, .int, .number, .duration: .any
            }
        return ProgramManual.Option(flag.names.map { ($0.count == 1 ? "-" : "--") + $0 }, value, flag.helpUsage)
    }

    static func describe(_ command: Command) -> ProgramManual.Command { describe(command, below: "etclitectl") }

    private static func describe(_ command: Command, below parent: String) -> ProgramManual.Command {
        let path = "\(parent) \(command.name)"
        var members: [Command] = []
        if case .group(let commands) = command.action { members = commands }
        for position in members.indices { members[position].flags += command.flags }
        let formats = ProgramManual.Option(["--output", "-o"], .words(["yaml", "json"]), "the output format")
        return ProgramManual.Command(
            command.name, command.usage, operands: command.argumentsUsage,
            options: command.flags.map(describe) + (command.printsYAML ? [formats] : []),
            commands: members.filter(\.isSupported).map { describe($0, below: path) },
            words: command.name == "completion" ? ["bash", "zsh", "fish", "man"] : [],
            examples: command.exampleLines(path: path))
    }
}
