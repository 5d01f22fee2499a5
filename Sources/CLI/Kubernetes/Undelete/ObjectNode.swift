import GoCompat

/// A stored object without its contents: its identity, and the objects whose deletion takes it along.
package struct ObjectNode: Equatable, Sendable {
    package let key: ObjectKey
    /// Nil if the value is encrypted, or in an unknown encoding.
    package let metadata: ObjectMetadata?
    /// The Service of an Endpoints or IPAddress object. kube-apiserver deletes them together, without an owner
    /// reference.
    package let service: ObjectKey?
    /// The Node of a Pod that Kubernetes has marked as failed because that Node is gone. The Pod's deletion follows.
    let lostHost: ObjectKey?

    package init(_ key: ObjectKey, value: [UInt8]) {
        self.key = key
        metadata = ObjectMetadata(value)
        lostHost = key.qualifiedResource == "pods" ? Self.lostHost(ofPod: value) : nil
        if key.qualifiedResource == "endpoints" {
            service = ObjectKey(resource: "services", namespace: key.namespace, name: key.name)
        } else if key.qualifiedResource == "ipaddresses",
            let parent = KubernetesObject(value)?.tree.member("spec", "parentRef"),
            parent.member("resource")?.scalarText == "services", let name = parent.member("name")?.scalarText
        {
            service = ObjectKey(
                resource: "services", namespace: parent.member("namespace")?.scalarText ?? "", name: name)
        } else {
            service = nil
        }
    }

    private static func lostHost(ofPod value: [UInt8]) -> ObjectKey? {
        // Most changes are those of Pods, so only the failed ones are decoded.
        if case .protobuf(_, _, let body) = StoredValue(value),
            ProtobufMessage(body)?.message(StoredValueEdit.status)?.text(StoredValueEdit.phase) != "Failed"
        {
            return nil
        }
        guard let tree = ObjectDecoder.decode(value), let conditions = tree.member("status", "conditions")?.elements,
            conditions.contains(where: { $0.member("reason")?.scalarText == "DeletionByPodGC" })
        else { return nil }
        return tree.member("spec", "nodeName")?.scalarText.map { ObjectKey(resource: "nodes", name: $0) }
    }

    /// Includes the ServiceAccount of a token Secret, which an annotation names.
    package var owners: [ObjectMetadata.Owner] {
        guard let metadata else { return [] }
        guard metadata.owners.isEmpty, metadata.isSecret,
            let uid = metadata.annotations["kubernetes.io/service-account.uid"],
            let name = metadata.annotations["kubernetes.io/service-account.name"]
        else { return metadata.owners }
        return [ObjectMetadata.Owner(apiVersion: "v1", kind: "ServiceAccount", name: name, uid: uid)]
    }
    /// Helm marks a release with a label, and upgrades none that has it.
    package var isTerminating: Bool {
        metadata?.deletionTimestamp != nil || lostHost != nil
            || key.isHelmRelease && metadata?.labels["status"]?.hasPrefix("uninstall") == true
    }

    /// Whether Kubernetes makes an equivalent from other objects. The old one would have a stale status and addresses.
    package var isDerived: Bool {
        let makers: [String]
        switch key.qualifiedResource {
        case "pods": makers = ["ReplicaSet", "StatefulSet", "DaemonSet", "Job", "ReplicationController", "Node"]
        case "endpointslices": makers = ["Service", "Endpoints"]
        case "apiservices.apiregistration.k8s.io":
            return metadata?.labels["kube-aggregator.kubernetes.io/automanaged"] != nil
        default: return key.qualifiedResource == "ipaddresses" && service != nil
        }
        return owners.contains { $0.isBuiltIn && makers.contains($0.kind) }
    }

    /// Whether controllers delete such an object in their ordinary work.
    func isDisposable(_ object: @autoclosure () -> JSONValue) -> Bool {
        if isDerived || owners.contains(where: { $0.kind == "Pod" }) { return true }
        switch key.qualifiedResource {
        case "certificatesigningrequests", "csistoragecapacities", "resourceslices", "volumeattachments": return true
        case "replicasets", "controllerrevisions": return !owners.isEmpty
        case "pods", "jobs": return !owners.isEmpty || isSpentTask(object())
        case "persistentvolumes":
            return object().member("status", "phase")?.scalarText == "Released" && Volume(object()).deletesStorage
        default: return false
        }
    }

    /// A Pod or Job of a manifest is not spent, because the next deployment would run it again if it were absent.
    private func isSpentTask(_ tree: JSONValue) -> Bool {
        func isMarked(_ names: String...) -> Bool {
            names.contains { tree.member("metadata", "annotations", $0) != nil || metadata?.labels[$0] != nil }
        }
        let isFinished = RunState(key, tree).isFinished
        if isMarked("helm.sh/hook", "argocd.argoproj.io/hook")
            || isFinished && tree.member("spec", "ttlSecondsAfterFinished") != nil
        {
            return true
        }
        let isDeclared = isMarked(
            "kubectl.kubernetes.io/last-applied-configuration", "meta.helm.sh/release-name",
            "argocd.argoproj.io/tracking-id",
            "kustomize.toolkit.fluxcd.io/name")
        return !isDeclared && (isFinished || tree.member("spec", "restartPolicy")?.scalarText == "Never")
    }

    /// The qualified name of the Helm release that installed the object, without a version.
    var helmRelease: String? {
        guard let name = metadata?.annotations["meta.helm.sh/release-name"],
            let namespace = metadata?.annotations["meta.helm.sh/release-namespace"]
        else { return nil }
        return "\(namespace)/sh.helm.release.v1.\(name).v"
    }
}

