import GoCompat
import History
import Kubernetes
import OperatorText

extension ObjectKey {
    /// The words that name the object for `etclitectl kube` and `kubectl`.
    package var arguments: [String] {
        let kind = isCRD ? "crd" : qualifiedResource
        return (name.utf8.first == UInt8(ascii: "-") ? [kind + "/" + name] : [kind, name])
            + (namespace.isEmpty ? [] : ["-n", namespace])
    }

    /// For example `deployments web -n shop`.
    package var argumentText: String { arguments.commandText }

    package var json: JSONValue {
        ["resource": qualifiedResource, "namespace": namespace.isEmpty ? nil : namespace, "name": name]
    }
}

extension KeyChange {
    package var timeText: String { time == 0 ? "unknown time" : TimeText.seconds(time) }
}

extension Collection<ObjectKey> {
    /// For example `3 objects (1 deployments, 2 secrets)`.
    package var countsText: String { "\(count) \(count == 1 ? "object" : "objects") (\(kindsText))" }

    /// Names only the most frequent kinds, so that it fits a line.
    fileprivate var kindsText: String {
        let all = counts
        let shown = all.count <= 4 ? all : Array(all.sorted { $0.count > $1.count }.prefix(3))
        let rest = shown.reduce(count) { $0 - $1.count }
        let parts = shown.map { "\($0.count) \($0.resource)" } + (rest == 0 ? [] : ["\(rest) others"])
        return SafeText.escaped(parts.joined(separator: ", ").utf8)
    }
}

extension [Deletion] {
    /// A line that counts these routine deletions, if there are any. It names the last Pod or Job that no controller
    /// replaces.
    package var routineLines: [String] {
        let example = last { $0.root.node.owners.isEmpty && ["pods", "jobs"].contains($0.root.key.qualifiedResource) }
        let advice = example.map { " If you need one, such as \($0.root.key.argumentText), undelete it by name." } ?? ""
        return isEmpty ? [] : ["Left out as routine: \(keys.countsText)." + advice]
    }

    /// Indented lines for the largest deletions that are not undone.
    package var lines: [String] {
        func weight(_ deletion: Deletion) -> Int { deletion.root.returnedAt == nil ? deletion.keys.count : 0 }
        let shown = sorted { weight($0) > weight($1) }.prefix(count > 6 ? 5 : 6).sorted {
            $0.root.change.index < $1.root.change.index
        }
        return (shown.map(\.text) + (shown.count < count ? ["and \(count - shown.count) more deletions"] : [])).map {
            "  " + $0
        }
    }
}

extension Burst {
    package var text: String { "\(first.timeText)  \(deletions.keys.countsText)" + (isUndone ? ", restored" : "") }

    package func json(command: String) -> JSONValue {
        [
            "time": TimeText.json(first.time), "objects": objectCount,
            "counts": JSONValue.object(counts.map { (Array($0.resource.utf8), $0.count.json) }), "command": command,
            "deletions": deletions.map(\.json),
        ]
    }
}

extension Deletion {
    private var state: String {
        root.returnedAt != nil ? "restored" : root.removedAt != nil ? "deleted" : "terminating"
    }

    private var counts: [(resource: String, count: Int)] { keys.subtracting([root.key]).counts }

    package var text: String {
        let taken = keys.subtracting([root.key])
        let parts = (taken.isEmpty ? [] : [taken.kindsText]) + (orphans.isEmpty ? [] : ["\(orphans.count) orphaned"])
        return "\(root.change.timeText)  index \(root.change.index)  \(state)  \(root.node.key.argumentText)"
            + (parts.isEmpty ? "" : "  with " + parts.joined(separator: ", "))
    }

    package var json: JSONValue {
        root.node.key.json.adding([
            "time": TimeText.json(root.change.time), "index": root.change.index, "state": state,
            "with": JSONValue.object(counts.map { (Array($0.resource.utf8), $0.count.json) }),
            "orphaned": orphans.count,
        ])
    }
}

extension UndeletePlan.Item {
    fileprivate var status: String {
        switch verdict {
        case .restore, .stopping, .awaitsCleanup: "restore"
        case .rescue: "rescue"
        case .adopt: "adopt"
        case .present: "present"
        default: isMissing ? "conflict" : "skip"
        }
    }

