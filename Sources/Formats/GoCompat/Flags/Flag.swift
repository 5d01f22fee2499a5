/// A command-line flag: its names, value type and help text.
package struct Flag: Sendable {
    package enum Kind: Sendable {
        case bool
        /// A Boolean flag that defaults to true.
        case boolDefaultTrue
        case string(default: String = "")
        /// A string flag that may be repeated.
        case strings
        case int
        case number(default: Int64)
        /// `default` is in nanoseconds; `text` is the same value as shown in the help. Only etclite's own flags allow
        /// days.
        case duration(default: Int64, text: String, allowsDays: Bool = false)
    }

    package let names: [String]
    package let kind: Kind
    package let usage: String
    /// The placeholder for the value in the help.
    package let placeholder: String

    package init(_ names: String..., kind: Kind, placeholder: String = "value", usage: String) {
        self.names = names
        self.kind = kind
        self.usage = usage
        self.placeholder = placeholder
    }

    package static let help = Flag("help", "h", kind: .bool, usage: "show help")

    /// The first name, which is the key in `ParsedFlags`.
    package var name: String { names.first ?? "" }

    package var isBool: Bool {
        switch kind {
        case .bool, .boolDefaultTrue: true
        case .string, .strings, .int, .number, .duration: false
        }
    }

    /// All names as shown in the help, such as `--ttl value`.
    package var helpNames: String {
        names.map { name in
            (name.count == 1 ? "-" : "--") + name + (isBool ? "" : " " + placeholder)
        }.joined(separator: ", ")
    }

    package var helpUsage: String {
        switch kind {
        case .bool, .strings: usage
        case .boolDefaultTrue: "\(usage) (default: true)"
        case .number(let value): "\(usage) (default: \(value))"
        case .string(let value): value.isEmpty ? usage : "\(usage) (default: \"\(value)\")"
        case .int: "\(usage) (default: 0)"
        case .duration(_, let text, _): "\(usage) (default: \(text))"
        }
    }
}
