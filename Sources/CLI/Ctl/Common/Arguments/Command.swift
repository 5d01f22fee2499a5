import GoCompat

/// A client command: its help text, flags and action.
struct Command: Sendable {
    enum Action: Sendable {
        case v2(@Sendable (Invocation) async throws -> Void)
        case v3(@Sendable (V3.Invocation) async throws -> Void)
        case group([Command])
        /// Rejected, whatever its arguments, with the reason and what to do instead. The help does not list it.
        case unsupported(reason: String, status: Int32)
    }

    let name: String
    let usage: String
    /// The arguments as shown in the help. A single space means that there are none, as in etcdctl.
    var argumentsUsage = ""
    var description: String?
    var flags: [Flag] = []
    /// See `FlagParser.parseAnywhere`.
    var operandsBeforeRest = Int.max
    /// Whether the text output is YAML, which `--write-out` may then name.
    var printsYAML = false
    let action: Action

    var isSupported: Bool { if case .unsupported = action { false } else { true } }

    static func unsupported(_ name: String, _ reason: String, status: Int32 = 1) -> Command {
        Command(name: name, usage: "Not supported: \(reason)", action: .unsupported(reason: reason, status: status))
    }
}

/// The flags, options and environment of a running v2 command.
struct Invocation: Sendable {
    let flags: ParsedFlags
    let options: GlobalOptions
    let context: ControlContext

    var arguments: [String] { flags.arguments }
    var console: Console { context.console }
}
