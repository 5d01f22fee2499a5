import GoCompat
import History

/// Collects the writes of people and pipelines, and leaves out those of controllers. See docs/kube-revert.md.
package struct EditLog {
    /// The beginnings of the names of field managers that only derive, count or renew.
    private static let controllers = [
        "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "cloud-controller-manager",
        "clusterrole-aggregation-controller", "api-priority-and-fairness", "cluster-autoscaler", "cert-manager",
    ]

    private let prefix: String
    private let selection: DeletionSelection
    private var objects: [ObjectKey: EditedObject] = [:]
    /// The version that each Helm release had before its first upgrade, by `ObjectNode.helmRelease`.
    private var helmVersions: [String: Int] = [:]
    /// The namespace, kind and name of each object that a HorizontalPodAutoscaler has scaled. Kubernetes notes no manager for that
    /// if `replicas` had none before.
    private var autoscaled: Set<[String]> = []

    package init(prefix: String = ObjectKey.defaultPrefix, selection: DeletionSelection) {
        self.prefix = prefix
        self.selection = selection
    }

    /// In the order of their first writes. Within one entry the key decides, because a member sends no ordinals.
    package var edited: [EditedObject] {
        objects.values.filter(\.isSelected).map(withoutAutoscaling).sorted {
            $0.first.index == $1.first.index
                ? $0.first.key.lexicographicallyPrecedes($1.first.key) : $0.first.index < $1.first.index
        }
    }

    /// The words of the command that undoes Helm's change of an object.
    package func rollback(of edit: ObjectEdit) -> [String]? {
        let annotations = edit.after.metadata.annotations
        guard edit.isByHelm, let release = ObjectNode(edit.key, value: edit.object.after ?? []).helmRelease,
            let name = annotations["meta.helm.sh/release-name"], let namespace = annotations["meta.helm.sh/release-namespace"]
        else { return nil }
        return ["helm", "rollback", name, helmVersions[release].map { String($0) } ?? "REVISION", "-n", namespace]
    }

    /// The changes of each key must be added in order.
    package mutating func add(_ change: KeyChange) {
        // `ranges` holds kube-apiserver's allocations of ports and addresses.
        guard let key = ObjectKey(change.key, prefix: prefix), !key.isEphemeral, key.qualifiedResource != "ranges" else { return }
        if let (release, number) = key.helmVersion {
            if change.before == nil, number > 1 { helmVersions.merge([release.qualifiedName: number - 1], uniquingKeysWith: min) }
            return
        }
        if key.qualifiedResource == "horizontalpodautoscalers" { noteAutoscaling(change, in: key.namespace) }
        guard mayBeSelected(key) else { return }
        let old = change.before.map { ObjectNode(key, value: $0.value) }
        let new = change.after.map { ObjectNode(key, value: $0.value) }
        let nodes = [old, new].compactMap { $0 }
        guard selection.object != nil || !nodes.allSatisfy(\.isDerived) else { return }

        let write: EditedObject.Write? =
            switch (old?.isTerminating == false, new?.isTerminating == false) {
            case (true, true): update(of: nodes[0], change)
            case (false, true): creation(of: nodes[nodes.count - 1], change.after?.value ?? [])
            case (true, false): isRoutine(nodes[0], change.before?.value ?? []) ? nil : .deletion
            case (false, false): nil
            }
        guard let write else { return }
        objects[key, default: EditedObject(key, first: change)].add(write, change)
        // The bad change may be that of a label, so any state can select the object.
        if nodes.contains(where: isSelected) { objects[key]?.isSelected = true }
    }

    private mutating func noteAutoscaling(_ change: KeyChange, in namespace: String) {
        guard let old = ObjectDecoder.decode(change.before?.value ?? []),
            let new = ObjectDecoder.decode(change.after?.value ?? []),
            old.member("status", "lastScaleTime") != new.member("status", "lastScaleTime")
        else { return }
        autoscaled.insert([namespace] + ["kind", "name"].map { new.member("spec", "scaleTargetRef", $0)?.scalarText ?? "" })
    }

    private func withoutAutoscaling(_ object: EditedObject) -> EditedObject {
        guard let kind = ObjectMetadata(object.after ?? [])?.kind,
            autoscaled.contains([object.key.namespace, kind, object.key.name]),
            // An autoscaler neither scales to zero, nor up from there.
            ObjectDecoder.decode(object.after ?? [])?.member("spec", "replicas")?.scalarText != "0"
        else { return object }
        var rest = object
        rest.forget([FieldPath(steps: [.init("spec"), .init("replicas")])])
        return rest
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

    private mutating func update(of node: ObjectNode, _ change: KeyChange) -> EditedObject.Write? {
        let before = change.before?.value ?? []
        let after = change.after?.value ?? []
        if ObjectSettings.isStatusUpdate(from: before, to: after) { return nil }
        guard let old = ObjectSettings(before), let new = ObjectSettings(after) else { return .unreadable }
        let fields = new.changes(from: old)
        guard !fields.isEmpty else { return nil }
        let writer = new.managedFields.writer(of: fields, after: old.managedFields)
        // A removal has no manager. Usually a controller removes its own fields.
        if isController(writer ?? (selection.object == nil ? old.managedFields.owner(of: fields) : nil), of: new) {
            objects[node.key]?.addDerived(fields.map(\.place), in: new)
            return nil
        }
        return .update(from: old, to: new, fields: fields, manager: writer?.name)
    }

    private func creation(of node: ObjectNode, _ value: [UInt8]) -> EditedObject.Write? {
        guard !isRoutine(node, value) else { return nil }
        guard let object = ObjectSettings(value) else { return .creation(manager: nil) }
        let managers = object.managedFields.managers
        if selection.object == nil, !managers.isEmpty, managers.allSatisfy({ isController($0, of: object) }) { return nil }
        return .creation(manager: managers.count == 1 ? managers[0].name : nil)
    }

    /// Whether controllers create and delete the object.
    private func isRoutine(_ node: ObjectNode, _ value: [UInt8]) -> Bool {
        guard selection.object == nil else { return false }
        if !node.owners.isEmpty || node.service != nil || node.key.isNamespaceDefault { return true }
        return node.isDisposable(ObjectDecoder.decode(value) ?? .null)
    }

    private func isController(_ manager: ManagedFields.Manager?, of object: ObjectSettings) -> Bool {
        let name = manager?.name ?? ""
        if Self.controllers.contains(where: { name.hasPrefix($0) }) { return true }
        if selection.object != nil || name.hasPrefix("kubectl") || name == ObjectEdit.fieldManager { return false }
        return !object.metadata.owners.isEmpty
            || object.managedFields.managers.contains { $0.name == name && $0.subresource == "status" }
    }
}
