import GoCompat
import History
import Kubernetes

extension ObjectKey {
    /// The words that name the object for `etclitectl kube` and `kubectl`.
    package var arguments: [String] {
        let kind = isCRD ? "crd" : qualifiedResource
        return (name.utf8.first == UInt8(ascii: "-") ? [kind + "/" + name] : [kind, name])
            + (namespace.isEmpty ? [] : ["-n", namespace])
    }

    /// For example `deployments web -n shop`.
    package var argumentText: String { SafeText.escaped(arguments.map(SafeText.shellQuoted).joined(separator: " ").utf8) }

    fileprivate var fields: [JSONField] {
        [
            ("resource", JSONValue(qualifiedResource)), ("namespace", namespace.isEmpty ? nil : JSONValue(namespace)),
            ("name", JSONValue(name)),
        ]
    }
}

extension Deletion {
    private var state: String { root.returnedAt != nil ? "restored" : root.removedAt != nil ? "deleted" : "terminating" }

    private var counts: [(resource: String, count: Int)] {
        Dictionary(grouping: removals.dropFirst(), by: \.node.key.qualifiedResource).map { ($0.key, $0.value.count) }.sorted {
            $0 < $1
        }
    }

    package var text: String {
        let time = root.change.time == 0 ? "unknown time" : TimeText.seconds(root.change.time)
        let parts = counts.map { "\($0.count) \($0.resource)" } + (orphans.isEmpty ? [] : ["\(orphans.count) orphaned"])
        return "\(time)  index \(root.change.index)  \(state)  \(root.node.key.argumentText)"
            + (parts.isEmpty ? "" : "  with " + SafeText.escaped(parts.joined(separator: ", ").utf8))
    }

    package var json: JSONValue {
        let details: [JSONField] = [
            ("time", TimeText.json(root.change.time)), ("index", JSONValue(root.change.index)), ("state", JSONValue(state)),
            ("with", JSONValue(fields: counts.map { ($0.resource, JSONValue($0.count)) })),
            ("orphaned", JSONValue(orphans.count)),
        ]
        return JSONValue(fields: root.node.key.fields + details)
    }
}

extension UndeletePlan.Item {
    private var outcome: (status: String, reason: String?) {
        switch verdict {
        case .restore: ("restore", nil)
        case .rescue: ("rescue", "it is terminating, and gets its state from before the deletion")
        case .adopt: ("adopt", "it gets its owner reference back")
        case .present: ("present", nil)
        case .regenerated: ("skip", "Kubernetes replaces it with an equivalent")
        case .replaced: ("conflict", "an object with this name was created since")
        case .deletedAgain: ("conflict", "it was deleted again since; --force restores it")
        case .staysOrphaned: ("skip", "it lost its owner reference, and was changed or deleted since")
        case .needsContainer(let container): ("conflict", "first undelete \(container.argumentText)")
        case .needsOwner(let owner): ("skip", "its owner \(owner) is gone, so Kubernetes would delete it again")
        case .namespaceReplaced:
            ("conflict", "its namespace was created again, perhaps for someone else; --force restores it there")
        case .stopping: ("conflict", "its kubelet is stopping it, which cannot be cancelled; repeat this once it is gone")
        case .needsNode(let node): ("conflict", "its node \(node.name) is gone; apply `kube get` without the nodeName")
        case .needsClaim(let claim):
            (
                "conflict",
                "Kubernetes would delete its storage; first undelete \(claim.argumentText), or apply `kube get` with the policy Retain"
            )
        case .addressTaken(let address, let holder):
            (
                "conflict",
                "its \(address) was given to \(holder.argumentText); delete that, or apply `kube get` without the address"
            )
        }
    }

    package func text(caveat: String?) -> String {
        let (status, reason) = outcome
        let notes = [reason, caveat.map { "WARNING: " + $0 }].compactMap { $0 }.joined(separator: "; ")
        return status + String(repeating: " ", count: 10 - status.count) + key.argumentText
            + (notes.isEmpty ? "" : "  " + SafeText.escaped(notes.utf8))
    }

    package func json(caveat: String?) -> JSONValue {
        let details: [(String, String?)] = [
            ("uid", node.metadata?.uid), ("status", outcome.status), ("reason", outcome.reason), ("warning", caveat),
        ]
        return JSONValue(fields: key.fields + details.map { name, text in (name, text.map { JSONValue($0) }) })
    }
}
