/// The key of a Kubernetes object: `PREFIX/[GROUP/]RESOURCE/[NAMESPACE/]NAME`. The texts are not escaped.
package struct ObjectKey: Hashable, Sendable {
    /// The default of kube-apiserver's `--etcd-prefix`.
    package static let defaultPrefix = "/registry"

    /// Empty unless the key contains it, which it does for custom resources, CRDs and APIServices.
    package let group: String
    /// The plural name, as in the API's paths.
    package let resource: String
    /// Empty for an object that belongs to no namespace.
    package let namespace: String
    package let name: String

    /// The resources that are stored under another name.
    private static let directories = [
        "nodes": "minions", "replicationcontrollers": "controllers", "ingresses": "ingress",
        "services": "services/specs",
        "endpoints": "services/endpoints",
    ]
    private static let resources = Dictionary(uniqueKeysWithValues: directories.map { ($0.value, $0.key) })

    package init(group: String = "", resource: String, namespace: String = "", name: String) {
        self.group = group
        self.resource = resource
        self.namespace = namespace
        self.name = name
    }

    /// Returns nil if the key is outside the prefix or has another layout.
    package init?(_ key: [UInt8], prefix: String = defaultPrefix) {
        let root = Self.root(prefix)
        guard key.starts(with: root), let path = String(validating: key[root.count...], as: UTF8.self) else {
            return nil
        }
        var parts = path.utf8.split(separator: UInt8(ascii: "/"), maxSplits: 4, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }[...]
        guard parts.count >= 2, !parts.contains("") else { return nil }
        // The group of a custom resource must contain a dot, and a resource cannot.
        group = parts[0].utf8.contains(UInt8(ascii: ".")) ? parts.removeFirst() : ""
        var directory = parts.removeFirst()
        if group.isEmpty, directory == "services" { directory += "/" + parts.removeFirst() }
        resource = group.isEmpty ? Self.resources[directory] ?? directory : directory
        guard let last = parts.popLast(), parts.count <= 1 else { return nil }
        namespace = parts.first ?? ""
        name = last
    }

    /// `String` equates different Unicode spellings, which RBAC allows as the names of different objects.
    package static func == (one: ObjectKey, other: ObjectKey) -> Bool {
        (one.group, one.resource, one.namespace) == (other.group, other.resource, other.namespace)
            && one.name.utf8.elementsEqual(other.name.utf8)
    }

    /// The start of all keys for a value of `--etcd-prefix`, such as `/registry/`.
    package static func root(_ prefix: String) -> [UInt8] {
        let slash = UInt8(ascii: "/")
        var root = Array(prefix.utf8)
        if root.first != slash { root.insert(slash, at: 0) }
        return root.last == slash ? root : root + [slash]
    }

    /// The key in the store. With an empty name, it is the prefix of the resource's objects in the namespace.
    package func bytes(prefix: String = defaultPrefix) -> [UInt8] {
        let directory = group.isEmpty ? Self.directories[resource] ?? resource : group + "/" + resource
        return Self.root(prefix) + Array("\(directory)/\(qualifiedName)".utf8)
    }

    /// For example `deployments` or `databases.example.com`. For a custom resource, it is the name of the CRD.
    package var qualifiedResource: String { group.isEmpty ? resource : resource + "." + group }

    /// For example `shop/web`.
    package var qualifiedName: String { namespace.isEmpty ? name : namespace + "/" + name }

    package var isNamespace: Bool { group.isEmpty && resource == "namespaces" }
    package var isCRD: Bool { group == "apiextensions.k8s.io" && resource == "customresourcedefinitions" }

    /// Events and leases, which Kubernetes writes all the time and recreates by itself.
    package static let ephemeralResources = ["events", "leases", "masterleases", "peerserverleases"]

    package var isEphemeral: Bool { group.isEmpty && Self.ephemeralResources.contains(resource) }
}
