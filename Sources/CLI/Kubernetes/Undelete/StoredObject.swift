import GoCompat
import History

/// One state of an object, with the fields that an undelete looks at. The decoded tree is not kept, because it is
/// large.
package struct StoredObject: Sendable {
    package let node: ObjectNode
    package let state: KeyState
    let format: StorageFormat
    let addresses: [Address]
    /// Of a Pod or a workload.
    private(set) var run = RunState()
    /// The Node of a scheduled Pod, or the volume of a claim.
    private(set) var binding: ObjectKey?
    /// Whether a Pod can end, because its kubelet does not always restart its containers.
    private(set) var canEnd = false
    /// The claims that a Pod mounts.
    private(set) var claims: [ObjectKey] = []
    private(set) var volume: Volume?
    private(set) var definition: ResourceDefinition?
    /// Of a ServiceCIDR.
    private(set) var ranges: [String] = []
    /// Of a Service, whose Endpoints Kubernetes then maintains.
    private(set) var hasSelector = false
    /// Of a namespace. Without it, a later deletion would leave the contents behind.
    private(set) var hasFinalizer = false
    /// Whether a ServiceAccount differs from the one that Kubernetes creates.
    private(set) var isCustomized = false

    package var key: ObjectKey { node.key }
    package var hasFailed: Bool { run.hasFailed }

    /// The owner of a ReplicaSet.
    var deployment: ObjectKey? {
        guard key.qualifiedResource == "replicasets" else { return nil }
        return node.owners.first { $0.isBuiltIn && $0.kind == "Deployment" }?.builtInKey(in: key.namespace)
    }

    package init(_ key: ObjectKey, _ state: KeyState) {
        lazy var tree = ObjectDecoder.decode(state.value) ?? .null
        func bound(_ resource: String, _ field: String) -> ObjectKey? {
            tree.member("spec", field)?.scalarText.flatMap {
                $0.isEmpty ? nil : ObjectKey(resource: resource, name: $0)
            }
        }
        self.state = state
        node = ObjectNode(key, value: state.value)
        format = StorageFormat(node, value: state.value)
        addresses = Address.all(of: key, tree)
        switch key.qualifiedResource {
        case "pods":
            run = RunState(key, tree)
            binding = bound("nodes", "nodeName")
            canEnd = ["Never", "OnFailure"].contains(tree.member("spec", "restartPolicy")?.scalarText)
            claims = (tree.member("spec", "volumes")?.elements ?? []).compactMap {
                $0.member("persistentVolumeClaim", "claimName")?.scalarText
            }
            .map { ObjectKey(resource: "persistentvolumeclaims", namespace: key.namespace, name: $0) }
        case "persistentvolumeclaims": binding = bound("persistentvolumes", "volumeName")
        case "persistentvolumes": volume = Volume(tree)
        case "servicecidrs": ranges = tree.member("spec", "cidrs")?.elements.compactMap(\.scalarText) ?? []
        case "services": hasSelector = tree.member("spec", "selector")?.members.isEmpty == false
        case "namespaces": hasFinalizer = tree.member("spec", "finalizers")?.elements.isEmpty == false
        case "serviceaccounts":
            isCustomized =
                tree.members.count != 3 || ["labels", "annotations"].contains { tree.member("metadata", $0) != nil }
        case let resource where RunState.workloadResources.contains(resource): run = RunState(key, tree)
        default: if key.isCRD { definition = ResourceDefinition(tree) }
        }
    }
}

/// The fields of a PersistentVolume.
struct Volume: Sendable {
    /// Whether Kubernetes deletes the storage once the claim is gone.
    let deletesStorage: Bool
    let claim: (key: ObjectKey, uid: String)?

    init(_ tree: JSONValue) {
        func field(_ name: String) -> String { tree.member("spec", "claimRef", name)?.scalarText ?? "" }
        deletesStorage = ["Delete", "Recycle"].contains(
            tree.member("spec", "persistentVolumeReclaimPolicy")?.scalarText)
        let key = ObjectKey(resource: "persistentvolumeclaims", namespace: field("namespace"), name: field("name"))
        claim = field("uid").isEmpty ? nil : (key, field("uid"))
    }
}

/// The numbers of Pods that a workload asks for and reports. A Pod counts as a workload with itself as its only Pod.
struct RunState: Sendable {
    static let workloadResources = [
        "deployments", "replicasets", "replicationcontrollers", "statefulsets", "daemonsets", "jobs",
    ]

    private(set) var desired = 0
    private(set) var active = 0
    private(set) var ready = 0
    /// The finished Pods that a Job has counted.
    private(set) var successes = 0
    private(set) var failures = 0
    private(set) var isFinished = false
    private(set) var hasFailed = false

    init() {}

    init(_ key: ObjectKey, _ tree: JSONValue) {
        func status(_ name: String) -> Int { tree.member("status", name)?.count ?? 0 }
        let conditions = (tree.member("status", "conditions")?.elements ?? [])
            .filter { $0.member("status")?.scalarText == "True" }.compactMap { $0.member("type")?.scalarText }
        switch key.resource {
        case "pods":
            let phase = tree.member("status", "phase")?.scalarText
            hasFailed = phase == "Failed"
            isFinished = hasFailed || phase == "Succeeded"
            desired = isFinished ? 0 : 1
            active = desired
            ready = conditions.contains("Ready") ? desired : 0
        case "jobs":
            hasFailed = conditions.contains { $0 == "Failed" || $0 == "FailureTarget" }
            isFinished = hasFailed || conditions.contains { $0 == "Complete" || $0 == "SuccessCriteriaMet" }
            successes = status("succeeded")
            failures =
                status("failed") + (tree.member("status", "uncountedTerminatedPods", "failed")?.elements.count ?? 0)
            guard !isFinished, tree.member("spec", "suspend") != .bool(true) else { return }
            // Without `completions`, no Pod starts after the first success.
            let left =
                tree.member("spec", "completions")?.count.map { $0 - status("succeeded") }
                ?? (status("succeeded") > 0 ? 0 : .max)
            desired = min(tree.member("spec", "parallelism")?.count ?? 1, left)
            active = status("active")
            ready = status("ready")
        case "daemonsets":
            desired = status("desiredNumberScheduled")
            active = status("currentNumberScheduled")
            ready = status("numberReady")
        default:
            desired = tree.member("spec", "replicas")?.count ?? 1
            active = status("replicas")
            ready = status("readyReplicas")
        }
    }
}
