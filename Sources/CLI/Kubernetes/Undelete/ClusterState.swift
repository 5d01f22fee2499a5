import History

/// The part of the present cluster on which an undelete depends.
package struct ClusterState {
    /// The objects that this run has written. It never restores one twice, which could undo another client's deletion.
    package var written: Set<ObjectKey> = []
    /// The objects that this run has rescued while the accident went on, and may have to write again.
    package var provisional: Set<ObjectKey> = []
    /// The revisions of those writes and of earlier runs, which identify an object whose UID is encrypted.
    package var ownRevisions: Set<Int64> = []

    /// Those of `keysToRead` that exist, and those in the directories that the plan and `WorkloadCheck` ask for.
    package private(set) var objects: [ObjectKey: StoredObject] = [:]
    /// By resource, the formats in use, each with the revision of its last write.
    private(set) var formats: [String: [StorageFormat: Int64]] = [:]
    /// The time of the last `update`, in nanoseconds since 1970.
    private(set) var time = Int64.max
    /// When each terminating object was last there. The history may lag behind that.
    private(set) var lastSeen: [ObjectKey: Int64] = [:]
    /// The plural names of custom resources, by `GROUP/KIND`.
    private var plurals: [String: String] = [:]

    package init() {}

    package mutating func update(_ states: [ObjectKey: KeyState], at time: Int64 = .max) {
        objects = objects.filter { states[$0.key]?.modified == $0.value.state.modified }
        for (key, state) in states where objects[key] == nil { objects[key] = StoredObject(key, state) }
        for (key, object) in objects where object.node.isTerminating { lastSeen[key] = time }
        self.time = time
    }

    /// Call it for the CRDs of `UndeletePlan.outsideOwners`, before `keysToRead`.
    package mutating func addCRD(_ crd: StoredObject) {
        let parts = crd.key.name.split(separator: ".", maxSplits: 1)
        if parts.count == 2, let kind = crd.definition?.kind { plurals["\(parts[1])/\(kind)"] = String(parts[0]) }
    }

    /// Notes the format of a present object.
    package mutating func addFormat(_ key: ObjectKey, _ state: KeyState) {
        let format = StorageFormat(ObjectNode(key, value: state.value), value: state.value)
        // The writes of an undelete tell nothing about the format that kube-apiserver has changed to.
        let revision = ownRevisions.contains(state.modified) ? 0 : state.modified
        formats[key.qualifiedResource, default: [:]].merge([format: revision], uniquingKeysWith: max)
    }

    package func hasFormat(of object: StoredObject) -> Bool {
        formats[object.key.qualifiedResource]?[object.format] != nil
    }

    /// The result can grow with `objects`.
    package func keysToRead(for plan: UndeletePlan) -> Set<ObjectKey> {
        let targets = plan.items.map(\.target).filter { !$0.node.isDerived }
        var keys = Set(targets.flatMap { [$0.key] + $0.key.containers })
        keys.formUnion(targets.compactMap { $0.binding ?? $0.volume?.claim?.key })
        keys.formUnion(targets.compactMap { $0.node.service ?? $0.definition?.converter })
        keys.formUnion(objects.values.compactMap(\.definition?.converter))
        return keys.union(plan.outsideOwners.flatMap { possibleKeys(of: $0.owner, from: $0.dependent) })
    }

    /// Whether the garbage collector would find the owner absent. False if its kind is unknown.
    func lacks(_ owner: ObjectMetadata.Owner, of dependent: ObjectKey) -> Bool {
        let keys = possibleKeys(of: owner, from: dependent)
        guard let object = keys.compactMap({ objects[$0] }).first else { return !keys.isEmpty }
        guard let found = object.node.metadata else { return false }
        return found.uid != owner.uid
            || found.deletionTimestamp != nil && found.finalizers.contains("foregroundDeletion")
    }

    /// A reference does not say whether the owner has a namespace.
    private func possibleKeys(of owner: ObjectMetadata.Owner, from dependent: ObjectKey) -> [ObjectKey] {
        if owner.isBuiltIn { return [dependent.namespace, ""].map(owner.builtInKey) }
        guard let plural = plurals["\(owner.group)/\(owner.kind)"] else { return [] }
        return [dependent.namespace, ""].map {
            ObjectKey(group: owner.group, resource: plural, namespace: $0, name: owner.name)
        }
    }
}
