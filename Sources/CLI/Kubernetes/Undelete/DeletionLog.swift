import History

/// The deletion of one object, from the change that removed it or set its `deletionTimestamp`.
package struct Removal: Sendable {
    /// The object just before.
    package let node: ObjectNode
    /// Without its values.
    package let change: KeyChange
    /// Whether the garbage collector takes the dependents before the object itself.
    let isForeground: Bool
    /// The log index at which the object left the store; nil if a finalizer holds it, or held it until it was rescued.
    package fileprivate(set) var removedAt: UInt64?
    /// The log index at which the same object was back.
    package fileprivate(set) var returnedAt: UInt64?
    /// Whether the object, or another one with its name, was deleted again later, for another reason.
    package fileprivate(set) var isRepeated = false
}

/// One delete request, with everything that Kubernetes did in consequence.
package struct Deletion: Sendable {
    /// The first one is the object that the request named.
    package fileprivate(set) var removals: [Removal]
    /// The changes by which surviving objects lost their reference to a removed owner, as with `--cascade=orphan`.
    package fileprivate(set) var orphans: [ObjectKey: KeyChange] = [:]
    package fileprivate(set) var keys: Set<ObjectKey>

    package var root: Removal { removals[0] }

    /// The controllers work off their queues even after an undelete. A pause this long means that they have finished.
    private static let maxPauseNanoseconds: Int128 = 10_000_000_000

    /// Returns the encrypted objects that may belong to the deletion: as dependents, or as contents that a finalizer holds.
    ///
    /// - Parameter encrypted: The last change of each one that has changed since the deletion began.
    package func suspects(among encrypted: [(key: ObjectKey, last: KeyChange)]) -> [ObjectKey] {
        let namespaces = Set(keys.map(\.namespace))
        let reachesAll = root.node.key.namespace.isEmpty && !root.node.key.isNamespace
        return encrypted.filter { key, last in
            let isNear = (reachesAll || namespaces.contains(key.namespace)) && mayBeRunning(at: last.time)
            return !keys.contains(key) && (isNear || key.containers.contains(where: keys.contains))
        }.map(\.key)
    }

    /// Returns those of the `suspects` that probably belong to the deletion: what changed in a terminating namespace or CRD, and
    /// what went next to a custom resource. Operators own Secrets, which Kubernetes' own controllers do not.
    package func likelyMembers(among encrypted: [(key: ObjectKey, last: KeyChange)]) -> [ObjectKey] {
        let operated = Set(keys.filter { !$0.group.isEmpty }.map(\.namespace))
        return suspects(
            among: encrypted.filter { key, last in
                // A backup gives all changes one index, which is no evidence.
                last.index > root.change.index && last.index < root.returnedAt ?? .max
                    && (key.containers.contains(where: keys.contains) || last.after == nil && operated.contains(key.namespace))
            })
    }

    /// The dependents that went while a finalizer held their owner: by its operator or by a person, not by the garbage collector.
    var earlyDependents: Set<ObjectKey> {
        let index = ObjectIndex(removals.map(\.node))
        let early = removals.dropFirst().filter { removal in
            index.containers(of: removal.node).isEmpty
                && index.owners(of: removal.node).contains {
                    !removals[$0].isForeground && removal.change.index < removals[$0].removedAt ?? .max
                }
        }
        return Set(early.map(\.node.key))
    }

    /// Whether the deletion may have taken more objects after a history that ends at `time`.
    package func mayContinue(after time: Int64) -> Bool {
        if root.node.key.isNamespace, root.removedAt != nil { return false }
        return mayBeRunning(at: time) || removals.contains { $0.removedAt == nil && $0.returnedAt == nil }
    }

    package func mayBeRunning(at time: Int64) -> Bool {
        Int128(time) - Int128(removals[removals.count - 1].change.time) <= Self.maxPauseNanoseconds
    }

    fileprivate func canInclude(_ key: ObjectKey, _ change: KeyChange) -> Bool {
        !keys.contains(key) && (change.index == root.change.index || change.before?.created ?? 0 < root.change.revision)
    }
}

