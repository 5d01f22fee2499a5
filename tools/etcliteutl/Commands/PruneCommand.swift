import Archiving
import ArgumentParser
import FoundationEssentials
import GoCompat
import HistoryStore
import OperatorText
import Presentation
import Recovery
import StorageFiles

struct PruneCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "prune", abstract: "Remove the files of an archive that no restore within the retention needs.",
        discussion: """
            In each timeline, a base snapshot that is older than the retention is restored as a test, and the files before it are \
            removed. Ages count back from the timeline's last entry, so its end always stays. Servers may archive meanwhile.
            The paths of the files go to standard output, one a line. With --restore-command, --dry-run is required, and prints \
            the names for the store's own tool to remove.
            """
    ).withExamples("/mnt/archive --retention 30d --dry-run", "--archive-remote s3:backups/prod --retention 36h")

    @Argument(help: ArgumentHelp("The archive, or one of its timeline directories.", valueName: "archive"))
    var archive: String?

    @Option(help: ArgumentHelp("How far back restores must reach, such as 36h or 30d.", valueName: "duration"))
    var retention: String

    @Option(help: ArgumentHelp("Prune only this timeline.", valueName: "id"))
    var timeline: String?

    @ArgumentParser.Flag(help: "Verify and print, but remove nothing.")
    var dryRun = false

    @Option(help: ArgumentHelp("Where to restore the base snapshot. Defaults to TMPDIR or /tmp.", valueName: "dir"))
    var scratchDir: String?

    @OptionGroup var remote: RemoteOptions
    @OptionGroup var common: CommonOptions

    private var nanoseconds: Int64 { GoLiteral.duration(retention, allowsDays: true) ?? 0 }

    func validate() throws {
        guard nanoseconds >= HistorySettings.second else {
            throw ValidationError("--retention: expected at least 1s, such as 30d")
        }
        if let problem = ArchiveArguments.problem(withRetention: retention, flag: "--retention") {
            throw ValidationError(problem)
        }
        guard (archive == nil) == remote.isGiven else {
            throw ValidationError("expected either an archive or --restore-command or --archive-remote")
        }
        guard dryRun || remote.restoreCommand == nil else {
            throw ValidationError("--restore-command cannot remove files; add --dry-run")
        }
    }

    func run() throws {
        let prefix = scratchDir.map { $0 + "/etclite" }
        let source = ArchiveSource(try remote.open(scratchPrefix: prefix), scratchPrefix: prefix)
        let archive = try Archive.require(archive ?? remote.path, source: source)
        var files: [String] = []
        var problems: [String] = []
        for path in try timeline.map({ [try archive.open(timeline: $0).path] }) ?? archive.directories {
            do { files += try prune(ArchivedTimeline(path, source: source), from: source) } catch {
                problems.append(error.description)
                Output.standardError("problem: \(error)")
            }
        }
        if common.json {
            Output.print(json: ["dryRun": dryRun, "files": files, "problems": problems])
        } else if dryRun, Output.isTerminal {
            var short = ShortPreview()
            for file in files { short.add("remove", key: Array(file.utf8), lines: [file]) }
            for line in short.lines { Output.print(line) }
        } else {
            for file in files { Output.print(file) }
        }
        guard problems.isEmpty else { throw ExitCode(1) }
    }

    private func prune(_ timeline: ArchivedTimeline, from source: ArchiveSource) throws(StorageError) -> [String] {
        let pruning = try ArchivePruning(
            timeline, retention: nanoseconds, now: Int64(Date().timeIntervalSince1970 * 1e9),
            progress: common.progressReporter())
        if !dryRun { try pruning.removeFiles(from: source) }
        let summary = pruning.kept.map {
            "\(dryRun ? "would remove" : "removed") \(count(pruning.files.count, "file")) before the verified base snapshot at \($0.label)"
        }
        Output.standardError("\(timeline.path): \(summary ?? "nothing to remove")")
        return pruning.files.map { remote.isGiven ? $0.name : pruning.directory + "/" + $0.name }
    }
}
