/// A parsed command line, with the positions of its operands.
package struct ParsedWords: Sendable {
    package var flags = ParsedFlags()
    package var operandPositions: [Int] = []
    /// The number of operands before `--`; nil if there is no `--`.
    package var operandsBeforeDashes: Int?
}

/// Parses flags as Go's `pflag` does: anywhere before `--`, with two dashes for long names and one for shorthands,
/// which may be combined.
package struct LongFlagParser: Sendable {
    private let flags: [Flag]

    package init(flags: [Flag]) { self.flags = flags }

    package func parse(_ words: [String]) throws(FlagError) -> ParsedWords {
        var parsed = ParsedWords(flags: FlagParser(flags: flags).defaults)
        var rest = words[...]
        while let word = rest.popFirst() {
            if word == "--" {
                parsed.operandsBeforeDashes = parsed.operandPositions.count
                parsed.operandPositions += rest.indices
                break
            } else if word.hasPrefix("--") {
                try parseLongFlag(word, &rest, &parsed.flags)
            } else if word.hasPrefix("-"), word.utf8.count > 1 {
                try parseShorthands(word, &rest, &parsed.flags)
            } else {
                parsed.operandPositions.append(rest.startIndex - 1)
            }
        }
        parsed.flags.arguments = parsed.operandPositions.map { words[$0] }
        return parsed
    }

    private func parseLongFlag(_ word: String, _ rest: inout ArraySlice<String>, _ parsed: inout ParsedFlags)
        throws(FlagError)
    {
        let body = word.dropFirst(2)
        guard !body.hasPrefix("-"), !body.hasPrefix("=") else { throw FlagError(text: "bad flag syntax: \(word)") }
        let name = body.prefix { $0 != "=" }
        guard let flag = flags.first(where: { $0.name == name }) else {
            throw FlagError(text: "unknown flag: --\(name)")
        }
        if body.count > name.count { return try set(flag, to: String(body.dropFirst(name.count + 1)), &parsed) }
        guard let value = flag.isBool ? "true" : rest.popFirst() else {
            throw FlagError(text: "flag needs an argument: --\(name)")
        }
        try set(flag, to: value, &parsed)
    }

    private func parseShorthands(_ word: String, _ rest: inout ArraySlice<String>, _ parsed: inout ParsedFlags)
        throws(FlagError)
    {
        var letters = word.dropFirst()
        while let letter = letters.popFirst() {
            guard let flag = flags.first(where: { $0.names.dropFirst().contains(String(letter)) }) else {
                throw FlagError(text: "unknown shorthand flag: '\(letter)' in \(word)")
            }
            if letters.hasPrefix("=") {
                return try set(flag, to: String(letters.dropFirst()), &parsed)
            } else if flag.isBool {
                try set(flag, to: "true", &parsed)
            } else if !letters.isEmpty {
                return try set(flag, to: String(letters), &parsed)
            } else if let value = rest.popFirst() {
                return try set(flag, to: value, &parsed)
            } else {
                throw FlagError(text: "flag needs an argument: '\(letter)' in \(word)")
            }
        }
    }

    private func set(_ flag: Flag, to text: String, _ parsed: inout ParsedFlags) throws(FlagError) {
        do throws(FlagError) {
            try parsed.set(flag, as: flag.name, to: text)
        } catch {
            let shown = (flag.names.dropFirst().map { "-" + $0 } + ["--" + flag.name]).joined(separator: ", ")
            let function =
                switch flag.kind {
                case .bool, .boolDefaultTrue: "strconv.ParseBool: parsing \"\(text)\": invalid syntax"
                case .int, .number:
                    "strconv.ParseInt: parsing \"\(text)\": \(error.text.hasSuffix("range") ? "value out of range" : "invalid syntax")"
                case .duration(_, let example, allowsDays: true): "expected a duration with a unit, such as \(example)"
                case .duration: "time: invalid duration \"\(text)\""
                case .string, .strings: error.text
                }
            throw FlagError(text: "invalid argument \"\(text)\" for \"\(shown)\" flag: \(function)")
        }
    }
}
