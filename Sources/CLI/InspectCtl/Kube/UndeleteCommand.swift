import Ctl
import FoundationEssentials
import GoCompat
import History
import InspectProto
import Kubernetes
import Presentation

/// `etclitectl kube undelete`: shows a preview, asks, writes, and checks that the objects stay. See docs/undelete.md.
final class UndeleteCommand {
    static let command = Command(
        name: "undelete", usage: "Brings back a deleted object, and all that its deletion took along",
        argumentsUsage: "[options] <kind> <name>",
        description: """
            Restores the objects as they were before the deletion began, with their UIDs. Also rescues a terminating object.
            Shows a preview, asks, writes, and then waits. The exit status is 0 only if the objects are back and have stayed.

            <when> is \(Moment.syntax).
            """,
        flags: [
            Flag("since", kind: .string(), usage: "search only the history after <when>"),
            Flag(
                "until", kind: .string(),
                usage: "undo the last deletion that began up to <when>, such as an index from `kube deleted`"),
            Flag(
                "force", kind: .bool,
                usage: "also restore the objects that were deleted again since, or whose namespace is a new one"),
            // The garbage collector looks for new CRDs every 30 s.
            Flag("wait", kind: .duration(default: 40_000_000_000, text: "40s"), usage: "how long the objects must stay"),
            Flag("plan", kind: .string(), usage: "the file of an unfinished undelete, in case the history has lost the deletion"),
            Flag("dry-run", kind: .bool, usage: "show the preview, and write nothing"),
            Flag("yes", "y", kind: .bool, usage: "do not ask"), FileHistory.otherClusterFlag,
        ], action: .v3(run))

    private let invocation: V3.Invocation
    private let isJSON: Bool
    private let cluster: TargetCluster
    private let subject: RevertPlan.Subject
    private let record: DeletionRecord
    private let deletion: Deletion
    /// That of the cluster, before the history was opened.
    private let revision: Int64
    private var saved: RevertPlan?

    private var console: Console { invocation.console }
    private var flags: ParsedFlags { invocation.flags }

    @Sendable static func run(_ invocation: V3.Invocation) async throws { try await UndeleteCommand(invocation).execute() }

    private init(_ invocation: V3.Invocation) async throws {
        let (flags, isJSON, until) = (invocation.flags, try invocation.printsJSON(), try invocation.moment("until"))
        let cluster = try await TargetCluster(invocation)
        let status = try await cluster.status()
        let reader = try await DeletionReader(invocation, target: cluster)
        let files = reader.history as? FileHistory ?? (reader.history as? BackupHistory)?.backup
        try await files?.requireSameCluster(as: cluster, flags: flags)
        let root = try await invocation.objectKey(history: reader.history, cluster: cluster)
        let subject = RevertPlan.Subject(
            cluster: status.clusterID, api: KeySpace.v3.rawValue,
            key: Data(root.bytes(prefix: reader.prefix)),
            rangeEnd: Data("undelete".utf8), isFromFiles: flags.given.contains("source"))
        let saved = flags.given.contains("plan") ? try RevertPlan(path: flags.string("plan")) : nil
        var found: DeletionRecord?
        if let saved {
            let index = saved.header.index
            guard saved.header.subject == subject, until == .index(index) else {
                throw CommandError(
                    v3: "\(saved.path) is for another cluster, object or --until; run the command as it was printed")
            }
            // The history is preferred, because it also knows what was deleted since.
            found = try await reader.record(of: root, until: index)
            if found?.deletion?.root.change.index != index {
                found = try await DeletionRecord(of: root, prefix: reader.prefix, from: saved)
            }
        } else {
            let end = if let until { try await reader.history.position(at: until) } else { reader.history.now }
            found = try await reader.record(of: root, until: end.index)
        }
        guard let found, let deletion = found.deletion else {
            throw CommandError(
                v3: root.isEphemeral
                    ? "events and leases are not undeleted; use `etclitectl revert`"
                    : "no deletion of \(root.argumentText) begins in the history. Check the name with `etclitectl kube deleted`, "
                        + "or give an older archive or backup as --source. A deletion within a gap needs a backup from before it")
        }
        (self.invocation, self.isJSON, self.cluster, self.subject, self.saved) = (invocation, isJSON, cluster, subject, saved)
        (record, self.deletion, revision) = (found, deletion, status.revision)
    }

