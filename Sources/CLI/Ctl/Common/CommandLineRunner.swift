import GoCompat
import OperatorText
import StorageFiles

/// Resolves a command line to a command, parses its flags and runs it, or prints help.
struct CommandLineRunner: Sendable {
    let context: ControlContext
    var isEtcdutl = false
    private var commands: [Command] { CommandTable.commands }

    /// - Parameter arguments: The command line, including the program name.
    /// - Returns: The exit status.
    func run(_ arguments: [String]) async -> Int32 {
        let path = arguments.first ?? ""
        let program = path.split(separator: "/").last.map(String.init) ?? "etclitectl"
        let words = Array(arguments.dropFirst())
        do {
            var context = context
            if isEtcdutl {
                context.environment = context.environment.filter { $0.key == "ETCDCTL_ETCD_VERSION" }
                let help = V3.HelpPages(program: program, summary: "etcd's offline commands.", globalFlags: Etcdutl.flags)
                try await V3.Runner(context: context, help: help, commands: Etcdutl.commands).run(words)
                return 0
            }
            let extra = context.extraCommands
            let v3Commands = V3.CommandTable.commands + extra
            switch try APIChoice(words, extra: extra, environment: context.environment) {
            case .v2: try await dispatch(words, help: HelpText(program: program))
            case .v3(isExplicit: true):
                try await V3.Runner(context: context, help: V3.HelpPages(program: program), commands: v3Commands).run(words)
            case .v3(isExplicit: false):
                (context.isAPIExplicit, context.environment) = (false, V2Spelling.translated(context.environment))
                let help = V3.HelpPages(program: program, footer: Self.v2Note)
                try await V3.Runner(context: context, help: help, commands: v3Commands).run(
                    V2Spelling.translated(words, extra: extra))
            }
            return 0
        } catch let failure as CommandError {
            context.console.err(SafeText.printable(failure.text))
            return failure.status
        } catch let error as StorageError {
            context.console.errorLine(SafeText.printable("Error: \(error)"))
            return 1
        } catch {
            context.console.errorLine("Error:  \(error)")
            return CommandError.serverError
        }
    }

    private func dispatch(_ words: [String], help: HelpText) async throws {
        let globalFlags = GlobalOptions.flags + Self.programFlags
        let page = help.application(commands: commands + context.extraCommands, flags: globalFlags)
        let global: ParsedFlags
        do throws(FlagError) {
            global = try FlagParser(flags: globalFlags).parse(words)
        } catch {
            throw incorrectUsage(error, separator: ".", page: page)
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

    private static let v2Note = """
        The commands of API 2 (set, mk, ls, rm, cluster-health, ...) also work. Set ETCDCTL_API=2 to list them, and to select
        API 2 for the commands that exist in both APIs (get, watch, member, user, role, auth).

        """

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
                throw incorrectUsage(error, separator: ".", page: page)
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
                throw incorrectUsage(error, separator: ":", page: page)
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
    private func incorrectUsage(_ error: FlagError, separator: String, page: String) -> CommandError {
        context.console.out("Incorrect Usage\(separator) \(error.text)\n\n\(page)")
        return CommandError(lines: error.text)
    }
}
