import GoCompat

/// Resolves a command line to a command, parses its flags and runs it, or prints help.
struct CommandLineRunner: Sendable {
    let context: ControlContext
    private let commands = CommandTable.commands

    init(context: ControlContext) {
        self.context = context
    }

    /// - Parameter arguments: The command line, including the program name.
    /// - Returns: The exit status.
    func run(_ arguments: [String]) async -> Int32 {
        let path = arguments.first ?? ""
        let program = path.split(separator: "/").last.map(String.init) ?? "etclitectl"
        let words = Array(arguments.dropFirst())
        do {
            if InspectCommands.commands.contains(where: { $0.name == Self.commandName(in: words) }) {
                var context = context
                context.environment = InspectCommands.translated(context.environment)
                try await V3.Runner(context: context, help: V3.HelpPages(program: program)).run(InspectCommands.translated(words))
            } else if try selectsV3(words) {
                try await V3.Runner(context: context, help: V3.HelpPages(program: program)).run(words)
            } else {
                try await dispatch(words, help: HelpText(program: program))
            }
            return 0
        } catch let failure as CommandError {
            context.console.err(failure.text)
            return failure.status
        } catch {
            context.console.errorLine("Error:  \(error)")
            return CommandError.serverError
        }
    }

    private func dispatch(_ words: [String], help: HelpText) async throws {
        let globalFlags = GlobalOptions.flags + Self.programFlags
        let page = help.application(commands: commands + InspectCommands.commands, flags: globalFlags)
        let global: ParsedFlags
        do throws(FlagError) {
            global = try FlagParser(flags: globalFlags).parse(words)
        } catch {
            throw incorrectUsage(error, separator: ".", page: page, path: "")
        }
        var rest = global.arguments[...]
        if global.bool("help") { return context.console.out(page) }
        if global.bool("version") {
            return context.console.out("etcdctl version: \(HelpText.version)\nAPI version: 2\n")
        }
        guard let name = rest.popFirst() else { return context.console.out(page) }
        if name == "help" || name == "h" {
            guard let topic = rest.first else { return context.console.out(page) }
            return context.console.out(try self.page(of: command(topic, in: commands), path: topic, help: help))
        }
        try await run(command(name, in: commands), path: name, words: Array(rest), global: global, help: help)
    }

    /// The flags that print something and exit.
    static let programFlags = [Flag.help, Flag("version", "v", kind: .bool, usage: "print the version")]

    private static func commandName(in words: [String]) -> String? {
        V3.Runner.operands(of: words).map(\.word).first { $0 != "help" }
    }

    /// Selects the API version. If ETCDCTL_API is unset, it is version 2, so that older tutorials work as written, except for
    /// commands that exist only in version 3.
    private func selectsV3(_ words: [String]) throws(CommandError) -> Bool {
        switch context.environment["ETCDCTL_API"] ?? "" {
        case "":
            guard let name = Self.commandName(in: words) else { return false }
            return !commands.contains { $0.name == name } && V3.CommandTable.commands.contains { $0.name == name }
        case "2": return false
        case "3": return true
        case let other: throw CommandError(lines: "unsupported API version \(other)")
        }
    }

    private func run(
        _ command: Command, path: String, words: [String], global: ParsedFlags, help: HelpText
    ) async throws {
        let page = page(of: command, path: path, help: help)
        let parser = FlagParser(flags: command.flags + [Flag.help])
        let flags: ParsedFlags
        switch command.action {
        case .group(let members):
            do throws(FlagError) {
                flags = try parser.parse(words)
            } catch {
                throw incorrectUsage(error, separator: ".", page: page, path: path)
            }
            guard !flags.bool("help"), let name = flags.arguments.first else { return context.console.out(page) }
            let rest = Array(flags.arguments.dropFirst())
            if name == "help" || name == "h" {
                guard let topic = rest.first else { return context.console.out(page) }
                let member = try self.command(topic, in: members)
                return context.console.out(self.page(of: member, path: "\(path) \(topic)", help: help))
            }
            try await run(
                self.command(name, in: members), path: "\(path) \(name)", words: rest, global: global, help: help)
        case .unsupported, .v2, .v3:
            do throws(FlagError) {
                flags = try parser.parseAnywhere(words, operandsBeforeRest: command.operandsBeforeRest)
            } catch {
                throw incorrectUsage(error, separator: ":", page: page, path: path)
            }
            if flags.bool("help") { return context.console.out(page) }
            guard case .v2(let body) = command.action else {
                throw CommandError(lines: "\(help.program) \(path) is not supported by this version")
            }
            let options = try GlobalOptions(global, environment: context.environment)
            try await body(Invocation(flags: flags, options: options, context: context.withTLS(options.tls)))
        }
    }

    private func command(_ name: String, in commands: [Command]) throws(CommandError) -> Command {
        guard let command = commands.first(where: { $0.name == name }) else {
            throw CommandError(lines: "No help topic for '\(name)'", status: CommandError.noSuchCommand)
        }
        return command
    }

    private func page(of command: Command, path: String, help: HelpText) -> String {
        if case .group(let members) = command.action {
            help.group(path, command, members: members)
        } else {
            help.command(path, command)
        }
    }

    /// Prints the error and the help to stdout, and returns the error for stderr.
    private func incorrectUsage(_ error: FlagError, separator: String, page: String, path: String) -> CommandError {
        context.console.out("Incorrect Usage\(separator) \(error.text)\n\n\(page)")
        let isV3Flag = context.environment["ETCDCTL_API"] ?? "" == "" && V3.CommandTable.hasFlag(in: error, path: path)
        return CommandError(lines: error.text + (isV3Flag ? "\nThis flag requires API 3: set ETCDCTL_API=3" : ""))
    }
}
