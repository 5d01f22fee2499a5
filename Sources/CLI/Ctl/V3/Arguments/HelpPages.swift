import GoCompat

extension V3 {
    /// The v3 help pages, in etcdctl's layout. Columns are aligned to multiples of eight.
    struct HelpPages: Sendable {
        static let version = EtcdRelease.standard.rawValue

        let program: ProgramName
        /// Nil for the client, whose page begins with its most useful commands.
        var summary: String?
        var globalFlags = Options.flags
        /// Follows the program's page.
        var footer = ""

        /// - Parameter own: Those of `commands` that etcd's program lacks.
        func application(_ commands: [Command], own: [Command]) -> String {
            let shared = commands.filter { $0.isSupported && !own.map(\.name).contains($0.name) }
            let rows = shared.flatMap { Self.rows(of: $0) } + [("help", "Help about any command")]
            var list = Self.aligned(rows.sorted { $0.0 < $1.0 }, indent: "\t")
            if !own.isEmpty {
                list += "\nCOMMANDS OF ETCLITE:\n" + Self.aligned(own.flatMap { Self.rows(of: $0) }, indent: "\t")
            }
            return """
                NAME:
                \t\(program) - \(summary ?? program.clientSummary ?? "A simple command line client for etcd3.")
                \(summary == nil ? program.usefulCommands : "")
                USAGE:
                \t\(program) [flags]

                VERSION:
                \t\(program.versionInHelp)

                API VERSION:
                \t\(Self.version)


                COMMANDS:
                \(list)
                OPTIONS:
                \(Self.flags(globalFlags + [Self.help(for: program.description)]))
                \(footer)
                """
        }

        /// - Parameters:
        ///   - path: The command name, preceded by the names of its parent commands.
        ///   - inherited: The flags of the parent commands.
        func command(_ command: Command, path: String, inherited: [Flag] = []) -> String {
            var text = "NAME:\n\t\(path) - \(command.usage)\n\nUSAGE:\n\t\(program) \(path)"
            text += (command.argumentsUsage.isEmpty ? "" : " " + command.argumentsUsage) + " [flags]\n"
            if case .group(let members) = command.action {
                text += "\nAPI VERSION:\n\t\(Self.version)\n\n\nCOMMANDS:\n"
                text += Self.aligned(
                    members.filter(\.isSupported).map { ($0.name, $0.usage) }.sorted { $0.0 < $1.0 }, indent: "\t")
            }
            if let description = command.description {
                text +=
                    "\nDESCRIPTION:\n"
                    + description.split(separator: "\n", omittingEmptySubsequences: false).map { "\t\($0)\n" }.joined()
            }
            if !command.examples.isEmpty {
                text += "\nEXAMPLES:\n" + command.exampleLines(path: "\(program) \(path)").map { "\t\($0)\n" }.joined()
            }
            text += "\nOPTIONS:\n" + Self.flags(command.flags + [Self.help(for: command.name)])
            return text + "\nGLOBAL OPTIONS:\n" + Self.flags(globalFlags + inherited) + "\n"
        }

        static func help(for name: String) -> Flag { Flag("help", "h", kind: .bool, usage: "help for \(name)") }

        private static func rows(of command: Command) -> [(String, String)] {
            guard case .group(let members) = command.action else { return [(command.name, command.usage)] }
            return members.filter(\.isSupported).map { ("\(command.name) \($0.name)", $0.usage) }
        }

        private static func flags(_ flags: [Flag]) -> String {
            let rows = flags.sorted { $0.name < $1.name }.map { flag in
                let letter = flag.names.count > 1 ? "  -\(flag.names[1]), " : "      "
                return ("\(letter)--\(flag.name)\(value(of: flag))", flag.usage)
            }
            return aligned(rows, indent: "")
        }

        private static func value(of flag: Flag) -> String {
            switch flag.kind {
            case .bool: "[=false]"
            case .boolDefaultTrue: "[=true]"
            case .string(let value): "=\"\(value)\""
            case .strings: "=\(flag.placeholder)"
            case .int: "=0"
            case .number(let value): "=\(value)"
            case .duration(_, let text, _): "=\(text)"
            }
        }

        /// Formats the rows as two columns separated by tabs.
        private static func aligned(_ rows: [(String, String)], indent: String) -> String {
            let width = ((rows.map(\.0.count).max() ?? 0) / 8 + 1) * 8
            return rows.map { left, right in
                indent + left + String(repeating: "\t", count: (width - left.count + 7) / 8) + right + "\n"
            }.joined()
        }
    }
}
