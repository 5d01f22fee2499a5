import ArgumentParser
import Recovery
import StateStore
import StorageFiles

struct VerifyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Prove that an archive or a backup can be restored.",
        discussion: """
            A backup is restored into a scratch directory. In an archive, every page of every file is read, and each timeline is \
            replayed from its oldest base snapshot and compared with all recorded state hashes and changes. Unreadable and \
            foreign files and gaps are problems, and make the exit code 1. For a data directory, use check.
            """)

    @Argument(
        help: ArgumentHelp(
            "The archive, one of its timeline directories, a backup, or - for standard input.", valueName: "source"))
    var input: String?

    @Option(help: ArgumentHelp("Verify only this timeline of the archive.", valueName: "id"))
    var timeline: String?

    @Option(help: ArgumentHelp("Where to restore; it needs space for the keys. Defaults to TMPDIR or /tmp.", valueName: "dir"))
    var scratchDir: String?

    @OptionGroup var remote: RemoteOptions
    @OptionGroup var common: CommonOptions

    private var source: String { input ?? RemoteOptions.path }

    func validate() throws {
        guard (input == nil) == remote.isGiven else { throw ValidationError("expected either a source or --restore-command") }
    }

    func run() throws {
        let result = try StandardStreams.withInput(source, in: scratchDir) { path in
            try RestoreVerification(
                path, remote: remote.open(scratchPrefix: scratchDir.map { $0 + "/etclite" }), timeline: timeline,
                scratchParent: scratchDir, progress: common.progressReporter())
        }
        if common.json { Output.print(json: VerifyJSON(result, source: source)) } else { print(result) }
        guard result.problems.isEmpty else { throw ExitCode(1) }
    }

    private func print(_ result: RestoreVerification) {
        if let backup = result.backup {
            Output.print(table: [
                ("backup", source), ("applied", "\(backup.applied.index), term \(backup.applied.term)"),
                ("last entry", backup.time == 0 ? "unknown" : TimestampFormat.format(backup.time)),
                ("revision", "\(backup.revision)"), ("v2 keys", "\(backup.nodes) nodes"), ("v3 keys", "\(backup.keys)"),
                ("state hash", backup.stateHash),
            ])
        }
        for found in result.timelines {
            let replays = found.replays.flatMap { replay in
                [
                    ("replayed", "\(StateMark(replay.state).position.label), from \(replay.startText)"),
                    ("verification", replay.verificationText), ("state hash", replay.state.hash.hex),
                ]
            }
            let files = "\(count(found.segments, "segment")), \(count(found.bases, "base snapshot"))"
            let rows = [
                ("timeline", found.timeline?.description ?? found.path), ("readable files", files), found.end?.archiveEndRow,
            ]
            Output.print(table: rows.compactMap { $0 } + replays)
        }
        for notice in result.notices { Output.print("note: \(notice)") }
        for problem in result.problems { Output.print("problem: \(problem)") }
        guard !result.problems.isEmpty else { return Output.print("ok: no problem found") }
        if result.hasNewerFormat {
            return Output.print("a file has a newer format; verify again with the newer etcliteutl")
        }
        let flags = remote.isGiven ? "--restore-command ... --list-command ..." : "--archive \(source)"
        let remedy =
            result.timelines.isEmpty
            ? "use another copy of the backup, or make a new one with etcliteutl backup"
            : "replace corrupt and missing files from another copy of the archive or a member's history directory. To see what can "
                + "still be restored, run: etcliteutl restore \(flags) --dry-run"
        Output.print("\(count(result.problems.count, "problem")) found; \(remedy)")
    }
}

private struct VerifyJSON: Encodable {
    struct Timeline: Encodable {
        let path: String
        let timeline: String?
        let segments, bases: Int
        let archiveEnd: RestorePointJSON?
        let archiveEndAgeSeconds: Int64?
        let gaps: [Gap]
        let replays: [ReplayResultJSON]
    }

    /// The entries after `after` and up to `upTo` are missing.
    struct Gap: Encodable {
        let after, upTo: RestorePointJSON
    }

    let source: String
    let ok: Bool
    let problems, notes: [String]
    let backup: BackupJSON?
    let timelines: [Timeline]

    init(_ result: RestoreVerification, source: String) {
        (self.source, ok, problems, notes) = (source, result.problems.isEmpty, result.problems, result.notices)
        backup = result.backup.map { BackupJSON($0, file: source, bytes: FileOperations.size(source) ?? 0, omittedTail: nil) }
        timelines = result.timelines.map { found in
            Timeline(
                path: found.path, timeline: found.timeline?.description, segments: found.segments, bases: found.bases,
                archiveEnd: found.end.map(RestorePointJSON.init), archiveEndAgeSeconds: found.end?.ageSeconds,
                gaps: found.gaps.map { Gap(after: RestorePointJSON($0.start), upTo: RestorePointJSON($0.end)) },
                replays: found.replays.map(ReplayResultJSON.init))
        }
    }
}
