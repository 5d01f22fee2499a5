import GoCompat

/// Replaces the data of a Secret with placeholders. All members stay in their places, which `FieldChange` relies on.
enum SecretRedaction {
    private static let placeholder = JSONValue("(hidden)")
    private static let harmlessAnnotations = [
        "kubernetes.io/service-account.name", "kubernetes.io/service-account.uid", "meta.helm.sh/release-name",
        "meta.helm.sh/release-namespace",
    ]

    /// It hides every field that is not known to be harmless, because malformed data appears under a number.
    static func redact(_ secret: JSONValue) -> JSONValue {
        mapMembers(of: secret) { name, value in
            switch name {
            case "apiVersion", "kind", "type", "immutable": value
            case "metadata": mapMembers(of: value, redactMetadata)
            case "data", "stringData": mapMembers(of: value) { _, _ in placeholder }
            default: placeholder
            }
        }
    }

    /// `kubectl apply` copies the whole object into an annotation as JSON. Other tools store a compressed copy, or a
    /// token.
    private static func redactMetadata(_ name: String, _ value: JSONValue) -> JSONValue {
        guard name == "annotations" else { return Int(name) == nil ? value : placeholder }
        return mapMembers(of: value) { name, text in harmlessAnnotations.contains(name) ? text : placeholder }
    }

    private static func mapMembers(of value: JSONValue, _ transform: (String, JSONValue) -> JSONValue) -> JSONValue {
        guard case .object(let members) = value else { return placeholder }
        return .object(members.map { ($0.name, transform(String(decoding: $0.name, as: UTF8.self), $0.value)) })
    }
}
