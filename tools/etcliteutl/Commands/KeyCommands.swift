import ArgumentParser
import Keyspace
import Recovery
import Revisions
import Storage

/// Where keys are looked for.
struct KeySource: ParsableArguments {
    @Argument(help: "The data directory, or a backup.")
    var source: String

    @Flag(name: .customLong("v3"), help: "Keys of the v3 API instead of the v2 API. One that is no text is shown, and given, as X'00FF'.")
    var isV3 = false

    /// Opens the source, and reports the entries of its log that are left out.
    func open(progress: @escaping ProgressReport) throws -> TreeListing {
        let listing = try TreeListing(source, progress: progress)
        if let tail = listing.uncommittedTail { Output.standardError("note: \(tail.leftOutNotice)") }
        return listing
    }
}

struct ListCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List keys (--v3: of the v3 API), as far as they are known to be committed.",
        discussion: "A path a line, directories with a slash at the end. With --json an object a line.")

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "Where to begin, / unless it is given. With --v3 a prefix: all keys that begin with it are listed.")
    var path: String?

    @Flag(name: .shortAndLong, help: "Also what is below the directories.")
    var recursive = false

    @Flag(help: "Also hidden keys, whose name begins with an underscore.")
    var hidden = false

    func run() throws {
        let listing = try target.open(progress: common.report())
        let (start, prefix) = (treePath(path ?? "/"), KeyText.parse(path ?? ""))
        if target.isV3 { return try listKeys(listing, prefix, orHintAt: start) }
        if try listing.hasKeys(prefix: prefix) { Output.standardError("etcliteutl: there are keys of the v3 API here; --v3 lists them") }
        try listing.visit(start, recursive: recursive, hidden: hidden) { path, node in
            if common.json {
                Output.print(json: NodeJSON(path, node))
            } else {
                Output.print(Output.visible(path) + (node.isDirectory ? "/" : ""))
            }
        }
    }

    private func listKeys(_ listing: TreeListing, _ prefix: [UInt8], orHintAt start: TreePath) throws {
        try listing.visitKeys(prefix: prefix, withValues: common.json) { state in
            if common.json { Output.print(json: KeyJSON(state)) } else { Output.print(KeyText.format(state.key)) }
        }
        if try !listing.hasKeys(prefix: prefix), try listing.node(at: start) != nil {
            Output.standardError("etcliteutl: the v2 API has this key; leave out --v3")
        }
    }
}

struct GetCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Print the value of a key (--v3: of the v3 API), as far as it is known to be committed.",
        discussion: "The bytes of the value and a line break, escaped on a terminal if they are no text; with --json all that is known of the key.")

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The key.")
    var path: String

    func run() throws {
        let listing = try target.open(progress: common.report())
        let (path, key) = (treePath(self.path), KeyText.parse(self.path))
        if target.isV3 {
            guard let state = try listing.state(of: key) else {
                let hint = try listing.node(at: path) == nil ? "" : "; the v2 API has it: leave out --v3"
                throw RecoveryError.refused("\(KeyText.format(key)): key not found\(hint)")
            }
            if common.json { return Output.print(json: KeyJSON(state)) }
            return Output.print(value: state.value)
        }
        guard let node = try listing.node(at: path) else {
            if try listing.state(of: key) != nil { throw RecoveryError.refused("\(KeyText.format(key)): key not found; the v3 API has it: add --v3") }
            throw RecoveryError.refused(path.isRoot ? "/: is a directory" : "\(path.text): key not found")
        }
        if common.json { return Output.print(json: NodeJSON(path, node)) }
        guard !node.isDirectory else { throw RecoveryError.refused("\(path.text): is a directory") }
        Output.print(value: node.value)
    }
}

/// `foo`, `/foo` and `/foo/` are the same key.
private func treePath(_ text: String) -> TreePath { TreePath(text.hasPrefix("/") || text.isEmpty ? text : "/" + text) }

private struct NodeJSON: Encodable {
    let path: String
    let pathBase64: String?
    let dir: Bool
    let value: String?
    let valueBase64: String?
    let createdIndex, modifiedIndex: UInt64
    let expiration: String?

    init(_ path: TreePath, _ node: TreeNode) {
        let (path, value) = (BytesJSON(path.bytes), BytesJSON(node.value))
        (self.path, pathBase64) = (path.text, path.base64)
        dir = node.isDirectory
        self.value = node.isDirectory ? nil : value.text
        valueBase64 = value.base64
        createdIndex = node.created
        modifiedIndex = node.modified
        expiration = node.expiration.map(TimeText.format)
    }
}

private struct KeyJSON: Encodable {
    let key, value: String
    let keyBase64, valueBase64: String?
    let createRevision, modRevision, version: Int64
    /// In 16 hexadecimal digits, as etcdctl writes it.
    let lease: String?

    init(_ state: KeyValue) {
        let (key, value) = (BytesJSON(state.key), BytesJSON(state.value))
        (self.key, keyBase64) = (key.text, key.base64)
        (self.value, valueBase64) = (value.text, value.base64)
        (createRevision, modRevision, version) = (state.created, state.modified, state.version)
        let digits = String(UInt64(bitPattern: state.lease), radix: 16)
        lease = state.lease == 0 ? nil : String(repeating: "0", count: 16 - digits.count) + digits
    }
}
