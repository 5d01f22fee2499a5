import Ctl
import GoCompat
import History
import InspectCtl
import OperatorText
import Presentation
import ProcessSupport
import Recovery

/// `etclitectl revert`: undoes changes. See "Undoing changes" in docs/history.md.
final class RevertCommand: WriteJob {
    static let command = Command(
        name: "revert", usage: "Undoes the changes to the keys with a prefix",
        argumentsUsage: "[options] <prefix> --to <when>",
        description: """
            Undoes the changes made after --to and up to --until. Shows a preview, asks, and then writes ordinary guarded changes.

            <when> is \(Moment.syntax).

            Keys that changed after --until are conflicts, and are left alone. The exit status is then 1, except with --dry-run.
            Keys whose lease is gone, or whose TTL has run out, are skipped. So are the keys that may be locks: those of
            etcd's locks and elections, those under a TTL or under another lease than at --to, and absent ones that had either.
            If one of the last stays deleted, the exit status is 1.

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
            OwnCommands.dryRunFlag,
            OwnCommands.yesFlag,
            Flag("v2", kind: .bool, usage: "revert a node of the v2 key tree and its descendants"),
            InspectCommands.v3Flag,
            KubeFlags.prefix, SameCluster.flag,
        ] + V3.Invocation.sourceFlags, action: .v3 { try await RevertCommand($0).run() })

    let invocation: V3.Invocation
    let purpose: WriteReport.Purpose = .revert
    let count: UInt64? = nil
    private let source: RevertSource
    private let options: RevertPlanner.Options
    private let cluster: TargetCluster
    /// Nil for v3.
    private let v2: V2Client?
    private let to: HistoryPosition
    private let until: HistoryPosition
    /// Nil until the revert is confirmed, unless it continues an earlier one.
    private var plan: RevertPlan?
    private var warnings: Set<String> = []
    /// Whether a key that was found at its target may have been written by this run.
    private var lacksRevisions: Bool = false

    private var history: any HistorySource { source.history }

    /// Resolves the command line against the history and the cluster.
    private init(_ invocation: V3.Invocation) async throws {
        let flags = invocation.flags
        guard flags.arguments.count == 1, !(flags.bool("exact") && flags.bool("prefix")) else {
            throw CommandError(usage: "revert takes one prefix, or one key with --exact")
        }
        let name = KeyArgument(flags.arguments[0], isPrefix: !flags.bool("exact"))
        let keys = name.keys(in: invocation.keySpace)
        var to = try invocation.moment("to")
        let until = try invocation.moment("until")
        let forceUntil = try invocation.moment("force-until")
        let live = ClusterSource(invocation)
        let past = try invocation.source(orElse: live)
        guard past.traits.isLive || keys.space == .v3 else {
            throw CommandError(usage: "revert --source is for v3 keys; copy v2 keys with `dump` and `load`")
        }
        guard to != nil || !past.traits.hasHistory else {
            throw CommandError(usage: "revert needs --to, such as --to '10m ago'")
        }
        // Without a history, this rejects any other state at once.
        if !past.traits.hasHistory { _ = try await past.listing(of: keys, at: to ?? .latest) }
        let history = try await past.history(in: keys.space, from: to, to: nil, leadingTo: live)
        if !past.traits.hasHistory { to = await history.allWindows().first.map { .index($0.start.index) } }
        cluster = TargetCluster(try await live.connection(to: keys.space))
        try await SameCluster.require(past, at: history.now.index, cluster, flags: flags)
        let present = past.traits.isLive ? nil : try await PresentStates(cluster)
        let plan = try invocation.text("plan").flatMap(RevertPlan.init(path:))
        let (start, end): (HistoryPosition, HistoryPosition)
        if let plan {
            start = plan.header.to
            end = plan.header.until
        } else {
            for flag in ["to", "until", "force-until"] { try history.requirePast(invocation.moment(flag), flag: flag) }
            start = try await history.position(at: to ?? .latest)
            end = if let until { try await history.position(at: until) } else { history.now }
            guard start.index <= end.index else {
                throw CommandError(v3: "--until is \(end.text), before --to at \(start.text); name a later --until")
            }
            // The cluster itself shows what changed after --until, so files may have a gap there.
            try await history.require(after: start.index, upTo: present == nil ? history.now.index : end.index)
            if past.namedSpace == nil, await Self.hasV2Changes(name, in: past, after: start, upTo: end) {
                invocation.console.errorLine(
                    "Warning: matching v2 keys are left as they are; to revert those, add --v2")
            }
        }
        source = RevertSource(history: history, keys: keys, to: start.index, until: end.index, present: present)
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
        options = try await Self.options(flags, forceUntil: forceUntil, source)
        v2 = keys.space == .v2 ? try V2Client(cluster.connection, console: invocation.console) : nil
        if let present, !source.isBackup, present.revision != history.now.revision {
            console.errorLine(
                "The source ends at \(history.now.text), and the cluster is at revision \(present.revision). "
                    + "Changes that the source lacks are not undone.")
        }
        // The history is also served at a port that has no v2 API. This request reads no listing, and waits for no quorum.
        if !flags.bool("dry-run") {
            _ = try await v2?.response(to: ClusterRequest("GET", key: Array("/_etclite-revert".utf8), query: [:]))
        }
        try await requireMatch()
    }

    /// False also if the user may not find out.
    private static func hasV2Changes(
        _ name: KeyArgument, in past: any Source, after start: HistoryPosition, upTo end: HistoryPosition
    ) async -> Bool {
        let keys: KeySelection = name.keys(in: .v2)
        guard past.traits.hasHistory else { return (try? await past.matches(keys, in: .keys(at: nil))) == true }
        guard start.keysIndex != end.keysIndex else { return false }
        let history = try? await past.history(in: .v2, from: .index(start.index), to: nil, leadingTo: nil)
        return (try? await history?.hasChange(of: keys, after: start.index, upTo: end.index)) == true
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
    private func requireMatch() async throws {
        guard plan == nil, try await !source.hasAnyChange(), !history.isFiltered else { return }
        let exists: Bool =
            if let v2 { try await v2.get(source.keys.range.start).node != nil } else {
                try await !cluster.names(of: source.keys, limit: 1).found.isEmpty
            }
        if exists { return }
        let key = KeyFormat.format(KeyFormat.parse(flags.arguments[0]))
        let isLive = source.present == nil
        let past =
            isLive ? "its retained history" : source.isBackup ? "the backup" : "the changes read from --source"
        throw CommandError(
            v3: "\(key) matches no \(history.space.name) key in the cluster or in \(past); check its spelling."
                + (isLive && history.space == .v3 ? " For the v2 key tree, add --v2." : ""))
    }

    // MARK: The two passes

    /// Each pass has its own writer, so that the second one checks the leases again.
    private func makeWriter() -> any GuardedWriter {
        if let v2 {
            V2Writer(v2) { [history] in history.ttlNow }
        } else {
            V3Writer(cluster, restoresExpired: options.restoresExpired)
        }
    }

    func preview(_ report: WriteReport) async throws { try await visitSteps(makeWriter()) { report.add($0) } }

    func prepare(count: UInt64?) async throws {
        ProgressPrinter.report("saving the old values", 0, count)
        if plan == nil { plan = try await RevertPlan.save(source, to: to, until: until, keys: count) }
        history.pause()
    }

    func write(_ report: WriteReport) async throws -> [Int64] {
        let writer: any GuardedWriter = makeWriter()
        let previewed: UInt64 = history.now.index
        try await visitSteps(writer) { step in
            try await writer.add(
                step, to: report,
                isExpected: step.laterChange.map { source.isPreviewed($0, previewIndex: previewed) } ?? true)
        }
        try await writer.finish { report.add($0) }
        lacksRevisions = writer.wasInterrupted && report[.unchanged] > 0
        return writer.revisions
    }

    /// The keys come from the saved plan, or for a first preview from the history.
    private func visitSteps(_ writer: any GuardedWriter, _ body: (WriteStep) async throws -> Void) async throws {
        let lost = if let plan { plan.lostDirectories } else { try await source.lostDirectories() }
        if !lost.isComplete {
            warn("a parent directory that you may not read, if it is gone, is created again without its TTL")
        }
        var planner = RevertPlanner(options, lost: lost)
        var objects = RevertedObjects(prefix: flags.string("etcd-prefix"))
        func visit(_ page: RevertPage) async throws {
            var page = page
            if let plan, try await !source.update(&page, since: plan.header.index) {
                warn(
                    "the history no longer reaches back to the plan; a key that was created and deleted again since is restored"
                )
            }
            let leases = try await writer.liveLeases(
                among: Set(page.undone.compactMap(\.before?.lease)).subtracting([0]))
            for undone in page.undone {
                for step in planner.add(undone, later: page.later[undone.key], liveLeases: leases, now: history.ttlNow)
                {
                    if source.keys.space == .v3, objects.add(step) { continue }
                    try await body(step)
                }
            }
        }
        if let plan {
            try await plan.visitPages(in: source.keys.space, visit)
        } else {
            try await source.visitPages(visit)
        }
        history.pause()
        let warning = try await objects.terminationWarning(in: cluster)
        for step in planner.finish() + objects.orderedSteps { try await body(step) }
        if let warning = warning ?? objects.ownerWarning { warn(warning) }
    }

    private func warn(_ text: String) { if warnings.insert(text).inserted { console.errorLine("Warning: " + text) } }

    /// Removes the plan, unless another run needs it or it has the last copy of a skipped value.
    func cleanUp(after report: WriteReport) async {
        guard let plan else { return }
        var isNeeded = report[.conflict] + report[.tooLarge] + report.lost > 0
        if !isNeeded, report[.expired] + report[.lock] > 0 {
            do {
                if history.traits.isLive { try await history.refresh() }
                try await history.require(after: to.index, upTo: history.now.index)
            } catch { isNeeded = true }
        }
        if isNeeded || !plan.remove() {
            console.errorLine("The old values stay in \(plan.path). Remove it when you are done.")
        }
    }

    func requireComplete(_ report: WriteReport) throws {
        guard !history.omitsHidden else { throw PermissionCheck.hiddenKeysError }
        guard report.lost > 0 else { return }
        throw CommandError(
            v3:
                "\(counted(report.lost, "key")) left deleted, in case of a lock that was released. To preview restoring such keys, run: "
                + commandLine(invocation.given("restore-expired") + ["--deleted-only", "--force"]))
    }

    // MARK: Output

    var head: JSONValue { ["api": history.space.name, "to": to, "until": until] }
    var tail: JSONValue { ["filtered": history.isFiltered] }

    var heading: String {
        source.isBackup
            ? "Comparing the cluster with the backup of \(to.text)."
            : "Undoing the \(history.space.name) changes after \(to.text), up to \(until.text)."
    }

    func notes(on preview: WriteReport) throws -> [String] {
        // The commands that this one prints have two indexes.
        let isPasted = if case .index = try invocation.moment("until") { true } else { false }
        let notes: [String?] = [
            preview.summary.isEmpty && history.traits.isLive && v2 == nil ? "For the v2 key tree, add --v2." : nil,
            preview[.expired] == 0
                ? nil
                : "Expired keys were meant to vanish, and may be locks. --restore-expired restores them without a lease or TTL.",
            history.isFiltered ? PermissionCheck.filterNote : nil,
            isPasted ? nil : try invocation.moment("to")?.indexNote(at: to, in: history.space),
        ]
        return notes.compactMap { $0 }
    }

    func conclusion(of report: WriteReport, revisions: [Int64]) async -> [String] {
        let done = [
            "Done: \(report.summary)\(v2 == nil && !revisions.isEmpty ? " (\(counted(revisions.count, "transaction")))" : "")."
        ]
        guard !lacksRevisions else {
            return done + [
                "A write has had no response, so its revision is unknown, and there is no command for undoing it."
            ]
        }
        guard history.traits.isLive else { return done + WriteReport.lines(ofRevisions: revisions) }
        guard let ranges = try? await source.undoRanges(of: revisions) else {
            return done + ["The history does not show all of its writes, so there is no command for undoing it."]
        }
        let commands = ranges.reversed().map { range in
            let force: [String] = report.needsForceToUndo ? ["--force-until", "\(range.until)"] : []
            return "To undo it, run: " + commandLine(to: range.to, until: range.until, force)
        }
        return done
            + (ranges.count > 1
                ? ["Other clients wrote in between, so undoing it takes \(ranges.count) commands."] : []) + commands
    }

    var conflictAdvice: String {
        (history.traits.isLive
            ? "`etclitectl history` shows the later changes." : "The cluster differs from the source there.")
            + " To preview overwriting them, run: " + commandLine(invocation.given("restore-expired") + ["--force"])
    }

    /// It has log indexes for all moments, so that a later run undoes the same changes and no others.
    var resumeCommand: String {
        let limit: Moment =
            history.traits.isLive ? .index(options.lastOverwritableIndex) : .revision(options.lastOverwritableRevision)
        return commandLine(
            invocation.given("deleted-only", "restore-expired")
                + (options.changesLocks ? ["--force-until", limit.argument] : []))
    }

    private func commandLine(_ options: [String]) -> String {
        commandLine(to: to.index, until: until.index, options + (plan.map { ["--plan", $0.path] } ?? []))
    }

    private func commandLine(to: UInt64, until: UInt64, _ options: [String]) -> String {
        let start = [
            "etclitectl", "revert", "--endpoints", cluster.connection.endpointList, "--to", "\(to)", "--until",
            "\(until)",
        ]
        let words =
            start + invocation.sourceArguments + invocation.given("v2", "v3", "exact") + options
            + invocation.given("other-cluster")
        let key = KeyFormat.format(KeyFormat.parse(flags.arguments[0]))
        return (words + (key.hasPrefix("-") ? ["--", key] : [key])).commandText
    }
}
