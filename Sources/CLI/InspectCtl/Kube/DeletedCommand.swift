import Ctl
import FoundationEssentials
import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation

/// `etclitectl kube deleted`.
package enum DeletedCommand {
    package static let command = Command(
        name: "deleted", usage: "Lists the bursts of deletions, each with the command that undoes it",
        argumentsUsage: "[options]",
        description: """
            Prints the bursts oldest first, without the routine turnover of Pods and Jobs. With -w json, one object per line.
            <when> is \(Moment.syntax).
            """,
        examples: ["--since '1h ago'", "-n shop -l app=web"],
        flags: [
            Flag("since", kind: .string(), usage: "list the deletions after <when>, instead of all that are retained"),
            Flag("until", kind: .string(), usage: "list the deletions that began up to <when>"),
            KubeFlags.selector,
        ], action: .v3(run))

    @Sendable static func run(_ invocation: V3.Invocation) async throws {
        try invocation.requireArguments(0, "kube deleted takes no argument; select with --since, -n and -l")
        let isJSON = try invocation.printsJSON()
        let console = invocation.console
        let reader = try await ObjectHistoryReader(invocation, cluster: ClusterSource(invocation))
        try await reader.read()
        let deletions = reader.log.deletions()
        let bursts = reader.selection.bursts(in: deletions)
        for burst in bursts {
            let command = reader.command(
                "undelete",
                burst.arguments + (reader.selection.followsBurst && burst.deletions.areRecent ? ["--follow"] : []))
            if isJSON {
                console.line(burst.json(command: command).line)
            } else {
                for line in [burst.text] + burst.deletions.lines + ["  To undo it: " + command, ""] {
                    console.line(line)
                }
            }
        }
        if deletions.isEmpty { try await requireKubernetes(in: reader) }
        if bursts.isEmpty { console.errorLine("No deletions below \(SafeText.printable(reader.prefix)).") }

        var earlier = reader.selection
        earlier.after = 0
        let cut = earlier.bursts(in: deletions).first { burst in
            burst.first.index <= reader.selection.after
                && burst.deletions.contains { $0.removals.contains { $0.change.index > reader.selection.after } }
        }
        if let cut {
            console.errorLine("A burst began before --since. To see all of it, give --since \(cut.arguments[1]).")
        }
        for line in reader.selection.routine(in: deletions).routineLines + [reader.coverage] { console.errorLine(line) }
    }

    /// For another store or prefix, "no deletions" would read as "nothing was lost".
    package static func requireKubernetes(in reader: ObjectHistoryReader) async throws {
        let namespaces = KeySelection(
            .v3, prefix: ObjectKey(resource: "namespaces", name: "").bytes(prefix: reader.prefix))
        let history = reader.history
        if await history.allWindows().isEmpty { try history.requireUsableHistory(hasFoundChanges: false) }
        guard (try? await history.listing(of: namespaces, at: history.now.index).nextKeys())?.isEmpty == true else {
            return
        }
        throw CommandError(
            v3:
                "there is no Kubernetes namespace below \(SafeText.printable(reader.prefix)); check --endpoints, --source and --etcd-prefix"
        )
    }
}

extension [Deletion] {
    /// Whether the last removal is so recent that more may follow.
    package var areRecent: Bool { contains { $0.mayBeRunning(at: Int64(Date().timeIntervalSince1970 * 1e9)) } }
}
