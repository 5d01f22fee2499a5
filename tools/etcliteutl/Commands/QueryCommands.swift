import ArgumentParser
import History
import InspectCtl
import Presentation

struct HistoryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Show who changed a key, when, and from which value to which.",
        usage: "etcliteutl history <source> <key> [<options>]",
        discussion: "Prints the changes oldest first; with -w json, one object per line.")

    @OptionGroup var target: KeySource

    @Argument(help: "The key.")
    var key: String

    @Flag(help: "Show all v3 keys that begin with the key, or a v2 node and its descendants.")
    var prefix = false

    @Option(help: Moment.help("Show the changes after this moment, instead of all that are retained"), transform: Moment.option)
    var since: Moment?

    @Option(help: Moment.help("Show the changes up to this moment"), transform: Moment.option)
    var until: Moment?

    @Option(help: ArgumentHelp("Stop after this many changes; 0 shows all.", valueName: "count"))
    var limit: UInt = 0

    @Flag(help: "Print one line for each change, without the values.")
    var brief = false

    @Option(help: ArgumentHelp("Show only these actions, such as put or delete,expire.", valueName: "names"))
    var action: [String] = []

    @Option(help: ArgumentHelp("Show only the changes of this user or client certificate; may be repeated.", valueName: "name"))
    var by: [String] = []

    @Option(help: ArgumentHelp("Leave out the keys with this prefix; may be repeated.", valueName: "prefix"))
    var exclude: [String] = []

    @OptionGroup var common: CommonOptions

    func run() async throws {
        let filter: ChangeFilter
        do { filter = try ChangeFilter(actions: action, users: by, excluded: exclude) } catch {
            throw ValidationError("--action: \(error)")
        }
        try await target.query(key, isPrefix: prefix, common).printHistory(
            since: since, until: until, filter: filter, limit: Int(clamping: limit), isBrief: brief)
    }
}

struct DiffCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Show the keys that differ between two moments.",
        usage: "etcliteutl diff <source> [<prefix>] --from <when> [<options>]",
        discussion: "Prints the keys in byte order; with -w json, one object per line.")

    @OptionGroup var target: KeySource

    @Argument(help: "The v3 prefix or the v2 directory to compare (default: all keys).")
    var prefix: String?

    @Option(help: Moment.help("The earlier moment"), transform: Moment.option)
    var from: Moment

    @Option(help: Moment.help("The later moment, instead of the present"), transform: Moment.option)
    var to: Moment?

    @OptionGroup var common: CommonOptions

    func run() async throws { try await target.query(prefix, common).printDifferences(from: from, to: to) }
}

struct UsageCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "du", abstract: "Show the keys and bytes below a prefix, largest group first.",
        usage: "etcliteutl du <source> [<prefix>] [<options>]",
        discussion: "Counts the bytes of the keys and their values, without earlier revisions.")

    @OptionGroup var target: KeySource

    @Argument(help: "The v3 prefix or the v2 directory to count (default: all keys).")
    var prefix: String?

    @Option(help: Moment.help("Count the keys as they were at this moment"), transform: Moment.option)
    var at: Moment?

    @Option(help: ArgumentHelp("The number of path components after the prefix that name a group.", valueName: "count"))
    var depth = 1

    @OptionGroup var common: CommonOptions

    func run() async throws {
        guard depth > 0 else { throw ValidationError("--depth must be at least 1") }
        try await target.query(prefix, common).printUsage(at: at, depth: depth)
    }
}
