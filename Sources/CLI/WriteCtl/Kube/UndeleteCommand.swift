import Ctl
import FoundationEssentials
import GoCompat
import History
import InspectCtl
import Kubernetes
import Presentation
import ProcessSupport
import Recovery

/// `etclitectl kube undelete`: shows a preview, asks, writes, and checks the outcome. See docs/kubernetes-undo.md.
final class UndeleteCommand {
    static let command = Command(
        name: "undelete", usage: "Undoes the deletions of a time, or that of one object",
        argumentsUsage: "[options] (--since <when> | <kind> <name>)",
        description: """
            Restores the objects as they were before the accident began, with their UIDs. Also rescues terminating objects.
            Shows a preview, asks, writes, and then waits. The exit status is 0 only if the objects are back and have stayed,
            and the workloads have their Pods again. `etclitectl kube deleted` prints the command for each accident.
            <when> is \(Moment.syntax).
            """,
        examples: ["-n shop --since '10m ago' --dry-run", "deployment web -n shop"],
        flags: [
            Flag("since", kind: .string(), usage: "undo the deletions that began after <when>"),
            Flag(
                "until", kind: .string(),
                usage: "undo only those that began up to <when>; of a named object, the last of them"),
            KubeFlags.selector,
            Flag("follow", kind: .bool, usage: "also undo the rest of a burst that was still going on at --until"),
            Flag(
                "force", kind: .bool,
                usage: "also restore the objects that were deleted again since, or whose namespace is a new one"),
            Flag(
                "assume-readable", kind: .bool,
                usage: "also restore objects with an encryption key or a version that no other object has"),
            // The garbage collector looks for new CRDs every 30 s.
            Flag(
                "wait", kind: .duration(default: 40_000_000_000, text: "40s", allowsDays: true),
                usage: "how long the objects must stay; the next Pod may take three times as long"),
            Flag(
                "plan", kind: .string(),
                usage: "the file of an unfinished undelete, in case the history has lost the deletions"),
            OwnCommands.dryRunFlag,
            OwnCommands.yesFlag, SameCluster.flag,
        ], action: .v3(run))

    private let invocation: V3.Invocation
    private let isJSON: Bool
    private let cluster: TargetCluster
    private let reader: ObjectHistoryReader
    private let run: UndeleteRun
    private let subject: RevertPlan.Subject
    /// That of the cluster, before the history was opened.
    private let revision: Int64
    private var accident: Accident
    private var saved: RevertPlan?
    /// The objects that the user has been asked about.
    private var offered: Set<ObjectKey> = []
    private var caveats: [ObjectKey: String] = [:]