extension ObjectKey {
    package var isContainer: Bool { isNamespace || isCRD }

    var isCustom: Bool { !["", "apiextensions.k8s.io", "apiregistration.k8s.io"].contains(group) }

    /// Whether the object holds data that its owner would replace with something else, such as a new password or an
    /// empty volume.
    package var holdsData: Bool { ["secrets", "configmaps", "persistentvolumeclaims"].contains(qualifiedResource) }

    /// Splits one version of a Helm release, such as `sh.helm.release.v1.shop.v3`, before its number.
    var helmVersion: (release: ObjectKey, number: Int)? {
        guard name.hasPrefix("sh.helm.release.v1."), holdsData else { return nil }
        let stem = name.dropLast(name.reversed().prefix(while: \.isNumber).count)
        return Int32(name.dropFirst(stem.count)).map {
            (ObjectKey(resource: resource, namespace: namespace, name: String(stem)), Int($0))
        }
    }

    package var isHelmRelease: Bool { helmVersion != nil }

    /// The namespace that the object is in, or is.
    var home: String { isNamespace ? name : namespace }

    /// The object's namespace and its CRD, as far as it has them.
    package var containers: [ObjectKey] {
        (namespace.isEmpty ? [] : [ObjectKey(resource: "namespaces", name: namespace)])
            + (isCustom ? [ObjectKey(crd: qualifiedResource)] : [])
    }

    package init(crd name: String) {
        self.init(group: "apiextensions.k8s.io", resource: "customresourcedefinitions", name: name)
    }

    /// Whether the control plane may create the object for its own use, whenever it is absent.
    var isSystemDefault: Bool {
        let configMaps = ["extension-apiserver-authentication", "kube-apiserver-legacy-service-account-token-tracking"]
        return namespace == "kube-system"
            && (qualifiedResource == "serviceaccounts"
                || qualifiedResource == "configmaps" && configMaps.contains(name))
    }

    /// Whether controllers create the object as soon as its namespace is active.
    package var isNamespaceDefault: Bool {
        group.isEmpty
            && ((resource, name) == ("serviceaccounts", "default")
                || (resource, name) == ("configmaps", "kube-root-ca.crt"))
    }
}

extension ObjectMetadata.Owner {
    /// Empty for the core group.
    package var group: String { apiVersion.contains("/") ? String(apiVersion.prefix { $0 != "/" }) : "" }

    var isBuiltIn: Bool { ["", "apps", "batch"].contains(group) }

    /// The key of an owner that `isBuiltIn`.
    func builtInKey(in namespace: String) -> ObjectKey {
        ObjectKey(resource: kind.lowercased() + (kind.hasSuffix("s") ? "" : "s"), namespace: namespace, name: name)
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
        if let found = byUID[owner.uid] {
            return ["", dependent.namespace].contains(found.namespace) ? found.position : nil
        }
        return encryptedByName[owner.name]?.last {
            ["", dependent.namespace].contains($0.namespace)
                && $0.resource.hasPrefix(String(owner.kind.lowercased().dropLast()))
        }.flatMap { byKey[$0] }
    }

    /// Those of the object's owners that are in the index, counting its Service as one.
    func owners(of node: ObjectNode) -> [Int] {
        node.owners.compactMap { position(of: $0, from: node.key) }
            + (node.service.flatMap { byKey[$0] }.map { [$0] } ?? [])
    }

    func containers(of node: ObjectNode) -> [Int] { node.key.containers.compactMap { byKey[$0] } }
}