    private func execute() async throws {
        let plan = UndeletePlan(deletion, before: record.before, isForced: flags.bool("force"))
        var run = try await UndeleteRun(
            plan, cluster, prefix: flags.string("etcd-prefix"), earlierRevisions: record.restoringRevisions)
        let caveats = printPreview(run)
        defer { if isJSON { for item in run.plan.items { console.line(item.json(caveat: caveats[item.key]).line) } } }
        if flags.bool("dry-run") { return }
        if run.plan.items.contains(where: \.verdict.isWrite) {
            guard flags.bool("yes") || console.confirms("Undelete?") else {
                throw CommandError(lines: "\nNothing was written. To undelete, answer y or add --yes.")
            }
            if saved == nil { saved = try await record.save(as: subject, beginning: deletion.root.change) }
            console.errorLine("If this is interrupted, finish it with the same credentials and: \(commandLine)")
            try await run.write(warn: console.errorLine)
        }
        var latest = record
        // Even without writes, because an interrupted run may have made them a moment ago.
        if !run.state.written.isEmpty || run.plan.missing.isEmpty {
            let wait = max(flags.duration("wait"), 0)
            say("Written: \(run.state.written.count). Checking for \(wait / 1_000_000_000) s that Kubernetes keeps the objects.")
            try await run.watch(for: .nanoseconds(wait))
            latest = try await rereadRecord() ?? record
            if let later = latest.deletion, !later.keys.isSubset(of: deletion.keys) {
                try await run.refresh(
                    replacingPlan: UndeletePlan(later, before: latest.before, isForced: flags.bool("force")))
            }
        }
        try requireComplete(run.plan)
        if let saved, !saved.remove() { console.errorLine("The old values stay in \(saved.path). Remove it.") }
        let (back, doubts) = (run.plan.items.count { $0.verdict == .present }, latest.doubts(at: revision))
        guard doubts.isEmpty else {
            throw CommandError(v3: (["\(back) back, but that may not be all:"] + doubts).joined(separator: "\n"))
        }
        for item in run.plan.items where item.verdict != .present && run.state.written.contains(item.key) {
            say(item.text(caveat: nil))
        }
        say("Done: \(back) back, and still there.")
    }

    /// The deletion may have been under way during the preview. Returns nil if the history has lost it.
    private func rereadRecord() async throws -> DeletionRecord? {
        let index = deletion.root.change.index
        let later = try await DeletionReader(invocation, target: cluster).record(of: record.root, until: index)
        return later?.deletion?.root.change.index == index ? later : nil
    }

    private func say(_ text: String) { isJSON ? console.errorLine(text) : console.line(text) }

    /// Returns the caveats. They and the objects that are left alone come last, where a long list does not hide them.
    private func printPreview(_ run: UndeleteRun) -> [ObjectKey: String] {
        let items = run.plan.order.positions.map { run.plan.items[$0] }.filter { $0.verdict != .present }
        let writes = items.filter(\.verdict.isWrite)
        let caveats = Dictionary(
            uniqueKeysWithValues: writes.compactMap { item in run.state.caveat(for: item).map { (item.key, $0) } })
        if !isJSON || !(flags.bool("yes") || flags.bool("dry-run")) {
            say("Undoing: " + deletion.text)
            let (plain, doubtful) = (writes.filter { caveats[$0.key] == nil }, writes.filter { caveats[$0.key] != nil })
            for item in plain + doubtful + items.filter({ !$0.verdict.isWrite }) { say(item.text(caveat: caveats[item.key])) }
            say(
                "Preview: \(writes.count) to write, \(run.plan.items.count - items.count) already back, \(items.count - writes.count) left alone."
            )
        }
        printWarnings()
        return caveats
    }

