import Ctl
import GoCompat
import History
import InspectCtl
import Kubernetes
import Presentation
import ProcessSupport
import Recovery

/// `etclitectl kube revert`: shows a preview, asks, patches, and checks the outcome. See docs/kubernetes-undo.md.
struct KubeRevertCommand {
    static let command = Command(
        name: "revert", usage: "Puts back the fields that people and pipelines changed",
        argumentsUsage: "[options] --since <when> [<kind> <name>]",
        description: """
            Shows a preview with a server-side dry run, asks, and patches the objects with your kubectl. It deletes nothing.
            It leaves and lists the objects that were created in that time, and the changes that a controller may have made.
            The exit status is 0 only if the other values are back and have stayed. `etclitectl kube changed` lists the changes.
            <when> is \(Moment.syntax).
            """,
        examples: ["-n shop --since '10m ago' --dry-run", "deployment web -n shop --since @567"],
        flags: [
            Flag("since", kind: .string(), usage: "undo the changes after <when>"),
            Flag("until", kind: .string(), usage: "undo only those up to <when>"), KubeFlags.selector,
            KubeFlags.manager,
            Flag(
                "wait", kind: .duration(default: 30_000_000_000, text: "30s", allowsDays: true),
                usage: "how long the values must stay"),
            Flag(
                "script", kind: .bool,
                usage: "print the patches, with the data of Secrets, for `sh` on a machine that has kubectl"),
            OwnCommands.dryRunFlag,
            OwnCommands.yesFlag,
        ], action: .v3(run))

    private let invocation: V3.Invocation
    private let isJSON: Bool
    private let reader: ObjectHistoryReader
    private let objects: [EditedObject]
    private let run: KubeRevertRun
    /// A line for the time after the end of the history, unless `--until` excludes it.
    private let gaps: [String]

