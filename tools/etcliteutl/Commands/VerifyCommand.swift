import ArgumentParser
import Glibc
import History
import HistoryStore
import OperatorText
import Presentation
import Recovery
import Repair
import StateStore
import StorageFiles

import enum GoCompat.JSONValue

struct VerifyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Verify a data directory, a backup or an archive.",
        discussion: """
            In a data directory, verifies the checksums, structure and contents of the Raft log, the state database and the \
            history. A log that was never compacted is also replayed and compared. A server may be running.
            A backup is restored into a scratch directory.
            In an archive, every page of every file is read, and each timeline is replayed from its oldest base snapshot and \
            compared with all recorded state hashes and changes. Unreadable and foreign files and gaps are problems.
            Exits with status 1 if it finds a problem.
            """, aliases: ["check"]
    ).withExamples("backup.db", "/mnt/archive --scratch-dir /var/tmp")

    @Argument(
        help: ArgumentHelp("A data directory, a backup file (- for standard input) or an archive.", valueName: "source")
    )
    var input: String?

    @Option(help: ArgumentHelp("Verify only this timeline of the archive.", valueName: "id"))
    var timeline: String?

    @Option(
        help: Moment.help("Verify an archive only from the last base snapshot before this point in time on"),
        transform: Moment.option)
    var since: Moment?

    @Option(
        help: ArgumentHelp(
            "Where to restore a backup or an archive; it needs space for the keys. Defaults to TMPDIR or /tmp.",
            valueName: "dir")
    )
    var scratchDir: String?

    @OptionGroup var remote: RemoteOptions
    @OptionGroup var common: CommonOptions

    private var source: String { input ?? remote.path }

    func validate() throws {
        guard (input == nil) == remote.isGiven else {
            throw ValidationError("expected either a source or --restore-command or --archive-remote")
        }
    }

    func run() throws {
        let verdict = try isDataDirectory ? verifyDirectory() : verifyByRestoring()
        if common.json { Output.print(json: verdict.json(source: source)) } else { verdict.print() }
        guard verdict.problems.isEmpty else { throw ExitCode(1) }
    }

    /// A directory that this user may not read counts as one, because that error names the user who may.
    private var isDataDirectory: Bool {
        guard let input, input != StandardStreams.name, FileOperations.isDirectory(input) else { return false }
        return SourceKind(input) == .directory || access(input, R_OK | X_OK) != 0
    }

    private func verifyDirectory() throws -> Verdict {
        guard timeline == nil else { throw StorageError.rejected("\(source) is not an archive; omit --timeline") }
        guard since == nil else { throw StorageError.rejected("\(source) is not an archive; omit --since") }
        let result = try Check.run(source, progress: common.progressReporter())
        let facts: JSONValue = [
            "entries": result.entries, "firstIndex": result.first?.value, "lastIndex": result.last?.value,
            "commitIndex": result.commit?.value, "appliedIndex": result.applied?.value, "nodes": result.nodes,
            "keys": result.keys, "events": result.events, "historyFiles": result.historyFiles,
            "stateHash": result.stateHash?.hex,
            "provenByLog": result.isVerifiedByReplay,
        ]
        var verdict = Verdict(
            details: ["directory": facts], notes: result.notes, problems: result.findings.map { ($0.description, $0) })
        if let corruption = Check.Corruption(result.findings, in: source) {
            let remedy = Remedy(corruption, of: source)
            verdict.advice = remedy.text
            verdict.commands = remedy.commands
            return verdict
        }
        verdict.rows = [
            ("directory", source), ("log", count(result.entries, "entry", plural: "entries")),
            ("applied", "\(result.applied?.value ?? 0)"),
            ("v2 keys", "\(count(result.nodes, "node")), \(count(result.events, "event"))"),
            ("v3 keys", "\(result.keys)"),
            ("history", count(result.historyFiles, "file")), ("state hash", result.stateHash?.hex ?? "unknown"),
        ]
        if result.isVerifiedByReplay { verdict.rows.append(("verification", "matches a replay of the log")) }
        return verdict
    }

    private func verifyByRestoring() throws -> Verdict {
        let files = try remote.open(scratchPrefix: scratchDir.map { $0 + "/etclite" })
        let result = try StandardStreams.withInput(source, in: scratchDir) { path in
            try RestoreVerification(
                path, remote: files, timeline: timeline,
                since: since, scratchParent: scratchDir, progress: common.progressReporter())
        }
        let details: JSONValue =
            result.timelines.isEmpty
            ? ["backup": result.backup?.json(file: source, bytes: FileOperations.size(source) ?? 0)]
            : ["timelines": result.timelines.map(\.json)]
        let problems = result.problems
        var verdict = Verdict(details: details, notes: result.notices, problems: problems.map { ($0, nil) })
        verdict.rows = result.backup?.rows(file: source) ?? result.timelines.flatMap(\.rows)
        guard !problems.isEmpty else { return verdict }
        if result.hasNewerFormat {
            verdict.advice = "a file has a newer format; verify again with the newer etcliteutl"
        } else if result.timelines.isEmpty {
            verdict.advice = "use another copy of the backup, or make a new one with etcliteutl backup"
        } else {
            verdict.advice =
                "replace corrupt and missing files from another copy of the archive or a member's history directory. "
                + "To see what can still be restored, run:"
            let flag = remote.archiveRemote == nil ? "--archive " : "--archive-remote "
            let flags =
                remote.restoreCommand != nil
                ? "--restore-command ... --list-command ..." : flag + SafeText.shellQuoted(source)
            let selection = timeline.map { " --timeline \(SafeText.shellQuoted($0))" } ?? ""
            verdict.commands = ["etcliteutl restore \(flags)\(selection) --dry-run"]
        }
        return verdict
    }
}

