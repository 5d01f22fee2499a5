import Ctl
import History
import Kubernetes
import MVCC
import OperatorText
import Presentation
import ProcessSupport
import Recovery

/// Reads the deletions or edits that the flags of a `kube` command select, and knows what the history lacks.
package final class ObjectHistoryReader {
    /// The changes after `start` and up to the revision `end` are not in the history.
    package typealias Gap = (start: HistoryPosition, end: Int64)

    package let history: any HistorySource
    package let source: any Source
    package var selection = DeletionSelection()
    package private(set) var log: DeletionLog
    /// The last window ends where the reading has got to.
    private var windows: [RetainedWindow] = []
    package private(set) var isStartRetained = true
    private var searchStart: HistoryPosition?
    private let invocation: V3.Invocation

    package var traits: SourceTraits { source.traits }
    package var prefix: String { log.prefix }
    /// The field managers of `--by`.
    package var managers: [String] { invocation.flags.list("by") }

    package init(_ invocation: V3.Invocation, cluster: ClusterSource) async throws {
        let flags = invocation.flags
        if flags.given.contains("selector") {
            guard let labels = LabelSelector(flags.string("selector")) else {
                throw CommandError(usage: "--selector is malformed; write it as for kubectl, such as app=web,tier!=db")
            }
            selection.labels = labels
        }
        selection.namespace = flags.string("namespace")
        self.invocation = invocation
        log = DeletionLog(prefix: flags.string("etcd-prefix"))
        source = try invocation.source(orElse: cluster)
        history = try await source.history(in: .v3, from: invocation.moment("since"), to: nil, leadingTo: cluster)
    }

    /// Gives a recorder some time to reach this revision.
    package func catchUp(with revision: Int64) async throws {
        guard !traits.isLive, traits.grows else { return }
        for _ in 0..<(traits.isRunning ? 20 : 2) where history.now.revision < revision {
            ProgressPrinter.report("waiting for the recorder")
            try await Task.sleep(for: .milliseconds(500))
            try await history.refresh()
        }
    }

    /// Resolves `--since` and `--until`, and reads the history from a little before the selection to its end.
    package func read() async throws {
        try await resolveMoments()
        for window in windows.dropLast() { log.addGap(after: window.end.index) }
        var start = selection.after
        if let object = selection.object {
            let key = [KeySelection(.v3, KeyRange(object.bytes(prefix: prefix)))]
            var own = log
            try await visit(key, after: start) { own.add($0) }
            guard let found = selection.bursts(in: own.deletions()).first else { return }
            start = await contextStart(before: max(found.first.index, 1) - 1)
            try await visit(key, after: selection.after, upTo: start) { log.add($0) }
        } else {
            start = await contextStart(before: start)
        }
        try await visit(log.lastingKeys(for: selection), after: start) { log.add($0) }
    }

    /// Resolves `--since` and `--until`, and reads the edits between them.
    package func readEdits() async throws -> EditLog {
        guard traits.hasHistory else {
            throw CommandError(
                v3: "a backup has no history; use `kube get`, or a data directory or an archive as --source")
        }
        defer { history.pause() }
        try await resolveMoments()
        var keys = log.lastingKeys(for: selection)
        if let object = selection.object {
            let releases = ObjectKey(resource: "secrets", namespace: object.namespace, name: "sh.helm.release.v1.")
            let autoscalers = ObjectKey(resource: "horizontalpodautoscalers", namespace: object.namespace, name: "")
            let related = [releases] + (object.resource == autoscalers.resource ? [] : [autoscalers])
            keys = [KeySelection(.v3, KeyRange(object.bytes(prefix: prefix)))]
            keys += related.map { KeySelection(.v3, prefix: $0.bytes(prefix: prefix)) }
        }
        var edits = EditLog(prefix: prefix, selection: selection, managers: managers)
        try await visit(keys, after: selection.after, upTo: selection.upTo) { edits.add($0) }
        return edits
    }

    /// Reads the deletions around the edits: a pipeline may prune an object before its edit, or long after `--until`.
    package func readReferenceCheck() async throws -> ReferenceCheck {
        defer { history.pause() }
        var check = ReferenceCheck(prefix: prefix)
        try await visit(log.lastingKeys(for: selection), after: await contextStart(before: selection.after)) {
            check.add($0)
        }
        return check
    }

    private func resolveMoments() async throws {
        windows = await history.allWindows()
        let since = try invocation.moment("since")
        try history.requirePast(since, flag: "since")
        if case .time = since, !traits.hasHistory {
            throw CommandError(
                v3: "a backup has no times; run `kube deleted` without --since, and then the command that it prints")
        }
        (selection.after, isStartRetained) = try await history.retainedIndex(since: since)
        if since != nil, selection.after > 0 { searchStart = try? await history.position(at: .index(selection.after)) }
        selection.upTo = history.now.index
        selection.followsBurst = true
        guard let until = try invocation.moment("until") else { return }
        selection.upTo = try await history.index(until: until)
        selection.followsBurst = invocation.flags.given.contains("follow") && invocation.flags.bool("follow")
        guard selection.after <= selection.upTo else {
            throw CommandError(v3: "--since is later than --until; exchange them")
        }
    }

    /// The earlier changes show the causes of the first removals, and the deletions around the selected ones.
    private func contextStart(before index: UInt64) async -> UInt64 {
        guard let window = windows.first(where: { $0.contains(index) }) else { return index }
        guard index > window.start.index, let time = try? await history.position(at: .index(index)).time else {
            return index
        }
        let earlier = max(time, 0) - Burst.maxHold.components.seconds * 1_000_000_000
        guard earlier > window.start.time, let found = try? await history.position(at: .time(earlier)) else {
            return window.start.index
        }
        return min(found.index, index)
    }

    private func visit(
        _ selections: [KeySelection], after start: UInt64, upTo end: UInt64 = .max, _ body: (KeyChange) -> Void
    )
        async throws
    {
        for window in windows where max(window.start.index, start) < min(window.end.index, end) {
            for keys in selections {
                try await history.visitChanges(
                    of: keys, after: max(window.start.index, start), upTo: min(window.end.index, end), body)
            }
        }
    }

    /// Returns nil if nothing is selected.
    package func accident(continuing earlier: Accident? = nil) async throws -> Accident? {
        defer { history.pause() }
        guard var accident = Accident(log, selection: selection) else { return nil }
        for change in earlier?.changes ?? [] { accident.add(change) }
        for (keys, start, end) in accident.reads {
            try await visit([keys], after: start, upTo: end) { accident.add($0) }
        }
        return accident
    }

    /// Reads on to the present. After a failure nothing has changed, so `gaps` has what was not read.
    package func follow(_ accident: Accident) async -> Accident {
        defer { history.pause() }
        let saved = (log, windows)
        do {
            try await history.refresh()
            guard let end = windows.last?.end, end.index < history.now.index else { return accident }
            windows[windows.count - 1].end = history.now
            try await visit(log.lastingKeys(for: selection), after: end.index) { log.add($0) }
            return try await self.accident(continuing: accident) ?? accident
        } catch {
            (log, windows) = saved
            return accident
        }
    }

    /// Takes the accident from the changes that an earlier run has saved, instead of the history.
    package func accident(from changes: [KeyChange], after start: UInt64, upTo end: UInt64) -> Accident? {
        log = DeletionLog(prefix: prefix)
        windows = []
        selection.after = start
        selection.upTo = end
        for change in changes { log.add(change) }
        var accident = Accident(log, selection: selection)
        for change in changes { accident?.add(change) }
        return accident
    }

    // MARK: The extent of the search

    /// Whether `--until` names a point of the history, and not a time after its end.
    package var isEndPinned: Bool {
        guard let until = try? invocation.moment("until") else { return false }
        if case .time = until { return selection.upTo < windows.last?.end.index ?? 0 }
        return true
    }

    /// The gaps after `--since`, including the one between the end of the history and this revision of the cluster.
    package func gaps(upTo revision: Int64) -> [Gap] {
        let ends = windows.dropFirst().map(\.start.revision) + [revision]
        return zip(windows.map(\.end), ends).map { Gap($0, $1) }.filter {
            $0.start.revision < $0.end && $0.start.index >= selection.after
        }
    }

    /// Says what was searched, and where that ends.
    package var coverage: String {
        if !traits.hasHistory, let backup = windows.first?.start {
            return "Compared the cluster with the backup of \(backup.text), which knows of no later change."
        }
        var searched = windows.filter { $0.end.index >= selection.after }
        if let searchStart, !searched.isEmpty { searched[0].start = searchStart }
        let name = traits.path.map { SafeText.printable($0) } ?? "the cluster's history"
        var sentences = [
            searched.isEmpty ? "There is no history in \(name)." : "Searched \(name) from \(searched.text)."
        ]
        if !isStartRetained { sentences.append("The history does not reach back to --since.") }
        if !traits.isLive {
            sentences.append(
                traits.isRunning
                    ? "Later changes are not recorded yet." : "It ends there, so later changes are unknown."
            )
        }
        if history.isFiltered { sentences.append("Objects that you may not read are left out.") }
        return sentences.joined(separator: " ")
    }

    /// Returns a command of `etclitectl kube` with these arguments, and with the flags that lead to the same history.
    package func command(_ verb: String, _ arguments: [String], keepingFilters: Bool = true) -> String {
        let flags = invocation.flags
        let filters = keepingFilters && selection.object == nil ? ["namespace", "selector"] : []
        var words = ["etclitectl", "kube", verb] + arguments + invocation.arguments(repeating: filters)
        words += invocation.sourceArguments + invocation.arguments(repeating: ["cacert", "cert", "key"])
        if flags.given.contains("endpoints") {
            words += ["--endpoints", flags.list("endpoints").joined(separator: ",")]
        }
        return words.commandText
    }
}
