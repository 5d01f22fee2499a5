import ArgumentParser
import History
import OperatorText
import ProcessSupport
import Recovery
import StorageFiles

/// Runs one etcliteutl command line. It stays on the main thread, where SIGPIPE is not blocked.
///
/// - Parameter arguments: The command line without the program name.
/// - Returns: The exit status: 0 on success, 1 if a problem was found or the operation was rejected, 2 for an I/O or
///   usage error.
@MainActor package func runRecoveryTool(arguments: [String]) async -> Int32 {
    ProgressLog.send { if !ProgressPrinter.isShown { Output.standardError($0) } }
    ByteProgress.send(to: ProgressPrinter.follow)
    defer { ProgressPrinter.stop() }
    do {
        try Etcliteutl.requireKnownCommand(arguments.first)
        var command = try Etcliteutl.parseAsRoot(arguments)
        try command.requireText(outsideKeysOf: arguments)
        // The recorder never ends, and has a log.
        if !(command is RecordCommand) { ProgressPrinter.start("reading") }
        if var asynchronous = command as? any AsyncParsableCommand {
            try await asynchronous.run()
        } else {
            try command.run()
        }
        return 0
    } catch let error as StorageError {
        Output.standardError("etcliteutl: \(error.commandMessage)")
        return error.isIOFailure ? 2 : 1
    } catch let error as HistoryError {
        Output.standardError("etcliteutl: \(StorageError(error))")
        return 1
    } catch let code as ExitCode {
        return code.rawValue
    } catch {
        // ArgumentParser also throws to request help and version output.
        guard Etcliteutl.exitCode(for: error).isSuccess else {
            Output.standardError(Etcliteutl.fullMessage(for: error))
            return 2
        }
        Output.print(Etcliteutl.message(for: error))
        return 0
    }
}

struct Etcliteutl: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "etcliteutl",
        abstract: "The recovery tool of etclite. It inspects, backs up, restores and rebuilds a member's data.",
        discussion: """
            Most useful:
              etcliteutl status DIR                    What does this directory hold?
              etcliteutl verify DIR                    Is anything corrupt?
              etcliteutl history DIR KEY               Who changed this key, and when?
              etcliteutl backup DIR FILE               Back it up
              etcliteutl restore FILE --data-dir NEW   Restore that backup
              etcliteutl dump FILE PREFIX              Write some of its keys as text, for etclitectl load

            A data directory can be inspected or backed up while a server is running on it. Only prune, defrag, mark-new and \
            choose modify their input.
            The commands of etcd's etcdutl also work, with its syntax and exit codes: snapshot status, snapshot restore, hashkv, \
            defrag and version.
            Exit codes: 0 success; 1 a problem was found or the operation was rejected; 2 I/O or usage error.
            """,
        version: "etcliteutl version: \(BuildVersion.etclite)\nGit SHA: \(BuildVersion.commit)",
        subcommands: [
            StatusCommand.self, ListCommand.self, GetCommand.self, HistoryCommand.self, DiffCommand.self,
            UsageCommand.self, DumpCommand.self,
            LogCommand.self, UICommand.self, VerifyCommand.self, BackupCommand.self, RestoreCommand.self,
            ExportCommand.self,
            PruneCommand.self, ReplayCommand.self, SalvageCommand.self, CompactCommand.self, RecordCommand.self,
            MarkNewCommand.self, ChooseCommand.self, CompletionCommand.self,
        ])

    /// ArgumentParser would call a mistyped command, and all that follows it, "unexpected arguments".
    static func requireKnownCommand(_ word: String?) throws {
        let names = configuration.subcommands.flatMap { [$0._commandName] + $0.configuration.aliases } + ["help"]
        guard let word, !word.hasPrefix("-"), !names.contains(word) else { return }
        let hint = names.filter { Spelling.distance(word, $0) <= 2 }.min {
            Spelling.distance(word, $0) < Spelling.distance(word, $1)
        }
        throw ValidationError("unknown command '\(word)'" + (hint.map { "; did you mean '\($0)'?" } ?? ""))
    }
}