/// Reconstructs deletions from the changes of keys. The store does not record why a key was deleted, so this follows
/// Kubernetes' rules; see docs/architecture/undelete.md.
package struct DeletionLog {
    private let prefix: String
    private var removals: [Removal] = []
    private var positions: [ObjectKey: [Int]] = [:]
    private var lostOwners: [(key: ObjectKey, uid: String, change: KeyChange)] = []

    package init(prefix: String = ObjectKey.defaultPrefix) { self.prefix = prefix }

    /// The changes of each key must be added in order. Different keys may come in any order.
    ///
    /// - Returns: False if the change makes no difference to any deletion.
    @discardableResult
    package mutating func add(_ change: KeyChange) -> Bool {
        guard let key = ObjectKey(change.key, prefix: prefix), !key.isEphemeral else { return false }
        let (old, new) = (
            change.before.map { ObjectNode(key, value: $0.value) }, change.after.map { ObjectNode(key, value: $0.value) }
        )
        // Turning on the encryption hides a UID, but does not change it.
        let isGone = new == nil || Set([old?.metadata?.uid, new?.metadata?.uid].compactMap { $0 }).count > 1
        let previous = positions[key]?.last
        if let old, !old.isTerminating, isGone || new?.isTerminating == true {
            positions[key, default: []].append(removals.count)
            let isForeground = new?.metadata?.finalizers.contains("foregroundDeletion") == true
            removals.append(
                Removal(
                    node: old, change: change.withoutValues, isForeground: isForeground, removedAt: isGone ? change.index : nil))
        } else if isGone, let previous {
            removals[previous].removedAt = removals[previous].removedAt ?? change.index
        } else if let new, !new.isTerminating, old?.isTerminating != false {
            guard let own = positions[key]?.last(where: { removals[$0].node.metadata?.uid == new.metadata?.uid }) else {
                return false
            }
            removals[own].returnedAt = change.index
        } else {
            guard let old, let kept = new?.metadata?.owners.map(\.uid), !old.isTerminating else { return false }
            let lost = old.owners.filter { !kept.contains($0.uid) }
            lostOwners += lost.map { (key, $0.uid, change) }
            return !lost.isEmpty
        }
        return true
    }

    /// Oldest first.
    package func deletions() -> [Deletion] {
        // Removals share an index in a range delete, and when a backup is compared with the cluster.
        var ordered: [Removal] = []
        for (_, tied) in Dictionary(grouping: removals, by: \.change.index).sorted(by: { $0.key < $1.key }) {
            let positions = tied.count == 1 ? [0] : WriteOrder(tied.map(\.node)).positions
            for position in positions { ordered.append(tied[position]) }
        }
        var (deletions, deletionOf, index) = ([Deletion](), [Int](), ObjectIndex())
        var unrepeated: [ObjectKey: [(deletion: Int, removal: Int)]] = [:]
        for removal in ordered {
            let (node, change) = (removal.node, removal.change)
            func cause(_ parent: Int, isContainer: Bool) -> Int? {
                let (earlier, number) = (ordered[parent], deletionOf[parent])
                // A namespace or a CRD goes after its contents, but an owner may go long before its dependents.
                if isContainer, earlier.removedAt ?? .max < change.index { return nil }
                let isActive = change.index < earlier.returnedAt ?? .max || deletions[number].mayBeRunning(at: change.time)
                return isActive && deletions[number].canInclude(node.key, change) ? number : nil
            }
            var causes = index.containers(of: node).map { cause($0, isContainer: true) }
            if let service = node.service.flatMap({ index[$0] }) { causes.append(cause(service, isContainer: false)) }
            let owners = node.owners.compactMap { index.position(of: $0, from: node.key) }.compactMap {
                cause($0, isContainer: false)
            }
            if owners.count == node.owners.count { causes.append(owners.max()) }
            let number = causes.compactMap { $0 }.min() ?? deletions.count
            if number == deletions.count { deletions.append(Deletion(removals: [], keys: [])) }
            // An operator may recreate a dependent of a terminating owner, which the garbage collector then takes too.
            let ownerDeletions = Set(
                node.owners.map { owner -> Int? in
                    guard let parent = index.position(of: owner, from: node.key) else { return nil }
                    return change.index < ordered[parent].returnedAt ?? .max ? deletionOf[parent] : nil
                })
            let namesakes = unrepeated[node.key, default: []]
            for earlier in namesakes where ownerDeletions != [earlier.deletion] {
                deletions[earlier.deletion].removals[earlier.removal].isRepeated = true
            }
            unrepeated[node.key] =
                namesakes.filter { ownerDeletions == [$0.deletion] } + [(number, deletions[number].removals.count)]
            deletions[number].removals.append(removal)
            deletions[number].keys.insert(node.key)
            index.add(node, at: deletionOf.count)
            deletionOf.append(number)
        }
        let byUID = Dictionary(grouping: ordered.indices) { ordered[$0].node.metadata?.uid }
        for (key, uid, change) in lostOwners {
            guard let owner = byUID[uid]?.last(where: { ordered[$0].change.index <= change.index }),
                change.index < ordered[owner].returnedAt ?? .max, deletions[deletionOf[owner]].canInclude(key, change)
            else { continue }
            deletions[deletionOf[owner]].orphans[key] = change
        }
        return deletions
    }
}

extension KeyChange {
    package var withoutValues: KeyChange {
        var change = self
        change.before?.value = []
        change.after?.value = []
        return change
    }
}

extension [ObjectNode] {
    /// The keys that a deletion of `root` can reach, including its own.
    package func reachable(from root: ObjectKey) -> [ObjectKey] {
        let index = ObjectIndex(self)
        var children: [ObjectKey: [ObjectKey]] = [:]
        for node in self {
            for parent in index.owners(of: node) + index.containers(of: node) {
                children[self[parent].key, default: []].append(node.key)
            }
        }
        var (found, seen, next) = ([root], Set([root]), 0)
        while next < found.count {
            found += children[found[next], default: []].filter { seen.insert($0).inserted }
            next += 1
        }
        return found
    }
}
