import Glibc
import GoCompat
import HTTPTransport
import NIOCore
import NIOPosix
import OperatorText
import ProcessSupport
import Recovery
import StorageFiles

/// Resolves a command line to a command, parses its flags and runs it, or prints help.
struct CommandLineRunner: Sendable {
    var context: ControlContext
    var isEtcdutl = false
    private var commands: [Command] { CommandTable.commands }

    /// - Parameter arguments: The command line, including the program name.
    /// - Returns: The exit status.
    func run(_ arguments: [String]) async -> Int32 {
        var named = self
        named.context.program = ProgramName(path: arguments.first ?? "")
        return await named.run(words: Array(arguments.dropFirst()))
    }

    private func run(words: [String]) async -> Int32 {
        let program = context.program
        do {
            var context = context
            if isEtcdutl {
                context.environment = context.environment.filter { $0.key == "ETCDCTL_ETCD_VERSION" }
                let help = V3.HelpPages(
                    program: program, summary: "etcd's offline commands.", globalFlags: Etcdutl.flags)
                try await V3.Runner(context: context, help: help, commands: Etcdutl.commands).run(words)
                return 0
            }
            try ByteArguments.check(context.environment)
            let extra = context.extraCommands
            switch try APIChoice(words, extra: extra, environment: context.environment) {
            case .v2: try await dispatch(words, help: HelpText(program: program))
            case .v3(let isExplicit):
                if !isExplicit { context.environment = V2Spelling.translated(context.environment) }
                context.isAPIExplicit = isExplicit
                let help = V3.HelpPages(program: program, footer: isExplicit ? "" : Self.v2Note)
                try await V3.Runner(context: context, help: help, commands: V3.CommandTable.commands + extra).run(
                    isExplicit ? words : V2Spelling.translated(words, extra: extra))
            }
            return 0
        } catch let failure as CommandError {
            context.console.err(SafeText.printable(failure.text))
            return failure.status
        } catch let error as StorageError {
            context.console.errorLine(SafeText.printable("Error: \(error.commandMessage)"))
            return 1
        } catch {
            context.console.errorLine("Error:  \(error)")
            return CommandError.serverError
        }
    }

    private func dispatch(_ words: [String], help: HelpText) async throws {
        let globalFlags = GlobalOptions.flags + Self.programFlags
        let page = help.application(commands: commands, own: context.extraCommands, flags: globalFlags)
        let global = try showingUsage(page, after: ".") { try FlagParser(flags: globalFlags).parse(words) }
        if global.bool("help") { return context.console.out(page) }
        if global.bool("version") {
            return context.console.out(
                "etcdctl version: \(HelpText.version)\nAPI version: 2\n" + context.program.releaseLine)
        }
        try ByteArguments.check(flagsOf: global)
        try await run(oneOf: commands, prefix: "", words: global.arguments, page: page, global: global, help: help)
    }

    /// Runs the command that the first word names. Prints `page` if there is none.
    private func run(
        oneOf commands: [Command], prefix: String, words: [String], page: String, global: ParsedFlags, help: HelpText
    ) async throws {
        let isHelp = words.first == "help" || words.first == "h"
        guard let name = words.dropFirst(isHelp ? 1 : 0).first else { return context.console.out(page) }
        guard let command = commands.first(where: { $0.name == name }) else {
            let hint = prefix.isEmpty ? context.program.hint(forUnknown: name) : ""
            throw CommandError(lines: "No help topic for '\(name)'" + hint, status: CommandError.noSuchCommand)
        }
        if isHelp { return context.console.out(help.command(prefix + name, command)) }
        try await run(command, path: prefix + name, words: Array(words.dropFirst()), global: global, help: help)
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
        let page = help.command(path, command)
        let parser = FlagParser(flags: command.flags + [Flag.help])
        if case .group(let members) = command.action {
            let flags = try showingUsage(page, after: ".") { try parser.parse(words) }
            if flags.bool("help") { return context.console.out(page) }
            return try await run(
                oneOf: members, prefix: path + " ", words: flags.arguments, page: page, global: global, help: help)
        }
        let flags = try showingUsage(page, after: ":") {
            try parser.parseAnywhere(words, operandsBeforeRest: command.operandsBeforeRest)
        }
        if flags.bool("help") { return context.console.out(page) }
        guard case .v2(let body) = command.action else {
            throw CommandError(lines: "\(help.program) \(path) is not supported by this version")
        }
        try ByteArguments.check(flags, of: path)
        let options = GlobalOptions(global, environment: context.environment)
        try await body(Invocation(flags: flags, options: options, context: context))
    }

    /// If `parse` fails, prints the error and the help to stdout, and throws the error for stderr.
    private func showingUsage(_ page: String, after separator: String, _ parse: () throws -> ParsedFlags) throws
        -> ParsedFlags
    {
        do {
            return try parse()
        } catch let error as FlagError {
            context.console.out("Incorrect Usage\(separator) \(error.text)\n\n\(page)")
            throw CommandError(lines: error.text)
        }
    }
}

/// Runs one command line of etclitectl or etcdutl on the process's standard streams.
///
/// - Parameter arguments: The command line, including the program name. It and the environment are `ByteText`.
/// - Returns: The exit status.
package func runControlClient(
    arguments: [String], environment: [String: String], extraCommands: [Command] = [], asEtcdutl: Bool = false
) async -> Int32 {
    // The event loop lives until the process exits, because a cancelled call may still schedule work on it.
    NIOSingletons.groupLoopCountSuggestion = 1
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    let isCalledEtcdctl = arguments.first?.split(separator: "/").last == "etcdctl"
    let context = ControlContext(
        extraCommands: extraCommands, environment: environment,
        console: .standard(style: isCalledEtcdctl ? .plain : OutputStyle(of: STDOUT_FILENO, environment: environment)),
        http: HTTPClient(eventLoop: loop),
        exitOnInterrupt: { signal(SIGINT) { _ in _exit(0) } }, waitForInterrupt: Interrupt.wait)
    // As a comment of `sh`, because `kubectl exec -it` may merge the line into a script that the command prints.
    ProgressLog.send { [console = context.console] in
        if !ProgressPrinter.isShown { console.errorLine("# " + SafeText.printable($0)) }
    }
    ByteProgress.send(to: ProgressPrinter.follow)
    defer { ProgressPrinter.stop() }
    return await CommandLineRunner(context: context, isEtcdutl: asEtcdutl).run(arguments)
}
