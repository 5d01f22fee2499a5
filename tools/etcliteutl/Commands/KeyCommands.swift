import ArgumentParser
import History
import OperatorText
import Presentation
import Recovery
import StorageFiles

import enum GoCompat.JSONValue

struct ListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List the keys with a prefix, or those in a v2 directory.",
        usage: "etcliteutl ls <source> [<prefix>] [<options>]",
        discussion:
            "Prints one key per line; directories end with a slash. With -w json, prints one object per line. Only writes that are known to be committed are included."
    ).withExamples("backup.db /config/ --long", "/var/lib/etclite /config/ --at '1h ago'")

    @OptionGroup var target: KeySource

    @Argument(help: "The v3 prefix or the v2 directory to list (default: all keys).")
    var prefix: String?

    @Flag(name: .customLong("prefix"), help: "List the keys with this prefix (the default).")
    var hasPrefixFlag = false

    @Option(help: Moment.help("List the keys as they were at this point in time"), transform: Moment.option)
    var at: Moment?

    @Flag(name: .shortAndLong, help: "List v2 directories recursively.")
    var recursive = false

    @Flag(help: "Include hidden v2 keys, whose names begin with an underscore.")
    var hidden = false

    @Flag(name: .shortAndLong, help: "Add each value if it is short, and otherwise its type and size.")
    var long = false

    @OptionGroup var common: CommonOptions

    func run() async throws {
        var output: Output.Buffer = Output.Buffer()
        defer { output.flush() }
        try await target.files(common).read(KeyArgument(target.argument(prefix) ?? "", isPrefix: true), at: at) {
            view, keys, index in
            if let path = keys.subtree {
                return try view.visitTree(path, at: index, recursive: recursive, hidden: hidden) {
                    print($0, $1, in: .v2, to: &output)
                }
            }
            try view.scan(keys, at: index, withValues: common.json || long) { key, state in
                print(key, state, in: .v3, to: &output)
                return .next
            }
        }
    }

    private func print(_ key: [UInt8], _ state: KeyState, in space: KeySpace, to output: inout Output.Buffer) {
        if common.json { return output.print(json: json(key, state, in: space)) }
        let suffix = state.isDirectory ? "/" : long ? "  " + ValueDisplay(state.value, of: key).summary : ""
        output.print(KeyFormat.format(key) + suffix)
    }
}

struct GetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Print the value of a key.",
        usage: "etcliteutl get <source> <key> [<options>]",
        discussion: """
            On a terminal, or with --pretty, Kubernetes objects are shown as YAML without Secret data, JSON is indented, and \
            binary values are a hexadecimal dump. A file or a pipe gets the stored bytes, and a newline if they are text; for a \
            Secret, that needs --raw. With -w json, also prints the key's metadata. Only writes that are known to be committed \
            are included.
            """
    ).withExamples("backup.db /config/colour", "/var/lib/etclite /config/colour --at @567 --raw")

    @OptionGroup var target: KeySource

    @Argument(help: "The key to read.")
    var key: String?

    @Option(help: Moment.help("Read the key as it was at this point in time"), transform: Moment.option)
    var at: Moment?

    @Flag(help: "Print the value byte for byte, without a newline. A terminal gets control characters escaped.")
    var raw = false

    @Flag(help: "Format the value as on a terminal.")
    var pretty = false

    @OptionGroup var common: CommonOptions

    func validate() throws {
        if raw, common.json { throw ValidationError("give either --raw or -w json") }
        if pretty, raw || common.json { throw ValidationError("give --pretty without --raw and -w json") }
        _ = try target.key(key)
    }

    func run() async throws {
        let key = try target.key(key)
        try await target.files(common).read(KeyArgument(key, isPrefix: false), at: at) { view, keys, index in
            let name = KeyFormat.format(KeyFormat.parse(key))
            guard let state = try view.state(of: keys.range.start, in: keys.space, at: index) else {
                throw StorageError.rejected("\(name): key not found")
            }
            if keys.space == .v2, target.space == nil, view.isV3Used {
                Output.note("this key is in the v2 store, not in v3; name the API with --v2 or --v3")
            }
            if common.json { return Output.print(json: json(keys.range.start, state, in: keys.space)) }
            guard !state.isDirectory else {
                throw StorageError.rejected("\(name): is a directory; list it with etcliteutl ls")
            }
            if raw { return Output.write(Output.isTerminal ? SafeText.forTerminal(state.value) : state.value) }
            let display = ValueDisplay(
                state.value, of: keys.range.start, modRevision: keys.space == .v3 ? state.modified : nil)
            if pretty || Output.isTerminal {
                // The lines of a display are limited in number, and have their tabs escaped.
                let text = display.format == .text ? String(decoding: state.value, as: UTF8.self) : display.text
                return Output.print(text)
            }
            guard display.object?.isSecret != true, display.format != .hidden else {
                throw StorageError.rejected(
                    "\(name) is a Secret; add --raw for its stored bytes, or --pretty to see it without its data")
            }
            // A newline would spoil a binary value for the program that reads it.
            Output.write(state.value + (SafeText.isText(state.value[...]) ? [UInt8(ascii: "\n")] : []))
        }
    }
}

