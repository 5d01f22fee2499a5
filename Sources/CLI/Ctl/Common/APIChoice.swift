import GoCompat

/// The API version that runs a command line.
///
/// `ETCDCTL_API` decides if it is set. Otherwise the version is 3, as in etcdctl since 3.4, unless the command exists
/// only in version 2, or is written in a form that only version 2 has. Connection flags never decide: both spellings
/// work with version 3.
enum APIChoice: Equatable {
    case v2
    /// `isExplicit` is false if `ETCDCTL_API` is unset.
    case v3(isExplicit: Bool)

    /// - Parameter words: The arguments, without the program name.
    init(_ words: [String], extra: [Command], environment: [String: String]) throws(CommandError) {
        let name = V3.Runner.operands(of: words, extra: extra).map(\.word).first { $0 != "help" }
        if extra.contains(where: { $0.name == name }) {
            self = .v3(isExplicit: false)
            return
        }
        switch environment["ETCDCTL_API"] ?? "" {
        case "": self = Self.isOnlyValidInV2(words, command: name) ? .v2 : .v3(isExplicit: false)
        case "2": self = .v2
        case "3": self = .v3(isExplicit: true)
        case let other: throw CommandError(lines: "unsupported API version \(other)")
        }
    }

    private static func isOnlyValidInV2(_ words: [String], command name: String?) -> Bool {
        let global = try? FlagParser(flags: GlobalOptions.flags + CommandLineRunner.programFlags).parse(words)
        guard let command = CommandTable.commands.first(where: { $0.name == name }) else {
            return global?.bool("version") == true || name == "h"
        }
        guard V3.CommandTable.commands.contains(where: { $0.name == name }) else { return true }
        guard let global, global.arguments.first == name else { return false }
        return global.given.contains("output") || isV2Form(of: command, Array(global.arguments.dropFirst()))
    }

    /// Whether the words after a shared command have a flag, subcommand or operand that version 3 lacks.
    private static func isV2Form(of command: Command, _ words: [String]) -> Bool {
        guard case .group(let members) = command.action else {
            // The two versions of a command have no flag in common.
            let parsed = try? FlagParser(flags: command.flags).parseAnywhere(words)
            return parsed?.given.isEmpty == false
        }
        guard let member = members.first(where: { $0.name == words.first }) else { return false }
        let rest = Array(words.dropFirst())
        switch (command.name, member.name) {
        case ("member", "add"), ("member", "update"): return rest.count == 2 && !rest.contains { $0.hasPrefix("-") }
        case ("user", "remove"), ("role", "remove"): return true
        default: return isV2Form(of: member, rest)
        }
    }
}
