import GoCompat
import History

/// Finds the objects that must exist before an object is reverted, because its earlier values refer to them.
///
/// The references of a Pod's specification are known. In any other field, a text that equals the name of a deleted object may be one.
package struct ReferenceCheck {
    /// The members of a Pod's specification that name an object without which the Pod cannot start, and the resource of that object.
    private static let podReferences = [
        "configMap": "configmaps", "configMapRef": "configmaps", "configMapKeyRef": "configmaps", "secret": "secrets",
        "secretRef": "secrets", "secretKeyRef": "secrets", "persistentVolumeClaim": "persistentvolumeclaims",
    ].map { (member: Array($0.key.utf8), resource: $0.value) }

    private let prefix: String
    /// The objects that were deleted, by name. They may be back by now.
    private var deleted: [[UInt8]: Set<ObjectKey>] = [:]

    package init(prefix: String = ObjectKey.defaultPrefix) { self.prefix = prefix }

    package mutating func add(_ change: KeyChange) {
        guard let before = change.before, change.after.map({ ObjectMetadata($0.value)?.deletionTimestamp != nil }) ?? true,
            let key = ObjectKey(change.key, prefix: prefix)
        else { return }
        let node = ObjectNode(key, value: before.value)
        guard node.service == nil, !node.isDisposable(ObjectDecoder.decode(before.value) ?? .null) else { return }
        deleted[Array(key.name.utf8), default: []].insert(key)
    }

    /// The objects that the patch of this object needs, in the order of their keys.
    package func objects(neededBy patches: ObjectEdit.Patches, of key: ObjectKey) -> [ObjectKey] {
        let known = Self.references(in: patches.reverted, of: key)
        var needed = known.subtracting(Self.references(in: patches.present, of: key))
        // A reverted template starts new Pods, which also need the objects whose names have not changed.
        if patches.pending.contains(where: { $0.starts(with: "spec") }) {
            needed.formUnion(known.filter { deleted[Array($0.name.utf8)]?.contains($0) == true })
        }

        func pendingTexts(in tree: JSONValue) -> Set<[UInt8]> {
            Set(patches.pending.flatMap { Self.texts(in: $0.value(in: tree) ?? .null) })
        }
        let names = pendingTexts(in: patches.reverted).subtracting(pendingTexts(in: patches.present))
            .subtracting(needed.map { Array($0.name.utf8) })
        // A reference to another namespace has that namespace somewhere in the object.
        let namespaces = Set(Self.texts(in: patches.reverted) + [[], Array(key.namespace.utf8)])
        needed.formUnion(names.flatMap { deleted[$0, default: []] }.filter { namespaces.contains(Array($0.namespace.utf8)) })
        return needed.sorted { $0.bytes().lexicographicallyPrecedes($1.bytes()) }
    }

    /// A custom resource may use the same members for other things.
    private static func references(in tree: JSONValue, of key: ObjectKey) -> Set<ObjectKey> {
        guard key.group.isEmpty, !key.namespace.isEmpty else { return [] }
        func search(_ value: JSONValue) -> [ObjectKey] {
            var found = (value.elements + value.members.map(\.value)).flatMap(search)
            for (member, reference) in value.members where reference.member("optional") != .bool(true) {
                guard let resource = podReferences.first(where: { $0.member == member })?.resource,
                    let name = ["name", "secretName", "claimName"].compactMap({ reference.member($0)?.scalarText }).first
                else { continue }
                found.append(ObjectKey(resource: resource, namespace: key.namespace, name: name))
            }
            return found
        }
        return Set(search(tree.member("spec") ?? .null))
    }

    private static func texts(in value: JSONValue) -> [[UInt8]] {
        if case .string(let bytes) = value { return [bytes] }
        return (value.elements + value.members.map(\.value)).flatMap { texts(in: $0) }
    }
}
