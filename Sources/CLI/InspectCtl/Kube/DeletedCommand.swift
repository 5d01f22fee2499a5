import Ctl
import GoCompat
import History
import Kubernetes
import Presentation

/// `etclitectl kube deleted`.
enum DeletedCommand {
    static let command = Command(
        name: "deleted", usage: "Lists the deletions, each with what it took along", argumentsUsage: "[options]",
        description: """
            Prints one line for each deletion, oldest first, without events and leases. With -w json, one object per line.

            <when> is \(Moment.syntax).
            """,
        flags: [Flag("since", kind: .string(), usage: "list the deletions after <when>, instead of all that are retained")],
        action: .v3(run))

    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        guard invocation.arguments.isEmpty else {
            throw CommandError(v3: "kube deleted takes no argument; select with -n and --since", status: CommandError.badUsage)
        }
        let (isJSON, namespace, console) = (try invocation.printsJSON(), invocation.flags.string("namespace"), invocation.console)
        let reader = try await DeletionReader(invocation)
        let deletions = try await reader.allDeletions().filter { deletion in
            namespace.isEmpty || deletion.keys.contains { $0.namespace == namespace || $0.isNamespace && $0.name == namespace }
        }
        for deletion in deletions { console.line(isJSON ? deletion.json.line : deletion.text) }
        if deletions.isEmpty, !isJSON { console.errorLine("No deletions below \(SafeText.printable(reader.prefix)).") }
        if reader.history.isFiltered { console.errorLine("Objects that you may not read are left out.") }
        guard !reader.isComplete else { return }
        let windows = await reader.history.allWindows()
        console.errorLine("Only the deletions in the retained history are listed: \(windows.text).")
    }
}