    private func printWarnings() {
        let likely = Set(deletion.likelyMembers(among: record.encrypted))
        for key in deletion.suspects(among: record.encrypted) where !likely.contains(key) {
            say(
                "Warning: \(key.argumentText) is left alone. It is encrypted, so nothing tells whether this deletion affected it."
            )
        }
        for key in deletion.suspects(among: record.transient.filter { deletion.mayBeRunning(at: $0.last.time) }) {
            say("Warning: \(key.argumentText) was created and deleted during this deletion. If you need it, undelete it by name.")
        }
        for doubt in record.doubts(at: revision) { say("Warning: " + doubt) }
        if record.hasLaterGap {
            say("Warning: the history lacks some later changes, so what was deleted then is unknown.")
        } else if let end = record.end, end.revision < revision {
            say(
                "The source ends at \(end.text), and the cluster is at revision \(revision). What was deleted in between is unknown."
            )
        }
    }

    private func requireComplete(_ plan: UndeletePlan) throws(CommandError) {
        let missing = plan.missing
        guard !missing.isEmpty else { return }
        let lines =
            ["\(missing.count) of \(plan.items.count) objects are not back, or did not stay:"]
            + missing.map { $0.text(caveat: nil) }
        var advice = "Remove the cause, then run: "
        if missing.contains(where: { $0.verdict == .deletedAgain }) {
            advice = "If Kubernetes deleted them again, restart kube-controller-manager, and add --force to: "
        } else if missing.contains(where: { $0.verdict == .namespaceReplaced }) {
            advice = "If the users of the new namespace may have these objects, add --force to: "
        } else if missing.allSatisfy(\.verdict.isWrite) {
            advice = "The deletion may have been under way. To write the rest, run: "
        }
        let file = saved.map { ["The old values stay in \($0.path). Remove it when you are done."] } ?? []
        throw CommandError(v3: (lines + file + [advice + commandLine]).joined(separator: "\n"))
    }

    /// The command that undoes the same deletion, even after a later one.
    private var commandLine: String {
        var words = ["etclitectl", "kube", "undelete"] + record.root.arguments
        words += [
            "--endpoints", cluster.client.endpoints.map(\.text).joined(separator: ","), "--until",
            "\(deletion.root.change.index)",
        ]
        for name in ["source", "timeline", "etcd-prefix"] where flags.given.contains(name) {
            words += ["--" + name, flags.string(name)]
        }
        words += ["force", "other-cluster"].filter(flags.bool).map { "--" + $0 }
        if let saved { words += ["--plan", saved.path] }
        return SafeText.escaped(words.map(SafeText.shellQuoted).joined(separator: " ").utf8)
    }
}

/// The writes of an undelete can push the deletion out of the history, so the record is saved first, one change to a page.
extension DeletionRecord {
    fileprivate func save(as subject: RevertPlan.Subject, beginning first: KeyChange) async throws -> RevertPlan {
        let start = Inspect.Position(
            HistoryPosition(index: first.index, time: first.time, revision: first.revision, keysIndex: 0))
        let header = RevertPlan.Header(
            subject: subject, to: start, until: start, index: first.index, expirations: [:], hasAllDirectories: true)
        return try await RevertPlan.save(header) { write in
            for change in changes { try write(RevertPage(undone: [KeyDifference(before: change.before, last: change)])) }
        }
    }

    fileprivate init(of root: ObjectKey, prefix: String, from plan: RevertPlan) async throws {
        self.init(of: root, prefix: prefix)
        hasLaterGap = true
        try await plan.visitPages(in: .v3) { page in
            for var difference in page.undone {
                difference.last.before = difference.before
                add(difference.last)
            }
        }
    }
}