    private var reason: String? {
        switch verdict {
        case .restore, .present: nil
        case .rescue: "it is terminating, and gets its state from before the deletion"
        case .adopt: "it gets its owner reference back"
        case .regenerated: "it is left to its controller"
        case .cleanedUp: "it came back, and its controller has cleaned it up"
        case .transient: "it was created and deleted during the accident; if you need it, undelete it by name"
        case .superseded:
            "the history has a later state of this name, but not its deletion; `kube get` prints that state"
        case .ambiguous(let other):
            "it was deleted, created again and deleted again; undelete it by name, with --until \(change.index) or --until \(other)"
        case .reinstalled: "its release was installed again since, and Helm would take this version for the latest"
        case .contradictsCRD(let reason):
            "kube-apiserver could not decode it: \(reason); adapt and apply the output of `kube get`"
        case .unreadable(let reason):
            "kube-apiserver may fail on it, and then on its whole kind: \(reason); add --assume-readable once you know that it can decode it"
        case .addressOutOfRange(let address):
            "no ServiceCIDR contains its cluster IP \(address); apply `kube get` without the address"
        case .replaced: "an object with this name was created since"
        case .deletedAgain: "it was deleted again since; --force restores it as it was before this accident"
        case .staysOrphaned: "it lost its owner reference, and was changed or deleted since"
        case .needsContainer(let container): "first undelete \(container.argumentText)"
        case .needsOwner(let owner): "its owner \(owner) is gone, so Kubernetes would delete it again"
        case .namespaceReplaced: "its namespace was created again, perhaps for someone else; --force restores it there"
        case .stopping: "once its kubelet has stopped it, which cannot be cancelled"
        case .awaitsCleanup: "in about a minute, once the kubelet has removed the old containers"
        case .needsNode(let node):
            "its node \(node.name) is gone; undelete that, or apply `kube get` without the nodeName"
        case .needsClaim(let claim):
            "Kubernetes would delete its storage; first undelete \(claim.argumentText), or apply `kube get` with the policy Retain"
        case .addressTaken(let address, let holder):
            "its \(address) was given to \(holder.argumentText); delete that, or apply `kube get` without the address"
        }
    }

    package func text(caveat: String?) -> String {
        let notes = [reason, caveat.map { "WARNING: " + $0 }].compactMap { $0 }.joined(separator: "; ")
        return ColumnLayout.padded(status, to: 10) + key.argumentText
            + (notes.isEmpty ? "" : "  " + SafeText.escaped(notes.utf8))
    }

    package func json(caveat: String?) -> JSONValue {
        key.json.adding(["uid": node.metadata?.uid, "status": status, "reason": reason, "warning": caveat])
    }
}

extension [UndeletePlan.Item] {
    /// The writes come first. Warnings and conflicts come last, where a long list does not hide them.
    package func lines(caveats: [ObjectKey: String] = [:], isShort: Bool = false) -> [String] {
        func lines(_ isIncluded: (Element) -> Bool) -> [String] {
            filter(isIncluded).map { $0.text(caveat: caveats[$0.key]) }
        }
        let regenerated = filter { $0.verdict == .regenerated }.map(\.key)
        let writes = filter { $0.verdict.isPending && caveats[$0.key] == nil }
        var short = ShortPreview()
        for item in writes { short.add(item.status, key: item.change.key, lines: [item.text(caveat: nil)]) }
        var all = isShort ? short.lines : writes.map { $0.text(caveat: nil) }
        if !regenerated.isEmpty { all.append("skip      \(regenerated.kindsText), which Kubernetes makes again") }
        all += lines { !$0.isMissing && ![.present, .regenerated].contains($0.verdict) }
        all += lines { $0.verdict.isPending && caveats[$0.key] != nil }
        return all + lines { $0.isMissing && !$0.verdict.isPending }
    }
}

extension UndeletePlan {
    /// For example `7 to write, 2 skipped, 1 in conflict`. Each object counts once.
    package var summary: String {
        let groups: [(String, (Item) -> Bool)] = [
            ("to write", { $0.verdict.isPending }), ("back", { $0.verdict == .present }),
            ("skipped", { !$0.isMissing && $0.verdict != .present }),
            ("in conflict", { $0.isMissing && !$0.verdict.isPending }),
        ]
        return groups.map { (name: $0, count: items.count(where: $1)) }.filter { $0.count > 0 }.map {
            "\($0.count) \($0.name)"
        }
        .joined(separator: ", ")
    }
}

extension WorkloadCheck.Repair {
    package var text: String {
        switch self {
        case .reset: "\(key.argumentText) has counted its deleted Pods as failures, and gets its earlier state back."
        case .wake: "\(key.argumentText) lacks Pods, and its controller is woken."
        }
    }
}

extension WorkloadCheck.Shortfall {
    /// Says what is missing, and what cures it.
    package var text: String {
        let name = key.argumentText
        if hasFailed {
            return "\(name) has failed. See why with `kubectl describe \(name)`, and create it again from `kube get`."
        }
        let cure =
            if found.ready < min(found.active, wanted.ready) {
                "`kubectl describe pods` shows why they are not ready"
            } else if found.stopping > 0 {
                "It may be waiting for \(found.stopping) old Pods that have not stopped; check their nodes"
            } else {
                "If `kubectl events` shows no reason, restart kube-controller-manager"
            }
        return
            "\(name) has \(found.active) of \(wanted.active) Pods, and \(found.ready) of \(wanted.ready) ready. \(cure)."
    }
}
