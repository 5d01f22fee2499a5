import GoCompat

/// The YAML config file: a mapping from flag names to values, plus etcd's nested blocks.
struct ConfigFile {
    private(set) var settings = Settings()
    private(set) var notices: [StartupLogEvent] = []

    /// The maximum file size in bytes. Real files have a few kilobytes.
    static let maxBytes = 1 << 20

    /// The options without which a member would be open, or its data unprotected. None of them may be dropped with a
    /// mere warning.
    static let protections: Set<String> = TLSOptions.securityOptions.union([
        "initial-root-password-file", "initial-restore", "archive-dir", "archive-remote", "archive-command",
    ])

    /// The keys of each block, with the option that each one sets.
    static let blocks: [String: [String: String]] = [
        "client-transport-security": securityKeys(prefix: "", allowed: "client-cert-allowed-"),
        "peer-transport-security": securityKeys(prefix: "peer-", allowed: "peer-cert-allowed-").merging(
            ["skip-client-san-verification": "peer-skip-client-san-verification"],
            uniquingKeysWith: { first, _ in first }),
        "socket-options": ["reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"],
    ]

    private static func securityKeys(prefix: String, allowed: String) -> [String: String] {
        var keys = ["allowed-cn": allowed + "cn", "allowed-hostname": allowed + "hostname"]
        for key in [
            "cert-file", "key-file", "client-cert-file", "client-key-file", "client-cert-auth", "trusted-ca-file",
            "ca-file",
            "auto-tls",
        ] {
            keys[key] = prefix + key
        }
        return keys
    }

    /// Adds the file's values to `settings`.
    ///
    /// - Parameter bytes: The contents of the file.
    /// - Throws: `.verification` for invalid YAML or a wrong type, `.plain` for invalid URLs, both with etcd's
    ///   messages.
    mutating func merge(_ bytes: [UInt8]) throws(StartupError) {
        let documents = try YAMLNode.parse(bytes)
        guard let root = documents.first else { return }
        guard let mapping = root.isNull ? [] : root.mapping else {
            throw wrongType(root, "Go value of type embed.configYAML")
        }
        // As in etcd, only the first document counts, and only the last value of a repeated key.
        var (used, ignored) = splitRepeated(mapping)
        for (index, pair) in used.enumerated() {
            guard Self.blocks[pair.name] != nil, let inner = pair.value.mapping.map(splitRepeated) else { continue }
            used[index] = YAMLNode.Pair(key: pair.key, value: YAMLNode(mapping: inner.used))
            ignored += inner.ignored.map { YAMLNode.Pair(key: pair.key, value: YAMLNode(mapping: [$0])) }
        }
        try merge(used)
        for pair in ignored { try skip(pair, because: "the key is repeated") }
        for pair in documents.dropFirst().flatMap({ $0.mapping ?? [] }) {
            try skip(pair, because: "it is not in the first document")
        }
    }

    private func splitRepeated(_ pairs: [YAMLNode.Pair]) -> (used: [YAMLNode.Pair], ignored: [YAMLNode.Pair]) {
        let last = Dictionary(zip(pairs.map(\.name), 0...), uniquingKeysWith: { _, later in later })
        let numbered = pairs.enumerated()
        return (
            numbered.filter { last[$1.name] == $0 }.map(\.element),
            numbered.filter { last[$1.name] != $0 }.map(\.element)
        )
    }

    /// Warns about a value that does not count.
    ///
    /// - Throws: If it requests a protection that is then missing from `settings`.
    private mutating func skip(_ pair: YAMLNode.Pair, because reason: String) throws(StartupError) {
        var requested = ConfigFile()
        do { try requested.merge([pair]) } catch {
            if looksLikeSecuritySetting(pair.name) { throw error }
        }
        for option in requested.settings.nonDefaultOptions
        where Self.protections.contains(option.name)
            && !option.differsFromDefault(value: settings.text(option.name))
        {
            throw .verification(
                "\(option.name) in the config file would be ignored, because \(reason). Set it once, or remove it")
        }
        notices.log(
            .warning, "a value of \(GoFormat.quoted(pair.name)) in the config file is ignored, because \(reason)")
    }

