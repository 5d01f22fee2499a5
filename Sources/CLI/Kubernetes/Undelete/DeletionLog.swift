import History

/// Reconstructs deletions from the changes of keys. The store does not record why a key was deleted, so this follows
/// Kubernetes' rules; see docs/architecture/undelete.md.
package struct DeletionLog {
    package let prefix: String
    /// For each key with a removal, the last change of an object that came after it, and whether that left the object
    /// alive.
    private(set) var laterLives: [ObjectKey: (index: UInt64, isAlive: Bool)] = [:]
    /// The last change of each object whose metadata cannot be read, without values.
    private(set) var unreadable: [ObjectKey: KeyChange] = [:]
    /// The revisions that created such an object with exactly the value that was deleted.
    package private(set) var restoringRevisions: Set<Int64> = []

    private var removals: [Removal] = []
    private var positions: [ObjectKey: [Int]] = [:]
    private var lostOwners: [(key: ObjectKey, uid: String, change: KeyChange)] = []
    private var gaps: [UInt64] = []
    private var deletedValueHashes: Set<Int> = []
    /// The updates that may have marked an encrypted Helm release, by the position of its removal.
    private var possibleMarks: [Int: KeyChange] = [:]

    package init(prefix: String = ObjectKey.defaultPrefix) { self.prefix = prefix }

    /// All objects but events and leases, which make most of the changes.
    package var lastingKeys: [KeySelection] { keys(without: ObjectKey.ephemeralResources) }

    /// The same, but for a selection within one namespace without the Pods of the others, which make most of the rest.
    package func lastingKeys(for selection: DeletionSelection) -> [KeySelection] {
        let pods = ObjectKey(resource: "pods", namespace: selection.object?.home ?? selection.namespace, name: "")
        guard !pods.namespace.isEmpty else { return lastingKeys }
        return keys(without: ObjectKey.ephemeralResources + ["pods"]) + [
            KeySelection(.v3, prefix: pods.bytes(prefix: prefix))
        ]
    }

    private func keys(without resources: [String]) -> [KeySelection] {
        var rest = KeySelection(.v3, prefix: ObjectKey.root(prefix))
        var selections: [KeySelection] = []
        for resource in resources.sorted() {
            let skipped = ObjectKey(resource: resource, name: "").bytes(prefix: prefix)
            selections.append(KeySelection(.v3, .init(rest.range.start, .before(skipped))))
            // '0' follows '/' in ASCII.
            rest = rest.resuming(at: skipped.dropLast() + [UInt8(ascii: "0")])
        }
        return selections + [rest]
    }

    /// Oldest first.
    func removals(of key: ObjectKey) -> [Removal] { positions[key, default: []].map { removals[$0] } }

    /// Notes that changes are missing, so that nothing later counts as a consequence of an earlier deletion.
    package mutating func addGap(after index: UInt64) { gaps.append(index) }

    /// The changes of each key must be added in order. Different keys may come in any order.
    package mutating func add(_ change: KeyChange) {
        guard let key = ObjectKey(change.key, prefix: prefix), !key.isEphemeral else { return }
        let old = change.before.map { ObjectNode(key, value: $0.value) }
        let new = change.after.map { ObjectNode(key, value: $0.value) }
        // Turning on the encryption hides a UID, but does not change it.
        let isGone = new == nil || Set([old?.metadata?.uid, new?.metadata?.uid].compactMap { $0 }).count > 1
        let isAlive = new?.isTerminating == false
        let pending = positions[key]?.last.flatMap {
            old?.isTerminating == true && removals[$0].change.before?.created == change.before?.created ? $0 : nil
        }
        if positions[key] != nil, pending == nil || isAlive { laterLives[key] = (change.index, isAlive) }
        if (old ?? new)?.metadata == nil { addUnreadable(key, change) }

        if let old, !old.isTerminating, isGone || !isAlive {
            lazy var tree = ObjectDecoder.decode(change.before?.value ?? []) ?? .null
            positions[key, default: []].append(removals.count)
            removals.append(
                Removal(
                    node: old, change: change.withoutValues,
                    isForeground: new?.metadata?.finalizers.contains("foregroundDeletion") == true,
                    isDisposable: old.isDisposable(tree),
                    hasTTL: key.resource == "jobs" && tree.member("spec", "ttlSecondsAfterFinished") != nil,
                    wasRunning: ["pods", "jobs"].contains(key.qualifiedResource) && !RunState(key, tree).isFinished,
                    host: old.owners.isEmpty ? new?.lostHost : nil,
                    removedAt: isGone ? change.index : nil))
        } else if isGone, let pending {
            removals[pending].removedAt = change.index
            removals[pending].removalTime = change.time
        } else if isAlive, old?.isTerminating != false {
            guard let own = positions[key]?.last(where: { removals[$0].node.metadata?.uid == new?.metadata?.uid })
            else { return }
            removals[own].returnedAt = change.index
        } else if isAlive, let old, let new, new.metadata != nil {
            let kept = new.owners.map(\.uid)
            lostOwners += old.owners.filter { !kept.contains($0.uid) }.map { (key, $0.uid, change) }
        }
    }

    private mutating func addUnreadable(_ key: ObjectKey, _ change: KeyChange) {
        let previous = unreadable.updateValue(change.withoutValues, forKey: key)
        if let after = change.after {
            if change.before == nil, deletedValueHashes.contains(after.value.hashValue) {
                restoringRevisions.insert(after.created)
            }
        } else if let before = change.before {
            deletedValueHashes.insert(before.value.hashValue)
            // Helm writes a release as pending, as deployed, and then as superseded or uninstalling.
            if key.isHelmRelease, before.version >= 3, let previous, previous.age(at: change.time) <= Burst.maxHold {
                possibleMarks[removals.count] = previous
            }
        }
    }

    /// The removals in order, owners first among those of one log entry.
    private var orderedRemovals: [Removal] {
        var removals = removals
        for (position, mark) in possibleMarks {
            guard let (release, number) = removals[position].key.helmVersion else { continue }
            let next = ObjectKey(
                resource: release.resource, namespace: release.namespace, name: "\(release.name)\(number + 1)")
            if unreadable[next] == nil { removals[position].change = mark }
        }
        // A Job that fails because its Pods are deleted just before it has not run its course.
        for pod in self.removals where pod.wasRunning {
            for position in pod.node.owners.filter({ $0.kind == "Job" }).flatMap({
                positions[$0.builtInKey(in: pod.key.namespace)] ?? []
            }) {
                let job = removals[position]
                if job.node.owners.isEmpty, pod.change.index < job.change.index,
                    pod.change.age(at: job.change.time) <= Burst.maxPause, !job.hasTTL
                {
                    removals[position].isDisposable = false
                }
            }
        }
        // Removals share an index in a range delete, and when a backup is compared with the cluster.
        var ordered: [Removal] = []
        for (_, tied) in Dictionary(grouping: removals, by: \.change.index).sorted(by: { $0.key < $1.key }) {
            let positions = tied.count == 1 ? [0] : WriteOrder(tied.map(\.node)).positions
            for position in positions { ordered.append(tied[position]) }
        }
        return ordered
    }

    /// Oldest first.
    package func deletions() -> [Deletion] {
        let ordered = orderedRemovals
        var deletions: [Deletion] = []
        var deletionOf: [Int] = []
        var index = ObjectIndex()

        /// Returns the number of the parent's deletion, if that can have caused the change.
        func cause(_ parent: Int, of key: ObjectKey, _ change: KeyChange) -> Int? {
            let number = deletionOf[parent]
            guard !gaps.contains(where: { ordered[parent].change.index <= $0 && $0 < change.index }) else { return nil }
            if change.index < ordered[parent].returnedAt ?? .max { return number }
            // The controllers work off their queues even after an undelete.
            let deletion = deletions[number]
            let isOld = !deletion.keys.contains(key) && change.objectExisted(before: deletion.root.change)
            return isOld && deletion.mayBeRunning(at: change.time) ? number : nil
        }

        for removal in ordered {
            let node = removal.node
            // A namespace or a CRD goes after its contents, but an owner may go long before its dependents.
            var parents = index.containers(of: node).filter { removal.change.index <= ordered[$0].removedAt ?? .max }
            if let service = node.service.flatMap({ index[$0] }),
                removal.change.objectExisted(before: ordered[service].change)
            {
                parents.append(service)
            }
            if let host = removal.host.flatMap({ index[$0] }) { parents.append(host) }
            var causes = parents.compactMap { cause($0, of: node.key, removal.change) }
            let owners = node.owners.compactMap { index.position(of: $0, from: node.key) }.compactMap {
                cause($0, of: node.key, removal.change)
            }
            if owners.count == node.owners.count, let last = owners.max() { causes.append(last) }

            let number = causes.min() ?? deletions.count
            if number == deletions.count {
                deletions.append(Deletion(removal))
            } else {
                deletions[number].append(removal)
            }
            index.add(node, at: deletionOf.count)
            deletionOf.append(number)
        }

        let byUID = Dictionary(grouping: ordered.indices) { ordered[$0].node.metadata?.uid }
        for (key, uid, change) in lostOwners {
            guard let owner = byUID[uid]?.last(where: { ordered[$0].change.index <= change.index }),
                let number = cause(owner, of: key, change), !deletions[number].keys.contains(key)
            else { continue }
            deletions[number].orphans[key] = change
        }
        return deletions
    }
}
