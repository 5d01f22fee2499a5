import GoCompat

/// The part of a stored value that decides whether kube-apiserver can decode it.
enum StorageFormat: Hashable, Sendable {
    /// JSON or protobuf, of a stable built-in version or of a custom resource.
    case plain
    /// An alpha or beta version of a built-in kind, which a later Kubernetes may lack.
    case prerelease(apiVersion: String, kind: String)
    /// CBOR, or compressed in a way that this release cannot undo.
    case opaque
    case encrypted(provider: String)
    case malformed

    /// The versions, or single kinds of one, that kube-apiserver has once stored, and no longer serves.
    private static let removed: Set<String> = [
        "apps/v1beta1", "apps/v1beta2", "auditregistration.k8s.io/v1alpha1", "autoscaling/v2beta1",
        "autoscaling/v2beta2", "batch/v2alpha1",
        "coordination.k8s.io/v1alpha1", "discovery.k8s.io/v1alpha1", "extensions/v1beta1",
        "flowcontrol.apiserver.k8s.io/v1alpha1",
        "networking.k8s.io/v1alpha1", "resource.k8s.io/v1alpha1", "resource.k8s.io/v1alpha2",
        "settings.k8s.io/v1alpha1",
        "admissionregistration.k8s.io/v1alpha1 InitializerConfiguration", "policy/v1beta1 PodSecurityPolicy",
        "resource.k8s.io/v1alpha3 DeviceClass", "resource.k8s.io/v1alpha3 PodSchedulingContext",
        "resource.k8s.io/v1alpha3 ResourceClaim",
        "resource.k8s.io/v1alpha3 ResourceClaimTemplate", "resource.k8s.io/v1alpha3 ResourceSlice",
    ]

    init(_ node: ObjectNode, value: [UInt8]) {
        func isJSON(_ text: [UInt8]) -> Bool {
            var reader = JSONReader(text)
            return (try? reader.skipValue()) != nil
        }
        let isOpaque: Bool =
            StoredValue.isCBOR(value) || CompressedValue.isIntact(value) && CompressedValue.unwrap(value) == nil
        self =
            switch StoredValue(value) {
            case .encrypted(let provider): .encrypted(provider: String(decoding: provider, as: UTF8.self))
            case .protobuf(_, _, let body): ProtobufMessage(body) == nil ? .malformed : Self.format(ofWellFormed: node)
            case .json(let text): isJSON(text) ? Self.format(ofWellFormed: node) : .malformed
            case nil: isOpaque ? .opaque : .malformed
            }
    }

    private static func format(ofWellFormed node: ObjectNode) -> StorageFormat {
        guard let metadata = node.metadata else { return .malformed }
        let isPrerelease = node.key.group.isEmpty && ["alpha", "beta"].contains { metadata.apiVersion.contains($0) }
        return isPrerelease ? .prerelease(apiVersion: metadata.apiVersion, kind: metadata.kind) : .plain
    }

    private var isEncrypted: Bool { if case .encrypted = self { true } else { false } }

    /// Returns the reason to believe that kube-apiserver cannot decode the format any more. Its configuration is not in
    /// the store, so the evidence is how the other objects of the resource are stored.
    ///
    /// - Parameters:
    ///   - present: The formats of those objects, each with the revision of its last write.
    ///   - revision: The last one at which the format is known to have been in use.
    func problem(beside present: [StorageFormat: Int64], knownAt revision: Int64) -> String? {
        if self == .malformed { return "its value is no well-formed object" }
        guard present[self] == nil else { return nil }
        let isAbandoned = present.values.contains { $0 > revision }
        switch self {
        case .encrypted(let provider) where isAbandoned:
            return "no object of its kind is encrypted with \(provider) any more"
        case .prerelease(let apiVersion, let kind)
        where isAbandoned || Self.removed.contains(apiVersion) || Self.removed.contains("\(apiVersion) \(kind)"):
            return "no object is stored as \(apiVersion) any more"
        default:
            return isAbandoned && present.keys.allSatisfy(\.isEncrypted)
                ? "it is not encrypted, and all others of its kind are" : nil
        }
    }
}

/// The fields of a CRD that its objects must agree with.
struct ResourceDefinition: Sendable {
    let kind: String?
    let isNamespaced: Bool?
    /// The versions in which objects may be stored.
    let versions: [String]
    let storageVersion: String?
    /// The Service of the conversion webhook.
    let converter: ObjectKey?

    init(_ tree: JSONValue) {
        let defined = tree.member("spec", "versions")?.elements ?? []
        let stored = tree.member("status", "storedVersions")?.elements
        kind = tree.member("spec", "names", "kind")?.scalarText
        isNamespaced = tree.member("spec", "scope")?.scalarText.map { $0 != "Cluster" }
        versions = defined.compactMap { $0.member("name") }.filter { stored?.contains($0) ?? true }.compactMap(
            \.scalarText)
        storageVersion = defined.first { $0.member("storage") == .bool(true) }?.member("name")?.scalarText
        let conversion = tree.member("spec", "conversion")
        let service =
            conversion?.member("webhookClientConfig", "service")
            ?? conversion?.member("webhook", "clientConfig", "service")
        converter = service?.member("name")?.scalarText.map {
            ObjectKey(resource: "services", namespace: service?.member("namespace")?.scalarText ?? "", name: $0)
        }
    }

    /// Returns the reason why kube-apiserver could not decode the object.
    func problem(with node: ObjectNode, exists: (ObjectKey) -> Bool) -> String? {
        if isNamespaced == node.key.namespace.isEmpty { return "its CRD has another scope now" }
        guard let metadata = node.metadata else { return nil }
        let version = String(metadata.apiVersion.split(separator: "/").last ?? "")
        if let kind, kind != metadata.kind { return "its CRD defines the kind \(kind) now" }
        if !versions.isEmpty, !versions.contains(version) {
            return "its CRD does not store the version \(version) any more"
        }
        guard version != storageVersion, let converter, !exists(converter) else { return nil }
        return "the Service \(converter.qualifiedName), which converts its version \(version), is gone"
    }
}
