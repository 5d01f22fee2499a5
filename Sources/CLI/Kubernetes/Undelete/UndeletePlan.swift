import History

/// Decides for each object of an accident whether it is written back.
package struct UndeletePlan {
    package struct Options: Sendable {
        /// Whether to restore objects that came back and were deleted again, and into a new namespace.
        package var isForced = false
        /// Whether to restore objects in a format that kube-apiserver seems to have given up.
        package var assumesReadable = false

        package init() {}
    }

    package enum Verdict: Equatable, Sendable {
        case restore
        /// The object is terminating, and gets its earlier state back.
        case rescue
        /// The object exists, and gets its owner reference back.
        case adopt
        /// The Pod is terminating, which a kubelet never cancels. It is restored once it is gone.
        case stopping
        /// It is, or belongs to, a Pod whose stopped containers may still be on its node. It is restored after
        /// `cleanupPeriod`.
        case awaitsCleanup
        /// The object is back.
        case present

        /// A controller has made an equivalent, or will.
        case regenerated
        /// The object came back, and a controller has deleted it in its ordinary work.
        case cleanedUp
        /// The object was created after its deletion began.
        case transient
        /// The object survived without its owner reference, and has changed since.
        case staysOrphaned
        /// Kubernetes would delete the object again. The text is the kind and the name of an owner.
        case needsOwner(String)

        /// Another object has taken its name.
        case replaced
        case deletedAgain
        /// The history has a later state of this name, but not its deletion.
        case superseded
        /// The accident deleted two Secrets of this name, the other one at this log index.
        case ambiguous(UInt64)
        /// Helm would take this version for the latest one of a release that was installed again.
        case reinstalled
        case needsContainer(ObjectKey)
        case addressTaken(String, by: ObjectKey)
        /// No ServiceCIDR contains this cluster IP.
        case addressOutOfRange(String)
        /// Kubernetes deletes a Pod whose node is gone.
        case needsNode(ObjectKey)
        /// Without this claim, Kubernetes would delete the volume and its storage.
        case needsClaim(ObjectKey)
        /// Another namespace has the name of its own, and may belong to someone else.
        case namespaceReplaced
        /// kube-apiserver could not decode the object, for this reason.
        case contradictsCRD(String)
        /// The same, but judged by indirect evidence.
        case unreadable(String)

        package var isWrite: Bool { self == .restore || self == .rescue || self == .adopt }
        /// Whether the object is written now or later.
        package var isPending: Bool { isWrite || self == .stopping || self == .awaitsCleanup }
    }

    package struct Item: Sendable {
        /// The state to bring back.
        package let target: StoredObject
        /// The change that removed the object, or its owner reference.
        package let change: KeyChange
        package fileprivate(set) var verdict = Verdict.restore
        /// Nil for an object that only lost its owner reference.
        let member: Accident.Member?
        /// Whether the object is restored without its owner references, and gets them in a second write. See `waves`.
        fileprivate var defersOwners = false

        package var node: ObjectNode { target.node }
        package var key: ObjectKey { node.key }
        package var awaitsOwners: Bool { defersOwners && verdict == .adopt }

        /// Whether the object should be there, and is not.
        package var isMissing: Bool {
            switch verdict {
            case .present, .regenerated, .cleanedUp, .transient, .staysOrphaned: false
            // A dependent whose owner went in another deletion is no loss of this one.
            case .needsOwner: member?.deletionStart.key == change.key
            default: true
            }
        }

        /// The state that the next write gives the object.
        package func next(after current: KeyState?) -> KeyState {
            if awaitsOwners, var state = current {
                state.value = StoredValueEdit.replacingOwners(in: state.value, from: target.state.value) ?? state.value
                return state
            }
            var state = target.state
            guard verdict == .restore else { return state }
            if defersOwners { state.value = StoredValueEdit.replacingOwners(in: state.value) ?? state.value }
            // A kubelet takes the containers of the old status for crashed ones, and may fail the Pod.
            if key.qualifiedResource == "pods", target.binding != nil, !target.run.isFinished {
                state.value = StoredValueEdit.resettingStatus(ofPod: state.value) ?? state.value
            }
            return state
        }

        /// The last revision at which the object is known to have existed. A backup does not tell when it was deleted.
        fileprivate var lastRevision: Int64 { change.time == 0 ? target.state.modified : change.revision }
        /// Whether it is a ReplicaSet of a Deployment in the middle of a rollout.
        fileprivate var isInRollout: Bool { defersOwners && target.deployment != nil }
        /// Whether Pods may need it, and it needs no other object and makes no Pods itself.
        fileprivate var isPassive: Bool {
            node.metadata?.owners.isEmpty == true && !key.isCustom
                && !(RunState.workloadResources + ["cronjobs", "pods"]).contains(key.resource)
        }
        fileprivate var isBack: Bool { verdict.isPending || verdict == .present }
    }

    /// A kubelet removes the containers of deleted Pods once a minute. Until then, it takes their exit for that of the
    /// restored Pod.
    private static let cleanupPeriod = Duration.seconds(70)

    /// In the order of their creation. A Deployment that saw its new ReplicaSet before the old one would scale it up
    /// fully.
    package private(set) var items: [Item]
    package let order: WriteOrder
    private let index: ObjectIndex
    private let options: Options

    package init(_ accident: Accident, options: Options = Options()) {
        var items: [Item] = []
        for (key, member) in accident.members {
            guard let state = member.target else { continue }
            items.append(Item(target: StoredObject(key, state), change: member.removal.change, member: member))
        }
        for (key, change) in accident.orphans {
            if let state = change.before {
                items.append(Item(target: StoredObject(key, state), change: change, member: nil))
            }
        }
        items.sort {
            ($0.target.state.created, $0.key.qualifiedName, $0.key.resource) < (
                $1.target.state.created, $1.key.qualifiedName, $1.key.resource
            )
        }
        let nodes = items.map(\.node)
        order = WriteOrder(nodes)
        index = ObjectIndex(nodes)
        for (position, item) in items.enumerated() where item.key.holdsData && item.member != nil {
            guard item.node.metadata?.owners.isEmpty == false else { continue }
            items[position].defersOwners = index.owners(of: item.node).contains { !nodes[$0].owners.isEmpty }
        }
        let deleted = items.indices.filter { items[$0].member != nil }
        for case (let deployment?, let sets) in Dictionary(grouping: deleted, by: { items[$0].target.deployment }) {
            guard index[deployment] != nil, sets.count(where: { items[$0].target.run.desired > 0 }) > 1 else {
                continue
            }
            for position in sets { items[position].defersOwners = true }
        }
        self.items = items
        self.options = options
    }

    subscript(key: ObjectKey) -> Item? { index[key].map { items[$0] } }

    /// The owners that are not part of the accident, each with a dependent.
    package var outsideOwners: [(owner: ObjectMetadata.Owner, dependent: ObjectKey)] {
        items.flatMap { item in
            item.node.owners.filter { index.position(of: $0, from: item.key) == nil }.map { ($0, item.key) }
        }
    }

    /// The prefixes of the keys whose objects may be in the way of an absent one: by an address, or as its Helm
    /// release.
    package func rivalPrefixes(isAbsent: (ObjectKey) -> Bool) -> Set<ObjectKey> {
        var resources = Set(
            items.filter { !$0.target.addresses.isEmpty && !$0.node.isDerived && isAbsent($0.key) }.map(\.key.resource))
        if resources.contains("services") { resources.formUnion(["ipaddresses", "servicecidrs"]) }
        return Set(resources.map { ObjectKey(resource: $0, name: "") }).union(
            items.map(\.key).filter(isAbsent).compactMap(\.helmVersion?.release))
    }

    package var missing: [Item] { items.filter(\.isMissing) }

    /// For each item, the number of pauses that must precede its write.
    ///
    /// A garbage collector that notices an object before its owner examines that owner, and deletes it if it remembers
    /// the owner's own owner as absent. So the third level waits until the second is known. Objects that hold data
    /// cannot wait, because their owner would replace them. They come at once, and their owner references after the
    /// last wave.
    ///
    /// Watches of two kinds have no common order, and a Deployment whose controller has not seen its ReplicaSets scales
    /// the new one up fully. So those of a rollout come a wave ahead, without owners, and with the passive objects. All
    /// others wait together, because an operator may own the Deployment, and an encrypted object may depend on any of
    /// them.
    package var waves: [Int] {
        var waves = items.map { _ in 0 }
        let hasRollout = items.contains { $0.isInRollout && $0.verdict == .restore }
        for position in order.positions {
            let item = items[position]
            waves[position] = index.containers(of: item.node).map { waves[$0] }.max() ?? 0
            if item.isInRollout { continue }
            if hasRollout, !item.isPassive, !item.key.isNamespaceDefault { waves[position] += 1 }
            for owner in index.owners(of: item.node) {
                let waits = items[owner].verdict == .restore && !items[owner].node.owners.isEmpty && !item.defersOwners
                waves[position] = max(waves[position], waves[owner] + (waits ? 1 : 0))
            }
        }
        return waves
    }

    /// The writes that keep a running accident from taking more: those of terminating namespaces, CRDs and claims.
    package var urgentKeys: Set<ObjectKey> {
        var keys: Set<ObjectKey> = []
        for item in order.positions.map({ items[$0] }) where item.verdict.isWrite {
            let isHeld =
                item.verdict == .rescue && (item.key.isContainer || item.key.resource == "persistentvolumeclaims")
            if isHeld || item.key.isNamespaceDefault && item.key.containers.allSatisfy(keys.contains) {
                keys.insert(item.key)
            }
        }
        return keys
    }

    // MARK: Verdicts

    /// Sets the verdicts.
    package mutating func compare(with cluster: ClusterState) {
        for position in order.positions { items[position].verdict = ownVerdict(items[position], cluster) }
        checkAddresses(cluster)
        for position in order.positions where items[position].verdict.isPending {
            let item = items[position]
            if let verdict = missingParent(item, cluster) ?? volumeConflict(item, cluster)
                ?? decodingConflict(item, cluster)
            {
                items[position].verdict = verdict
            } else if item.verdict == .restore, awaitsCleanup(item, cluster) {
                items[position].verdict = .awaitsCleanup
            }
        }
    }

    private func awaitsCleanup(_ item: Item, _ cluster: ClusterState) -> Bool {
        if index.owners(of: item.node).contains(where: { items[$0].verdict == .awaitsCleanup }) { return true }
        guard item.target.canEnd, item.target.binding != nil, !item.target.run.isFinished else { return false }
        let end = cluster.lastSeen[item.key] ?? item.member?.removal.removalTime ?? item.change.time
        // The lower bound limits the wait if this host's clock is behind.
        return (.zero - Self.cleanupPeriod..<Self.cleanupPeriod).contains(
            .nanoseconds(cluster.time) - .nanoseconds(end))
    }

    private func ownVerdict(_ item: Item, _ cluster: ClusterState) -> Verdict {
        let service = item.node.service.flatMap { self[$0]?.target ?? cluster.objects[$0] }
        if item.node.isDerived || service?.hasSelector == true { return .regenerated }
        let current = cluster.objects[item.key]
        if current?.state.value == item.target.state.value { return .present }
        guard let member = item.member else {
            return orphanVerdict(item, current, isWritten: cluster.written.contains(item.key))
        }
        // Such as the Job with which a finalizer or a hook cleans up.
        let isHook = item.node.metadata?.annotations["helm.sh/hook"]?.contains("delete") == true
        guard item.change.objectExisted(before: isHook ? member.burstStart : member.deletionStart) else {
            return .transient
        }
        guard let current else {
            if let rival = member.rivalIndex { return .ambiguous(rival) }
            return laterDeletion(item, member, cluster) ?? (isReinstalled(item, cluster) ? .reinstalled : .restore)
        }

        let isSame =
            if let uid = item.node.metadata?.uid, let other = current.node.metadata?.uid { uid == other } else {
                cluster.ownRevisions.contains(current.state.created)
            }
        guard isSame else { return isEquivalent(current.node, to: item) ? .regenerated : .replaced }
        if current.node.isTerminating {
            let isRunningPod = item.key.resource == "pods" && current.binding != nil
            return laterDeletion(item, member, cluster) ?? (isRunningPod ? .stopping : .rescue)
        }
        // The namespace controller may finish its pass just after a rescue.
        if item.target.hasFinalizer, !current.hasFinalizer, cluster.written.contains(item.key) { return .rescue }
        return item.defersOwners && current.node.metadata?.owners.isEmpty == true ? .adopt : .present
    }

    private func orphanVerdict(_ item: Item, _ current: StoredObject?, isWritten: Bool) -> Verdict {
        guard let current, !current.node.isTerminating else { return isWritten ? .deletedAgain : .staysOrphaned }
        if item.node.owners.allSatisfy(current.node.owners.contains) { return .present }
        return current.state.value == item.change.after?.value && !isWritten ? .adopt : .staysOrphaned
    }

    /// Returns nil if this accident is the reason why the object is absent or terminating.
    private func laterDeletion(_ item: Item, _ member: Accident.Member, _ cluster: ClusterState) -> Verdict? {
        if !cluster.written.contains(item.key) {
            if cluster.provisional.contains(item.key) { return nil }
            if member.sequel == .alive { return .superseded }
            if member.sequel == .none || options.isForced { return nil }
        }
        return isCleanedUp(item, member) ? .cleanedUp : .deletedAgain
    }

    private func isCleanedUp(_ item: Item, _ member: Accident.Member) -> Bool {
        func spec(_ item: Item, _ name: String) -> String? {
            ObjectDecoder.decode(item.target.state.value)?.member("spec", name)?.scalarText
        }
        let owners = index.owners(of: item.node).map { items[$0] }
        if owners.contains(where: { $0.verdict == .cleanedUp }) { return true }
        guard item.key.qualifiedResource == "jobs" else { return member.removal.isDisposable }
        if member.sequel == .deleted(wasRunning: true) {
            return owners.contains { spec($0, "concurrencyPolicy") == "Replace" }
        }
        return member.removal.isDisposable || member.removal.hasTTL
    }

    private func isReinstalled(_ item: Item, _ cluster: ClusterState) -> Bool {
        guard let (release, number) = item.key.helmVersion else { return false }
        return cluster.objects.values.contains { other in
            guard let version = other.key.helmVersion, version.release == release, version.number < number else {
                return false
            }
            return other.state.created > item.lastRevision && self[other.key]?.verdict != .present
        }
    }

    private func isEquivalent(_ other: ObjectNode, to item: Item) -> Bool {
        if item.key.isNamespaceDefault { return !item.target.isCustomized }
        // A token Secret is valid only for the old ServiceAccount.
        if item.key.isSystemDefault {
            return !item.target.isCustomized
                && !items.contains { $0.node.owners.contains { $0.uid == item.node.metadata?.uid } }
        }
        return !item.key.holdsData && !other.owners.isEmpty && other.owners.map(\.uid) == item.node.owners.map(\.uid)
    }

    /// The object as it will be after the undelete.
    private func future(_ key: ObjectKey, _ cluster: ClusterState) -> StoredObject? {
        if let item = self[key], item.verdict.isWrite { return item.target }
        return cluster.objects[key].flatMap { $0.node.isTerminating ? nil : $0 }
    }

    private mutating func checkAddresses(_ cluster: ClusterState) {
        var holders = AddressHolders()
        for object in cluster.objects.values {
            holders.add(object.addresses, of: object.node.service ?? object.key, modified: object.state.modified)
        }
        let ranges = cluster.objects.values.flatMap(\.ranges) + items.flatMap(\.target.ranges)
        // Of two deleted objects with one address, the later one gets it.
        let absent = items.enumerated().filter { $1.verdict == .restore && !$1.target.addresses.isEmpty }
        for (position, item) in absent.sorted(by: { $0.element.change.index > $1.element.change.index }) {
            for address in item.target.addresses {
                if let holder = holders.holder(of: address, otherThan: item.key, released: item.lastRevision) {
                    items[position].verdict = .addressTaken("\(address.pool.rawValue) \(address.text)", by: holder)
                } else if address.pool == .clusterIP, !ranges.isEmpty,
                    !ranges.contains(where: { Address.overlap($0, address.text) })
                {
                    items[position].verdict = .addressOutOfRange(address.text)
                }
            }
            if items[position].verdict == .restore {
                holders.add(item.target.addresses, of: item.key, modified: item.target.state.modified)
            }
        }
    }

    private func missingParent(_ item: Item, _ cluster: ClusterState) -> Verdict? {
        for container in item.key.containers {
            if future(container, cluster) == nil { return .needsContainer(container) }
            if container.isNamespace, !options.isForced {
                let uids = Set(
                    [item.member?.namespaceUID, future(container, cluster)?.node.metadata?.uid].compactMap { $0 })
                if uids.count > 1 || self[container]?.verdict == .replaced { return .namespaceReplaced }
            }
        }
        let absent = item.node.owners.filter { owner in
            guard let position = index.position(of: owner, from: item.key) else {
                return cluster.lacks(owner, of: item.key)
            }
            return items[position].member == nil ? cluster.objects[items[position].key] == nil : !items[position].isBack
        }
        // The garbage collector keeps an object as long as one of its owners exists.
        if let owner = absent.first, item.member == nil || absent.count == item.node.owners.count {
            return .needsOwner("\(owner.kind) \(owner.name)")
        }
        if let service = item.node.service, self[service]?.isBack == false {
            return .needsOwner("Service \(service.name)")
        }
        guard item.key.resource == "pods", let host = item.target.binding, future(host, cluster) == nil else {
            return nil
        }
        return .needsNode(host)
    }

    private func volumeConflict(_ item: Item, _ cluster: ClusterState) -> Verdict? {
        if let volume = item.target.volume, volume.deletesStorage, let claim = volume.claim {
            return future(claim.key, cluster)?.node.metadata?.uid == claim.uid ? nil : .needsClaim(claim.key)
        }
        guard let key = item.target.binding, let holder = future(key, cluster)?.volume?.claim,
            holder.uid != item.node.metadata?.uid
        else { return nil }
        return .addressTaken("volume \(key.name)", by: holder.key)
    }

    /// One object that kube-apiserver cannot decode fails the lists and watches of its whole kind.
    private func decodingConflict(_ item: Item, _ cluster: ClusterState) -> Verdict? {
        let crd = item.key.isCustom ? future(ObjectKey(crd: item.key.qualifiedResource), cluster) : nil
        if let problem = crd?.definition?.problem(with: item.node, exists: { future($0, cluster) != nil }) {
            return .contradictsCRD(problem)
        }
        guard !options.assumesReadable else { return nil }
        if let crd, item.node.metadata == nil || crd.node.metadata == nil, self[crd.key]?.isBack != true,
            crd.state.modified > item.lastRevision
        {
            return .unreadable("its CRD has changed since, and the versions cannot be compared")
        }
        let present = cluster.formats[item.key.qualifiedResource] ?? [:]
        return item.target.format.problem(beside: present, knownAt: item.lastRevision).map(Verdict.unreadable)
    }

    // MARK: Caveats

    /// Describes what writing the object back does not make right. The text is not escaped.
    package func caveat(for item: Item, in cluster: ClusterState) -> String? {
        var notes = [storageCaveat(for: item, cluster)]
        if item.key.qualifiedResource == "cronjobs", let tree = ObjectDecoder.decode(item.target.state.value),
            tree.member("spec", "suspend") != .bool(true)
        {
            notes.append("it may run at once if it has missed a run")
        }
        if item.key.qualifiedResource == "nodes" { notes.append("its machine may have been removed on purpose") }
        if item.key.qualifiedResource == "pods", item.target.hasFailed {
            notes.append("it had already failed, and will not run")
        }
        if item.target.canEnd, item.target.binding != nil, !item.target.run.isFinished {
            notes.append("it had not finished, and starts again from the beginning")
        }
        if let member = item.member {
            if member.isEarly { notes.append("it was deleted while its owner still existed, perhaps on purpose") }
            if member.isEdited {
                notes.append("it loses the changes made after the accident began, which `kube history` shows")
            }
        }
        let text = notes.compactMap { $0 }.joined(separator: "; ")
        return text.isEmpty ? nil : text
    }

    /// The claims that are back without their volumes.
    package func lostClaims(in cluster: ClusterState) -> [ObjectKey] {
        items.filter { item in
            guard item.verdict == .present, let volume = item.target.binding, volume.resource == "persistentvolumes"
            else {
                return false
            }
            return cluster.objects[volume] == nil
        }.map(\.key)
    }

    private func storageCaveat(for item: Item, _ cluster: ClusterState) -> String? {
        if item.node.metadata == nil {
            let reason =
                StoredValue.isEncrypted(item.target.state.value)
                ? "encrypted at rest, and needs its old key" : "not readable"
            return "\(reason); restored byte for byte, with any deletionTimestamp that it had"
        }
        guard item.verdict == .restore else { return nil }
        if item.target.volume?.deletesStorage == true {
            return "its reclaim policy is Delete, so its storage may be gone"
        }
        guard let key = item.target.binding, key.resource == "persistentvolumes" else { return nil }
        guard let volume = future(key, cluster)?.volume else {
            return "its volume \(key.name) is gone, and probably its storage; the claim will be Lost"
        }
        return volume.deletesStorage
            ? "its volume \(key.name) was released with the reclaim policy Delete, so its storage may be gone" : nil
    }
}
