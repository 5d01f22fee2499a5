import Ctl
import GoCompat

/// `etclitectl kube`: the history of a Kubernetes cluster, by object instead of by key.
enum KubeCommands {
    static let prefixFlag = Flag("etcd-prefix", kind: .string(default: "/registry"), usage: "the --etcd-prefix of kube-apiserver")

    static let selectorFlag = Flag("selector", "l", kind: .string(), usage: "only the objects with these labels, such as app=web")

    static let command = Command(
        name: "kube", usage: "Shows the past of Kubernetes objects, and brings deleted ones back", argumentsUsage: "<subcommand>",
        flags: [
            Flag("namespace", "n", kind: .string(), usage: "the namespace of the objects"),
            prefixFlag,
        ] + V3.Invocation.sourceFlags,
        action: .group(subcommands))

    private static let subcommands: [Command] = [
        DeletedCommand.command, UndeleteCommand.command, ObjectCommands.get, ObjectCommands.history,
    ]
}
