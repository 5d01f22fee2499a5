import GoCompat
import Presentation

/// The v2 help pages, in etcdctl's layout.
struct HelpText: Sendable {
    let program: ProgramName

    /// The etcdctl version that this client emulates. Scripts check it.
    static let version = V3.EtcdRelease.standard.version

    func application(commands: [Command], own: [Command], flags: [Flag]) -> String {
        let help = ("help, h", "Shows a list of commands or help for one command")
        return """
            NAME:
               \(program) - \(program.clientSummary ?? "A simple command line client for etcd.")

            USAGE:
               \(program) [global options] command [command options] [arguments...]

               These are the commands of API 2. Unset ETCDCTL_API, or set it to 3, for those of API 3 (put, txn, lease, ...).

            VERSION:
               \(program.versionInHelp)

            COMMANDS:
            \(table(commands.map { ($0.name, $0.usage) } + [help]))
            COMMANDS OF ETCLITE:
            \(table(own.map { ($0.name, $0.usage) }))
            GLOBAL OPTIONS:
            \(table(flags.map { ($0.helpNames, $0.helpUsage) }))
            """
    }

    private func group(_ path: String, _ command: Command, members: [Command]) -> String {
        """
        NAME:
           \(program) \(path) - \(command.usage)

        USAGE:
           \(program) \(path) command [command options] [arguments...]

        COMMANDS:
        \(table(members.map { ($0.name, $0.usage) }))
        OPTIONS:
        \(table([(Flag.help.helpNames, Flag.help.helpUsage)]))   \n
        """
    }

    func command(_ path: String, _ command: Command) -> String {
        if case .group(let members) = command.action { return group(path, command, members: members) }
        let options = command.flags.isEmpty ? "" : " [command options]"
        var text = """
            NAME:
               \(program) \(path) - \(command.usage)

            USAGE:
               \(program) \(path)\(options) \(command.argumentsUsage)\n
            """
        if let description = command.description { text += "\nDESCRIPTION:\n   \(description)\n" }
        if !command.flags.isEmpty {
            text += "\nOPTIONS:\n\(table(command.flags.map { ($0.helpNames, $0.helpUsage) }))   \n"
        }
        return text
    }

    /// Formats the rows as two aligned columns.
    private func table(_ rows: [(String, String)]) -> String {
        ColumnLayout.text(rows.map { ["   " + $0, $1] }) + "\n"
    }
}