    private var console: Console { invocation.console }
    private var flags: ParsedFlags { invocation.flags }
    private var isFollowing: Bool {
        reader.selection.object == nil && reader.selection.followsBurst && accident.deletions.areRecent
    }
    private var report: UndeleteReport {
        UndeleteReport(
            accident: accident, reader: reader, run: run,
            isForTerminal: isJSON ? console.isErrorTerminal : console.isTerminal)
    }

    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        try await UndeleteCommand(invocation).execute()
    }

    private init(_ invocation: V3.Invocation) async throws {
        let flags = invocation.flags
        guard invocation.arguments.isEmpty ? flags.given.contains("since") : !flags.given.contains("selector") else {
            throw CommandError(
                usage: "give --since, with -n or -l to narrow it, or name an object, such as `deployment web -n shop`. "
                    + "`etclitectl kube deleted` lists the choices")
        }
        self.invocation = invocation
        isJSON = try invocation.printsJSON()
        let live = ClusterSource(invocation)
        cluster = try await live.target()
        let status = try await cluster.status()
        revision = status.revision
        reader = try await ObjectHistoryReader(invocation, cluster: live)
        for flag in ["since", "until"] { try await reader.history.requireUnambiguous(invocation.moment(flag)) }
        if !flags.bool("other-cluster") { try await reader.catchUp(with: revision) }
        try await SameCluster.require(
            reader.source, at: reader.history.now.index, cluster, flags: flags, needsProof: true)
        if !invocation.arguments.isEmpty {
            reader.selection.object = try await invocation.objectKey(
                history: reader.history, or: reader.traits.isLive ? nil : live)
        }

        let selected = reader.selection.object?.arguments ?? [flags.string("namespace"), flags.string("selector")]
        subject = RevertPlan.Subject(
            cluster: status.clusterID, api: KeySpace.v3.rawValue,
            key: Data(([reader.prefix] + selected).joined(separator: " ").utf8),
            rangeEnd: Data("undelete".utf8), isFromFiles: !reader.traits.isLive)
        saved = try invocation.text("plan").flatMap(RevertPlan.init(path:))
        if let saved, try saved.header.subject != subject || invocation.moment("until") != .index(saved.header.index) {
            throw CommandError(
                v3: "\(saved.path) is for another cluster, selection or --until; run the command as it was printed")
        }
        accident = try await Self.findAccident(reader, saved: saved, invocation.console)

        var options = UndeletePlan.Options()
        options.isForced = flags.bool("force")
        options.assumesReadable = flags.bool("assume-readable")
        ProgressPrinter.report("comparing objects")
        run = try await UndeleteRun(accident, from: reader.log, cluster, options: options, console: invocation.console)
    }

    private static func findAccident(_ reader: ObjectHistoryReader, saved: RevertPlan?, _ console: Console) async throws
        -> Accident
    {
        // The history is preferred, because it also knows what was deleted since.
        if let saved, (try? await reader.history.require(after: saved.header.to.index, upTo: saved.header.index)) == nil
        {
            let changes = try await saved.changes()
            if let found = reader.accident(from: changes, after: saved.header.to.index, upTo: saved.header.index) {
                console.errorLine(
                    "Warning: the history has lost these deletions. They are read from --plan, which knows of no later one."
                )
                return found
            }
        }
        try await reader.read()
        let object = reader.selection.object
        guard object?.isEphemeral != true else {
            throw CommandError(v3: "events and leases are not undeleted; use `etclitectl revert`")
        }
        guard let found = try await reader.accident() else {
            for line in reader.selection.routine(in: reader.log.deletions()).routineLines { console.errorLine(line) }
            throw CommandError(
                v3:
                    "no deletion \(object.map { "of " + $0.argumentText } ?? "that matches") begins in the history. \(reader.coverage)\n"
                    + "Check the selection with `etclitectl kube deleted`. For a deletion outside that time, give another --source, such as a backup from before it"
            )
        }
        if let object, found.deletions[0].root.node.isDerived {
            throw CommandError(
                v3:
                    "\(object.argumentText) is made by a controller, which replaces it; undelete its owner if that is gone"
            )
        }
        return found
    }

    private func execute() async throws {
        let gapWarnings = try await requireLatestDeletions()
        if !isJSON || !(flags.bool("yes") || flags.bool("dry-run")) {
            say(report.heading + report.objects())
        } else {
            say([reader.coverage] + accident.routine.routineLines)
        }
        say(report.warnings + gapWarnings + report.doubts(at: revision).map { "Warning: " + $0 })
        caveats = report.caveats
        defer { if isJSON { for item in run.plan.items { console.line(item.json(caveat: caveats[item.key]).line) } } }
        if flags.bool("dry-run") { return }

        guard try await confirmNewWrites() else {
            throw CommandError(lines: "\nNothing was written. To undelete, answer y or add --yes.")
        }
        let neighbours = accident.neighbours.keys
        // Even without writes, because an interrupted run may have made them a moment ago.
        if !offered.isEmpty || run.plan.missing.isEmpty { try await writeAndCheck() }

        say(run.plan.items.filter { offered.contains($0.key) && !$0.isMissing }.lines())
        if !accident.neighbours.keys.isSubset(of: neighbours) { say(report.neighbours) }
        let failures = report.failures
        if let saved, !run.plan.missing.isEmpty || !saved.remove() {
            console.errorLine("The old values stay in \(saved.path). Remove it when you are done.")
        } else {
            saved = nil
        }
        // A source that grows must have seen all that preceded the writes.
        let firstWrite = reader.traits.grows ? run.revisions.first : nil
        let doubts = report.doubts(at: firstWrite.map { $0 - 1 } ?? revision)
        guard failures.isEmpty else {
            say(doubts.map { "Warning: " + $0 })
            throw CommandError(v3: failures.joined(separator: "\n") + " " + commandLine(for: accident.deletions))
        }
        guard doubts.isEmpty else {
            throw CommandError(v3: (["\(run.plan.summary), but that may not be all:"] + doubts).joined(separator: "\n"))
        }
        say([report.success])
    }

    /// Where the history has a gap, the objects may have had successors, such as a Secret with a new password.
    ///
    /// - Returns: Warnings, if the user has named the deletions and the cluster cannot tell.
    private func requireLatestDeletions() async throws -> [String] {
        var warnings: [String] = []
        let absent = run.plan.items.filter { $0.verdict == .restore }
        let backup = reader.traits.hasHistory ? nil : await reader.history.allWindows().first
        let end = flags.bool("other-cluster") ? 0 : revision
        let gaps: [ObjectHistoryReader.Gap] = backup.map { [($0.start, end)] } ?? reader.gaps(upTo: end)
        for gap in gaps where !absent.isEmpty && gap.start.revision < gap.end {
            let last = backup?.end.index ?? gap.start.index
            let earlier = accident.deletions.filter { $0.root.change.index <= last }
            guard !earlier.isEmpty else { continue }
            let lack = "the history lacks the changes after \(gap.start.text) and up to revision \(gap.end)"
            let probed = absent.filter {
                $0.change.index <= last && ($0.key == reader.selection.object || $0.key.resource == "secrets")
            }
            let successors = await cluster.created(
                among: probed.map(\.change.key), after: gap.start.revision, upTo: gap.end)
            let isNamed = backup != nil || reader.isEndPinned && gap.start.index >= reader.selection.upTo
            var remedy = commandLine(for: earlier)
            if let key = successors?.first, !(isNamed && flags.bool("force")) {
                remedy =
                    "\(KeyFormat.format(key)) was created again in that time. To bring back the older one, add --force to: "
                    + remedy
            } else if isNamed || successors != nil && reader.selection.object != nil {
                if successors == nil {
                    warnings.append("Warning: \(lack). If an object was replaced then, its older version returns.")
                }
                continue
            } else {
                remedy = "If you mean these, run: " + remedy
            }
            let lines = [
                "\(lack), so the deletion that you mean may be a later one. Nothing was written.", reader.coverage,
                "Before that point, it has:",
            ]
            let advice = [
                "For a later deletion, give a --source that has it, or a backup from just before it.", remedy,
            ]
            throw CommandError(v3: (lines + earlier.lines + advice).joined(separator: "\n"))
        }
        return warnings
    }

    /// Asks about the writes that no question has covered, and saves their old values. Returns false if the user
    /// declines.
    private func confirmNewWrites() async throws -> Bool {
        let wanted = run.plan.items.filter(\.verdict.isPending).map(\.key) + run.repairs.flatMap(\.key.containers)
        let new = Set(wanted).subtracting(offered)
        guard !new.isEmpty else { return true }
        if !offered.isEmpty {
            say(
                ["The accident went on, and took \(new.countsText) more:"]
                    + report.objects(except: Set(run.plan.items.map(\.key)).subtracting(new)))
            caveats.merge(report.caveats) { first, _ in first }
        }
        offered.formUnion(new)
        guard invocation.confirms("Undelete?") else { return false }
        run.confirmed.formUnion(new)
        let previous = saved
        saved = try await RevertPlan.save(accident, as: subject)
        console.errorLine(
            "If this is interrupted, finish it with the same credentials and: \(commandLine(for: accident.deletions))")
        _ = previous?.remove()
        return true
    }

    /// Follows the accident to its end, writes, and returns when the outcome is known.
    private func writeAndCheck() async throws {
        let wait = Duration.nanoseconds(max(flags.duration("wait"), 0))
        let start = ContinuousClock.now
        var now: Duration { .now - start }
        var schedule = UndeleteSchedule(wait: wait)
        if accident.deletions.areRecent { schedule.noteDeletion(at: now) }
        var writeCount = 0
        var announced = Set<ObjectKey>()
        while true {
            if try await run.stopAccident() { schedule.noteRescue(at: now) }
            // Once the deletions have paused, one elsewhere is more likely deliberate than a part of the accident.
            if writeCount > 0 || !schedule.followsBurst(at: now) { reader.selection.confine(to: accident.deletions) }
            if !schedule.followsBurst(at: now) { reader.selection.followsBurst = false }
            if try await follow() { schedule.noteDeletion(at: now) }

            if schedule.mayWrite(at: now) {
                _ = try await confirmNewWrites()
                ProgressPrinter.report("writing objects")
                try await run.write()
                if run.revisions.count > writeCount {
                    if writeCount == 0 {
                        say(["Written. Checking for \(wait.components.seconds) s that Kubernetes keeps the objects."])
                    }
                    writeCount = run.revisions.count
                    schedule.noteWrite(at: now)
                    try? await reader.catchUp(with: run.revisions[0] - 1)
                    continue
                }
                if run.plan.missing.contains(where: {
                    $0.verdict == .deletedAgain && run.state.written.contains($0.key)
                }) {
                    return
                }
                let shortfalls = run.shortfalls.filter { !$0.hasFailed && !$0.lacksVolume }
                let delayed = run.plan.items.filter { $0.verdict == .awaitsCleanup }.map(\.key)
                let pending =
                    delayed + run.plan.items.filter { $0.verdict == .stopping }.map(\.key) + run.repairs.map(\.key)
                if schedule.isOver(missingPods: shortfalls.map(\.deficit).reduce(pending.count, +), at: now),
                    !isFollowing,
                    delayed.isEmpty
                {
                    return
                }
                let waiting = Set(shortfalls.map(\.key) + pending)
                if !waiting.isSubset(of: announced) { say(["Waiting for the Pods of \(waiting.countsText)."]) }
                announced.formUnion(waiting)
            }
            ProgressPrinter.report("waiting for Kubernetes")
            try await Task.sleep(for: .seconds(1))
        }
    }

    /// Reads the history and the cluster again. Returns whether the accident has taken more objects.
    private func follow() async throws -> Bool {
        let earlier = accident
        accident = await reader.follow(earlier)
        if accident.isUnchanged(since: earlier) { try await run.refresh() } else { try await run.update(accident) }
        guard accident.objectCount > earlier.objectCount else { return false }
        if !run.plan.urgentKeys.isEmpty { _ = try await confirmNewWrites() }
        return true
    }

    private func say(_ lines: [String]) { for line in lines { isJSON ? console.errorLine(line) : console.line(line) } }

    /// The command that undoes the same deletions, even after later ones.
    private func commandLine(for deletions: [Deletion]) -> String {
        var words = reader.selection.object.map { $0.arguments + deletions.arguments.suffix(2) } ?? deletions.arguments
        words += invocation.given("force", "assume-readable", "other-cluster")
        if isFollowing, deletions.count == accident.deletions.count { words.append("--follow") }
        if let saved, saved.header.index == deletions.last?.root.change.index { words += ["--plan", saved.path] }
        return reader.command("undelete", words)
    }
}

/// The writes of an undelete can push the accident out of the history, so it is saved first, one change to a page.
extension RevertPlan {
    fileprivate static func save(_ accident: Accident, as subject: Subject) async throws -> RevertPlan {
        func position(_ index: UInt64) -> HistoryPosition {
            HistoryPosition(index: index, time: 0, revision: 0, keysIndex: 0)
        }
        let indexes = accident.deletions.map(\.root.change.index)
        let end = indexes[indexes.count - 1]
        let header = Header(
            subject: subject, to: position(max(indexes[0], 1) - 1), until: position(end), index: end, expirations: [:],
            hasAllDirectories: true)
        return try await save(header) { write in
            for change in accident.changes.sorted(by: { $0.index < $1.index }) {
                try write(RevertPage(undone: [KeyDifference(before: change.before, last: change)]))
            }
        }
    }

    fileprivate func changes() async throws -> [KeyChange] {
        var changes: [KeyChange] = []
        try await visitPages(in: .v3) { changes += $0.undone.map(\.last) }
        return changes
    }
}
