import GoCompat

/// A stored object without its contents: its identity, and the objects whose deletion takes it along.
package struct ObjectNode: Equatable, Sendable {
    package let key: ObjectKey
    /// Nil if the value is encrypted, or in an unknown encoding.
    package let metadata: ObjectMetadata?
    /// The Service of an Endpoints or IPAddress object. kube-apiserver deletes them together, without an owner reference.
    package let service: ObjectKey?

    package init(_ key: ObjectKey, value: [UInt8]) {
        (self.key, metadata) = (key, ObjectMetadata(value))
        if key.qualifiedResource == "endpoints" {
            service = ObjectKey(resource: "services", namespace: key.namespace, name: key.name)
        } else if key.qualifiedResource == "ipaddresses", let parent = KubernetesObject(value)?.tree.member("spec", "parentRef"),
            parent.member("resource")?.scalarText == "services", let name = parent.member("name")?.scalarText
        {
            service = ObjectKey(resource: "services", namespace: parent.member("namespace")?.scalarText ?? "", name: name)
        } else {
            service = nil
        }
    }

    package var owners: [ObjectMetadata.Owner] { metadata?.owners ?? [] }
    package var isTerminating: Bool { metadata?.deletionTimestamp != nil }
}

extension ObjectKey {
    package var isContainer: Bool { isNamespace || isCRD }

    /// The object's namespace and its CRD, as far as it has them.
    package var containers: [ObjectKey] {
        let isCustom = !["", "apiextensions.k8s.io", "apiregistration.k8s.io"].contains(group)
        return (namespace.isEmpty ? [] : [ObjectKey(resource: "namespaces", name: namespace)])
            + (isCustom ? [ObjectKey(crd: qualifiedResource)] : [])
    }

    package init(crd name: String) { self.init(group: "apiextensions.k8s.io", resource: "customresourcedefinitions", name: name) }

    /// Whether controllers create the object as soon as its namespace is active.
    package var isNamespaceDefault: Bool {
        group.isEmpty
            && ((resource, name) == ("serviceaccounts", "default") || (resource, name) == ("configmaps", "kube-root-ca.crt"))
    }
}

/// Finds the objects that a reference names.
struct ObjectIndex {
    private var byKey: [ObjectKey: Int] = [:]
    private var byUID: [String: (position: Int, namespace: String)] = [:]
    private var encryptedByName: [String: [ObjectKey]] = [:]

    init(_ nodes: [ObjectNode] = []) { for (position, node) in nodes.enumerated() { add(node, at: position) } }

    /// Replaces an earlier object with the same key or UID.
    mutating func add(_ node: ObjectNode, at position: Int) {
        byKey[node.key] = position
        if let uid = node.metadata?.uid {
            byUID[uid] = (position, node.key.namespace)
        } else {
            encryptedByName[node.key.name, default: []].append(node.key)
        }
    }

    subscript(key: ObjectKey) -> Int? { byKey[key] }

    /// The UID of an encrypted owner cannot be read, so it is recognised by its name and by the stem of its kind.
    func position(of owner: ObjectMetadata.Owner, from dependent: ObjectKey) -> Int? {
        // An object in a namespace owns nothing outside it.
        if let found = byUID[owner.uid] { return ["", dependent.namespace].contains(found.namespace) ? found.position : nil }
        return encryptedByName[owner.name]?.last {
            ["", dependent.namespace].contains($0.namespace) && $0.resource.hasPrefix(String(owner.kind.lowercased().dropLast()))
        }.flatMap { byKey[$0] }
    }

    /// Those of the object's owners that are in the index, counting its Service as one.
    func owners(of node: ObjectNode) -> [Int] {
        node.owners.compactMap { position(of: $0, from: node.key) } + (node.service.flatMap { byKey[$0] }.map { [$0] } ?? [])
    }

    func containers(of node: ObjectNode) -> [Int] { node.key.containers.compactMap { byKey[$0] } }
}
