/// A parsed command line, with the positions of its operands.
package struct ParsedWords: Sendable {
    package var flags = ParsedFlags()
    package var operandPositions: [Int] = []
    /// The number of operands before `--`; nil if there is no `--`.
    package var operandsBeforeDashes: Int?
}

/// Parses flags as Go's `pflag` does: anywhere before `--`, with two dashes for long names and one for shorthands, which may
/// be combined.
package struct LongFlagParser: Sendable {
    private let flags: [Flag]

    package init(flags: [Flag]) { self.flags = flags }

    package func parse(_ words: [String]) throws(FlagError) -> ParsedWords {
        var parsed = ParsedWords()
        for flag in flags { parsed.flags.setDefault(of: flag) }
        var position = 0
        while position < words.count {
            let word = words[position]
            position += 1
            if word == "--" {
                parsed.operandsBeforeDashes = parsed.operandPositions.count
                parsed.operandPositions += Array(position..<words.count)
                break
            }
            guard word.hasPrefix("-"), word.utf8.count > 1 else {
                parsed.operandPositions.append(position - 1)
                continue
            }
            if word.hasPrefix("--") {
                try parseLongFlag(word, words, &position, &parsed.flags)
            } else {
                try parseShorthands(word, words, &position, &parsed.flags)
            }
        }
        parsed.flags.setOperands(parsed.operandPositions.map { words[$0] })
        return parsed
    }

    private func parseLongFlag(_ word: String, _ words: [String], _ position: inout Int, _ parsed: inout ParsedFlags)
        throws(FlagError)
    {
        let body = word.dropFirst(2)
        guard !body.hasPrefix("-"), !body.hasPrefix("=") else { throw FlagError(text: "bad flag syntax: \(word)") }
        let name = body.prefix { $0 != "=" }
        guard let flag = flags.first(where: { $0.names.first == String(name) }) else {
            throw FlagError(text: "unknown flag: --\(name)")
        }
        var value = body.count > name.count ? String(body.dropFirst(name.count + 1)) : nil
        if value == nil, flag.isBool { value = "true" }
        if value == nil, position < words.count {
            value = words[position]
            position += 1
        }
        guard let value else { throw FlagError(text: "flag needs an argument: --\(name)") }
        try set(flag, to: value, &parsed)
    }

    private func parseShorthands(_ word: String, _ words: [String], _ position: inout Int, _ parsed: inout ParsedFlags)
        throws(FlagError)
    {
        var letters = word.dropFirst()
        while let letter = letters.popFirst() {
            guard let flag = flags.first(where: { $0.names.dropFirst().contains(String(letter)) }) else {
                throw FlagError(text: "unknown shorthand flag: '\(letter)' in \(word)")
            }
            if letters.hasPrefix("=") {
                try set(flag, to: String(letters.dropFirst()), &parsed)
                return
            }
            if flag.isBool {
                try set(flag, to: "true", &parsed)
            } else if !letters.isEmpty {
                return try set(flag, to: String(letters), &parsed)
            } else if position < words.count {
                position += 1
                return try set(flag, to: words[position - 1], &parsed)
            } else {
                throw FlagError(text: "flag needs an argument: '\(letter)' in \(word)")
            }
        }
    }

    private func set(_ flag: Flag, to text: String, _ parsed: inout ParsedFlags) throws(FlagError) {
        guard let name = flag.names.first else { return }
        do throws(FlagError) {
            try parsed.set(flag, as: name, to: text)
        } catch {
            let shown = (flag.names.dropFirst().map { "-" + $0 } + ["--" + name]).joined(separator: ", ")
            let function =
                switch flag.kind {
                case .bool, .boolDefaultTrue: "strconv.ParseBool: parsing \"\(text)\": invalid syntax"
                case .int, .number:
                    "strconv.ParseInt: parsing \"\(text)\": \(error.text.hasSuffix("range") ? "value out of range" : "invalid syntax")"
                case .duration: "time: invalid duration \"\(text)\""
                case .string, .strings: error.text
                }
            throw FlagError(text: "invalid argument \"\(text)\" for \"\(shown)\" flag: \(function)")
        }
    }
}
