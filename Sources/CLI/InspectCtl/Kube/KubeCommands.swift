import Ctl
import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation

/// `etclitectl kube`: the history of a Kubernetes cluster, by object instead of by key.
enum KubeCommands {
    static let prefixFlag = Flag(
        "etcd-prefix", kind: .string(default: "/registry"), usage: "the --etcd-prefix of kube-apiserver")

    static let selectorFlag = Flag(
        "selector", "l", kind: .string(), usage: "only the objects with these labels, such as app=web")

    static let managerFlag = Flag(
        "by", kind: .strings,
        usage: "only the writes of this field manager, even if it is a controller; may be repeated")

    static let command = Command(
        name: "kube", usage: "Shows the past of Kubernetes objects, and undoes deletions and changes",
        argumentsUsage: "<subcommand>",
        flags: [
            Flag("namespace", "n", kind: .string(), usage: "the namespace of the objects"),
            prefixFlag,
        ] + V3.Invocation.sourceFlags,
        usesKubeadm: true,
        action: .group([
            DeletedCommand.command, UndeleteCommand.command, ChangedCommand.command, KubeRevertCommand.command,
            ObjectCommands.get, ObjectCommands.history,
        ]))
}

extension V3.Invocation {
    /// Resolves the arguments `KIND NAME` and `--namespace`. A custom kind is looked up in the present and past CRDs.
    func objectKey(history: (any HistorySource)?, cluster: TargetCluster?) async throws -> ObjectKey {
        guard let name = ObjectName(arguments, namespace: flags.string("namespace")) else {
            throw CommandError(usage: "name a kind and an object, such as `deployment web -n shop`")
        }
        if let key = name.builtInKey { return key }
        let crds = KeySelection(.v3, prefix: ObjectKey(crd: "").bytes(prefix: flags.string("etcd-prefix")))
        var found: Set<ObjectKey> = []
        func add(_ crd: KeyState?) { if let crd, let key = name.key(definedBy: crd.value) { found.insert(key) } }
        // The full name works without the CRDs, which the user may not read, or an archive may have no base snapshot
        // for.
        try? await cluster?.visitKeys(crds) { _, crd in add(crd) }
        if let files = history as? FileHistory {
            for crd in (try? files.page(of: crds, at: files.now.index, limit: .max).found) ?? [] { add(crd.state) }
        }
        for window in await history?.allWindows() ?? [] {
            try? await history?.visitChanges(of: crds, after: window.start.index, upTo: window.end.index) { change in
                if change.before == nil || change.after == nil { add(change.before ?? change.after) }
            }
        }
        guard found.count <= 1 else {
            let choices = SafeText.printable(found.map(\.qualifiedResource).sorted().joined(separator: ", "))
            if found.contains(name.literalKey) { return name.literalKey }
            throw CommandError(usage: "that kind is ambiguous; name one of \(choices)")
        }
        return found.first ?? name.literalKey
    }
}
