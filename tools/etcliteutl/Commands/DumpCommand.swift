import ArgumentParser
import History
import InspectCtl
import Presentation

struct DumpCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "dump",
        abstract: "Write the keys with a prefix as text, for etclitectl load, or as a table of SQLite.",
        usage: "etcliteutl dump <source> [<prefix>] [<options>]",
        discussion: """
            Prints the keys of one revision in byte order, as one JSON object per line. Kubernetes Secrets are not hidden. To \
            copy the keys to a cluster, give the file to etclitectl load.
            """
    ).withExamples("backup.db /config/ > config.jsonl", "/var/lib/etclite /registry/ --at '1h ago' --into k8s.db")

    @OptionGroup var target: KeySource

    @Argument(help: "The v3 prefix or the v2 directory to dump (default: all keys).")
    var prefix: String?

    @Flag(name: .customLong("prefix"), help: "Dump the keys with this prefix (the default).")
    var hasPrefixFlag: Bool = false

    @Option(help: Moment.help("Dump the keys as they were at this point in time"), transform: Moment.option)
    var at: Moment?

    @Option(
        help: ArgumentHelp(
            "Write a new SQLite file with the table keys, in which Kubernetes objects are JSON.", valueName: "file"))
    var into: String?

    @OptionGroup var common: CommonOptions

    func run() async throws {
        try await KeyQuery.dump(into: into, write: Output.write) {
            (target.query(try target.argument(prefix), common), at)
        }
    }
}
