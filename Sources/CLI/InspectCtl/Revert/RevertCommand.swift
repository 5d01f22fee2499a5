import Ctl
import GoCompat
import History
import OperatorText
import Presentation
import ProcessSupport
import Recovery

/// `etclitectl revert`: shows a preview, asks, and undoes changes. See "Undoing changes" in docs/history.md.
final class RevertCommand {
    static let command = Command(
        name: "revert", usage: "Undoes the changes to the keys with a prefix",
        argumentsUsage: "[options] <prefix> --to <when>",
        description: """
            Undoes the changes made after --to and up to --until. Shows a preview, asks, and then writes ordinary guarded changes.

            <when> is \(Moment.syntax).

            Keys that changed after --until are conflicts, and are left alone. The exit status is then 1, except with --dry-run.
            Keys whose lease is gone, or whose TTL has run out, are skipped. So are the keys that may be locks: those of
            etcd's locks and elections, those under a TTL or under another lease than at --to, and absent ones that had either.

            With --source, the changes are read from files, and the cluster may be etcd. A backup needs no --to: the keys that the
            cluster lacks come back, and all other differences are conflicts.
            """,
        examples: ["/config/ --to '10m ago' --dry-run", "/config/colour --exact --to @567"],
        flags: [
            Flag(
                "to", kind: .string(), usage: "the point in time to go back to (required, unless --source is a backup)"),
            Flag(
                "until", kind: .string(),
                usage: "undo only the changes up to this point in time (default: the time of the preview)"),
            Flag("deleted-only", kind: .bool, usage: "only bring back keys that are absent now"),
            Flag(
                "force", kind: .bool,
                usage: "also overwrite keys that changed after --until, and change the keys that may be locks"),
            Flag(
                "force-until", kind: .string(),
                usage: "like --force, but keep the keys that changed after this point in time"),
            Flag(
                "restore-expired", kind: .bool,
                usage: "restore keys whose lease or TTL has ended, without a lease or TTL"),
            Flag("exact", kind: .bool, usage: "revert only the key with exactly this name"),
            Flag("prefix", kind: .bool, usage: "revert the keys with this prefix (the default)"),
            Flag(
                "plan", kind: .string(),
                usage: "read the old values from this file, which an unfinished revert has left"),
            Flag("dry-run", kind: .bool, usage: "show the preview, and write nothing"),
            Flag("yes", "y", kind: .bool, usage: "do not ask"),
            Flag("v2", kind: .bool, usage: "revert a node of the v2 key tree and its descendants"),
            InspectCommands.v3Flag,
            KubeCommands.prefixFlag, FileHistory.otherClusterFlag,
        ] + V3.Invocation.sourceFlags, action: .v3(run))

    private let invocation: V3.Invocation
    private let pass: RevertPass
    private let to: HistoryPosition
    private let until: HistoryPosition
    /// Nil until the revert is confirmed, unless it continues an earlier one.
    private var plan: RevertPlan?

