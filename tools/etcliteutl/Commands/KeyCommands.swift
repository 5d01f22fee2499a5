import ArgumentParser
import History
import MVCC
import Presentation
import Recovery
import V2Store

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

    @Option(help: Moment.help("List the keys as they were at this moment"), transform: Moment.option)
    var at: Moment?

    @Flag(name: .shortAndLong, help: "List v2 directories recursively.")
    var recursive = false

    @Flag(help: "Include hidden v2 keys, whose names begin with an underscore.")
    var hidden = false

    @Flag(name: .shortAndLong, help: "Add each value if it is short, and otherwise its type and size.")
    var long = false

    func run() throws {
        try target.read(.keys(at: at), common) { view in
            let listing = KeyListing(view, at: at)
            let (start, prefix) = (TreePath(clean: KeySpace.v2.key(path ?? "")), KeySpace.v3.key(path ?? ""))
            if target.isV3 { return try listKeys(listing, prefix, orHintAt: start) }
            if !target.isV2 || (try? listing.hasKeys(prefix: start.bytes, in: .v2)) != true,
                (try? listing.hasKeys(prefix: prefix)) == true
            {
                Output.standardError("etcliteutl: there are also matching v3 keys; --v3 lists them")
            }
            try listing.visit(start, recursive: recursive, hidden: hidden) { path, node in
                if common.json { return Output.print(json: NodeJSON(path, node)) }
                Output.print(Output.escaped(path) + (node.isDirectory ? "/" : summary(node.value)))
            }
        }
    }

    private func listKeys(_ listing: KeyListing, _ prefix: [UInt8], orHintAt start: TreePath) throws {
        var isEmpty = true
        try listing.visitKeys(prefix: prefix, withValues: common.json || long) { state in
            isEmpty = false
            if common.json { return Output.print(json: KeyJSON(state)) }
            Output.print(KeyFormat.format(state.key) + summary(state.value))
        }
        if isEmpty, (try? listing.hasKeys(prefix: start.bytes, in: .v2)) == true {
            Output.standardError("etcliteutl: only the v2 store has matching keys; omit --v3")
        }
    }

    private func summary(_ value: [UInt8]) -> String { long ? "  " + ValueDisplay(value).summary : "" }
}

struct GetCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Print the value of a v2 key, or of a v3 key with --v3.",
        discussion: """
            Kubernetes objects are shown as YAML without Secret data, and JSON is indented. Other values are printed as they are, \
            with a newline; on a terminal, binary ones as a hexadecimal dump. With --json, also prints the key's metadata. Only \
            writes that are known to be committed are included.
            """)

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The key to read.")
    var path: String

    @Option(help: Moment.help("Read the key as it was at this moment"), transform: Moment.option)
    var at: Moment?

    @Flag(help: "Print the value byte for byte, without a newline.")
    var raw = false

    func validate() throws {
        if raw, common.json { throw ValidationError("Give either --raw or --json.") }
    }

    func run() throws {
        try target.read(.keys(at: at), common) { view in
            guard let (value, modRevision) = try read(KeyListing(view, at: at)) else { return }
            if raw { Output.write(value) } else { Output.print(value: value, modRevision: modRevision) }
        }
    }

    /// Returns the value; nil if it was printed as JSON.
    private func read(_ listing: KeyListing) throws -> (value: [UInt8], modRevision: Int64?)? {
        let (path, key) = (TreePath(clean: KeySpace.v2.key(self.path)), KeySpace.v3.key(self.path))
        let notFound = "\(target.isV3 ? KeyFormat.format(key) : Output.escaped(path)): key not found"
        if target.isV3 {
            guard let state = try listing.state(of: key) else {
                let hint = (try? listing.node(at: path)) == nil ? "" : "; it exists in the v2 store: omit --v3"
                throw RecoveryError.rejected(notFound + hint)
            }
            guard common.json else { return (state.value, state.modified) }
            Output.print(json: KeyJSON(state))
            return nil
        }
        guard let node = try listing.node(at: path) else {
            if (try? listing.state(of: key)) != nil {
                throw RecoveryError.rejected("\(notFound); it exists in the v3 store: add --v3")
            }
            throw RecoveryError.rejected(path.isRoot ? "/: is a directory" : notFound)
        }
        if common.json {
            Output.print(json: NodeJSON(path, node))
            return nil
        }
        guard !node.isDirectory else { throw RecoveryError.rejected("\(path.text): is a directory") }
        return (node.value, nil)
    }
}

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
    let key: String
    let keyBase64, value, valueBase64: String?
    let hidden: Bool?
    let createRevision, modRevision, version: Int64
    /// The lease ID in 16 hexadecimal digits, as etcdctl prints it.
    let lease: String?

    init(_ state: KeyValue) {
        let (key, value) = (BytesJSON(state.key), BytesJSON(state.value))
        (self.key, keyBase64) = (key.text, key.base64)
        (self.value, valueBase64, hidden) =
            ValueDisplay.isSecret(state.value) ? (nil, nil, true) : (value.text, value.base64, nil)
        (createRevision, modRevision, version) = (state.created, state.modified, state.version)
        let digits = String(UInt64(bitPattern: state.lease), radix: 16)
        lease = state.lease == 0 ? nil : String(repeating: "0", count: 16 - digits.count) + digits
    }
}
