import GoCompat

/// One server flag: its name, value syntax, default, help text and level of support.
struct Option: Sendable {
    /// The syntax of a value. Each case mirrors the Go flag type that etcd uses, so that the same strings are accepted.
    enum Kind: Equatable, Sendable {
        case text
        case path
        case boolean
        case unsigned(UnsignedType)
        case signed
        case duration
        /// A duration that may also have the unit `d`, for etclite's own flags.
        case durationWithDays
        /// A number of milliseconds, or a `durationWithDays`.
        case milliseconds
        /// A number of bytes, or a `ByteSize`.
        case size
        /// Comma separated `scheme://host:port`.
        case urls
        /// `*`, or comma separated URLs (`--cors`).
        case origins
        /// Comma separated words on the command line, a YAML list in a config file.
        case list
        case choice([String])
        /// See `FeatureGates`.
        case featureGates
        /// `host:port` of etcd 0.4.6.
        case address
        /// `host` or `host:port` of etcd 0.4.6.
        case bindAddress
    }

    /// Named as in etcd's configuration struct, because the name appears in its config file errors.
    enum UnsignedType: String, Sendable {
        case uint, uint32, uint64
    }

    enum Support: Equatable, Sendable {
        case supported
        /// Tunes internals of etcd that etclite does not have. A non-default value causes a warning that it has no
        /// effect.
        case inert
        /// Asks for something that etclite does not do. A non-default value causes a warning with this reason.
        case ignored(String)
        /// Used only to bootstrap or join a cluster; ignored when the data directory already holds a member.
        case bootstrapOnly
        /// A flag of etcd 0.4.6 that later releases ignore with a warning.
        case retired
    }

    let name: String
    let kind: Kind
    /// In command-line syntax; empty if there is no default.
    let defaultValue: String
    let support: Support
    let help: String

    init(_ name: String, _ kind: Kind, _ defaultValue: String, _ support: Support, _ help: String) {
        self.name = name
        self.kind = kind
        self.defaultValue = defaultValue
        self.support = support
        self.help = help
    }

    /// A flag that is `supported`.
    init(_ name: String, _ kind: Kind, _ defaultValue: String, _ help: String) {
        self.init(name, kind, defaultValue, .supported, help)
    }

    /// The environment variable that sets this option.
    var variable: String { "ETCD_" + name.uppercased().map { $0 == "-" ? "_" : String($0) }.joined() }

    /// Whether the option can also be written with `OptionTable.experimentalPrefix`.
    var acceptsPrefix: Bool {
        !OptionTable.legacyNames.contains(name) && !["config-file", "version", "help"].contains(name)
    }

    /// `variable`, and the same for the prefixed name.
    var variables: [String] { [variable] + (acceptsPrefix ? ["ETCD_EXPERIMENTAL" + variable.dropFirst(4)] : []) }

    /// Describes the valid values of one of etclite's own options.
    var syntax: String {
        switch kind {
        case .boolean: "true or false"
        case .unsigned, .signed: "a whole number, such as \(defaultValue)"
        case .durationWithDays: "a duration in s, m, h or d, such as 90m or 7d"
        case .milliseconds: "a duration such as 30s or 5m, or a number of milliseconds"
        case .size: ByteSize.syntax
        case .choice(let choices): choices.joined(separator: " or ")
        default: "a single value"
        }
    }

    /// The reason why a flag or a variable cannot have this value. etcd's options keep etcd's message.
    func validationError(_ text: String) -> String? {
        OptionValue.validationError(text, kind).map { OptionTable.ownNames.contains(name) ? "expected \(syntax)" : $0 }
    }

    /// Whether `text` has a different effect than omitting the option.
    func differsFromDefault(value text: String) -> Bool {
        switch kind {
        case .boolean:
            GoLiteral.bool(text) != GoLiteral.bool(defaultValue)
        case .duration, .durationWithDays:
            !text.isEmpty && GoLiteral.duration(text, allowsDays: true) ?? 0 != GoLiteral.duration(defaultValue) ?? 0
        default:
            text != defaultValue && !(text.isEmpty)
        }
    }
}
