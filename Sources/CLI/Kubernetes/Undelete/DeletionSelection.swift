/// The deletions that `kube deleted` lists and `kube undelete` undoes.
package struct DeletionSelection: Sendable {
    /// The deletions begin after this log index, and up to that one.
    package var after: UInt64 = 0
    package var upTo = UInt64.max
    /// Whether a burst that began up to `upTo` is taken to its end.
    package var followsBurst = false
    /// Selects only the last deletion of this object, with its contents and dependents.
    package var object: ObjectKey?
    /// Empty for all.
    package var namespace = ""
    package var labels: LabelSelector?
    /// Confines what `followsBurst` adds. The empty name stands for the objects without a namespace.
    private var followedNamespaces: Set<String>?

    package init() {}

    /// Keeps these deletions selected, and follows their burst only within their namespaces.
    package mutating func confine(to deletions: [Deletion]) {
        upTo = max(upTo, deletions.last?.root.change.index ?? 0)
        followedNamespaces = Set(deletions.keys.map(\.home) + [""])
    }

    /// Oldest first. Routine turnover is left out, unless `object` names it.
    package func bursts(in deletions: [Deletion]) -> [Burst] {
        if let object { return Burst.group(lastDeletion(of: object, in: deletions).map { [$0] } ?? []) }
        var selected = deletions.filter { deletion in
            let root = deletion.root
            let isFollowed = followsBurst && followedNamespaces?.contains(root.key.home) != false
            return !root.isDisposable && root.change.index > after && (isFollowed || root.change.index <= upTo)
        }
        if !namespace.isEmpty || labels != nil {
            let keys = selectedKeys(among: selected.flatMap(\.removals))
            selected = selected.compactMap { $0.filter { keys.contains($0.key) } }
        }
        return Burst.group(selected).filter { burst in
            // An upgrade prunes the oldest version of its release.
            let isPruning = burst.deletions.allSatisfy {
                $0.root.key.isHelmRelease && $0.root.node.metadata?.labels["status"] == "superseded"
            }
            return burst.first.index <= upTo && !isPruning
        }
    }

    /// The deletions of the selected time and objects that `bursts` leaves out as routine turnover.
    package func routine(in deletions: [Deletion]) -> [Deletion] {
        guard object == nil else { return [] }
        return deletions.filter { deletion in
            let root = deletion.root
            return root.isDisposable && root.returnedAt == nil && root.change.index > after && root.change.index <= upTo
                && matches(root.node)
        }
    }

    private func lastDeletion(of object: ObjectKey, in deletions: [Deletion]) -> Deletion? {
        let candidates = deletions.filter { $0.keys.contains(object) }.compactMap { deletion in
            deletion.removals.last { $0.key == object && $0.change.index > after && $0.change.index <= upTo }
                .map { (deletion: deletion, index: $0.change.index) }
        }
        guard let (deletion, index) = candidates.max(by: { $0.index < $1.index }) else { return nil }
        let keys = Kinship(deletion.removals).descendants(of: [object])
        return deletion.filter { $0.change.index >= index && keys.contains($0.key) }
    }

    /// The matching objects and their Helm releases, all that they took along, and the owners and containers without
    /// which those cannot stay.
    private func selectedKeys(among removals: [Removal]) -> Set<ObjectKey> {
        let nodes = removals.map(\.node)
        let kinship = Kinship(removals)
        let releases = Set(nodes.filter(matches).compactMap(\.helmRelease))
        let matching = nodes.filter {
            matches($0) || releases.contains($0.key.helmVersion?.release.qualifiedName ?? "")
        }
        let taken = kinship.descendants(of: matching.map(\.key))
        let keys = kinship.ancestors(of: taken.filter { namespace.isEmpty || ["", namespace].contains($0.namespace) })
        return keys.union(nodes.map(\.key).filter { $0.isNamespaceDefault && $0.containers.allSatisfy(keys.contains) })
    }

    func matches(_ node: ObjectNode) -> Bool {
        let own = node.key.home
        let home = own.isEmpty ? node.metadata?.annotations["meta.helm.sh/release-namespace"] : own
        guard namespace.isEmpty || home == namespace else { return false }
        guard let labels else { return true }
        return node.metadata.map { labels.matches($0.labels) } ?? false
    }
}

/// The graph of owners and containers. The results include the given keys.
private struct Kinship {
    private var children: [ObjectKey: [ObjectKey]] = [:]
    private var parents: [ObjectKey: [ObjectKey]] = [:]

    init(_ removals: [Removal]) {
        // A Node brings its Pods back, but not the reverse: its machine may have been removed on purpose.
        for removal in removals { if let host = removal.host { children[host, default: []].append(removal.key) } }
        let nodes = removals.map(\.node)
        let index = ObjectIndex(nodes)
        for node in nodes {
            for parent in index.owners(of: node) + index.containers(of: node) {
                children[nodes[parent].key, default: []].append(node.key)
                parents[node.key, default: []].append(nodes[parent].key)
            }
        }
    }

    func descendants(of keys: [ObjectKey]) -> Set<ObjectKey> { Self.reach(keys, along: children) }
    func ancestors(of keys: [ObjectKey]) -> Set<ObjectKey> { Self.reach(keys, along: parents) }

    private static func reach(_ keys: [ObjectKey], along edges: [ObjectKey: [ObjectKey]]) -> Set<ObjectKey> {
        var found = Set(keys)
        var pending = keys
        while let key = pending.popLast() { pending += edges[key, default: []].filter { found.insert($0).inserted } }
        return found
    }
}
