/// Flag values and positional arguments.
package struct ParsedFlags: Sendable {
    package fileprivate(set) var bools: [String: Bool] = [:]
    package fileprivate(set) var strings: [String: String] = [:]
    package fileprivate(set) var lists: [String: [String]] = [:]
    package fileprivate(set) var ints: [String: Int64] = [:]
    package fileprivate(set) var durations: [String: Int64] = [:]
    package internal(set) var arguments: [String] = []
    /// The flags that were set explicitly, by their first name.
    package fileprivate(set) var given: Set<String> = []

    package init() {}

    package func bool(_ name: String) -> Bool { bools[name] ?? false }
    package func string(_ name: String) -> String { strings[name] ?? "" }
    /// Returns nil for an empty string.
    package func optionalString(_ name: String) -> String? { string(name).isEmpty ? nil : string(name) }
    package func list(_ name: String) -> [String] { lists[name] ?? [] }
    package func int(_ name: String) -> Int64 { ints[name] ?? 0 }
    /// Returns the duration in nanoseconds.
    package func duration(_ name: String) -> Int64 { durations[name] ?? 0 }

    package mutating func setDefault(of flag: Flag) {
        switch flag.kind {
        case .bool: bools[flag.name] = false
        case .strings: lists[flag.name] = []
        case .int: ints[flag.name] = 0
        case .boolDefaultTrue: bools[flag.name] = true
        case .string(let value): strings[flag.name] = value
        case .number(let value): ints[flag.name] = value
        case .duration(let nanoseconds, _, _): durations[flag.name] = nanoseconds
        }
    }

    /// - Parameter typedName: The flag name as typed, for the error message.
    package mutating func set(_ flag: Flag, as typedName: String, to text: String) throws(FlagError) {
        func invalid(_ reason: String) -> FlagError {
            FlagError.invalid(text, for: typedName, isBool: flag.isBool, reason: reason)
        }
        given.insert(flag.name)
        switch flag.kind {
        case .bool, .boolDefaultTrue:
            guard let value = GoLiteral.bool(text) else { throw invalid("parse error") }
            bools[flag.name] = value
        case .string: strings[flag.name] = text
        case .strings: lists[flag.name, default: []].append(text)
        case .int, .number:
            let result = GoLiteral.integer(text, as: Int64.self)
            if let reason = result.flagError { throw invalid(reason) }
            ints[flag.name] = result.number
        case .duration(_, _, let allowsDays):
            guard let value = GoLiteral.duration(text, allowsDays: allowsDays) else { throw invalid("parse error") }
            durations[flag.name] = value
        }
    }
}

/// Parses flags as Go's `flag` package does: one or two dashes, and `=` or a space before the value. Parsing stops at
/// the first positional argument or at `--`.
package struct FlagParser: Sendable {
    private let flags: [Flag]

    package init(flags: [Flag]) { self.flags = flags }

    /// The values when no flag is set.
    package var defaults: ParsedFlags {
        var parsed = ParsedFlags()
        for flag in flags { parsed.setDefault(of: flag) }
        return parsed
    }

    package func parse(_ arguments: [String]) throws(FlagError) -> ParsedFlags {
        var parsed = defaults
        var scanner = FlagScanner(arguments)
        while let word = try scanner.next() {
            guard let flag = flags.first(where: { $0.names.contains(word.name) }) else {
                throw FlagError.undefined(word.name)
            }
            try parsed.set(flag, as: word.name, to: scanner.value(of: word, isBool: flag.isBool))
        }
        parsed.arguments = Array(scanner.rest)
        return parsed
    }

    /// Like `parse`, but also accepts known flags after positional arguments, up to `--`.
    ///
    /// An unknown word that starts with a dash is positional if it follows a positional argument, so `set /k -dash`
    /// works as in etcdctl.
    ///
    /// - Parameter operandsBeforeRest: After this many positional arguments, the next word that is not a known flag
    ///   starts a tail that is left unparsed. `exec-watch` uses this for its program and that program's flags.
    package func parseAnywhere(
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
        return flags.contains { $0.names.contains(FlagScanner.Word(word).name) }
    }

    private func isSelfContained(_ word: String) -> Bool {
        let word = FlagScanner.Word(word)
        return word.attached != nil || flags.contains { $0.isBool && $0.names.contains(word.name) }
    }
}
