/// The command that undoes Helm's upgrade of an object.
///
/// The release is named by annotations, which every editor of the object can set, while an administrator runs the
/// command.
package struct HelmRollback: Hashable {
    /// Helm's limit for a release, and Kubernetes' for a namespace.
    private static let maxNameBytes = 53
    private static let maxNamespaceBytes = 63

    package let words: [String]
    /// Whether the object is outside the release's namespace. A chart can do that, but so can a false annotation.
    package let isInOtherNamespace: Bool

    /// Returns nil unless the annotations name a release that can exist.
    ///
    /// - Parameter version: The release's version before the upgrade, if the history shows it.
    init?(for node: ObjectNode, version: Int?) {
        guard let name = node.metadata?.annotations["meta.helm.sh/release-name"],
            let namespace = node.metadata?.annotations["meta.helm.sh/release-namespace"],
            name.utf8.count <= Self.maxNameBytes, namespace.utf8.count <= Self.maxNamespaceBytes,
            name.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).allSatisfy({
                Self.isLabel($0)
            }),
            Self.isLabel(namespace.utf8)
        else { return nil }
        words = ["helm", "rollback", name, version.map { String($0) } ?? "REVISION", "-n", namespace]
        isInOtherNamespace = !["", namespace].contains(node.key.home)
    }

    /// Whether the text is a DNS label (RFC 1123) in lower case.
    private static func isLabel(_ text: some Collection<UInt8>) -> Bool {
        let hyphen = UInt8(ascii: "-")
        return !text.isEmpty && text.first != hyphen && Array(text).last != hyphen
            && text.allSatisfy { "abcdefghijklmnopqrstuvwxyz0123456789-".utf8.contains($0) }
    }
}
