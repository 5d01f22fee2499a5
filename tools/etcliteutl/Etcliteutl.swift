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
    ProgressLog.send { Output.standardError($0) }
    defer { ProgressPrinter.stop() }
    do {
        var command = try Etcliteutl.parseAsRoot(arguments)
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
        abstract:
            "Inspect, back up, restore and rebuild etclite data directories. Only prune, defrag, mark-new and choose modify their input.",
        discussion: """
            A data directory can be inspected or backed up while a server is running on it.
            The commands of etcd's etcdutl also work, with its syntax and exit codes: snapshot status, snapshot restore, hashkv, \
            defrag and version.
            Exit codes: 0 success; 1 a problem was found or the operation was rejected; 2 I/O or usage error.
            """,
        version: "etcliteutl version: \(BuildVersion.etclite)\nGit SHA: \(BuildVersion.commit)",
        subcommands: [
            StatusCommand.self, ListCommand.self, GetCommand.self, HistoryCommand.self, DiffCommand.self,
            UsageCommand.self,
            LogCommand.self, UICommand.self, VerifyCommand.self, BackupCommand.self, RestoreCommand.self,
            ExportCommand.self,
            PruneCommand.self, ReplayCommand.self, SalvageCommand.self, CompactCommand.self, RecordCommand.self,
            MarkNewCommand.self, ChooseCommand.self, CompletionCommand.self,
        ])
}
