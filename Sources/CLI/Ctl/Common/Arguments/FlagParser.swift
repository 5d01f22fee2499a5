/// A flag parsing error, with the message of Go's `flag` package.
struct FlagError: Error, Equatable {
    let text: String
}

/// Flag values and positional arguments.
struct ParsedFlags: Sendable {
    fileprivate(set) var bools: [String: Bool] = [:]
    fileprivate(set) var strings: [String: String] = [:]
    fileprivate(set) var lists: [String: [String]] = [:]
    fileprivate(set) var ints: [String: Int64] = [:]
    fileprivate(set) var durations: [String: Int64] = [:]
    fileprivate(set) var arguments: [String] = []
    /// The flags that were set explicitly, by their first name.
    fileprivate(set) var given: Set<String> = []

    func bool(_ name: String) -> Bool { bools[name] ?? false }
    func string(_ name: String) -> String { strings[name] ?? "" }
    func list(_ name: String) -> [String] { lists[name] ?? [] }
    func int(_ name: String) -> Int64 { ints[name] ?? 0 }
    /// Returns the duration in nanoseconds.
    func duration(_ name: String) -> Int64 { durations[name] ?? 0 }
}

/// Parses flags as Go's `flag` package does: one or two dashes, and `=` or a space before the value. Parsing stops at the first
/// positional argument or at `--`.
struct FlagParser: Sendable {
    let flags: [Flag]

    /// The values when no flag is set.
    var defaults: ParsedFlags {
        var parsed = ParsedFlags()
        for flag in flags { parsed.setDefault(of: flag) }
        return parsed
    }

    func parse(_ arguments: [String]) throws(FlagError) -> ParsedFlags {
        var parsed = defaults
        var rest = arguments[...]
        while let word = rest.first, word.hasPrefix("-"), word.utf8.count > 1 {
            rest.removeFirst()
            if word == "--" { break }
            let (name, attached) = Self.split(word)
            guard !name.isEmpty, !name.hasPrefix("-"), !name.hasPrefix("=") else {
                throw FlagError(text: "bad flag syntax: \(word)")
            }
            guard let flag = flags.first(where: { $0.names.contains(name) }) else {
                throw FlagError(text: "flag provided but not defined: -\(name)")
            }
            if flag.isBool {
                try parsed.set(flag, as: name, to: attached ?? "true")
            } else {
                guard let value = attached ?? rest.popFirst() else {
                    throw FlagError(text: "flag needs an argument: -\(name)")
                }
                try parsed.set(flag, as: name, to: value)
            }
        }
        parsed.arguments = Array(rest)
        return parsed
    }

    /// Like `parse`, but also accepts known flags after positional arguments, up to `--`.
    ///
    /// An unknown word that starts with a dash is positional if it follows a positional argument, so `set /k -dash` works as in
    /// etcdctl.
    ///
    /// - Parameter operandsBeforeRest: After this many positional arguments, the next word that is not a known flag starts a tail
    ///   that is left unparsed. `exec-watch` uses this for its program and that program's flags.
    func parseAnywhere(
        _ arguments: [String], operandsBeforeRest: Int = .max
    ) throws(FlagError) -> ParsedFlags {
        var flagWords: [String] = []
        var operands: [String] = []
        var rest = arguments[...]
        var terminator: [String] = []
        while let word = rest.first {
            if operands.count >= operandsBeforeRest, word != "--", !isFlag(word) { break }
            rest.removeFirst()
            if word == "--" {
                terminator = ["--"]
                break
            }
            guard isFlag(word) else {
                operands.append(word)
                continue
            }
            flagWords.append(word)
            if !isSelfContained(word), let value = rest.popFirst() { flagWords.append(value) }
        }
        return try parse(flagWords + terminator + operands + rest)
    }

    private func isFlag(_ word: String) -> Bool {
        guard word.hasPrefix("-"), word.utf8.count > 1 else { return false }
        return flags.contains { $0.names.contains(Self.split(word).name) }
    }

    private func isSelfContained(_ word: String) -> Bool {
        let (name, attached) = Self.split(word)
        return attached != nil || flags.contains { $0.isBool && $0.names.contains(name) }
    }

    /// Splits `--name=value`. A leading `=` stays in the name, which makes the name invalid.
    private static func split(_ word: String) -> (name: String, value: String?) {
        let body = word.dropFirst(word.hasPrefix("--") ? 2 : 1)
        guard let equals = body.dropFirst().firstIndex(of: "=") else { return (String(body), nil) }
        return (String(body[..<equals]), String(body[body.index(after: equals)...]))
    }
}

extension ParsedFlags {
    mutating func setOperands(_ words: [String]) { arguments = words }

    mutating func setDefault(of flag: Flag) {
        guard let name = flag.names.first else { return }
        switch flag.kind {
        case .bool: bools[name] = false
        case .boolDefaultTrue: bools[name] = true
        case .string(let value): strings[name] = value
        case .strings: lists[name] = []
        case .int: ints[name] = 0
        case .number(let value): ints[name] = value
        case .duration(let nanoseconds, _): durations[name] = nanoseconds
        }
    }

    /// - Parameter typedName: The flag name as typed, for the error message.
    mutating func set(_ flag: Flag, as typedName: String, to text: String) throws(FlagError) {
        guard let name = flag.names.first else { return }
        func invalid(_ reason: String) -> FlagError {
            FlagError(text: "invalid value \"\(text)\" for flag -\(typedName): \(reason)")
        }
        given.insert(name)
        switch flag.kind {
        case .bool, .boolDefaultTrue:
            guard let value = GoLiteral.bool(text) else {
                throw FlagError(text: "invalid boolean value \"\(text)\" for -\(typedName): parse error")
            }
            bools[name] = value
        case .string: strings[name] = text
        case .strings: lists[name, default: []].append(text)
        case .int, .number:
            switch GoLiteral.int(text) {
            case .value(let value): ints[name] = value
            case .outOfRange: throw invalid("value out of range")
            case .malformed: throw invalid("parse error")
            }
        case .duration:
            guard let value = GoLiteral.duration(text) else { throw invalid("parse error") }
            durations[name] = value
        }
    }
}
