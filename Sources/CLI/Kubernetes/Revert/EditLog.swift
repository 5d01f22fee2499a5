import GoCompat
import History

/// Collects the writes to objects, and separates those that `kube revert` undoes from those that it leaves.
/// See docs/kubernetes-undo.md.
package struct EditLog {
    private let prefix: String
    private let selection: DeletionSelection
    private let rules: WriterRules
    /// The writes of people and pipelines, and the creations and deletions.
    private var objects: [ObjectKey: EditedObject] = [:]
    /// The writes that may be a controller's.
    private var doubtful: [ObjectKey: EditedObject] = [:]
    /// The creation, without values, of each object that has no earlier values to return to.
    private var creations: [ObjectKey: KeyChange] = [:]
    /// The version that each Helm release had before its first upgrade, by `ObjectNode.helmRelease`.
    private var helmVersions: [String: Int] = [:]
    /// The namespace, kind and name of each object that a HorizontalPodAutoscaler has scaled. Kubernetes notes no
    /// manager for that if `replicas` had none before.
    private var autoscaled: Set<[String]> = []

    /// - Parameter managers: Selects the writes of these field managers, unless it is empty.
    package init(prefix: String = ObjectKey.defaultPrefix, selection: DeletionSelection, managers: [String] = []) {
        self.prefix = prefix
        self.selection = selection
        rules = WriterRules(managers: Set(managers), isObjectNamed: selection.object != nil)
    }

    /// In the order of their first writes. Within one entry the key decides, because a member sends no ordinals.
    ///
    /// An object has more than one element if only some of its writes are in doubt.
    package var edited: [EditedObject] {
        (objects.values.filter(\.isSelected).flatMap(withDoubts) + doubtful.values.filter(\.isSelected)).sorted {
            $0.first.index == $1.first.index
                ? $0.first.key.lexicographicallyPrecedes($1.first.key) : $0.first.index < $1.first.index
        }
    }

    /// Nil unless Helm has changed the object.
    package func rollback(of edit: ObjectEdit) -> HelmRollback? {
        guard edit.isByHelm else { return nil }
        let node = ObjectNode(edit.key, value: edit.object.after ?? [])
        return HelmRollback(for: node, version: node.helmRelease.flatMap { helmVersions[$0] })
    }

    /// The changes of each key must be added in order.
    package mutating func add(_ change: KeyChange) {
        // `ranges` holds kube-apiserver's allocations of ports and addresses.
        guard let key = ObjectKey(change.key, prefix: prefix), !key.isEphemeral, key.qualifiedResource != "ranges"
        else { return }
        if let (release, number) = key.helmVersion {
            if change.before == nil, number > 1 {
                helmVersions.merge([release.qualifiedName: number - 1], uniquingKeysWith: min)
            }
            return
        }
        if key.qualifiedResource == "horizontalpodautoscalers" { noteAutoscaling(change, in: key.namespace) }
        guard mayBeSelected(key) else { return }
        let old = change.before.map { ObjectNode(key, value: $0.value) }
        let new = change.after.map { ObjectNode(key, value: $0.value) }
        let nodes = [old, new].compactMap { $0 }
        guard selection.object != nil || !nodes.allSatisfy(Self.isRewritten) else { return }

        switch (old?.isTerminating == false, new?.isTerminating == false) {
        case (true, true): addUpdate(of: nodes[1], change)
        case (false, true): addCreation(of: nodes[nodes.count - 1], change)
        case (true, false): addDeletion(of: nodes[0], change)
        case (false, false): return
        }
        // The bad change may be that of a label, so any state can select the object.
        guard nodes.contains(where: isSelected) else { return }
        objects[key]?.isSelected = true
        doubtful[key]?.isSelected = true
    }

    /// Whether Kubernetes marks the object as one that it computes from others, so that no edit of it lasts.
    private static func isRewritten(_ node: ObjectNode) -> Bool {
        switch node.key.qualifiedResource {
        case "pods": false
        case "endpoints": node.metadata?.labels["endpoints.kubernetes.io/managed-by"] == "endpoint-controller"
        default: node.isDerived
        }
    }

    private mutating func noteAutoscaling(_ change: KeyChange, in namespace: String) {
        guard let old = ObjectDecoder.decode(change.before?.value ?? []),
            let new = ObjectDecoder.decode(change.after?.value ?? []),
            old.member("status", "lastScaleTime") != new.member("status", "lastScaleTime")
        else { return }
        autoscaled.insert(
            [namespace] + ["kind", "name"].map { new.member("spec", "scaleTargetRef", $0)?.scalarText ?? "" })
    }

    /// Marks a new object, and splits off the replicas of an autoscaled one.
    private func withDoubts(_ object: EditedObject) -> [EditedObject] {
        if !rules.isObjectNamed, creations[object.key] != nil { return [object.doubted(.newObject)] }
        guard !rules.isObjectNamed || rules.managers.isEmpty, let kind = ObjectMetadata(object.after ?? [])?.kind,
            autoscaled.contains([object.key.namespace, kind, object.key.name]),
            // An autoscaler neither scales to zero, nor up from there.
            ObjectDecoder.decode(object.after ?? [])?.member("spec", "replicas")?.scalarText != "0"
        else { return [object] }
        let (replicas, rest) = object.split(at: FieldPath(steps: [.init("spec"), .init("replicas")]))
        return [rest, replicas.doubted(.controller)]
    }

    /// An object without a namespace may belong to a Helm release in the selected one.
    private func mayBeSelected(_ key: ObjectKey) -> Bool {
        if let object = selection.object { return key == object }
        return selection.namespace.isEmpty || ["", selection.namespace].contains(key.home)
    }

    /// An encrypted object may have any labels.
    private func isSelected(_ node: ObjectNode) -> Bool {
        selection.object != nil || selection.matches(node)
            || node.metadata == nil && ["", node.key.home].contains(selection.namespace)
    }

    private mutating func addUpdate(of node: ObjectNode, _ change: KeyChange) {
        let key = node.key
        let before = change.before?.value ?? []
        let after = change.after?.value ?? []
        if ObjectSettings.isStatusUpdate(from: before, to: after) { return }
        let empty = EditedObject(key, first: creations[key] ?? change)
        guard let old = ObjectSettings(before), let new = ObjectSettings(after) else {
            return objects[key, default: empty].add(.unreadable, change)
        }
        let fields = new.changes(from: old)
        guard !fields.isEmpty else { return }
        let writer = new.managedFields.writer(of: fields, after: old.managedFields)?.name
        let write = EditedObject.Write.update(from: old, to: new, fields: fields, manager: writer)
        let verdict = rules.judgeUpdate(
            of: node, to: new, by: writer, lastOwner: old.managedFields.owner(of: fields)?.name)
        if verdict == .edit {
            objects[key, default: empty].add(write, change)
        } else {
            objects[key]?.addOtherWrite(to: fields.map(\.place), by: writer, in: new)
        }
        if verdict == .doubtful {
            doubtful[key, default: empty.doubted(.controller)].add(write, change)
        } else {
            doubtful[key]?.addOtherWrite(to: fields.map(\.place), by: writer, in: new)
        }
    }

    private mutating func addCreation(of node: ObjectNode, _ change: KeyChange) {
        let key = node.key
        let value = change.after?.value ?? []
        let predecessor = objects[key]?.deletedValue
        if predecessor == nil { creations[key] = creations[key] ?? change.withoutValues }
        guard predecessor != nil || !isRoutine(node, value) else { return }
        let managers = ObjectSettings(value)?.managedFields.managers ?? []
        let creator = managers.count == 1 ? managers[0].name : nil
        guard predecessor != nil || rules.includes(creator) else { return }
        objects[key, default: EditedObject(key, first: change)].add(.creation(manager: creator), change)
        // An undeleted object has its old UID.
        guard let predecessor, ObjectMetadata(predecessor)?.uid != node.metadata?.uid else { return }
        if !rules.continuesPredecessor(creator) { creations[key] = creations[key] ?? change.withoutValues }
        if !rules.includes(creator) { objects[key]?.shareAllFields(with: creator) }
    }

    private mutating func addDeletion(of node: ObjectNode, _ change: KeyChange) {
        let key = node.key
        doubtful[key] = nil
        if objects[key] == nil, isRoutine(node, change.before?.value ?? []) {
            creations[key] = nil
        } else {
            let first = creations[key] ?? change
            objects[key, default: EditedObject(key, first: first)].add(.deletion, change)
        }
    }

    /// Whether controllers create and delete the object in their ordinary work. `kube deleted` has the same rule.
    private func isRoutine(_ node: ObjectNode, _ value: [UInt8]) -> Bool {
        selection.object == nil && node.isDisposable(ObjectDecoder.decode(value) ?? .null)
    }
}
