import GoCompat

/// One state of an object, reduced to the fields that its users set.
struct ObjectSettings {
    /// Counters, heartbeats and triggers. An earlier value of one restores nothing.
    private static let transientAnnotations = [
        "deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation",
        "control-plane.alpha.kubernetes.io/leader",
        "kubectl.kubernetes.io/restartedAt",
    ]

    /// The taints that follow a Node's state. Others with these prefixes, such as `out-of-service`, are set by people.
    private static let systemTaints: [String] =
        [
            "not-ready", "unreachable", "unschedulable", "memory-pressure", "disk-pressure", "pid-pressure",
            "network-unavailable",
        ]
        .map { "node.kubernetes.io/" + $0 }
        + ["uninitialized", "shutdown"].map { "node.cloudprovider.kubernetes.io/" + $0 }

    /// The protobuf numbers of `metadata` in an object, and of `managedFields` in that.
    private static let metadataField = 1
    private static let managedFieldsField = 17

    let metadata: ObjectMetadata
    /// All fields, with the data of a Secret.
    let whole: JSONValue
    /// Without the status, and with only the labels and annotations of the metadata.
    let tree: JSONValue
    /// See `KubernetesObject.numberNames`.
    let numberNames: Set<[UInt8]>

    var managedFields: ManagedFields { ManagedFields(of: whole) }
    var apiVersion: String { whole.member("apiVersion")?.scalarText ?? "" }

    init?(_ value: [UInt8]) {
        guard let object = KubernetesObject(value, options: .init(showsSecrets: true, showsManagedFields: true)) else {
            return nil
        }
        self.init(object.metadata, whole: object.tree, numberNames: object.numberNames)
    }

    private init(_ metadata: ObjectMetadata, whole: JSONValue, numberNames: Set<[UInt8]>) {
        self.metadata = metadata
        self.numberNames = numberNames
        self.whole = whole
        var spec = whole.member("spec")
        if let template = spec?.member("template"), let own = template.member("metadata") {
            spec = spec?.setting("template", to: template.setting("metadata", to: Self.addingMaps(of: own, to: own)))
        }
        // The scheduler binds a Pod without becoming a manager.
        if metadata.kind == "Pod" { spec = spec?.setting("nodeName", to: nil) }
        // A Service that was created again has another address, which is immutable.
        if metadata.kind == "Service", spec?.member("clusterIP")?.scalarText != "None" {
            spec = spec?.setting("clusterIP", to: nil).setting("clusterIPs", to: nil)
        }
        if metadata.kind == "Node" {
            let taints = (spec?.member("taints")?.elements ?? []).filter { !Self.isSystemTaint($0) }
            spec = spec?.setting("taints", to: taints.isEmpty ? nil : .array(taints))
        }
        tree =
            whole.setting("status", to: nil).setting("apiVersion", to: nil).setting("spec", to: spec)
            .setting("metadata", to: Self.addingMaps(of: whole.member("metadata"), to: .object([]))).sortedByName
    }

    /// Whether two stored values differ only in their status and their field managers, as after most writes in a
    /// cluster. It costs far less than comparing their settings.
    static func isStatusUpdate(from old: [UInt8], to new: [UInt8]) -> Bool {
        if let before = protobufWithoutStatus(old) { return protobufWithoutStatus(new).map { $0 == before } ?? false }
        guard let before = treeWithoutStatus(old) else { return false }
        return treeWithoutStatus(new) == before
    }

    private static func protobufWithoutStatus(_ value: [UInt8]) -> (type: [String], body: [UInt8])? {
        guard case .protobuf(let apiVersion, let kind, let body) = StoredValue(value),
            let stored = ProtobufMessage(body)?.bytes(metadataField),
            let metadata = ProtobufMessage.replacing(managedFieldsField, in: stored, with: []),
            var rest = ProtobufMessage.replacing(metadataField, in: body, with: [metadata[...]])
        else { return nil }
        for field in APITypes.fields(apiVersion: apiVersion, kind: kind) where field.name.elementsEqual("status".utf8) {
            rest = ProtobufMessage.replacing(field.number, in: rest[...], with: []) ?? rest
        }
        return ([apiVersion, kind], rest)
    }

    private static func treeWithoutStatus(_ value: [UInt8]) -> JSONValue? {
        guard let tree = ObjectDecoder.decode(value), let metadata = tree.member("metadata") else { return nil }
        return tree.setting("status", to: nil).setting("metadata", to: metadata.setting("managedFields", to: nil))
    }

    /// This state, with the values that another one has in these fields.
    func adopting(_ places: [FieldPath], from other: ObjectSettings) -> ObjectSettings {
        var patch = JSONPatch(requiring: [], asIn: whole)
        return ObjectSettings(
            metadata, whole: patch.restore(places, in: whole, to: other.whole).sortedByName,
            numberNames: numberNames.union(other.numberNames))
    }

    /// The values to write over a later state. A Node keeps its present system taints, because an old one could evict
    /// Pods.
    func target(over present: ObjectSettings) -> JSONValue {
        guard metadata.kind == "Node" else { return whole }
        let system = (present.whole.member("spec", "taints")?.elements ?? []).filter(Self.isSystemTaint)
        let taints = (tree.member("spec", "taints")?.elements ?? []) + system
        return whole.setting(
            "spec", to: whole.member("spec")?.setting("taints", to: taints.isEmpty ? nil : .array(taints)))
    }

    private static func isSystemTaint(_ taint: JSONValue) -> Bool {
        systemTaints.contains(taint.member("key")?.scalarText ?? "")
    }

    /// Both maps always exist, so that the first label is a field of its own and not a new map, which others may add
    /// to.
    private static func addingMaps(of metadata: JSONValue?, to base: JSONValue) -> JSONValue {
        let annotations = JSONValue.object(metadata?.member("annotations")?.members ?? [])
        return base.setting("labels", to: .object(metadata?.member("labels")?.members ?? []))
            .setting("annotations", to: transientAnnotations.reduce(annotations) { $0.setting($1, to: nil) })
    }

    /// The data of a Secret is hidden in the result.
    func changes(from old: ObjectSettings) -> [FieldChange] { FieldChange.between(old.side, side) }

    private var side: FieldChange.Side {
        FieldChange.Side(actual: tree, shown: metadata.isSecret ? SecretRedaction.redact(tree) : tree)
    }
}
