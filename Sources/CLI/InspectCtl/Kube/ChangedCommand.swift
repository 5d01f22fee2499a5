import Ctl
import GoCompat
import History
import Kubernetes
import Presentation

/// `etclitectl kube changed`. See docs/kubernetes-undo.md.
package enum ChangedCommand {
    package static let command = Command(
        name: "changed", usage: "Lists what people and pipelines changed, by field and field manager",
        argumentsUsage: "[options]",
        description: """
            Leaves out status and heartbeats, and marks the changes that `kube revert` leaves. With -w json, one object per line.
            <when> is \(Moment.syntax).
            """,
        examples: ["--since '1h ago'", "-n shop -l app=web"],
        flags: [
            Flag("since", kind: .string(), usage: "list the changes after <when>, instead of all that are retained"),
            Flag("until", kind: .string(), usage: "list the changes up to <when>"), KubeFlags.selector,
            KubeFlags.manager,
        ], action: .v3(run))

    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        try invocation.requireArguments(
            0, "kube changed takes no argument; select with --since, -n, -l and --by, or use `kube history`")
        let isJSON = try invocation.printsJSON()
        let console = invocation.console
        let reader = try await ObjectHistoryReader(invocation, cluster: ClusterSource(invocation))
        let log = try await reader.readEdits()
        let entries = log.entries(command: reader.commandToRevertAnyway)
        for entry in entries { console.line(isJSON ? entry.json.line : entry.lines.joined(separator: "\n")) }
        if entries.isEmpty {
            try await DeletedCommand.requireKubernetes(in: reader)
            console.errorLine("No changes by people or pipelines.")
        }
        console.errorLine(reader.coverage)
        guard !isJSON else { return }

        let objects = log.edited
        if objects.contains(where: { $0.deletion != nil }) {
            console.line("For the deletions, see `etclitectl kube deleted`.")
        }
        let edits = objects.compactMap { ObjectEdit($0) }.filter { !$0.fields.isEmpty }
        let rollbacks = Set(edits.compactMap { log.rollback(of: $0) }).map { rollback in
            (["To undo Helm's upgrade: " + rollback.words.commandText, rollback.warning] as [String?]).compactMap { $0 }
                .joined(separator: "\n    ")
        }
        for rollback in rollbacks.sorted() { console.line(rollback) }
        if !rollbacks.isEmpty { console.line(HelmRollback.conflictNote) }
        if edits.contains(where: { $0.object.doubt == nil && log.rollback(of: $0) == nil }) {
            console.line("To put the fields back: " + reader.revertCommand(for: objects))
        }
    }
}

extension ObjectHistoryReader {
    /// The command that selects the same edits, even after later ones.
    package func revertCommand(for objects: [EditedObject], _ more: [String] = []) -> String {
        command("revert", (selection.object?.arguments ?? []) + arguments(selecting: objects, by: managers) + more)
    }

    /// The command for edits that are in doubt. It names the object and the managers, which leaves nothing to guess.
    package func commandToRevertAnyway(_ object: EditedObject) -> String {
        command(
            "revert", object.key.arguments + arguments(selecting: [object], by: object.managers), keepingFilters: false)
    }

    private func arguments(selecting objects: [EditedObject], by managers: [String]) -> [String] {
        let start = max(objects.filter(\.isEdited).map(\.first.index).min() ?? 1, 1) - 1
        return ["--since", "\(start)", "--until", "\(selection.upTo)"] + managers.map { "--by=" + $0 }
    }
}
