import History

/// The deletion of one object, from the change that removed it or marked it as terminating.
package struct Removal: Sendable {
    /// The object just before.
    package let node: ObjectNode
    /// Without its values.
    package internal(set) var change: KeyChange
    /// Whether the garbage collector takes the dependents before the object itself.
    let isForeground: Bool
    var isDisposable: Bool
    /// Whether it was a Job that Kubernetes deletes some time after its end.
    let hasTTL: Bool
    /// Whether it was a Pod or a Job that had not finished.
    let wasRunning: Bool
    /// The Node whose deletion took this Pod along. Nil for a Pod with an owner, which replaces it elsewhere.
    let host: ObjectKey?
    /// The log index at which the object left the store; nil if a finalizer holds it, or held it until it was rescued.
    package internal(set) var removedAt: UInt64?
    /// The time of that, if it came after `change`.
    var removalTime: Int64?
    /// The log index at which the same object was back.
    package internal(set) var returnedAt: UInt64?

    package var key: ObjectKey { node.key }
}

/// One delete request, with everything that Kubernetes did in consequence.
package struct Deletion: Sendable {
    /// In order. The first one is the object that the request named. A key appears again if a controller recreated its
    /// object.
    package private(set) var removals: [Removal]
    /// The changes by which surviving objects lost their reference to a removed owner, as with `--cascade=orphan`.
    package internal(set) var orphans: [ObjectKey: KeyChange] = [:]
    package private(set) var keys: Set<ObjectKey>

    init(_ root: Removal) {
        removals = [root]
        keys = [root.key]
    }

    package var root: Removal { removals[0] }

    mutating func append(_ removal: Removal) {
        removals.append(removal)
        keys.insert(removal.key)
    }

    /// Returns nil if no removal is left.
    func filter(_ isIncluded: (Removal) -> Bool) -> Deletion? {
        let kept = removals.filter(isIncluded)
        guard var part = kept.first.map(Deletion.init) else { return nil }
        for removal in kept.dropFirst() { part.append(removal) }
        let uids = Set(kept.map(\.node.metadata?.uid))
        part.orphans = orphans.filter { key, change in
            ObjectNode(key, value: change.before?.value ?? []).owners.contains { uids.contains($0.uid) }
        }
        return part
    }

    /// Returns the unreadable objects that may belong to the deletion: as dependents, or as contents that a finalizer
    /// holds.
    ///
    /// That is likely for what changed in a terminating namespace or CRD, for a custom resource, and for what went next
    /// to one. Operators own Secrets, which Kubernetes' own controllers do not.
    ///
    /// - Parameter unreadable: The last change of each one.
    func suspects(among unreadable: [ObjectKey: KeyChange]) -> [(key: ObjectKey, isLikely: Bool)] {
        let namespaces = Set(keys.map(\.namespace))
        let operated = Set(keys.filter { !$0.group.isEmpty }.map(\.namespace))
        let reachesAll = root.key.namespace.isEmpty && !root.key.isNamespace
        return unreadable.compactMap { key, last in
            guard last.index >= root.change.index, last.objectExisted(before: root.change) else { return nil }
            let isInside = key.containers.contains(where: keys.contains)
            guard isInside || (reachesAll || namespaces.contains(key.namespace)) && mayBeRunning(at: last.time) else {
                return nil
            }
            // A backup gives all changes one index, which is no evidence.
            let isDuring = last.index > root.change.index && last.index < root.returnedAt ?? .max
            return (
                key, isDuring && (isInside || last.after == nil && (key.isCustom || operated.contains(key.namespace)))
            )
        }
    }

    /// The dependents that went while a finalizer held their owner: by its operator or by a person, not by the garbage
    /// collector.
    var earlyDependents: Set<ObjectKey> {
        let index = ObjectIndex(removals.map(\.node))
        let early = removals.dropFirst().filter { removal in
            index.containers(of: removal.node).isEmpty
                && index.owners(of: removal.node).contains {
                    !removals[$0].isForeground && removal.change.index < removals[$0].removedAt ?? .max
                }
        }
        return Set(early.map(\.key))
    }

    /// Whether the deletion may have taken more objects after a history that ends at `time`.
    package func mayContinue(after time: Int64) -> Bool {
        if root.key.isNamespace, root.removedAt != nil { return false }
        return mayBeRunning(at: time)
            || removals.contains { $0.removedAt == nil && $0.returnedAt == nil && !$0.node.isDerived }
    }

    package func mayBeRunning(at time: Int64) -> Bool {
        removals[removals.count - 1].change.age(at: time) <= Burst.maxPause
    }
}

extension [Deletion] {
    /// The flags with which `kube undelete` selects these deletions, and all between them.
    package var arguments: [String] {
        let indexes = map(\.root.change.index)
        return ["--since", "\(Swift.max(indexes.min() ?? 0, 1) - 1)", "--until", "\(indexes.max() ?? 0)"]
    }

    /// The objects, each once.
    package var keys: Set<ObjectKey> { Set(lazy.flatMap(\.keys)) }
}

extension Collection<ObjectKey> {
    /// Sorted by resource.
    package var counts: [(resource: String, count: Int)] {
        Dictionary(grouping: self, by: \.qualifiedResource).map { ($0.key, $0.value.count) }.sorted { $0 < $1 }
    }
}

extension KeyChange {
    package var withoutValues: KeyChange {
        var change = self
        change.before?.value = []
        change.after?.value = []
        return change
    }

    func age(at later: Int64) -> Duration { .nanoseconds(later) - .nanoseconds(time) }

    /// Whether the object that this change replaced or removed is older than the other change.
    func objectExisted(before other: KeyChange) -> Bool {
        before.map { index == other.index || $0.created < other.revision } ?? false
    }
}