    private mutating func merge(_ pairs: [YAMLNode.Pair]) throws(StartupError) {
        for pair in pairs {
            let key = pair.name
            let node = pair.value
            if let keys = Self.blocks[key] {
                try mergeBlock(node, named: key, keys: keys)
            } else if key == "discovery-config" {
                for value in try V3DiscoveryOptions.values(in: node, at: key) {
                    try mergeValue(value.node, key: value.key, optionName: value.option)
                }
            } else {
                try mergeValue(node, key: key, optionName: key)
            }
        }
    }

    private mutating func mergeBlock(_ node: YAMLNode, named block: String, keys: [String: String]) throws(StartupError)
    {
        if node.isNull { return }
        guard let mapping = node.mapping else {
            throw wrongType(node, "Go struct field configYAML.\(block) of type embed.securityConfig")
        }
        for pair in mapping {
            let key = pair.name
            let value = pair.value
            // Many published files have a flag's name in the block, above all `peer-client-cert-auth`. etcd overlooks
            // it.
            guard let name = keys[key] ?? keys.values.first(where: { $0 == key }) else {
                // etcd has this key in both blocks, but checks only the addresses of peers.
                if key == "skip-client-san-verification" { continue }
                let problem = "unknown key \(GoFormat.quoted("\(block).\(key)")) in the config file"
                // An empty or false value asks for no protection, so none is lost.
                guard value.isNull || value.bool == false || value.scalar?.string == "" else {
                    throw .verification("\(problem). Use one of \(keys.keys.sorted().joined(separator: ", "))")
                }
                notices.log(.warning, problem)
                continue
            }
            try mergeValue(value, key: "\(block).\(key)", optionName: name, structName: "securityConfig")
        }
    }

    private mutating func mergeValue(
        _ node: YAMLNode, key: String, optionName: String, structName: String = "configYAML"
    ) throws(StartupError) {
        // The short aliases are those of etcd 0.4.6, which never were keys.
        guard let option = OptionTable.option(optionName), option.acceptsPrefix,
            optionName == option.name || optionName.contains("-")
        else {
            guard !looksLikeSecuritySetting(key) else {
                throw .verification(
                    "unknown key \(GoFormat.quoted(key)) in the config file. Check its spelling and indentation, or remove it"
                )
            }
            notices.log(.warning, "unknown key \(GoFormat.quoted(key)) in the config file")
            return
        }
        if node.isNull { return }
        let text: String
        do { text = try value(node, of: option, field: "\(structName).\(key)") } catch {
            guard OptionTable.ownNames.contains(option.name) else { throw error }
            text = try flagValue(node, of: option)
        }
        if settings.isGiven(option.name), settings.text(option.name) != text {
            throw .verification("the config file sets \(option.name) twice, with different values. Remove one of them")
        }
        settings.set(option.name, to: text, from: .file)
    }

    /// Whether an unknown top-level key looks like a misspelt or misplaced security setting, which must not be skipped
    /// with a warning.
    private func looksLikeSecuritySetting(_ key: String) -> Bool {
        let name = key.replacing("_", with: "-")
        return Self.protections.contains(name)
            || ["transport-sec", "security", "cert-auth", "allowed-", "crl"].contains { name.contains($0) }
    }

    /// Reads the value of one of etclite's own options as its flag would. etcd's YAML types and messages do not bind
    /// those.
    private func flagValue(_ node: YAMLNode, of option: Option) throws(StartupError) -> String {
        if let text = node.scalar?.string, OptionValue.validationError(text, option.kind) == nil { return text }
        let shown = node.scalar.map { " " + GoFormat.quoted($0.string) } ?? ""
        throw .verification("invalid value\(shown) for \(option.name) in the config file. Use \(option.syntax)")
    }

