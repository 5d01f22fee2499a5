import ArgumentParser
import History
import HistoryStore
import InspectCtl
import MVCC
import OperatorText
import Presentation
import Recovery
import StorageFiles

import enum GoCompat.JSONValue

struct ListCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List the keys with a prefix, or those in a v2 directory.",
        usage: "etcliteutl ls <source> [<prefix>] [<options>]",
        discussion:
            "Prints one key per line; directories end with a slash. With -w json, prints one object per line. Only writes that are known to be committed are included."
    )

    @OptionGroup var target: KeySource

    @Argument(help: "The v3 prefix or the v2 directory to list (default: all keys).")
    var prefix: String?

    @Option(help: Moment.help("List the keys as they were at this moment"), transform: Moment.option)
    var at: Moment?

    @Flag(name: .shortAndLong, help: "List v2 directories recursively.")
    var recursive = false

    @Flag(help: "Include hidden v2 keys, whose names begin with an underscore.")
    var hidden = false

    @Flag(name: .shortAndLong, help: "Add each value if it is short, and otherwise its type and size.")
    var long = false

    @OptionGroup var common: CommonOptions

    func run() throws {
        try target.files(common).read(KeyArgument(prefix ?? "", isPrefix: true), at: at) { view, keys, index in
            if let path = keys.subtree {
                return try view.visitTree(path, at: index, recursive: recursive, hidden: hidden) { print($0, $1, in: .v2) }
            }
            try view.scan(keys, at: index, withValues: common.json || long) { key, state in
                print(key, state, in: .v3)
                return .next
            }
        }
    }

    private func print(_ key: [UInt8], _ state: KeyState, in space: KeySpace) {
        if common.json { return Output.print(json: json(key, state, in: space)) }
        let suffix = state.isDirectory ? "/" : long ? "  " + ValueDisplay(state.value).summary : ""
        Output.print(KeyFormat.format(key) + suffix)
    }
}

struct GetCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Print the value of a key.",
        usage: "etcliteutl get <source> <key> [<options>]",
        discussion: """
            Kubernetes objects are shown as YAML without Secret data, and JSON is indented. Other values are printed as they are, \
            with a newline; on a terminal, binary ones as a hexadecimal dump. With -w json, also prints the key's metadata. Only \
            writes that are known to be committed are included.
            """)

    @OptionGroup var target: KeySource

    @Argument(help: "The key to read.")
    var key: String

    @Option(help: Moment.help("Read the key as it was at this moment"), transform: Moment.option)
    var at: Moment?

    @Flag(help: "Print the value byte for byte, without a newline.")
    var raw = false

    @OptionGroup var common: CommonOptions

    func validate() throws {
        if raw, common.json { throw ValidationError("give either --raw or -w json") }
    }

    func run() throws {
        try target.files(common).read(KeyArgument(key, isPrefix: false), at: at) { view, keys, index in
            guard let state = try view.state(of: keys.range.start, in: keys.space, at: index) else {
                throw StorageError.rejected("\(key): key not found")
            }
            if common.json { return Output.print(json: json(keys.range.start, state, in: keys.space)) }
            guard !state.isDirectory else { throw StorageError.rejected("\(key): is a directory; list it with etcliteutl ls") }
            if raw { return Output.write(state.value) }
            Output.print(value: state.value, modRevision: keys.space == .v3 ? state.modified : nil)
        }
    }
}

private func json(_ key: [UInt8], _ state: KeyState, in space: KeySpace) -> JSONValue {
    let name: JSONValue = ["api": space.name, "key": JSONBytes(key)]
    return name.adding(state.json(in: space))
}
