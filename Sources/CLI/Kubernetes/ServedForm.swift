import GoCompat

/// The changes that kube-apiserver 1.34 makes between reading an object that it stored and serving it.
enum ServedForm {
    /// Returns nil if the result could be too large.
    static func convert(_ tree: JSONValue, storedBytes: Int) -> JSONValue? {
        switch (tree.member("apiVersion")?.scalarText ?? "", tree.member("kind")?.scalarText ?? "") {
        case ("apiextensions.k8s.io/v1beta1", _): CRDConversion.convertToV1(tree, storedBytes: storedBytes)
        // These are stored as beta to allow a downgrade. Only `v1` is served by default, and it has the same fields.
        case ("resource.k8s.io/v1beta2", _): tree.setting("apiVersion", to: JSONValue("resource.k8s.io/v1"))
        case ("storage.k8s.io/v1beta1", "VolumeAttributesClass"): tree.setting("apiVersion", to: JSONValue("storage.k8s.io/v1"))
        case ("apps/v1", "StatefulSet"): addClaimTypes(to: tree)
        // A new claim is stored without a status.
        case ("v1", "PersistentVolumeClaim") where tree.member("status", "phase") == nil:
            tree.setting("status", to: tree.member("status")?.setting("phase", to: JSONValue("Pending")))
        default: tree
        }
    }

    private static func addClaimTypes(to statefulSet: JSONValue) -> JSONValue {
        guard let spec = statefulSet.member("spec"), let claims = spec.member("volumeClaimTemplates") else { return statefulSet }
        let typed = claims.elements.map {
            $0.setting("apiVersion", to: JSONValue("v1")).setting("kind", to: JSONValue("PersistentVolumeClaim"))
        }
        return statefulSet.setting("spec", to: spec.setting("volumeClaimTemplates", to: .array(typed)))
    }
}
