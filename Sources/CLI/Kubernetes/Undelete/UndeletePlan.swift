import GoCompat
import History

/// Decides for each object of a deletion whether it is written back.
package struct UndeletePlan {
    package enum Verdict: Equatable, Sendable {
        case restore
        /// The object is terminating, and gets its earlier state back.
        case rescue
        /// The object exists, and gets its owner reference back.
        case adopt
        /// The object is back.
        case present
        /// A controller has made an equivalent, or will.
        case regenerated
        /// Another object has taken its name.
        case replaced
        case deletedAgain
        /// The object survived without its owner reference, and has changed since.
        case staysOrphaned
        case needsContainer(ObjectKey)
        /// Kubernetes would delete the object again. The text is the kind and the name of an owner.
        case needsOwner(String)
        /// Another Service has its cluster IP or node port.
        case addressTaken(String, by: ObjectKey)
        /// The Pod is terminating, which a kubelet never cancels.
        case stopping
        /// Kubernetes deletes a Pod whose node is gone.
        case needsNode(ObjectKey)
        /// Without this claim, Kubernetes would delete the volume and its storage.
        case needsClaim(ObjectKey)
        /// Another namespace has the name of its own, and may belong to someone else.
        case namespaceReplaced

        package var isWrite: Bool { self == .restore || self == .rescue || self == .adopt }
    }

    package struct Item: Sendable {
        package let node: ObjectNode
        /// The state to bring back.
        package let target: KeyState
        package let change: KeyChange
        package fileprivate(set) var verdict: Verdict
        fileprivate let isOrphan: Bool
        fileprivate let isRepeated: Bool
        /// The node of a scheduled Pod.
        let host: ObjectKey?
        /// The warnings that follow from the history alone.
        fileprivate(set) var caveats: [String] = []
        /// Whether the object is written after a pause, once the controllers have noticed all others.
        package fileprivate(set) var isDelayed = false

        package var key: ObjectKey { node.key }

        /// Whether the object is restored without its owner references, and gets them in a second write.
        ///
        /// A garbage collector that notices a Pod before its ReplicaSet examines the ReplicaSet. It remembers the Deployment as
        /// absent, and deletes the ReplicaSet, even if all three came in one transaction.
        package fileprivate(set) var defersOwners = false

        package var awaitsOwners: Bool { defersOwners && verdict == .adopt }

        /// The state that the next write gives the object.
        package func next(after current: KeyState?) -> KeyState {
            if awaitsOwners, var state = current {
                state.value = OwnerReferences.replacing(in: state.value, from: target.value) ?? state.value
                return state
            }
            var state = target
            if defersOwners, verdict == .restore { state.value = OwnerReferences.replacing(in: state.value) ?? state.value }
            return state
        }
    }

    /// The first one is the object that the delete request named.
    package private(set) var items: [Item]
    package let order: WriteOrder
    private let index: ObjectIndex
    private let isForced: Bool

    /// - Parameters:
    ///   - before: The states just before the deletion began. Later ones may show the work of finalizers.
    ///   - isForced: Whether to restore objects that came back and were deleted again, and into a new namespace.
    package init(_ deletion: Deletion, before: [ObjectKey: KeyState], isForced: Bool = false) {
        let early = deletion.earlyDependents
        func item(_ key: ObjectKey, _ target: KeyState, _ change: KeyChange, isOrphan: Bool = false, isRepeated: Bool = false)
            -> Item
        {
            let host =
                key.qualifiedResource == "pods"
                ? KubernetesObject(target.value)?.tree.member("spec", "nodeName")?.scalarText : nil
            // In the first minute of a deletion, most changes are those of a status, which these two kinds do not have.
            let isLate = Int128(change.time) - Int128(deletion.root.change.time) > 60_000_000_000
            let isEdit = isLate || ["secrets", "configmaps"].contains(key.qualifiedResource)
            var caveats = early.contains(key) ? ["it was deleted while its owner still existed, perhaps on purpose"] : []
            if isEdit, change.before?.modified != target.modified {
                caveats.append("it loses the changes made after the deletion began, which `kube history` shows")
            }
            return Item(
                node: ObjectNode(key, value: target.value), target: target, change: change, verdict: .restore, isOrphan: isOrphan,
                isRepeated: isRepeated, host: host.flatMap { $0.isEmpty ? nil : ObjectKey(resource: "nodes", name: $0) },
                caveats: caveats)
        }
        let removed = deletion.removals.compactMap { removal in
            before[removal.node.key].map { item(removal.node.key, $0, removal.change, isRepeated: removal.isRepeated) }
        }
        let orphans = deletion.orphans.compactMap { key, change in change.before.map { item(key, $0, change, isOrphan: true) } }
        items =
            removed.prefix(1) + (removed.dropFirst() + orphans).sorted { $0.change.key.lexicographicallyPrecedes($1.change.key) }
        (order, index, self.isForced) = (WriteOrder(items.map(\.node)), ObjectIndex(items.map(\.node)), isForced)
        let (lookup, nodes) = (index, items.map(\.node))
        for (position, node) in nodes.enumerated() where !node.owners.isEmpty && !items[position].isOrphan {
            guard case .protobuf = StoredValue(items[position].target.value) else { continue }
            items[position].defersOwners = lookup.owners(of: node).contains { !nodes[$0].owners.isEmpty }
        }
        // kube-apiserver deletes an old IPAddress that it notices before its Service.
        for (position, node) in nodes.enumerated() where node.key.qualifiedResource == "ipaddresses" {
            items[position].isDelayed = !lookup.owners(of: node).isEmpty
        }
        delayRollouts()
    }

    /// A Deployment that sees only one of its active ReplicaSets scales that one up fully. So they come first, as orphans.
    private mutating func delayRollouts() {
        var dependents: [Int: [Int]] = [:]
        for (position, item) in items.enumerated() where !item.isOrphan {
            for owner in index.owners(of: item.node) where items[owner].key.qualifiedResource == "deployments" {
                dependents[owner, default: []].append(position)
            }
        }
        for (owner, positions) in dependents {
            let sets = positions.map { items[$0] }.filter { $0.key.qualifiedResource == "replicasets" }
            let sizes = sets.compactMap { KubernetesObject($0.target.value)?.tree.member("spec", "replicas")?.scalarText }
            guard sizes.count(where: { $0 != "0" }) > 1 else { continue }
            let canDefer = positions.allSatisfy {
                if case .protobuf = StoredValue(items[$0].target.value) { true } else { false }
            }
            // An operator would create a new Deployment during the pause.
            if canDefer, items[owner].node.owners.isEmpty, items[owner].node.metadata != nil {
                items[owner].isDelayed = true
                for position in positions { items[position].defersOwners = true }
            } else {
                items[owner].caveats.append("its rollout was unfinished, and Kubernetes may scale the new ReplicaSet up fully")
            }
        }
    }

    /// The owners that are not part of the deletion, each with a dependent.
    package var outsideOwners: [(owner: ObjectMetadata.Owner, dependent: ObjectKey)] {
        items.flatMap { item in item.node.owners.filter { index.position(of: $0, from: item.key) == nil }.map { ($0, item.key) } }
    }

    /// The objects that should be there and are not. A dependent whose owner went in another deletion is not one of them.
    package var missing: [Item] {
        items.filter { item in
            switch item.verdict {
            case .present, .regenerated, .staysOrphaned: false
            case .needsOwner: item.key == items[0].key
            case .restore, .rescue, .adopt, .replaced, .deletedAgain, .needsContainer, .addressTaken, .stopping, .needsNode,
                .needsClaim, .namespaceReplaced:
                true
            }
        }
    }

    /// Sets the verdicts.
    package mutating func compare(with cluster: ClusterState) {
        for position in items.indices {
            let verdict = ownVerdict(items[position], cluster)
            items[position].verdict = isLeftToController(items[position], verdict) ? .regenerated : verdict
        }
        for position in order.positions where items[position].verdict.isWrite {
            if let verdict = obstacle(items[position], cluster) { items[position].verdict = verdict }
        }
    }

    /// Pods come and go under their controller, so one that cannot return is no loss, unless the user asked for that Pod.
    private func isLeftToController(_ item: Item, _ verdict: Verdict) -> Bool {
        let controllers = ["ReplicaSet", "StatefulSet", "DaemonSet", "Job", "ReplicationController"]
        guard item.key.qualifiedResource == "pods", item.key != items[0].key, !item.isOrphan,
            item.node.owners.contains(where: { controllers.contains($0.kind) })
        else { return false }
        switch verdict {
        case .replaced, .deletedAgain, .stopping, .needsNode: return true
        // It was stopping at the last comparison.
        case .restore: return item.verdict == .regenerated
        default: return false
        }
    }

    private func ownVerdict(_ item: Item, _ cluster: ClusterState) -> Verdict {
        let isDeletedAgain = cluster.written.contains(item.key) || item.isRepeated && !isForced
        guard let state = cluster.states[item.key] else {
            if item.isOrphan { return isDeletedAgain ? .deletedAgain : .staysOrphaned }
            if let host = item.host, index[host] == nil, cluster.states[host] == nil { return .needsNode(host) }
            guard isDeletedAgain else { return .restore }
            // A controller that notices a Service before its slice makes a second one, and then deletes either.
            let isSlice = item.key.qualifiedResource == "endpointslices" && item.node.owners.contains { $0.kind == "Service" }
            // Another Service may have had the address for a while.
            let isFreeAddress = item.isDelayed && item.node.service != nil && !cluster.written.contains(item.key)
            return isSlice ? .regenerated : isFreeAddress ? .restore : .deletedAgain
        }
        if state.value == item.target.value { return .present }
        let current = ObjectNode(item.key, value: state.value)
        if item.isOrphan {
            if isDeletedAgain, current.isTerminating { return .deletedAgain }
            if item.node.owners.allSatisfy(current.owners.contains) { return .present }
            return state.value == item.change.after?.value && !isDeletedAgain ? .adopt : .staysOrphaned
        }
        let isSame =
            if let uid = item.node.metadata?.uid, let other = current.metadata?.uid { uid == other } else {
                cluster.ownRevisions.contains(state.created)
            }
        guard isSame else {
            let isRootCA = item.key.isNamespaceDefault && item.key.resource == "configmaps"
            return isRootCA || current.service != nil && current.service == item.node.service ? .regenerated : .replaced
        }
        if item.defersOwners, current.metadata?.owners.isEmpty == true, !current.isTerminating { return .adopt }
        guard current.isTerminating else { return .present }
        return isDeletedAgain ? .deletedAgain : item.host == nil ? .rescue : .stopping
    }

    private func obstacle(_ item: Item, _ cluster: ClusterState) -> Verdict? {
        func isBack(_ position: Int) -> Bool { items[position].verdict.isWrite || items[position].verdict == .present }
        for container in item.key.containers
        where index[container].map(isBack) != true && !cluster.activeContainers.contains(container) {
            return .needsContainer(container)
        }
        if !isForced,
            index.containers(of: item.node).contains(where: { items[$0].key.isNamespace && items[$0].verdict == .replaced })
        {
            return .namespaceReplaced
        }
        let absent = item.node.owners.filter { owner in
            guard let position = index.position(of: owner, from: item.key) else { return cluster.lacks(owner, of: item.key) }
            return items[position].isOrphan ? cluster.states[items[position].key] == nil : !isBack(position)
        }
        // The garbage collector keeps an object as long as one of its owners exists.
        if let owner = absent.first, item.isOrphan || absent.count == item.node.owners.count {
            return .needsOwner("\(owner.kind) \(owner.name)")
        }
        if let service = item.node.service, index[service].map(isBack) == false { return .needsOwner("Service \(service.name)") }
        if let claim = cluster.missingClaim(ofVolume: item) { return .needsClaim(claim) }
        guard item.verdict == .restore, item.key.qualifiedResource == "services" else { return nil }
        for address in ClusterState.addresses(ofService: item.target.value) {
            if let holder = cluster.addressHolders[address], holder != item.key { return .addressTaken(address, by: holder) }
        }
        return nil
    }
}