    private var console: Console { invocation.console }
    private var flags: ParsedFlags { invocation.flags }
    private var wait: Duration { .nanoseconds(max(flags.duration("wait"), 0)) }
    /// The objects whose values are to go back.
    private var targets: [KubeRevertRun.Item] { run.items.filter { $0.status != .left } }
    private var failures: [String] { targets.filter { $0.problem != nil }.map(\.heading) + gaps }
    private var pendingCount: Int { run.items.count { $0.status == .revert } }

    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        guard invocation.flags.bool("script") else { return try await KubeRevertCommand(invocation).execute() }
        do { try await KubeRevertCommand(invocation).printScript() } catch {
            // A pipeline has the status of `sh`, which is 0 for an empty script.
            write(script: ["exit 1"], to: invocation.console)
            throw error
        }
    }

    /// A terminal, such as that of `kubectl exec -it`, ends each line with a carriage return. In a comment, `sh`
    /// ignores that.
    private static func write(script: [String], to console: Console) {
        console.line(script.map { console.isTerminal ? $0 + " #" : $0 }.joined(separator: "\n"))
    }

    /// Throws unless the history has every change of the selected time. Otherwise the first values that it has may be
    /// the bad ones.
    private static func requireWholeHistory(in reader: ObjectHistoryReader, upTo revision: Int64) throws {
        let lastGap = reader.gaps(upTo: revision).last { $0.start.index < reader.selection.upTo }
        guard lastGap != nil || !reader.isStartRetained else { return }
        let earliest = lastGap.map { "@\($0.end)" } ?? "\(reader.selection.after)"
        throw CommandError(
            v3: "the history lacks changes after --since, so the values of that time are unknown. \(reader.coverage)\n"
                + "The earliest possible start is --since \(earliest). Use it only if the bad change is later, "
                + "which `etclitectl kube changed` shows. Otherwise give a --source that reaches further back")
    }

    private init(_ invocation: V3.Invocation) async throws {
        let flags = invocation.flags
        guard flags.given.contains("since"), invocation.arguments.isEmpty || !flags.given.contains("selector") else {
            throw CommandError(
                usage:
                    "give --since, and narrow it with -n and either -l or an object. `etclitectl kube changed` lists the choices"
            )
        }
        self.invocation = invocation
        isJSON = try invocation.printsJSON()
        if flags.bool("script"), isJSON || flags.bool("dry-run") {
            throw CommandError(usage: "--script prints commands that write; give it without --dry-run and -w json")
        }
        let live = ClusterSource(invocation)
        let cluster = try await live.target()
        let revision = try await cluster.revision()
        let reader = try await ObjectHistoryReader(invocation, cluster: live)
        for flag in ["since", "until"] { try await reader.history.requireUnambiguous(invocation.moment(flag)) }
        try await reader.catchUp(with: revision)
        if !invocation.arguments.isEmpty {
            reader.selection.object = try await invocation.objectKey(
                history: reader.history, or: reader.traits.isLive ? nil : live)
        }
        let log = try await reader.readEdits()
        try Self.requireWholeHistory(in: reader, upTo: revision)
        self.reader = reader
        objects = log.edited
        gaps = (reader.isEndPinned ? [] : reader.gaps(upTo: revision)).map {
            "The history lacks the changes after \($0.start.text) and up to revision \($0.end). Exclude them with --until."
        }
        run = try await KubeRevertRun(log, from: reader, cluster)
        guard !run.items.isEmpty else {
            let lines = ["no selected object has a changed field. " + reader.coverage] + leftAlone
            throw CommandError(
                v3: (lines + ["Check the selection with `etclitectl kube changed`"]).joined(separator: "\n"))
        }
        // When "--since 10m" is repeated, it may begin after the bad change, but before its repair.
        if case .time = try invocation.moment("since"), run.active.contains(where: \.edit.undoesRevert) {
            throw CommandError(
                v3:
                    "this would replace values that an earlier revert has put back. To repeat that revert, use the command that "
                    + "it printed. To replace them, run: " + reader.revertCommand(for: objects))
        }
    }

    private func execute() async throws {
        let context = Kubectl.context()
        if context != nil { await run.dryRun() }
        say(preview)
        if let context, pendingCount > 0 {
            say(["\(pendingCount) passed the server-side dry run, in kubectl's context \(context)."])
        }
        defer { if isJSON { for item in run.items { console.line(item.json.line) } } }
        if context == nil, pendingCount > 0 {
            let advice =
                "There is no kubectl here, so nothing was tried or written. Pipe the output of this into `sh` where there is one:\n  "
                + reader.revertCommand(for: objects, ["--script"])
            if flags.bool("dry-run") { say([advice]) } else { throw CommandError(lines: advice) }
        }
        if flags.bool("dry-run") { return }
        try requireTargets()

        if pendingCount > 0 {
            try invocation.requireConfirmation("Revert?", to: "revert")
            console.errorLine("If this is interrupted, finish it with: " + reader.revertCommand(for: objects))
            try await run.write()
        }
        try await awaitOutcome()
        say(await restartAdvice())
        guard failures.isEmpty else {
            // The other failures have their own advice, and the same command would meet them again.
            let canRetry = run.items.contains {
                $0.status == .rejected || $0.status == .overwritten || $0.status == .conflict && !$0.needs.isEmpty
            }
            let retry = canRetry ? ["Once the cause is gone, run: " + reader.revertCommand(for: objects)] : []
            throw CommandError(v3: (["not all values are back:"] + failures + retry).joined(separator: "\n"))
        }
        say(["Done: the values of \(targets.map(\.key).countsText) are back." + leftNote])
    }

    private func printScript() async throws {
        say(preview + (await restartAdvice()))
        try requireTargets()
        let script = Kubectl.script(
            run.active.map { ($0.edit, $0.patches) }, wait: wait, isComplete: failures.isEmpty, note: leftNote)
        Self.write(script: script, to: console)
    }

    private func requireTargets() throws {
        guard targets.isEmpty else { return }
        throw CommandError(
            v3: "nothing was reverted, because every change is left. To revert one, run its command above")
    }

    /// The end of the last line, so that "Done" does not seem to cover the changes in doubt.
    private var leftNote: String {
        let keys = Set(run.items.filter { $0.status == .left }.map(\.key))
        return keys.isEmpty ? "" : " Changes of \(keys.countsText) were left; the preview lists them."
    }

    private func awaitOutcome() async throws {
        guard run.active.contains(where: { !$0.edit.fields.isEmpty }) else { return }
        say(["Checking for \(wait.components.seconds) s that the values stay."])
        ProgressPrinter.report("checking")
        let start = ContinuousClock.now
        repeat {
            try await Task.sleep(for: min(wait, .seconds(1)))
            try await run.check()
        } while .now - start < wait && !run.active.isEmpty
    }

    private func restartAdvice() async -> [String] {
        (try? await run.stalePods().lines) ?? ["The Pods cannot be read. Restart those that have read the bad values."]
    }

    private var preview: [String] {
        let heading =
            targets.isEmpty
            ? "Preview: 0 to patch." : "Preview: \(pendingCount) to patch, of \(targets.map(\.key).countsText)."
        let helmNote = run.items.contains { $0.status == .helm } ? [HelmRollback.conflictNote] : []
        return [[heading], itemLines, helmNote, leftAlone, [reader.coverage], gaps].flatMap { $0 }
    }

    private var itemLines: [String] {
        // A script has no --dry-run that would show the rest.
        guard isJSON ? console.isErrorTerminal : console.isTerminal, !flags.bool("script") else {
            return run.items.flatMap(\.preview)
        }
        var short = ShortPreview()
        for item in run.items {
            if item.status == .left {
                short.add("leave because of a doubt", key: item.key.bytes(prefix: reader.prefix), lines: item.preview)
            } else if item.problem == nil {
                let action = item.status == .revert ? "patch" : "leave unchanged"
                short.add(action, key: item.key.bytes(prefix: reader.prefix), lines: item.preview)
            } else {
                short.addWarning(item.preview)
            }
        }
        return short.lines
    }

    private var leftAlone: [String] {
        let created = objects.filter { $0.creation != nil && $0.deletion == nil }.map(\.key)
        let deleted = objects.filter { $0.deletion != nil }.map(\.key)
        return (created.isEmpty ? [] : ["Created in that time, and kept: \(created.countsText)."])
            + (deleted.isEmpty
                ? [] : ["Deleted in that time, and left to `etclitectl kube undelete`: \(deleted.countsText)."])
    }

    private func say(_ lines: [String]) {
        for line in lines { isJSON || flags.bool("script") ? console.errorLine(line) : console.line(line) }
    }
}