/// The result of `verify` for any kind of source.
private struct Verdict {
    /// The facts that depend on the kind of source. `rows` has them as text.
    let details: JSONValue
    let notes: [String]
    let problems: [(message: String, finding: Finding?)]
    var rows: [(String, String)] = []
    /// The next step after a problem, which leads to `commands`.
    var advice = ""
    var commands: [String] = []

    func print() {
        if !rows.isEmpty { Output.print(table: rows) }
        for note in notes { Output.print("note: " + note) }
        for problem in problems { Output.print("problem: " + SafeText.escaped(problem.message.utf8)) }
        Output.print(problems.isEmpty ? "ok: no problem found" : "\(count(problems.count, "problem")) found; \(advice)")
        for command in commands { Output.print("  " + command) }
    }

    func json(source: String) -> JSONValue {
        let list: [JSONValue] = problems.map {
            ["message": $0.message, "file": $0.finding?.file, "location": $0.finding?.location]
        }
        let json: JSONValue = [
            "source": source, "ok": problems.isEmpty, "problems": list, "notes": notes, "commands": commands,
        ]
        return json.adding(details)
    }
}

extension RestoreVerification.TimelineResult {
    fileprivate var rows: [(String, String)] {
        var rows = [
            ("timeline", timeline?.description ?? path),
            ("readable files", "\(count(segments, "segment")), \(count(bases, "base snapshot"))"),
        ]
        if let end { rows.append(end.archiveEndRow) }
        for replay in replays {
            rows.append(("replayed", "\(StateMark(replay.state).position.label), from \(replay.startText)"))
            rows += [("verification", replay.verificationText), ("state hash", replay.state.hash.hex)]
        }
        return rows
    }

    fileprivate var json: JSONValue {
        let gaps: [JSONValue] = gaps.map { ["after": $0.start, "upTo": $0.end] }
        return [
            "path": path, "timeline": timeline?.description, "segments": segments, "bases": bases, "archiveEnd": end,
            "archiveEndAgeSeconds": end?.ageSeconds, "gaps": gaps, "replays": replays.map(\.json),
        ]
    }
}
