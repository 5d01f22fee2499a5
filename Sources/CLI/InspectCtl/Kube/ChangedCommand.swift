import Ctl
import GoCompat
import History
import Kubernetes
import Presentation

/// `etclitectl kube changed`. See docs/kube-revert.md.
enum ChangedCommand {
    static let command = Command(
        name: "changed", usage: "Lists what people and pipelines changed, by field and field manager",
        argumentsUsage: "[options]",
        description: """
            Leaves out status, heartbeats and what controllers derive. With -w json, one object per line.
            <when> is \(Moment.syntax).
            """,
        examples: ["--since '1h ago'", "-n shop -l app=web"],
        flags: [
            Flag("since", kind: .string(), usage: "list the changes after <when>, instead of all that are retained"),
            Flag("until", kind: .string(), usage: "list the changes up to <when>"), KubeCommands.selectorFlag,
        ], action: .v3(run))

    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        try invocation.requireArguments(
            0, "kube changed takes no argument; select with --since, -n and -l, or use `kube history`")
        let (isJSON, console) = (try invocation.printsJSON(), invocation.console)
        let reader = try await DeletionReader(invocation)
        let log = try await reader.readEdits()
        let entries = log.entries
        for entry in entries { console.line(isJSON ? entry.json.line : entry.lines.joined(separator: "\n")) }
        if entries.isEmpty {
            try await DeletedCommand.requireKubernetes(in: reader)
            console.errorLine("No changes by people or pipelines.")
        }
        console.errorLine(reader.coverage)
        guard !isJSON else { return }

        let objects = log.edited
        if objects.contains(where: { $0.deletion != nil }) { console.line("For the deletions, see `etclitectl kube deleted`.") }
        let edits = objects.compactMap { ObjectEdit($0) }.filter { !$0.fields.isEmpty }
        for rollback in Set(edits.compactMap { log.rollback(of: $0)?.commandText }).sorted() {
            console.line("To undo Helm's upgrade: " + rollback)
        }
        if edits.contains(where: { log.rollback(of: $0) == nil }) {
            console.line("To put the fields back: " + reader.revertCommand(for: objects))
        }
    }
}

extension DeletionReader {
    /// The command that selects the same edits, even after later ones.
    func revertCommand(for objects: [EditedObject], _ more: [String] = []) -> String {
        let start = max(objects.filter(\.isEdited).map(\.first.index).min() ?? 1, 1) - 1
        return command(
            "revert", (selection.object?.arguments ?? []) + ["--since", "\(start)", "--until", "\(selection.upTo)"] + more)
    }
}
