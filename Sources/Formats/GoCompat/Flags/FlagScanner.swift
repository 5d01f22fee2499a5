/// A flag parsing error, with the message of Go's `flag` or `pflag` package.
package struct FlagError: Error, Equatable {
    package let text: String

    package init(text: String) { self.text = text }

    package static func undefined(_ name: String) -> FlagError {
        FlagError(text: "flag provided but not defined: -\(name)")
    }

    package static func invalid(_ value: String, for name: String, isBool: Bool, reason: String) -> FlagError {
        let value = GoFormat.quoted(value)
        return FlagError(
            text: isBool
                ? "invalid boolean value \(value) for -\(name): \(reason)"
                : "invalid value \(value) for flag -\(name): \(reason)"
        )
    }
}

/// Reads flags one at a time in the syntax of Go's `flag` package. The caller looks up each name in its own table.
package struct FlagScanner {
    package struct Word {
        /// Without dashes.
        package let name: String
        /// The text after `=`.
        let attached: String?

        /// Splits `--name=value`. A leading `=` stays in the name, which makes the name invalid.
        init(_ word: String) {
            let body = word.dropFirst(word.hasPrefix("--") ? 2 : 1)
            let equals = body.dropFirst().firstIndex(of: "=")
            name = String(body[..<(equals ?? body.endIndex)])
            attached = equals.map { String(body[$0...].dropFirst()) }
        }
    }

    /// The arguments that have not been read.
    package private(set) var rest: ArraySlice<String>

    package init(_ arguments: [String]) { rest = arguments[...] }

    /// Returns nil at the first positional argument, after `--`, and at the end.
    package mutating func next() throws(FlagError) -> Word? {
        guard let text = rest.first, text.hasPrefix("-"), text.utf8.count > 1 else { return nil }
        rest.removeFirst()
        if text == "--" { return nil }
        let word = Word(text)
        guard let first = word.name.first, first != "-", first != "=" else {
            throw FlagError(text: "bad flag syntax: \(text)")
        }
        return word
    }

    /// Returns the value of the flag that `next` just returned. A Boolean flag never takes the next argument as its
    /// value.
    package mutating func value(of word: Word, isBool: Bool) throws(FlagError) -> String {
        if let attached = word.attached { return attached }
        if isBool { return "true" }
        guard let value = rest.popFirst() else { throw FlagError(text: "flag needs an argument: -\(word.name)") }
        return value
    }
}
