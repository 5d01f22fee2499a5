import OperatorText

/// The v2 commands for directories.
enum DirectoryCommands {
    @Sendable static func ls(_ invocation: Invocation) async throws {
        let flags = invocation.flags
        let request = ClusterRequest.get(
            invocation.arguments.first ?? "/", recursive: flags.bool("recursive"), sorted: flags.bool("sort"),
            quorum: flags.bool("quorum"))
        let response: KeyResponse
        do { response = try await invocation.send(request) } catch let error as CommandError
            where error.text.contains("Key not found")
        {
            throw CommandError(text: error.text + v3Hint(invocation), status: error.status)
        }
        guard invocation.options.format == .simple else { return invocation.print(response) }
        var lines = ""
        for node in response.node.isDirectory ? response.node.nodes ?? [] : [response.node] {
            append(node, marksDirectories: flags.bool("p"), invocation.console.style, to: &lines)
        }
        invocation.console.outPainted(lines)
        if lines.isEmpty || invocation.console.style.isTerminal { invocation.console.err(v3Hint(invocation)) }
    }

    /// Empty if the user has chosen API 2, and so knows that there are two stores.
    private static func v3Hint(_ invocation: Invocation) -> String {
        let context = invocation.context
        guard context.environment["ETCDCTL_API"] != "2", !context.program.isOfEtcd else { return "" }
        let key = invocation.arguments.first ?? ""
        let prefix = ByteText.isPlain(key) ? SafeText.shellQuoted(key) : "PREFIX"
        return "note: ls lists only v2 keys; for v3 keys, run: \(context.program) get \(prefix) --prefix --keys-only\n"
    }

    @Sendable static func mkdir(_ invocation: Invocation) async throws {
        try await put(invocation, query: ["dir": "true", "prevExist": "false"], isOneShot: true)
    }

    @Sendable static func setdir(_ invocation: Invocation) async throws {
        try await put(invocation, query: ["dir": "true"])
    }

    @Sendable static func updatedir(_ invocation: Invocation) async throws {
        try await put(invocation, query: ["dir": "true", "prevExist": "true"])
    }

    @Sendable static func rmdir(_ invocation: Invocation) async throws {
        try await invocation.remove(query: ["dir": "true"])
    }

    private static func put(
        _ invocation: Invocation, query: [String: String], isOneShot: Bool = false
    ) async throws {
        let response = try await invocation.send(
            .put(invocation.key(), form: invocation.form(), query: query, isOneShot: isOneShot))
        if invocation.options.format != .simple { invocation.print(response) }
    }

    /// Appends the paths of a node and its descendants, one per line.
    private static func append(_ node: KeyNode, marksDirectories: Bool, _ style: OutputStyle, to lines: inout String) {
        let key = style.isColoured ? SafeText.printable(node.key) : node.key
        lines +=
            (node.isDirectory ? style.paint(key, .blue) : key) + (marksDirectories && node.isDirectory ? "/\n" : "\n")
        for child in node.nodes ?? [] { append(child, marksDirectories: marksDirectories, style, to: &lines) }
    }
}
