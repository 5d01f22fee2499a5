import GoCompat
import History

/// The selected deletions, with the states that their objects had before. It is all that an undelete needs from the
/// history.
package struct Accident {
    struct Member {
        /// The first removal of the key in the last burst that has one.
        let removal: Removal
        let deletionStart: KeyChange
        /// The first change of that burst that can have affected the object.
        let burstStart: KeyChange
        let isEarly: Bool
        /// The log index of the last selected removal of the key.
        var lastIndex: UInt64
        /// The log index at which the burst deleted another Secret of this name. Either may be the one that is in use.
        var rivalIndex: UInt64?
        /// That of its namespace, if that was deleted later.
        var namespaceUID: String?
        var sequel = Sequel.none
        /// The log index at which it began to lose its Pods, if that was just before the burst.
        var podLoss: UInt64?
        /// Its first changes since the start of the burst and since `podLoss`, and the state at its removal.
        var source: KeyChange?
        var healthySource: KeyChange?
        var lastState: KeyState?

        /// The state to bring back. A rollout deletes Pods too, so the earlier one counts only if it differs by its
        /// status alone.
        var target: KeyState? {
            guard let state = source?.before, let healthy = healthySource?.before else { return source?.before }
            return Self.intent(healthy) == Self.intent(state) ? healthy : state
        }

        /// Whether the object was edited between the start of the burst and its removal.
        var isEdited: Bool {
            guard let state = source?.before, let lastState, state != lastState else { return false }
            return Self.intent(state) == nil || Self.intent(state) != Self.intent(lastState)
        }

        /// All but the status and the bookkeeping. The successes of a Job count, because losing them repeats work.
        private static func intent(_ state: KeyState) -> JSONValue? {
            guard let tree = ObjectDecoder.decode(state.value) else { return nil }
            let metadata = tree.member("metadata")?.setting("managedFields", to: nil).setting("finalizers", to: nil)
            return tree.setting("metadata", to: metadata).setting("status", to: tree.member("status", "succeeded"))
        }
    }

    /// The last that the history shows of a name after the accident.
    enum Sequel: Equatable {
        case none
        case alive
        case deleted(wasRunning: Bool)
    }

    /// On a busy cluster, unrelated deletions can prolong a burst for hours. No state is taken from further back than
    /// this.
    private static let maxLookBack = Duration.seconds(60)

    /// Oldest first; never empty.
    package let deletions: [Deletion]
    /// The deletions of about the same time that are not selected, as far as their objects are still gone.
    package let neighbours: [Deletion]
    /// The deletions that are left out as routine turnover.
    package let routine: [Deletion]
    /// The removals of other objects that had the name of a selected one.
    package let namesakes: [Removal]
    /// Unreadable objects that are not selected, but may have been affected.
    package let suspects: [(key: ObjectKey, isLikely: Bool)]
    /// Encrypted Helm releases that may still be marked as uninstalled after the undelete.
    package let doubtfulReleases: [ObjectKey]
    /// The changes that `add` has used, from which the accident can be made again.
    package private(set) var changes: Set<KeyChange> = []

    private(set) var members: [ObjectKey: Member] = [:]
    let orphans: [ObjectKey: KeyChange]
    /// The namespaces whose deletion did not finish, each with its first change.
    let heldNamespaces: [String: KeyChange]
    /// The first change since then of each workload in them.
    private(set) var survivors: [ObjectKey: KeyChange] = [:]
    private let prefix: String

    /// Returns nil if nothing is selected. The result is complete once the changes of `reads` have been added.
    package init?(_ log: DeletionLog, selection: DeletionSelection) {
        let all = log.deletions()
        let bursts = selection.bursts(in: all)
        guard let first = bursts.first?.first, let last = bursts.last?.last else { return nil }
        var members: [ObjectKey: Member] = [:]
        for burst in bursts { members.merge(Self.members(of: burst, in: log)) { $1 } }
        for pod in all.map(\.root) where pod.wasRunning && pod.node.isDerived { Self.noteLoss(of: pod, in: &members) }
        self.members = members
        prefix = log.prefix
        deletions = bursts.flatMap(\.deletions)
        orphans = deletions.reduce(into: [:]) { $0.merge($1.orphans.filter { members[$0.key] == nil }) { $1 } }
        changes = Set(orphans.values)
        let held = members.values.map(\.removal).filter { $0.key.isNamespace && $0.removedAt == nil }
        heldNamespaces = Dictionary(held.map { ($0.key.name, $0.change) }) { first, _ in first }

        func isStillGone(_ removal: Removal) -> Bool {
            removal.returnedAt == nil && log.laterLives[removal.key]?.isAlive != true
        }
        routine = selection.routine(in: all)
        neighbours = DeletionSelection().bursts(in: all)
            .filter {
                $0.last.age(at: first.time) <= Self.maxLookBack && last.age(at: $0.first.time) <= Self.maxLookBack
            }
            .flatMap(\.deletions).filter { members[$0.root.key] != nil || isStillGone($0.root) }
            .compactMap { $0.filter { members[$0.key] == nil && !$0.node.isDerived && isStillGone($0) } }
        namesakes = members.values.filter { !$0.removal.isDisposable && !$0.removal.key.isNamespaceDefault }.flatMap {
            member in
            log.removals(of: member.removal.key).filter {
                $0.change.before?.created != member.removal.change.before?.created
            }
            .filter {
                $0.returnedAt == nil || $0.node.metadata == nil
                    || $0.node.metadata?.uid != member.removal.node.metadata?.uid
            }
        }.sorted { $0.change.index < $1.change.index }
        let unreadable = log.unreadable.filter {
            members[$0.key] == nil
                && (selection.object != nil || selection.namespace.isEmpty
                    || ["", selection.namespace].contains($0.key.namespace))
        }
        let releases = Set(members.values.compactMap(\.removal.node.helmRelease))
        // `helm uninstall --keep-history` only updates the release. With hooks, it updates it more than once.
        let kept = unreadable.filter { key, change in
            releases.contains(key.helmVersion?.release.qualifiedName ?? "") && change.after != nil
                && change.index > first.index
                && change.objectExisted(before: first)
        }
        let marked = members.values.map(\.removal).filter {
            $0.key.isHelmRelease && $0.node.metadata == nil && $0.change.after?.version ?? 0 > 3
        }
        doubtfulReleases = kept.keys + marked.map(\.key)
        suspects = Dictionary(deletions.flatMap { $0.suspects(among: unreadable) }) { $0 || $1 }
            .sorted { $0.key.qualifiedName < $1.key.qualifiedName }.map { ($0.key, $0.value) }
    }

    private static func members(of burst: Burst, in log: DeletionLog) -> [ObjectKey: Member] {
        var starts: [String: KeyChange] = [:]
        var candidates: [Member] = []
        for deletion in burst.deletions {
            let root = deletion.root
            let early = deletion.earlyDependents
            if starts[root.key.home] == nil { starts[root.key.home] = root.change }
            for removal in deletion.removals {
                // A deletion in another namespace is no cause of an edit.
                let related =
                    [starts[removal.key.home], starts[""]].compactMap { $0 }.min { $0.index < $1.index } ?? root.change
                candidates.append(
                    Member(
                        removal: removal, deletionStart: root.change,
                        burstStart: removal.key.home.isEmpty ? burst.first : related,
                        isEarly: early.contains(removal.key), lastIndex: removal.change.index))
            }
        }
        candidates.sort { $0.lastIndex < $1.lastIndex }
        return Dictionary(grouping: candidates, by: \.removal.key).mapValues { merge($0, log) }
    }

    /// - Parameter candidates: The removals of one key, oldest first.
    private static func merge(_ candidates: [Member], _ log: DeletionLog) -> Member {
        var member = candidates[0]
        let node = member.removal.node
        let last = candidates[candidates.count - 1].removal
        member.lastIndex = last.change.index
        // A Secret with an owner was made again by that owner. One without may as well have been rotated.
        member.rivalIndex =
            candidates.dropFirst().last { other in
                node.key.resource == "secrets" && other.removal.node.owners.isEmpty
                    && other.removal.change.objectExisted(before: other.deletionStart)
                    && (node.metadata == nil || node.metadata?.uid != other.removal.node.metadata?.uid)
            }?.lastIndex
        let namespaces = log.removals(of: ObjectKey(resource: "namespaces", name: node.key.namespace))
        member.namespaceUID = namespaces.first { $0.removedAt ?? 0 >= candidates[0].lastIndex }?.node.metadata?.uid
        if let later = log.laterLives[node.key], later.index > last.removedAt ?? last.change.index {
            member.sequel =
                later.isAlive ? .alive : .deleted(wasRunning: log.removals(of: node.key).last?.wasRunning == true)
        }
        return member
    }

    /// `kubectl delete all` takes the Pods first, which spoils the status of their owners before those go.
    private static func noteLoss(of pod: Removal, in members: inout [ObjectKey: Member]) {
        var owners = pod.node.owners
        while let key = owners.popLast()?.builtInKey(in: pod.key.namespace) {
            guard let member = members[key], pod.change.index < member.podLoss ?? member.burstStart.index,
                pod.change.age(at: member.burstStart.time) <= Burst.maxPause
            else { continue }
            members[key]?.podLoss = pod.change.index
            owners += member.removal.node.owners
        }
    }

    /// Whether a later reading of the same selection leads to the same plan.
    package func isUnchanged(since earlier: Accident) -> Bool {
        changes.count == earlier.changes.count && members.mapValues(\.sequel) == earlier.members.mapValues(\.sequel)
    }

    package var objectCount: Int { members.count + orphans.count }

    /// The parts of the history that have the states that are still unknown.
    package var reads: [(keys: KeySelection, after: UInt64, upTo: UInt64)] {
        let unknown = Dictionary(
            grouping: members.values.filter { $0.source == nil }, by: \.removal.key.qualifiedResource)
        var reads: [(keys: KeySelection, after: UInt64, upTo: UInt64)] = []
        for group in unknown.values {
            let keys = group.map(\.removal.change.key).sorted { $0.lexicographicallyPrecedes($1) }
            let start = group.reduce(UInt64.max) { min($0, $1.podLoss ?? $1.burstStart.index) }
            let end = group.reduce(start) { max($0, $1.removal.removedAt ?? $1.removal.change.index) }
            reads.append(
                (KeySelection(.v3, .init(keys[0], .before(keys[keys.count - 1] + [0]))), max(start, 1) - 1, end))
        }
        for (namespace, start) in heldNamespaces {
            for resource in RunState.workloadResources {
                let directory = ObjectKey(resource: resource, namespace: namespace, name: "")
                reads.append((KeySelection(.v3, prefix: directory.bytes(prefix: prefix)), start.index, .max))
            }
        }
        return reads
    }

    /// Takes what it needs from a change. Changes may come in any order, and repeatedly.
    package mutating func add(_ change: KeyChange) {
        guard let key = ObjectKey(change.key, prefix: prefix), let old = change.before else { return }
        guard let member = members[key] else {
            guard let start = heldNamespaces[key.namespace], RunState.workloadResources.contains(key.qualifiedResource),
                change.index > start.index, change.index < survivors[key]?.index ?? .max
            else { return }
            survivors[key] = change
            changes.insert(change)
            return
        }
        guard old.created == member.removal.change.before?.created else { return }
        if [member.removal.change.index, member.removal.removedAt].contains(change.index) { changes.insert(change) }
        if change.index == member.removal.change.index { members[key]?.lastState = old }
        if change.index > member.podLoss ?? .max, change.index < member.healthySource?.index ?? member.burstStart.index
        {
            members[key]?.healthySource = change
            changes.insert(change)
        }

        let isInBurst =
            change.index >= member.burstStart.index && change.objectExisted(before: member.burstStart)
            && change.age(at: member.deletionStart.time) <= Self.maxLookBack
        guard isInBurst || change.index >= member.deletionStart.index, change.index <= member.removal.change.index,
            change.index < member.source?.index ?? .max, !ObjectNode(key, value: old.value).isTerminating
        else { return }
        members[key]?.source = change
        changes.insert(change)
    }
}
