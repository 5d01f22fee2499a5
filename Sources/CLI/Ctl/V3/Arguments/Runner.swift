import GoCompat
import History
import OperatorText

extension V3 {
    /// Resolves a v3 command line to a command and runs it. Flags may appear anywhere.
    struct Runner: Sendable {
        let context: ControlContext
        let help: HelpPages
        let commands: [Command]

        private var mainPage: String { help.application(commands, own: context.extraCommands) }

        /// - Parameter words: The arguments, without the program name.
        func run(_ words: [String]) async throws {
            let located = Self.operands(of: words, extra: context.extraCommands)
            guard let first = located.first else {
                let flags = help.globalFlags + [HelpPages.help(for: help.program.description)]
                _ = try parse(words, flags, page: mainPage, path: nil)
                return context.console.out(mainPage)
            }
            guard first.word != "help" else { return try printHelp(located.dropFirst().map(\.word)) }
            guard let command = Self.command(first.word, in: commands) else { throw unknownCommandError(first.word) }
            var rest = words
            rest.remove(at: first.position)
            try await run(command, path: command.name, words: rest, group: nil)
        }

        private func run(_ command: Command, path: String, words: [String], group: Command?) async throws {
            if case .unsupported(let reason, let status) = command.action {
                throw CommandError(v3: "\(help.program) \(path) is not supported: \(reason)", status: status)
            }
            let inherited = group?.flags ?? []
            let page = help.command(command, path: path, inherited: inherited)
            if case .group(let members) = command.action {
                let next = Self.operands(of: words, extra: context.extraCommands).first
                if let next, let member = Self.command(next.word, in: members) {
                    var rest = words
                    rest.remove(at: next.position)
                    return try await run(member, path: "\(path) \(member.name)", words: rest, group: command)
                }
                // etcdctl's own groups print their help and succeed, which would let `upgrade rollback` seem to work.
                if let next, context.extraCommands.contains(where: { $0.name == path }) {
                    let text = "unknown command \"\(next.word)\"; see '\(help.program) \(path) --help'"
                    throw CommandError(usage: text)
                }
                _ = try parse(words, command.flags + help.globalFlags + [Flag.help], page: page, path: path)
                return context.console.out(page)
            }
            var parsed = try parse(
                words, command.flags + inherited + help.globalFlags + [Flag.help], page: page, path: path)
            for flag in Options.flags where !help.globalFlags.contains(where: { $0.names == flag.names }) {
                parsed.flags.setDefault(of: flag)
            }
            if parsed.flags.bool("help") { return context.console.out(page) }
            try ByteArguments.check(parsed.flags, of: path)
            if parsed.flags.bool("v2"), parsed.flags.bool("v3") {
                throw CommandError(usage: "give either --v2 or --v3")
            }
            switch command.action {
            case .v3(let body):
                var context = context
                // No other text may pass for a part of a script, and that includes the progress.
                let printsScript = parsed.flags.bool("script")
                if printsScript { context.console.printErrorsAsComments() }
                var options = try Options(
                    parsed.flags, environment: context.environment, acceptsYAML: command.printsYAML)
                if (group ?? command).usesKubeadm,
                    let found = context.kubeadm.variables(completing: options, console: context.console)
                {
                    let environment = context.environment.merging(found) { $1 }
                    options = try Options(parsed.flags, environment: environment, acceptsYAML: command.printsYAML)
                }
                let isOwn = context.extraCommands.contains { $0.name == (group ?? command).name }
                if isOwn, !printsScript {
                    context.console.startProgress("reading", isForced: parsed.flags.bool("progress"))
                }
                do {
                    try await body(Invocation(words: parsed, options: options, context: context))
                } catch let failure as CallError {
                    throw CommandError(v3: failure.description)
                } catch let failure as HistoryError {
                    throw CommandError(v3: failure.message)
                }
            // A command shared with API 2.
            case .v2(let body):
                let options = GlobalOptions(FlagParser(flags: GlobalOptions.flags).defaults, environment: [:])
                try await body(Ctl.Invocation(flags: parsed.flags, options: options, context: context))
            case .group, .unsupported: break
            }
        }

        /// Parses the flags. etcdctl prints an error before and after the help page, which pushes the first off the screen.
        /// Under our own name, a command only says how to get that page.
        private func parse(_ words: [String], _ flags: [Flag], page: String, path: String?) throws(CommandError)
            -> ParsedWords
        {
            do throws(FlagError) {
                return try LongFlagParser(flags: flags).parse(words)
            } catch {
                if let path, !help.program.isOfEtcd {
                    throw CommandError(lines: "Error: \(error.text)\nRun '\(help.program) \(path) --help' for usage.")
                }
                context.console.errorLine("Error: \(error.text)")
                context.console.out(page)
                throw CommandError(lines: "\nError: \(error.text)")
            }
        }

        private func printHelp(_ path: [String]) throws {
            guard let first = path.first else { return context.console.out(mainPage) }
            guard let command = Self.command(first, in: commands) else { throw unknownCommandError(first) }
            guard case .group(let members) = command.action, let second = path.dropFirst().first,
                let member = Self.command(second, in: members)
            else { return context.console.out(help.command(command, path: command.name)) }
            context.console.out(help.command(member, path: "\(command.name) \(member.name)", inherited: command.flags))
        }

        private func unknownCommandError(_ word: String) -> CommandError {
            // Any two letters are similar to `du`, so the commands that etcdctl lacks must also share the first letter.
            let unrelated = context.extraCommands.map(\.name).filter { $0.first != word.first }
            let similar = commands.filter(\.isSupported).map(\.name).filter {
                ($0.hasPrefix(word.lowercased()) || Spelling.distance(word.lowercased(), $0) <= 2)
                    && !unrelated.contains($0)
            }
            let hint = similar.isEmpty ? "" : "\n\nDid you mean this?\n" + similar.map { "\t\($0)\n" }.joined()
            let text = "Error: unknown command \"\(word)\" for \"\(help.program)\"" + hint
            return CommandError(
                lines: "\(text)\nRun '\(help.program) --help' for usage.\n\(text)" + help.program.hint(forUnknown: word)
            )
        }

        /// Finds a command by its full name or a unique prefix.
        private static func command(_ word: String, in commands: [Command]) -> Command? {
            if let command = commands.first(where: { $0.name == word }) { return command }
            let candidates = commands.filter { $0.isSupported && $0.name.hasPrefix(word) }
            return candidates.count == 1 ? candidates.first : nil
        }

        /// Returns the words that are neither flags nor their values. A command's flags may precede its name.
        static func operands(of words: [String], extra: [Command] = []) -> [(position: Int, word: String)] {
            var operands: [(position: Int, word: String)] = []
            var position = 0
            while position < words.count, words[position] != "--" {
                let word = words[position]
                if !word.hasPrefix("-") || word.utf8.count < 2 {
                    operands.append((position, word))
                } else if !word.contains("=") {
                    if takesValue(String(word.drop { $0 == "-" }), extra: extra) { position += 1 }
                }
                position += 1
            }
            return operands
        }

        /// Whether the global flag of this name, or else the first command's that has one, is followed by a value.
        static func takesValue(_ name: String, extra: [Command]) -> Bool {
            let known = Options.flags + GlobalOptions.flags + allFlags(of: CommandTable.commands + extra)
            return known.first { $0.names.contains(name) }?.isBool == false
        }

        private static func allFlags(of commands: [Command]) -> [Flag] {
            commands.flatMap { command in
                guard case .group(let members) = command.action else { return command.flags }
                return command.flags + allFlags(of: members)
            }
        }
    }
}
