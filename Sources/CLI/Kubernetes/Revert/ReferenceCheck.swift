import GoCompat
import History

/// Finds the objects that must exist before an object is reverted, because its earlier values refer to them.
///
/// The references of a Pod's specification are known. In any other field, a text that equals the name of a deleted
/// object may be one.
package struct ReferenceCheck {
    /// One value of a ConfigMap or a Secret.
    package struct Entry: Hashable {
        package let object: ObjectKey
        package let name: String

        /// - Parameter value: The object as it is stored. One that cannot be decoded, such as an encrypted Secret,
        ///   lacks nothing.
        package func isMissing(in value: [UInt8]) -> Bool {
            guard let tree = ObjectDecoder.decode(value) else { return false }
            return tree.member("data", name) == nil && tree.member("binaryData", name) == nil
        }
    }

    /// The members of a Pod's specification that name an object without which the Pod cannot start, and the resource of
    /// that object.
    private static let podReferences = [
        "configMap": "configmaps", "configMapRef": "configmaps", "configMapKeyRef": "configmaps", "secret": "secrets",
        "secretRef": "secrets", "secretKeyRef": "secrets", "persistentVolumeClaim": "persistentvolumeclaims",
    ].map { (member: Array($0.key.utf8), resource: $0.value) }

    private let prefix: String
    /// The objects that were deleted, by name. They may be back by now.
    private var deleted: [[UInt8]: Set<ObjectKey>] = [:]

    /// The labels of the Pods of each deleted workload.
    private var podLabels: [ObjectKey: JSONValue] = [:]

    package init(prefix: String = ObjectKey.defaultPrefix) { self.prefix = prefix }

    package mutating func add(_ change: KeyChange) {
        guard let before = change.before,
            change.after.map({ ObjectMetadata($0.value)?.deletionTimestamp != nil }) ?? true,
            let key = ObjectKey(change.key, prefix: prefix)
        else { return }
        let node = ObjectNode(key, value: before.value)
        guard node.service == nil, !node.isDisposable(ObjectDecoder.decode(before.value) ?? .null) else { return }
        deleted[Array(key.name.utf8), default: []].insert(key)
        podLabels[key] = ObjectDecoder.decode(before.value)?.member("spec", "template", "metadata", "labels")
    }

    /// The objects that the patch of this object needs, in the order of their keys.
    package func objects(neededBy patches: ObjectEdit.Patches, of key: ObjectKey) -> [ObjectKey] {
        let known = Set(Self.references(in: patches.reverted, of: key).map(\.object))
        var needed = known.subtracting(Self.references(in: patches.present, of: key).map(\.object))
        // A reverted template starts new Pods, which also need the objects whose names have not changed.
        if patches.pending.contains(where: { $0.starts(with: "spec") }) {
            needed.formUnion(known.filter { deleted[Array($0.name.utf8)]?.contains($0) == true })
        }

        let names = Set(patches.pending.flatMap { Self.texts(in: $0.value(in: patches.reverted) ?? .null) })
        // A reference to another namespace has that namespace somewhere in the object.
        let namespaces = Set(Self.texts(in: patches.reverted) + [[], Array(key.namespace.utf8)])
        needed.formUnion(
            names.flatMap { deleted[$0, default: []] }.filter { namespaces.contains(Array($0.namespace.utf8)) })
        needed.formUnion(workloads(selectedBy: patches, of: key))
        return needed.sorted { $0.bytes().lexicographicallyPrecedes($1.bytes()) }
    }

    /// The entries that the Pods of this object would require again, in the order of their objects and names.
    package func entries(neededBy patches: ObjectEdit.Patches, of key: ObjectKey) -> [Entry] {
        let present = Set(Self.references(in: patches.present, of: key).flatMap(\.entries))
        let needed = Set(Self.references(in: patches.reverted, of: key).flatMap(\.entries)).subtracting(present)
        return needed.sorted { ($0.object.name, $0.name) < ($1.object.name, $1.name) }
    }

    /// The deleted workloads whose Pods the earlier selector of a Service would choose.
    private func workloads(selectedBy patches: ObjectEdit.Patches, of key: ObjectKey) -> [ObjectKey] {
        guard key.qualifiedResource == "services",
            patches.pending.contains(where: { $0.starts(with: "spec", "selector") }),
            let selector = patches.reverted.member("spec", "selector")?.members, !selector.isEmpty
        else { return [] }
        let selected = podLabels.filter { workload, labels in
            workload.namespace == key.namespace
                && selector.allSatisfy { labels.member(String(decoding: $0.name, as: UTF8.self)) == $0.value }
        }
        return Array(selected.keys)
    }

    /// A custom resource may use the same members for other things.
    private static func references(in tree: JSONValue, of key: ObjectKey) -> [(object: ObjectKey, entries: [Entry])] {
        guard key.group.isEmpty, !key.namespace.isEmpty else { return [] }
        func search(_ value: JSONValue) -> [(object: ObjectKey, entries: [Entry])] {
            var found = (value.elements + value.members.map(\.value)).flatMap(search)
            for (member, reference) in value.members where reference.member("optional") != .bool(true) {
                guard let resource = podReferences.first(where: { $0.member == member })?.resource,
                    let name = ["name", "secretName", "claimName"].compactMap({ reference.member($0)?.scalarText })
                        .first
                else { continue }
                let object = ObjectKey(resource: resource, namespace: key.namespace, name: name)
                let selections = [reference] + (reference.member("items")?.elements ?? [])
                let names = selections.compactMap { $0.member("key")?.scalarText }
                found.append((object, names.map { Entry(object: object, name: $0) }))
            }
            return found
        }
        return search(tree.member("spec") ?? .null)
    }

    private static func texts(in value: JSONValue) -> [[UInt8]] {
        if case .string(let bytes) = value { return [bytes] }
        return (value.elements + value.members.map(\.value)).flatMap { texts(in: $0) }
    }
}
