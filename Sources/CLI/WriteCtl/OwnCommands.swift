import Ctl
import GoCompat
import InspectCtl

/// The commands that etcdctl does not have.
package enum OwnCommands {
    package static let all: [Command] =
        InspectCommands.commands + [
            RevertCommand.command, LoadCommand.command, kube, ForgetCommand.command, UpgradeCommands.command,
        ]

    static let yesFlag: Flag = Flag("yes", "y", kind: .bool, usage: "do not ask")
    static let dryRunFlag: Flag = Flag("dry-run", kind: .bool, usage: "show the preview, and write nothing")

    /// The history of a Kubernetes cluster, by object instead of by key.
    private static let kube: Command = Command(
        name: "kube", usage: "Shows the past of Kubernetes objects, and undoes deletions and changes",
        argumentsUsage: "<subcommand>",
        flags: [Flag("namespace", "n", kind: .string(), usage: "the namespace of the objects"), KubeFlags.prefix]
            + V3.Invocation.sourceFlags,
        usesKubeadm: true,
        action: .group([
            DeletedCommand.command, UndeleteCommand.command, ChangedCommand.command, KubeRevertCommand.command,
            ObjectCommands.get, ObjectCommands.history,
        ]))
}

extension V3.Invocation {
    func confirms(_ question: String) -> Bool { flags.bool("yes") || console.confirms(question) }

    /// - Parameter refusal: Says what has not happened.
    func requireConfirmation(_ question: String, to verb: String, else refusal: String = "Nothing was written")
        throws(CommandError)
    {
        guard confirms(question) else { throw CommandError(lines: "\n\(refusal). To \(verb), answer y or add --yes.") }
    }

    /// Those of these switches that are set, for a command line.
    func given(_ names: String...) -> [String] { names.filter(flags.bool).map { "--" + $0 } }
}
