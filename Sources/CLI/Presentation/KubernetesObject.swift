import GoCompat

/// The identity of an object that a Kubernetes API server stored. The texts are escaped.
package struct KubernetesObject: Equatable, Sendable {
    package let apiVersion: String
    package let kind: String
    /// Empty for an object that belongs to no namespace.
    package let namespace: String
    package let name: String

    /// For example `v1 ConfigMap default/settings`.
    package var summary: String {
        [apiVersion, kind, namespace.isEmpty ? name : namespace + "/" + name].filter { !$0.isEmpty }.joined(separator: " ")
    }

    /// Custom resources are stored as JSON.
    init?(_ json: JSONValue) {
        func text(_ value: JSONValue?) -> String? { if case .string(let bytes) = value { Self.text(bytes[...]) } else { nil } }
        guard let apiVersion = text(json["apiVersion"]), let kind = text(json["kind"]), let metadata = json["metadata"] else {
            return nil
        }
        (self.apiVersion, self.kind) = (apiVersion, kind)
        (namespace, name) = (text(metadata["namespace"]) ?? "", text(metadata["name"]) ?? "")
    }

    /// - Parameter envelope: A `runtime.Unknown`, which has the type in field 1 and the object in field 2.
    init?(envelope: ProtobufMessage) {
        guard let type = envelope.message(1), let kind = type.bytes(2) else { return nil }
        let metadata = envelope.message(2)?.message(1)
        (apiVersion, self.kind) = (Self.text(type.bytes(1)), Self.text(kind))
        (namespace, name) = (Self.text(metadata?.bytes(3)), Self.text(metadata?.bytes(1)))
    }

    /// Valid names have at most 253 bytes.
    private static func text(_ bytes: ArraySlice<UInt8>?) -> String { SafeText.escaped(bytes?.prefix(253) ?? []) }

    /// The field numbers are those of `generated.proto` in k8s.io/api and k8s.io/apimachinery, which never change.
    var schema: ProtobufSchema {
        var schema: ProtobufSchema
        switch kind {
        case "ConfigMap": schema = [2: ("data", .mapEntry), 3: ("binaryData", .mapEntry), 4: ("immutable", .any)]
        case "Secret": schema = [2: ("data", .mapEntry), 3: ("type", .any), 5: ("immutable", .any)]
        case "Lease": schema = [2: ("spec", .message(Self.leaseSpec))]
        case "Pod", "Service", "Node", "Namespace", "PersistentVolume", "PersistentVolumeClaim", "Deployment", "ReplicaSet",
            "StatefulSet", "DaemonSet", "Job", "CronJob", "Ingress":
            schema = [2: ("spec", .message([:])), 3: ("status", .message([:]))]
        default: schema = [:]
        }
        schema[1] = ("metadata", .message(Self.objectMeta))
        return schema
    }

    private static let objectMeta: ProtobufSchema = [
        1: ("name", .any), 2: ("generateName", .any), 3: ("namespace", .any), 4: ("selfLink", .any), 5: ("uid", .any),
        6: ("resourceVersion", .any), 7: ("generation", .any), 8: ("creationTimestamp", .time), 9: ("deletionTimestamp", .time),
        10: ("deletionGracePeriodSeconds", .any), 11: ("labels", .mapEntry), 12: ("annotations", .mapEntry),
        13: ("ownerReferences", .message(ownerReference)), 14: ("finalizers", .any),
        17: ("managedFields", .message(managedFields)),
    ]
    private static let ownerReference: ProtobufSchema = [
        1: ("kind", .any), 3: ("name", .any), 4: ("uid", .any), 5: ("apiVersion", .any), 6: ("controller", .any),
        7: ("blockOwnerDeletion", .any),
    ]
    private static let managedFields: ProtobufSchema = [
        1: ("manager", .any), 2: ("operation", .any), 3: ("apiVersion", .any), 4: ("time", .time), 6: ("fieldsType", .any),
        7: ("fieldsV1", .message([1: ("raw", .any)])), 8: ("subresource", .any),
    ]
    private static let leaseSpec: ProtobufSchema = [
        1: ("holderIdentity", .any), 2: ("leaseDurationSeconds", .any), 3: ("acquireTime", .time), 4: ("renewTime", .time),
        5: ("leaseTransitions", .any),
    ]
}
