/// An object as kubectl's arguments name it: `KIND NAME` or `KIND/NAME`. The kind is singular, plural or a short name,
/// and may end in its API group.
package struct ObjectName: Sendable {
    /// The built-in resources by their plural, each followed by its short name.
    private static let namespaced = """
        configmaps:cm controllerrevisions cronjobs:cj csistoragecapacities daemonsets:ds deployments:deploy endpoints:ep \
        endpointslices events:ev horizontalpodautoscalers:hpa ingresses:ing jobs leases limitranges:limits networkpolicies:netpol \
        persistentvolumeclaims:pvc poddisruptionbudgets:pdb pods:po podtemplates replicasets:rs replicationcontrollers:rc \
        resourceclaims resourceclaimtemplates resourcequotas:quota rolebindings roles secrets serviceaccounts:sa services:svc \
        statefulsets:sts
        """
    private static let clusterScoped = """
        apiservices certificatesigningrequests:csr clusterrolebindings clusterroles csidrivers csinodes \
        customresourcedefinitions:crd:crds deviceclasses flowschemas ingressclasses ipaddresses:ip mutatingwebhookconfigurations \
        namespaces:ns nodes:no persistentvolumes:pv priorityclasses:pc prioritylevelconfigurations resourceslices runtimeclasses \
        servicecidrs storageclasses:sc validatingadmissionpolicies validatingadmissionpolicybindings \
        validatingwebhookconfigurations volumeattachments volumeattributesclasses:vac
        """
    private static let storedGroups = [
        "apiservices": "apiregistration.k8s.io", "customresourcedefinitions": "apiextensions.k8s.io",
    ]

    private let kind: String
    private let group: String
    private let name: String
    /// Empty if none was given.
    private let namespace: String

    package init?(_ arguments: [String], namespace: String) {
        let words = arguments.flatMap { $0.split(separator: "/", omittingEmptySubsequences: false) }
        guard words.count == 2, !words.contains("") else { return nil }
        let type = words[0].lowercased()
        kind = String(type.prefix { $0 != "." })
        group = String(type.drop { $0 != "." }.dropFirst())
        name = String(words[1])
        self.namespace = namespace
    }

    /// Nil unless the kind is a known one of Kubernetes itself.
    package var builtInKey: ObjectKey? {
        guard !group.contains(".") || group.hasSuffix(".k8s.io") else { return nil }
        let spellings = [kind, kind + (kind.hasSuffix("s") ? "es" : "s"), String(kind.dropLast()) + "ies"]
        for (table, isNamespaced) in [(Self.namespaced, true), (Self.clusterScoped, false)] {
            for entry in table.split(separator: " ") {
                let names = entry.split(separator: ":").map { String($0) }
                guard spellings.contains(names[0]) || names.contains(kind) else { continue }
                return key(group: Self.storedGroups[names[0]] ?? "", resource: names[0], isNamespaced: isNamespaced)
            }
        }
        return nil
    }

    /// Returns nil unless this stored CRD defines the kind.
    package func key(definedBy crd: [UInt8]) -> ObjectKey? {
        guard group.isEmpty || ObjectMetadata(crd)?.name.hasSuffix("." + group) == true,
            let spec = KubernetesObject(crd)?.tree.member("spec"), let names = spec.member("names"),
            let plural = names.member("plural")?.scalarText, let defined = spec.member("group")?.scalarText,
            group.isEmpty || group == defined
        else { return nil }
        let spellings =
            ["plural", "singular", "kind"].compactMap { names.member($0) }
            + (names.member("shortNames")?.elements ?? [])
        guard spellings.contains(where: { $0.scalarText?.lowercased() == kind }) else { return nil }
        return key(group: defined, resource: plural, isNamespaced: spec.member("scope")?.scalarText != "Cluster")
    }

    /// For a kind whose definition is unknown: the kind must be the plural, and a namespace must be given if the object
    /// has one.
    package var literalKey: ObjectKey { ObjectKey(group: group, resource: kind, namespace: namespace, name: name) }

    private func key(group: String, resource: String, isNamespaced: Bool) -> ObjectKey {
        ObjectKey(
            group: group, resource: resource, namespace: !isNamespaced ? "" : namespace.isEmpty ? "default" : namespace,
            name: name)
    }
}
