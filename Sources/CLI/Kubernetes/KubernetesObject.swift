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
            (self.showsSecrets, self.showsManagedFields) = (showsSecrets, showsManagedFields)
        }
    }

    package let metadata: ObjectMetadata
    /// The members are sorted by name. Fields that the table lacks are named by their numbers.
    package let tree: JSONValue
    /// The tree with the Secret data, if `tree` hides any.
    private let revealed: JSONValue?

    /// Returns nil if the value is not a Kubernetes object, is encrypted, or exceeds the limits on size and depth.
    ///
    /// - Parameter modRevision: The key's, which becomes `resourceVersion`. Kubernetes does not store that field.
    package init?(_ value: [UInt8], modRevision: Int64? = nil, options: Options = Options()) {
        guard let metadata = ObjectMetadata(value), let stored = ObjectDecoder.decode(value),
            var tree = ServedForm.convert(stored, storedBytes: value.count)
        else { return nil }
        if var fields = tree.member("metadata") {
            if !options.showsManagedFields { fields = fields.setting("managedFields", to: nil) }
            if let modRevision { fields = fields.setting("resourceVersion", to: JSONValue(String(modRevision))) }
            tree = tree.setting("metadata", to: fields)
        }
        tree = tree.sortedByName
        let redacted = metadata.isSecret && !options.showsSecrets ? SecretRedaction.redact(tree) : nil
        (self.metadata, self.tree, revealed) = (metadata, redacted ?? tree, redacted == nil || redacted == tree ? nil : tree)
    }

    /// Whether `tree` has placeholders for Secret data. They are not base64, so Kubernetes rejects such an object.
    package var hidesSecrets: Bool { revealed != nil }

    /// Returns the fields that differ, except `resourceVersion`. A hidden value that changed is listed with its placeholders.
    package func changes(from old: KubernetesObject) -> [FieldChange] {
        FieldChange.list(from: old.side, to: side)
    }

    private var side: FieldChange.Side {
        func withoutVersion(_ tree: JSONValue) -> JSONValue {
            let metadata = tree.member("metadata")?.setting("resourceVersion", to: nil)
            return .object(tree.members.map { ($0.name, $0.name.elementsEqual("metadata".utf8) ? metadata ?? .null : $0.value) })
        }
        return FieldChange.Side(actual: withoutVersion(revealed ?? tree), shown: withoutVersion(tree))
    }
}
