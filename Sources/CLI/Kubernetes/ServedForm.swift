import GoCompat

/// The changes that kube-apiserver 1.34 makes between reading an object that it stored and serving it.
enum ServedForm {
    /// Returns nil if the result could be too large.
    static func convert(_ tree: JSONValue, storedBytes: Int) -> JSONValue? {
        switch (tree.member("apiVersion")?.scalarText ?? "", tree.member("kind")?.scalarText ?? "") {
        case ("apiextensions.k8s.io/v1beta1", _): CRDConversion.convertToV1(tree, storedBytes: storedBytes)
        // These are stored as beta to allow a downgrade. Only `v1` is served by default, and it has the same fields.
        case ("resource.k8s.io/v1beta2", _): tree.setting("apiVersion", to: JSONValue("resource.k8s.io/v1"))
        case ("storage.k8s.io/v1beta1", "VolumeAttributesClass"):
            tree.setting("apiVersion", to: JSONValue("storage.k8s.io/v1"))
        case ("apps/v1", "StatefulSet"): addClaimTypes(to: tree)
        // A new claim is stored without a status.
        case ("v1", "PersistentVolumeClaim") where tree.member("status", "phase") == nil:
            tree.setting("status", to: tree.member("status")?.setting("phase", to: JSONValue("Pending")))
        default: tree
        }
    }

    private static func addClaimTypes(to statefulSet: JSONValue) -> JSONValue {
        guard let spec = statefulSet.member("spec"), let claims = spec.member("volumeClaimTemplates") else {
            return statefulSet
        }
        let typed = claims.elements.map {
            $0.setting("apiVersion", to: JSONValue("v1")).setting("kind", to: JSONValue("PersistentVolumeClaim"))
        }
        return statefulSet.setting("spec", to: spec.setting("volumeClaimTemplates", to: .array(typed)))
    }
}

/// Converts a CustomResourceDefinition from `v1beta1`, which kube-apiserver still stores, to `v1`, the only version it
/// serves.
enum CRDConversion {
    /// The fields that `v1beta1` has only once if they are equal in all versions, with their names in a version.
    private static let sharedFields = [
        ("validation", "schema"), ("subresources", "subresources"),
        ("additionalPrinterColumns", "additionalPrinterColumns"),
        ("selectableFields", "selectableFields"),
    ]
    /// Bounds the result, in which each version has a copy of the shared fields.
    private static let maxBytes = 16 << 20

    /// Returns nil if the result could be too large.
    static func convertToV1(_ tree: JSONValue, storedBytes: Int) -> JSONValue? {
        guard var spec = tree.member("spec"), var versions = spec.member("versions")?.elements else { return tree }
        guard versions.count * storedBytes <= maxBytes else { return nil }
        for (name, nameInVersion) in sharedFields {
            guard let value = spec.member(name) else { continue }
            versions = versions.map { $0.setting(nameInVersion, to: value) }
            spec = spec.setting(name, to: nil)
        }
        spec = spec.setting("version", to: nil).setting("versions", to: .array(versions.map(convertColumns)))
            .setting("conversion", to: spec.member("conversion").map(convertWebhook))
        if spec.member("preserveUnknownFields") == .bool(false) {
            spec = spec.setting("preserveUnknownFields", to: nil)
        }
        return tree.setting("apiVersion", to: JSONValue("apiextensions.k8s.io/v1")).setting("spec", to: spec)
    }

    private static func convertColumns(of version: JSONValue) -> JSONValue {
        guard let columns = version.member("additionalPrinterColumns")?.elements else { return version }
        let renamed = columns.map { $0.setting("jsonPath", to: $0.member("JSONPath")).setting("JSONPath", to: nil) }
        return version.setting("additionalPrinterColumns", to: .array(renamed))
    }

    private static func convertWebhook(of conversion: JSONValue) -> JSONValue {
        guard let client = conversion.member("webhookClientConfig") else { return conversion }
        let webhook = JSONValue.object([]).setting("clientConfig", to: client)
            .setting("conversionReviewVersions", to: conversion.member("conversionReviewVersions"))
        return conversion.setting("webhook", to: webhook).setting("webhookClientConfig", to: nil)
            .setting("conversionReviewVersions", to: nil)
    }
}
