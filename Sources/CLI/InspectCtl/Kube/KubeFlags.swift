import Ctl
import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation

/// The flags that the commands of `etclitectl kube` share.
package enum KubeFlags {
    package static let prefix = Flag(
        "etcd-prefix", kind: .string(default: "/registry"), usage: "the --etcd-prefix of kube-apiserver")

    package static let selector = Flag(
        "selector", "l", kind: .string(), usage: "only the objects with these labels, such as app=web")

    package static let manager = Flag(
        "by", kind: .strings,
        usage: "only the writes of this field manager, even if it is a controller; may be repeated")
}

extension V3.Invocation {
    /// Resolves the arguments `KIND NAME` and `--namespace`. A custom kind is looked up in the present and past CRDs.
    ///
    /// - Parameter source: Has further CRDs, at `moment`.
    package func objectKey(history: (any HistorySource)?, or source: (any Source)?, at moment: Moment? = nil)
        async throws -> ObjectKey
    {
        guard let name = ObjectName(arguments, namespace: flags.string("namespace")) else {
            throw CommandError(usage: "name a kind and an object, such as `deployment web -n shop`")
        }
        if let key = name.builtInKey { return key }
        let crds = KeySelection(.v3, prefix: ObjectKey(crd: "").bytes(prefix: flags.string("etcd-prefix")))
        var found: Set<ObjectKey> = []
        func add(_ crd: KeyState?) { if let crd, let key = name.key(definedBy: crd.value) { found.insert(key) } }
        // The full name works without the CRDs, which the user may not read, or an archive may have no base snapshot
        // for.
        try? await source?.listing(of: crds, at: moment).visit { add($1) }
        if let history { try? await history.listing(of: crds, at: history.now.index).visit { add($1) } }
        try? await history?.visitRetainedChanges(of: crds) {
            if $0.before == nil || $0.after == nil { add($0.before ?? $0.after) }
        }
        guard found.count <= 1 else {
            let choices = SafeText.printable(found.map(\.qualifiedResource).sorted().joined(separator: ", "))
            if found.contains(name.literalKey) { return name.literalKey }
            throw CommandError(usage: "that kind is ambiguous; name one of \(choices)")
        }
        return found.first ?? name.literalKey
    }
}
