import GoCompat

/// The fields of an object that edits have left with other values, and the patches that put them back.
package struct ObjectEdit {
    package struct Field {
        /// The data of a Secret is hidden.
        package let change: FieldChange
        /// In the order of their last writes. They are not escaped.
        package let managers: [String]
    }

    /// JSON patches (RFC 6902), in the order in which they apply. They hold the data of a Secret.
    package struct Patches {
        /// Nil if the values are back.
        package let values: JSONValue?
        /// Kubernetes gives a changed field to the writer, so returning it to its earlier managers takes a patch of its
        /// own.
        package let managers: JSONValue?
        /// Changes nothing, and fails unless the values are back.
        package let check: JSONValue
        /// The fields that `values` sets, and the object before and after that.
        let pending: [FieldPath]
        let present: JSONValue
        let reverted: JSONValue
    }

    package enum Conflict: Error, Equatable {
        case deleted, replaced, unreadable
        /// Kubernetes would delete the storage of a released volume.
        case deletesStorage
        /// A patch would name a field by its protobuf number, and kube-apiserver would drop that field.
        case unknownField(number: String)
        case changedAgain(path: String)
        /// Reverting the field would also undo a write that is not selected.
        case shared(path: String, manager: String)
    }

    package static let fieldManager = "etclite-revert"

    package let object: EditedObject
    let before: ObjectSettings
    let after: ObjectSettings
    let allFields: [Field]

    package var key: ObjectKey { object.key }

    /// Without the copy of the manifest that `kubectl apply` keeps. That is reverted too, because the next apply
    /// compares with it.
    package var fields: [Field] {
        allFields.filter {
            !$0.change.place.starts(with: "metadata", "annotations", "kubectl.kubernetes.io/last-applied-configuration")
        }
    }

    /// Whether the first or the last write of a field was that of an earlier revert.
    package var undoesRevert: Bool {
        allFields.contains { field in
            field.managers.last == Self.fieldManager
                || object.repairedFields.contains { $0.overlaps(field.change.place) }
        }
    }

    var isByHelm: Bool { allFields.contains { $0.managers.contains { $0.contains("helm") } } }

    /// The arguments that name the object for kubectl, in the version that the patches are for.
    package var kubectlArguments: [String] {
        let parts = after.apiVersion.split(separator: "/")
        return ["\(key.resource).\(parts.last ?? "").\(parts.dropLast().joined())/\(key.name)"]
            + (key.namespace.isEmpty ? [] : ["--namespace=" + key.namespace])
    }

    /// Returns nil unless the object was edited, and its states can be compared.
    package init?(_ object: EditedObject) {
        guard object.isEdited, !object.isUnreadable, let before = object.before,
            let after = object.after.flatMap({ ObjectSettings($0) }), before.apiVersion == after.apiVersion
        else { return nil }
        let changes = after.changes(from: before)
        guard changes.count < FieldChange.maxCount else { return nil }
        self.object = object
        self.before = before
        self.after = after
        allFields = changes.compactMap { change in
            let writes = object.writes.filter { $0.key.overlaps(change.place) }.values.joined().map {
                ($0.key, $0.value)
            }
            let latest = Dictionary(writes, uniquingKeysWith: max).sorted { $0.value < $1.value }
            return latest.isEmpty ? nil : Field(change: change, managers: latest.map(\.key))
        }
    }

    /// An object is reverted as a whole or not at all, because its fields may depend on each other.
    ///
    /// - Parameter value: The object as it is stored now.
    package func patches(for value: [UInt8]?) throws(Conflict) -> Patches {
        guard let value else { throw .deleted }
        guard let present = ObjectSettings(value), present.apiVersion == after.apiVersion else { throw .unreadable }
        guard present.metadata.deletionTimestamp == nil else { throw .deleted }
        guard present.metadata.uid == after.metadata.uid else { throw .replaced }
        var places = [FieldPath]()
        var pending = [FieldPath]()
        for field in allFields where field.change.place != places.last {
            let place = field.change.place
            places.append(place)
            let now = place.value(in: present.tree)
            if now == place.value(in: before.tree) { continue }
            guard now == place.value(in: after.tree), place.parent.value(in: present.tree) != nil else {
                throw .changedAgain(path: field.change.path)
            }
            if let manager = object.sharedFields.filter({ $0.key.overlaps(place) }).values.min() {
                throw .shared(path: field.change.path, manager: manager)
            }
            pending.append(place)
        }

        let isHalfDone = present.managedFields.managers.contains { $0.name == Self.fieldManager }
        var values = JSONPatch(requiring: pending, asIn: present.whole)
        let reverted = values.restore(pending, in: present.whole, to: before.target(over: present))
        if key.qualifiedResource == "persistentvolumes", !pending.isEmpty,
            ObjectNode(key, value: value).isDisposable(reverted)
        {
            throw .deletesStorage
        }
        if present.managedFields.managers.isEmpty {
            values.add(.array([mark]), at: "/metadata/managedFields")
        } else if !isHalfDone {
            values.add(mark, at: "/metadata/managedFields/-")
        }
        let check = JSONPatch(requiring: places, asIn: reverted)
        var managers = check
        managers.add(earlierManagers(present.managedFields), at: "/metadata/managedFields")
        let numberNames: Set<[UInt8]> = before.numberNames.union(after.numberNames).union(present.numberNames)
        if !numberNames.isEmpty {
            var names: [[UInt8]] = [values, managers].flatMap { $0.document.allNames }
            for case .member(let name) in places.flatMap(\.steps) { names.append(name) }
            if let name = names.first(where: numberNames.contains) {
                throw .unknownField(number: String(decoding: name, as: UTF8.self))
            }
        }
        return Patches(
            values: pending.isEmpty ? nil : values.document,
            managers: !pending.isEmpty || isHalfDone ? managers.document : nil,
            check: check.document, pending: pending, present: present.whole, reverted: reverted)
    }

    /// The manager that has the edited fields in this stored value. It is not escaped.
    package func manager(in value: [UInt8]) -> String? {
        ObjectSettings(value)?.managedFields.owner(of: allFields.map(\.change))?.name
    }

    /// An entry of `managedFields` that marks a write as a revert's. Kubernetes notes no manager for a patch that only
    /// removes fields.
    ///
    /// It claims an annotation that does not exist. A real one would be copied to the ReplicaSets of a Deployment, and
    /// stay there.
    private var mark: JSONValue {
        let manager = ManagedFields.Manager(
            name: Self.fieldManager, operation: "Update", apiVersion: after.apiVersion, subresource: "")
        let path = ["f:metadata", "f:annotations", "f:" + Self.fieldManager].map { Array($0.utf8) }
        return ManagedFields(of: .null).list(with: [ManagedFields.Claim(manager: manager, path: path)]).elements[0]
    }

    private func earlierManagers(_ present: ManagedFields) -> JSONValue {
        // The first patch takes a field also from a manager that had it both before and after the edits.
        let taken = Set(present.claims.filter { $0.manager.name == Self.fieldManager }.map(\.path))
        let claims = present.claims.union(object.earlierClaims.keys)
            .union(after.managedFields.claims.filter { taken.contains($0.path) })
        return present.list(
            with: claims.filter { object.earlierClaims[$0] != false && $0.manager.name != Self.fieldManager })
    }
}

extension JSONValue {
    /// The names of the members at any depth.
    fileprivate var allNames: [[UInt8]] {
        members.flatMap { [$0.name] + $0.value.allNames } + elements.flatMap(\.allNames)
    }
}
