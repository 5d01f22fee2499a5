import ArgumentParser
import MVCC
import Recovery
import Storage
import V2Store

/// The arguments that select the data directory or backup, and the store to read.
struct KeySource: ParsableArguments {
    @Argument(help: "A data directory or a backup file.")
    var source: String

    @Flag(
        name: .customLong("v3"), help: "Use the v3 keys instead of the v2 keys. Binary keys are printed and entered as X'00FF'.")
    var isV3 = false

    /// Opens the source, and reports the log entries that are omitted.
    func open(progress: @escaping ProgressReport) throws -> KeyListing {
        let listing = try KeyListing(StoreView(source, progress: progress))
        if let tail = listing.view.uncommittedTail { Output.standardError("note: \(tail.omissionNotice)") }
        return listing
    }
}

struct ListCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List v2 keys, or v3 keys with --v3.",
        discussion:
            "Prints one key per line; directories end with a slash. With --json, prints one object per line. Only writes that are known to be committed are included."
    )

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The v2 directory to list (default: /). With --v3, the prefix of the keys to list.")
    var path: String?

    @Flag(name: .shortAndLong, help: "List v2 directories recursively.")
    var recursive = false

    @Flag(help: "Include hidden v2 keys, whose names begin with an underscore.")
    var hidden = false

    func run() throws {
        let listing = try target.open(progress: common.progressReporter())
        let (start, prefix) = (treePath(path ?? "/"), KeyFormat.parse(path ?? ""))
        if target.isV3 { return try listKeys(listing, prefix, orHintAt: start) }
        if try listing.hasKeys(prefix: prefix) {
            Output.standardError("etcliteutl: there are also matching v3 keys; --v3 lists them")
        }
        try listing.visit(start, recursive: recursive, hidden: hidden) { path, node in
            if common.json {
                Output.print(json: NodeJSON(path, node))
            } else {
                Output.print(Output.escaped(path) + (node.isDirectory ? "/" : ""))
            }
        }
    }

    private func listKeys(_ listing: KeyListing, _ prefix: [UInt8], orHintAt start: TreePath) throws {
        try listing.visitKeys(prefix: prefix, withValues: common.json) { state in
            if common.json { Output.print(json: KeyJSON(state)) } else { Output.print(KeyFormat.format(state.key)) }
        }
        if try !listing.hasKeys(prefix: prefix), try listing.node(at: start) != nil {
            Output.standardError("etcliteutl: this key exists in the v2 store; omit --v3")
        }
    }
}

struct GetCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Print the value of a v2 key, or of a v3 key with --v3.",
        discussion:
            "Prints the raw value and a newline; binary values are escaped on a terminal. With --json, also prints the key's metadata. Only writes that are known to be committed are included."
    )

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The key to read.")
    var path: String

    func run() throws {
        let listing = try target.open(progress: common.progressReporter())
        let (path, key) = (treePath(self.path), KeyFormat.parse(self.path))
        if target.isV3 {
            guard let state = try listing.state(of: key) else {
                let hint = try listing.node(at: path) == nil ? "" : "; it exists in the v2 store: omit --v3"
                throw RecoveryError.rejected("\(KeyFormat.format(key)): key not found\(hint)")
            }
            if common.json { return Output.print(json: KeyJSON(state)) }
            return Output.print(value: state.value)
        }
        guard let node = try listing.node(at: path) else {
            if try listing.state(of: key) != nil {
                throw RecoveryError.rejected("\(KeyFormat.format(key)): key not found; it exists in the v3 store: add --v3")
            }
            throw RecoveryError.rejected(path.isRoot ? "/: is a directory" : "\(path.text): key not found")
        }
        if common.json { return Output.print(json: NodeJSON(path, node)) }
        guard !node.isDirectory else { throw RecoveryError.rejected("\(path.text): is a directory") }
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
        expiration = node.expiration.map(TimestampFormat.format)
    }
}

private struct KeyJSON: Encodable {
    let key, value: String
    let keyBase64, valueBase64: String?
    let createRevision, modRevision, version: Int64
    /// The lease ID in 16 hexadecimal digits, as etcdctl prints it.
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
