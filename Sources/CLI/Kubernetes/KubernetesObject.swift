import GoCompat

/// A stored object, decoded into the data that `kubectl get -o json` shows.
///
/// Presentation prints it: `tree.yaml`, `tree.indented`, and `diff(from:)`.
package struct KubernetesObject: Sendable {
    /// The parts that are left out unless they are asked for.
    package struct Options: Sendable {
        package var showsSecrets: Bool
        package var showsManagedFields: Bool

        package init(showsSecrets: Bool = false, showsManagedFields: Bool = false) {
            self.showsSecrets = showsSecrets
            self.showsManagedFields = showsManagedFields
        }
    }

    package let metadata: ObjectMetadata
    /// The members are sorted by name. Fields that the table lacks are named by their numbers.
    package let tree: JSONValue
    /// The names in `tree` that are such numbers. A key of a map may look the same.
    let numberNames: Set<[UInt8]>
    /// The tree with the Secret data, if `tree` hides any.
    private let revealed: JSONValue?

    /// Returns nil if the value is not a Kubernetes object, is encrypted, or exceeds the limits on size and depth.
    ///
    /// - Parameter modRevision: The key's, which becomes `resourceVersion`. Kubernetes does not store that field.
    package init?(_ value: [UInt8], modRevision: Int64? = nil, options: Options = Options()) {
        var numberNames: Set<[UInt8]> = []
        guard let metadata = ObjectMetadata(value), let stored = ObjectDecoder.decode(value, numberNames: &numberNames),
            var tree = ServedForm.convert(stored, storedBytes: value.count)
        else { return nil }
        if var fields = tree.member("metadata") {
            if !options.showsManagedFields { fields = fields.setting("managedFields", to: nil) }
            if let modRevision { fields = fields.setting("resourceVersion", to: JSONValue(String(modRevision))) }
            tree = tree.setting("metadata", to: fields)
        }
        tree = tree.sortedByName
        let redacted = metadata.isSecret && !options.showsSecrets ? SecretRedaction.redact(tree) : nil
        self.metadata = metadata
        self.numberNames = numberNames
        self.tree = redacted ?? tree
        revealed = redacted == nil || redacted == tree ? nil : tree
    }

    /// Whether `tree` has placeholders for Secret data. They are not base64, so Kubernetes rejects such an object.
    package var hidesSecrets: Bool { revealed != nil }

    /// Returns the fields that differ, except `resourceVersion`. A hidden value that changed is listed with its
    /// placeholders.
    package func changes(from old: KubernetesObject) -> [FieldChange] { FieldChange.between(old.side, side) }

    private var side: FieldChange.Side {
        FieldChange.Side(
            actual: (revealed ?? tree).removingMetadata("resourceVersion"),
            shown: tree.removingMetadata("resourceVersion"))
    }

    private static let serverMetadata = [
        "uid", "resourceVersion", "generation", "selfLink", "creationTimestamp", "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ]

    /// The object without the fields that tie it to one incarnation, so that `kubectl apply` can create or update it.
    ///
    /// - Parameter owners: The UIDs of the owners to keep. The garbage collector deletes an object whose owners are
    ///   gone.
    package func manifest(keepingOwners owners: Set<String> = []) -> JSONValue {
        let kept = (tree.member("metadata", "ownerReferences")?.elements ?? []).filter {
            owners.contains($0.member("uid")?.scalarText ?? "")
        }
        let fields = tree.member("metadata")?.setting("ownerReferences", to: kept.isEmpty ? nil : .array(kept))
        var paths = [["status"]] + Self.serverMetadata.map { ["metadata", $0] }
        // kube-apiserver derives these from the UID, and rejects a new Job that has others.
        if metadata.apiVersion == "batch/v1", metadata.kind == "Job",
            tree.member("spec", "manualSelector") != .bool(true)
        {
            paths.append(["spec", "selector"])
            for label in ["controller-uid", "batch.kubernetes.io/controller-uid"] {
                paths += [["metadata", "labels", label], ["spec", "template", "metadata", "labels", label]]
            }
        }
        return paths.reduce(tree.setting("metadata", to: fields)) { $0.removing(path: $1[...]) }.sortedByName
    }
}

extension JSONValue {
    /// The object without this member of its metadata. All other members keep their order.
    func removingMetadata(_ name: String) -> JSONValue {
        .object(
            members.map {
                ($0.name, $0.name.elementsEqual("metadata".utf8) ? $0.value.setting(name, to: nil) : $0.value)
            })
    }

    fileprivate func removing(path: ArraySlice<String>) -> JSONValue {
        guard let name = path.first else { return self }
        return setting(name, to: path.count == 1 ? nil : member(name)?.removing(path: path.dropFirst()))
    }
}