private func json(_ key: [UInt8], _ state: KeyState, in space: KeySpace) -> JSONValue {
    let name: JSONValue = ["api": space.name, "key": JSONBytes(key)]
    return name.adding(state.json(of: key, in: space))
}

struct HistoryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Show who changed a key, when, and from which value to which.",
        usage: "etcliteutl history <source> <key> [<options>]",
        discussion: "Prints the changes oldest first; with -w json, one object per line."
    ).withExamples("/var/lib/etclite /config/colour", "/mnt/archive /config/ --prefix --since '2d ago'")

    @OptionGroup var target: KeySource

    @Argument(help: "The key.")
    var key: String?

    @Flag(help: "Show all v3 keys that begin with the key, or a v2 node and its descendants.")
    var prefix = false

    @Option(
        help: Moment.help("Show the changes after this point in time, instead of all that are retained"),
        transform: Moment.option)
    var since: Moment?

    @Option(help: Moment.help("Show the changes up to this point in time"), transform: Moment.option)
    var until: Moment?

    @Option(help: ArgumentHelp("Stop after this many changes; 0 shows all.", valueName: "count"))
    var limit: UInt = 0

    @Option(help: ArgumentHelp("Show only this many of the newest changes.", valueName: "count"))
    var last: Int?

    @Flag(help: "Print one line for each change, without the values.")
    var brief = false

    @Option(help: ArgumentHelp("Show only these actions, such as put or delete,expire.", valueName: "names"))
    var action: [String] = []

    @Option(
        help: ArgumentHelp(
            "Show only the changes of this user or client certificate; may be repeated.", valueName: "name"))
    var by: [String] = []

    @Option(help: ArgumentHelp("Leave out the keys with this prefix; may be repeated.", valueName: "prefix"))
    var exclude: [String] = []

    @Option(help: ArgumentHelp("Write the changes to a new SQLite file, as the table history.", valueName: "file"))
    var into: String?

    @OptionGroup var common: CommonOptions

    func validate() throws {
        _ = try target.key(key)
        guard last ?? 1 > 0 else { throw ValidationError("--last must be at least 1") }
        guard last == nil || limit == 0 else { throw ValidationError("give either --limit or --last") }
    }

    func run() async throws {
        let filter: ChangeFilter
        do { filter = try ChangeFilter(actions: action, users: by, excluded: exclude) } catch {
            throw ValidationError("--action: \(error)")
        }
        try await target.query(target.key(key), isPrefix: prefix, common).printHistory(
            since: since, until: until, filter: filter, limit: Int(clamping: limit), last: last, isBrief: brief,
            into: into)
    }
}

struct UsageCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "du", abstract: "Show the keys and bytes below a prefix, largest group first.",
        usage: "etcliteutl du <source> [<prefix>] [<options>]",
        discussion:
            "Counts the bytes of the keys and their values. Except with --at or an archive, it also counts the old revisions that a compaction would remove."
    ).withExamples("backup.db", "/var/lib/etclite /registry/ --depth 2")

    @OptionGroup var target: KeySource

    @Argument(help: "The v3 prefix or the v2 directory to count (default: all keys).")
    var prefix: String?

    @Flag(name: .customLong("prefix"), help: "Count the keys with this prefix (the default).")
    var hasPrefixFlag = false

    @Option(help: Moment.help("Count the keys as they were at this point in time"), transform: Moment.option)
    var at: Moment?

    @Option(help: ArgumentHelp("The number of path components after the prefix that name a group.", valueName: "count"))
    var depth = 1

    @OptionGroup var common: CommonOptions

    func run() async throws {
        guard depth > 0 else { throw ValidationError("--depth must be at least 1") }
        try await target.query(target.argument(prefix), common).printUsage(at: at, depth: depth)
    }
}
