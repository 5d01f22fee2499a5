import GoCompat

/// A client command: its help text, flags and action.
package struct Command: Sendable {
    package enum Action: Sendable {
        case v2(@Sendable (Invocation) async throws -> Void)
        case v3(@Sendable (V3.Invocation) async throws -> Void)
        case group([Command])
        /// Rejected, whatever its arguments, with the reason and what to do instead. The help does not list it.
        case unsupported(reason: String, status: Int32)
    }

    let name: String
    let usage: String
    /// The arguments as shown in the help. A single space means that there are none, as in etcdctl.
    var argumentsUsage: String
    var description: String?
    /// The arguments of each example, after the name of the command.
    let examples: [String]
    var flags: [Flag]
    /// See `FlagParser.parseAnywhere`.
    var operandsBeforeRest: Int
    /// Whether the text output is YAML, which `--write-out` may then name.
    var printsYAML: Bool
    /// Whether this command, or each of this group, defaults to `KubeadmCertificates`.
    let usesKubeadm: Bool
    let action: Action

    package init(
        name: String, usage: String, argumentsUsage: String = "", description: String? = nil, examples: [String] = [],
        flags: [Flag] = [],
        operandsBeforeRest: Int = .max, printsYAML: Bool = false, usesKubeadm: Bool = false, action: Action
    ) {
        self.name = name
        self.usage = usage
        self.argumentsUsage = argumentsUsage
        self.description = description
        self.flags = flags
        self.operandsBeforeRest = operandsBeforeRest
        self.printsYAML = printsYAML
        self.action = action
        self.examples = examples
        self.usesKubeadm = usesKubeadm
    }

    var isSupported: Bool { if case .unsupported = action { false } else { true } }

    /// - Parameter path: The names of the program, the parent commands and this command.
    func exampleLines(path: String) -> [String] { examples.map { $0.isEmpty ? path : "\(path) \($0)" } }

    static func unsupported(_ name: String, _ reason: String, status: Int32 = 1) -> Command {
        Command(name: name, usage: "Not supported: \(reason)", action: .unsupported(reason: reason, status: status))
    }
}