    private var history: any HistorySource { pass.source.history }
    private var console: Console { invocation.console }
    private var flags: ParsedFlags { invocation.flags }

    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        let command = try await RevertCommand(invocation)
        let cluster = command.pass.cluster
        let connection = cluster.connection
        switch command.history.space {
        case .v3:
            try await command.requireMatch {
                try await !cluster.page(of: $0, limit: 1, withValues: false).found.isEmpty
            }
            try await command.run { V3RevertWriter(cluster, restoresExpired: command.pass.options.restoresExpired) }
        case .v2:
            var writer = try V2RevertWriter(connection, console: invocation.console) { command.pass.source.ttlNow }
            if !command.flags.bool("dry-run") { try await writer.requireAPI() }
            try await command.requireMatch { try await writer.exists($0.range.start) }
            try await command.run { writer }
        }
    }

    /// Resolves the command line against the history and the cluster.
    private init(_ invocation: V3.Invocation) async throws {
        let flags = invocation.flags
        guard flags.arguments.count == 1, !(flags.bool("exact") && flags.bool("prefix")) else {
            throw CommandError(usage: "revert takes one prefix, or one key with --exact")
        }
        let keys = KeyArgument(flags.arguments[0], isPrefix: !flags.bool("exact")).keys(in: invocation.keySpace)
        let to = try invocation.moment("to")
        let until = try invocation.moment("until")
        let forceUntil = try invocation.moment("force-until")
        let files = try invocation.fileHistory(scope: .changes(from: to ?? .latest, to: nil), needing: to)
        let backup = files?.isBackup == true ? files : nil
        guard let to = try backup.map({ Moment.index(try $0.position(at: to ?? .latest).index) }) ?? to else {
            throw CommandError(usage: "revert needs --to, such as --to '10m ago'")
        }
        let cluster = TargetCluster(try await InspectClient(invocation, usesToken: keys.space == .v3))
        let (history, present): (any HistorySource, PresentStates?)
        if let files {
            try await files.requireSameCluster(as: cluster, flags: flags)
            present = try await PresentStates(cluster)
            history = if files.isBackup { try await BackupHistory(files, cluster) } else { files }
        } else {
            present = nil
            history = try await HistoryClient(cluster.connection, space: keys.space, console: invocation.console)
        }
        let plan = flags.given.contains("plan") ? try RevertPlan(path: flags.string("plan")) : nil
        let (start, end): (HistoryPosition, HistoryPosition)
        if let plan {
            start = plan.header.to
            end = plan.header.until
        } else {
            for (flag, moment) in [("to", to), ("until", until), ("force-until", forceUntil)]
            where moment.map(history.isInFuture) == true {
                throw CommandError(v3: "--\(flag) is in the future; check its date and time zone")
            }
            start = try await history.position(at: to)
            end = if let until { try await history.position(at: until) } else { history.now }
            guard start.index <= end.index else {
                throw CommandError(v3: "--until is \(end.text), before --to at \(start.text); name a later --until")
            }
            // The cluster itself shows what changed after --until, so files may have a gap there.
            try await history.require(after: start.index, upTo: files == nil ? history.now.index : end.index)
        }
        let source = RevertSource(history: history, keys: keys, to: start.index, until: end.index, present: present)
        if let plan, plan.header.subject != source.subject || to != .index(start.index) || until != .index(end.index) {
            throw CommandError(
                v3:
                    "\(plan.path) is for another cluster, prefix, --source, --to or --until; run the command as it was printed"
            )
        }
        self.invocation = invocation
        self.to = start
        self.until = end
        self.plan = plan
        var warnings: Set<String> = []
        pass = RevertPass(
            source: source, options: try await Self.options(flags, forceUntil: forceUntil, source), cluster: cluster,
            kubernetesPrefix: flags.string("etcd-prefix")
        ) { if warnings.insert($0).inserted { invocation.console.errorLine("Warning: " + $0) } }
        if let present, !source.isBackup, present.revision != history.now.revision {
            console.errorLine(
                "The source ends at \(history.now.text), and the cluster is at revision \(present.revision). "
                    + "Changes that the source lacks are not undone.")
        }
    }

    private static func options(_ flags: ParsedFlags, forceUntil: Moment?, _ source: RevertSource) async throws
        -> RevertPlanner.Options
    {
        var options = RevertPlanner.Options(
            lastOverwritableIndex: flags.bool("force") ? source.history.now.index : source.until,
            isDeletedOnly: flags.bool("deleted-only"), restoresExpired: flags.bool("restore-expired"),
            changesLocks: flags.bool("force") || forceUntil != nil)
        switch (forceUntil, source.present) {
        case (nil, let present): options.lastOverwritableRevision = flags.bool("force") ? present?.revision ?? 0 : 0
        case (.revision(let revision)?, let present?):
            options.lastOverwritableRevision = min(revision, present.revision)
        case (_?, _?):
            throw CommandError(usage: "with --source, give --force-until as a revision of the cluster, such as @567")
        // The history may have lost the index since the plan was saved.
        case (.index(let index)?, nil) where index <= source.history.now.index: options.lastOverwritableIndex = index
        case (let moment?, nil): options.lastOverwritableIndex = try await source.history.position(at: moment).index
        }
        return options
    }

    /// Rejects a misspelt prefix, for which "nothing to write" would read as "nothing was lost".
    private func requireMatch(_ exists: (KeySelection) async throws -> Bool) async throws {
        guard plan == nil, try await !pass.source.hasAnyChange(), !history.isFiltered,
            try await !exists(pass.source.keys)
        else {
            return
        }
        let key = KeyFormat.format(KeyFormat.parse(flags.arguments[0]))
        let isLive = pass.source.present == nil
        let past =
            isLive ? "its retained history" : pass.source.isBackup ? "the backup" : "the changes read from --source"
        throw CommandError(
            v3: "\(key) matches no \(history.space.name) key in the cluster or in \(past); check its spelling."
                + (isLive && history.space == .v3 ? " For the v2 key tree, add --v2." : ""))
    }

    /// - Parameter makeWriter: Called for each pass, so that the second one checks the leases again.
    private func run(_ makeWriter: () -> some RevertWriter) async throws {
        let isJSON = try invocation.printsJSON()
        let isDryRun = flags.bool("dry-run")
        var writer = makeWriter()
        if isJSON, isDryRun { return try await printJSON { try await pass.preview(plan, &writer, report: $0) } }
        var total: UInt64?
        if !isJSON || !flags.bool("yes") {
            let preview = try await printPreview(&writer, toStandardError: isJSON)
            total = preview.count
            if isDryRun { return }
            guard preview[.planned] > 0 else {
                if isJSON { try await printJSON { try await pass.preview(plan, &writer, report: $0) } }
                await releasePlan(after: preview)
                return try requireComplete(preview)
            }
            guard flags.bool("yes") || console.confirms("Revert?") else {
                throw CommandError(lines: "\nNothing was written. To revert, answer y or add --yes.")
            }
        }
        ProgressPrinter.report("saving the old values", 0, total)
        let saved =
            if let plan { plan } else { try await RevertPlan.save(pass.source, to: to, until: until, keys: total) }
        plan = saved
        history.pause()
        console.errorLine("If this is interrupted, finish it with the same credentials and: \(resumeCommand)")
        writer = makeWriter()
        let report = RevertReport(isJSON ? .json : .result, stage: "reverting keys", total: total, print: console.out)
        do {
            if isJSON {
                try await printJSON(report) { try await pass.write(saved, &writer, report: $0) }
            } else {
                try await pass.write(saved, &writer, report: report)
                let writes =
                    history.space == .v3 && writer.revisions.count > 0
                    ? " (\(counted(writer.revisions.count, "transaction")))" : ""
                console.line("Done: \(report.summary)\(writes).")
                await printUndoCommands(for: writer.revisions, changingLocks: report.needsForceToUndo)
            }
        } catch {
            throw interruption(error, after: report)
        }
        await releasePlan(after: report)
        try requireComplete(report)
    }

    private func printUndoCommands(for revisions: [Int64], changingLocks: Bool) async {
        guard pass.source.liveHistory != nil else {
            if let text = RevertReport.text(ofRevisions: revisions) { console.line(text) }
            return
        }
        guard let ranges = try? await pass.source.undoRanges(of: revisions) else {
            return console.line("The history does not show all of its writes, so there is no command for undoing it.")
        }
        if ranges.count > 1 {
            console.line("Other clients wrote in between, so undoing it takes \(ranges.count) commands.")
        }
        for range in ranges.reversed() {
            let options: [String] = given("v2", "exact") + (changingLocks ? ["--force-until", "\(range.until)"] : [])
            console.line("To undo it, run: " + commandLine(to: range.to, until: range.until, options))
        }
    }

    /// Removes the plan, unless another run needs it or it has the last copy of a skipped value.
    private func releasePlan(after report: RevertReport) async {
        guard let plan else { return }
        var isNeeded = report[.conflict] + report[.tooLarge] > 0
        if !isNeeded, report[.expired] + report[.lock] > 0 {
            do {
                try await pass.source.liveHistory?.refresh()
                try await history.require(after: to.index, upTo: history.now.index)
            } catch { isNeeded = true }
        }
        if isNeeded || !plan.remove() {
            console.errorLine("The old values stay in \(plan.path). Remove it when you are done.")
        }
    }

    private func printPreview(_ writer: inout some RevertWriter, toStandardError: Bool) async throws -> RevertReport {
        let print = toStandardError ? console.err : console.out
        let isTerminal = toStandardError ? console.isErrorTerminal : console.isTerminal
        print(
            pass.source.isBackup
                ? "Comparing the cluster with the backup of \(to.text).\n"
                : "Undoing the \(history.space.name) changes after \(to.text), up to \(until.text).\n")
        let report = RevertReport(isTerminal ? .shortPreview : .preview, print: print)
        try await pass.preview(plan, &writer, report: report)
        for line in report.shortPreview.lines { print(line + "\n") }
        print(
            (report[.planned] == 0 ? "Nothing to write" : "Preview") + (report.summary.isEmpty ? "" : ": ")
                + report.summary
                + ".\n")
        if report.summary.isEmpty, pass.source.liveHistory?.space == .v3 { print("For the v2 key tree, add --v2.\n") }
        if report[.expired] > 0 {
            print(
                "Expired keys were meant to vanish, and may be locks. --restore-expired restores them without a lease or TTL.\n"
            )
        }
        if history.isFiltered { print("Keys that you may not read are left out.\n") }
        // The commands that this one prints have two indexes.
        let isPasted = if case .index = try invocation.moment("until") { true } else { false }
        if !isPasted, let note = try invocation.moment("to")?.indexNote(at: to, in: history.space) {
            print(note + "\n")
        }
        return report
    }

    /// Prints one object, which is complete even if `body` fails.
    private func printJSON(_ report: RevertReport? = nil, _ body: (RevertReport) async throws -> Void) async throws {
        let report = report ?? RevertReport(.json, print: console.out)
        let head: JSONValue = [
            "api": history.space.name, "to": to, "until": until, "dryRun": flags.bool("dry-run"),
            "command": resumeCommand,
        ]
        try await report.printObject(head, tail: { ["filtered": history.isFiltered] }, body)
    }

    private func requireComplete(_ report: RevertReport) throws(CommandError) {
        try report.requireNoneTooLarge(resumeCommand: resumeCommand)
        guard report[.conflict] > 0 else { return }
        let force = commandLine(given("v2", "exact", "restore-expired") + ["--force"])
        let hint =
            pass.source.present == nil
            ? "`etclitectl history` shows the later changes." : "The cluster differs from the source there."
        throw CommandError(
            v3: "\(counted(report[.conflict], "conflict")) left alone. \(hint) "
                + "To preview overwriting them, run: \(force)")
    }

    private func interruption(_ error: any Error, after report: RevertReport) -> CommandError {
        report.interruption(by: error, resumeCommand: resumeCommand)
    }

    /// The command with log indexes for all moments, so that a later run undoes the same changes and no others.
    private var resumeCommand: String {
        let limit: Moment =
            pass.source.present == nil
            ? .index(pass.options.lastOverwritableIndex) : .revision(pass.options.lastOverwritableRevision)
        let options = given("v2", "exact", "deleted-only", "restore-expired")
        return commandLine(options + (pass.options.changesLocks ? ["--force-until", limit.argument] : []))
    }

    private func given(_ names: String...) -> [String] { names.filter(flags.bool).map { "--" + $0 } }

    private func commandLine(_ options: [String]) -> String {
        commandLine(to: to.index, until: until.index, options + (plan.map { ["--plan", $0.path] } ?? []))
    }

    private func commandLine(to: UInt64, until: UInt64, _ options: [String]) -> String {
        let named = ["source", "archive-remote", "timeline", "etcd-prefix"].filter(flags.given.contains).flatMap {
            ["--" + $0, flags.string($0)]
        }
        let endpoints = pass.cluster.client.endpoints.map(\.text).joined(separator: ",")
        let words =
            ["etclitectl", "revert", "--endpoints", endpoints, "--to", "\(to)", "--until", "\(until)"] + named + options
            + given("other-cluster")
        let key = KeyFormat.format(KeyFormat.parse(flags.arguments[0]))
        return (words + (key.hasPrefix("-") ? ["--", key] : [key])).map(SafeText.shellQuoted).joined(separator: " ")
    }
}