    /// Converts a node to its command-line form. As in etcd, the YAML type must match the option's.
    private func value(_ node: YAMLNode, of option: Option, field: String) throws(StartupError) -> String {
        let target = "Go struct field \(field) of type \(goType(option.kind))"
        // In the file, host-whitelist is a single string, as was log-output (the etcd 3.3 name of log-outputs).
        let isOldLogOutput = field.hasSuffix(".log-output") && node.sequence == nil
        let isList = option.kind == .list && option.name != "host-whitelist" && !isOldLogOutput
        if isList {
            // The allowed certificate names were a single string before etcd 3.5.13.
            let isNames = option.name.contains("-allowed-")
            if isNames, let name = node.scalar?.string, !name.contains(",") { return name }
            guard let sequence = node.sequence, sequence.allSatisfy({ $0.scalar != nil }) else {
                throw wrongType(node, target)
            }
            let items = sequence.compactMap { $0.scalar?.string }
            if isNames, let name = items.first(where: { $0.isEmpty || $0.contains(",") }) {
                throw .verification(
                    "\(option.name) lists \(GoFormat.quoted(name)). Use names that are not empty and have no comma")
            }
            return items.joined(separator: ",")
        }
        guard let scalar = node.scalar else { throw wrongType(node, target) }
        let text = node.wholeFloat ?? scalar.string
        switch option.kind {
        case .boolean:
            guard let value = node.bool ?? (scalar.isPlain ? ["y": true, "n": false][text.lowercased()] : nil) else {
                throw wrongType(node, target)
            }
            return value ? "true" : "false"
        case .unsigned, .signed, .milliseconds, .size:
            guard jsonType(node) == .number else { throw wrongType(node, target) }
            guard OptionValue.validationError(text, option.kind) == nil else {
                throw wrongType(node, target, showing: text)
            }
            return text
        case .duration, .durationWithDays:
            // A file that etcd accepts may have a unit, under a key that its release does not know.
            if jsonType(node) == .string, OptionValue.validationError(text, option.kind) == nil { return text }
            // etcd's keys have integer nanoseconds, whereas a flag needs a unit. Our own keys need one too: 3600 is
            // meant as seconds.
            guard option.kind == .duration, jsonType(node) == .number, let nanoseconds = OptionValue.signed(text) else {
                throw wrongType(node, target)
            }
            return "\(nanoseconds)ns"
        case .choice(let choices):
            // Accept unquoted values too: YAML reads `proxy: off` as a boolean.
            guard text.isEmpty || choices.contains(text) else { throw badChoice(option, text) }
            return text
        case .text, .path, .list, .urls, .origins, .featureGates, .address, .bindAddress:
            guard jsonType(node) == .string else { throw wrongType(node, target) }
            guard let problem = OptionValue.validationError(text, option.kind) else { return text }
            if option.kind == .featureGates { throw .verification(problem) }
            throw .plain("unexpected error setting up \(option.name): \(problem)")
        }
    }

    private func badChoice(_ option: Option, _ text: String) -> StartupError {
        switch option.name {
        case "initial-cluster-state": .verification("unexpected clusterState \(GoFormat.quoted(text))")
        case "proxy": .plain("unexpected error setting up proxyFlag: invalid value")
        default: .plain("unexpected error setting up \(option.name): invalid value")
        }
    }

    private func goType(_ kind: Option.Kind) -> String {
        switch kind {
        case .boolean: "bool"
        case .unsigned(let type): type.rawValue
        case .milliseconds, .size: "uint64"
        case .signed: "int64"
        case .duration, .durationWithDays: "time.Duration"
        case .list: "[]string"
        case .text, .path, .urls, .origins, .choice, .featureGates, .address, .bindAddress: "string"
        }
    }

    private func jsonType(_ node: YAMLNode) -> JSONValue.Kind {
        if node.mapping != nil { return .object }
        if node.sequence != nil { return .array }
        if node.bool != nil { return .bool }
        return node.isNumber ? .number : .string
    }

    private func wrongType(_ node: YAMLNode, _ target: String, showing text: String = "") -> StartupError {
        let type = jsonType(node)
        let shown = text.isEmpty ? type.description : "\(type) \(text)"
        return .verification(
            "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal \(shown) into \(target)")
    }
}

extension YAMLNode.Pair {
    /// Go matches keys case-insensitively.
    fileprivate var name: String { key.scalar?.string.lowercased() ?? "" }
}
