import GoCompat
import History

/// The part of the present cluster on which an undelete depends.
package struct ClusterState {
    /// Those of `keysToRead` that exist.
    package var states: [ObjectKey: KeyState] = [:] {
        didSet {
            activeContainers = Set(
                states.filter { $0.key.isContainer && ObjectMetadata($0.value.value)?.deletionTimestamp == nil }.keys)
        }
    }
    /// The objects that this run has written. It never restores one twice, which could undo another client's deletion.
    package var written: Set<ObjectKey> = []
    /// The revisions of those writes and of earlier runs, which identify an object whose UID is encrypted.
    package var ownRevisions: Set<Int64> = []
    private(set) var activeContainers: Set<ObjectKey> = []
    private(set) var addressHolders: [String: ObjectKey] = [:]
    /// The plural names of custom resources, by `GROUP/KIND`.
    private var plurals: [String: String] = [:]

    package init() {}

    /// Call it for the CRDs of `UndeletePlan.outsideOwners`, before `keysToRead`.
    package mutating func addCRD(_ value: [UInt8]) {
        guard let spec = KubernetesObject(value)?.tree.member("spec"), let group = spec.member("group")?.scalarText,
            let kind = spec.member("names", "kind")?.scalarText
        else { return }
        plurals["\(group)/\(kind)"] = spec.member("names", "plural")?.scalarText
    }

    package mutating func addService(_ key: ObjectKey, _ value: [UInt8]) {
        for address in Self.addresses(ofService: value) { addressHolders[address] = key }
    }

    package func keysToRead(for plan: UndeletePlan) -> Set<ObjectKey> {
        Set(plan.items.flatMap { [$0.key] + $0.key.containers }).union(plan.items.compactMap(Self.volume))
            .union(plan.items.compactMap { $0.host ?? Self.protectingClaim(ofVolume: $0)?.key })
            .union(plan.outsideOwners.flatMap { possibleKeys(of: $0.owner, from: $0.dependent) })
    }

    // MARK: Owners

    /// Whether the garbage collector would find the owner absent. False if its kind is unknown.
    func lacks(_ owner: ObjectMetadata.Owner, of dependent: ObjectKey) -> Bool {
        let keys = possibleKeys(of: owner, from: dependent)
        guard let state = keys.compactMap({ states[$0] }).first else { return !keys.isEmpty }
        guard let found = ObjectMetadata(state.value) else { return false }
        return found.uid != owner.uid || found.deletionTimestamp != nil && found.finalizers.contains("foregroundDeletion")
    }

    /// A reference does not say whether the owner has a namespace.
    private func possibleKeys(of owner: ObjectMetadata.Owner, from dependent: ObjectKey) -> [ObjectKey] {
        let (isBuiltIn, kind) = (["", "apps", "batch"].contains(owner.group), owner.kind.lowercased())
        guard let resource = isBuiltIn ? (kind.hasSuffix("s") ? kind : kind + "s") : plurals["\(owner.group)/\(owner.kind)"]
        else {
            return []
        }
        return [dependent.namespace, ""].map {
            ObjectKey(group: isBuiltIn ? "" : owner.group, resource: resource, namespace: $0, name: owner.name)
        }
    }

    // MARK: Addresses and volumes

    /// Such as `cluster IP 10.0.0.7` and `node port 30080`.
    static func addresses(ofService value: [UInt8]) -> [String] {
        guard let spec = KubernetesObject(value)?.tree.member("spec") else { return [] }
        let ips: [JSONValue?] = [spec.member("clusterIP")] + (spec.member("clusterIPs")?.elements ?? [])
        let ports = [spec.member("healthCheckNodePort")] + (spec.member("ports")?.elements ?? []).map { $0.member("nodePort") }
        func named(_ noun: String, _ values: [JSONValue?]) -> [String] {
            values.compactMap { $0?.scalarText }.filter { !["", "None", "0"].contains($0) }.map { "\(noun) \($0)" }
        }
        return named("cluster IP", ips) + named("node port", ports)
    }

    private static func volume(ofClaim item: UndeletePlan.Item) -> ObjectKey? {
        guard item.key.qualifiedResource == "persistentvolumeclaims",
            let name = KubernetesObject(item.target.value)?.tree.member("spec", "volumeName")?.scalarText, !name.isEmpty
        else { return nil }
        return ObjectKey(resource: "persistentvolumes", name: name)
    }

    /// The claim without which Kubernetes deletes a volume's storage.
    private static func protectingClaim(ofVolume item: UndeletePlan.Item) -> (key: ObjectKey, uid: String)? {
        guard item.key.qualifiedResource == "persistentvolumes",
            let spec = KubernetesObject(item.target.value)?.tree.member("spec"),
            ["Delete", "Recycle"].contains(spec.member("persistentVolumeReclaimPolicy")?.scalarText)
        else { return nil }
        func field(_ name: String) -> String { spec.member("claimRef", name)?.scalarText ?? "" }
        let key = ObjectKey(resource: "persistentvolumeclaims", namespace: field("namespace"), name: field("name"))
        return field("uid").isEmpty ? nil : (key, field("uid"))
    }

    func missingClaim(ofVolume item: UndeletePlan.Item) -> ObjectKey? {
        guard let (key, uid) = Self.protectingClaim(ofVolume: item) else { return nil }
        let claim = states[key].flatMap { ObjectMetadata($0.value) }
        return claim?.uid == uid && claim?.deletionTimestamp == nil ? nil : key
    }

    /// Describes what writing the object back does not make right. The text is not escaped.
    package func caveat(for item: UndeletePlan.Item) -> String? {
        let notes = [storageCaveat(for: item)].compactMap { $0 } + item.caveats
        return notes.isEmpty ? nil : notes.joined(separator: "; ")
    }

    private func storageCaveat(for item: UndeletePlan.Item) -> String? {
        func deletesStorage(_ volume: KubernetesObject?) -> Bool {
            volume?.tree.member("spec", "persistentVolumeReclaimPolicy")?.scalarText == "Delete"
        }
        if item.node.metadata == nil {
            let reason = StoredValue.isEncrypted(item.target.value) ? "encrypted at rest, and needs its old key" : "not readable"
            return "\(reason); restored byte for byte, with any deletionTimestamp that it had"
        }
        if item.key.qualifiedResource == "persistentvolumes", deletesStorage(KubernetesObject(item.target.value)) {
            return "its reclaim policy is Delete, so its storage may be gone"
        }
        guard let key = Self.volume(ofClaim: item) else { return nil }
        guard let state = states[key] else {
            return "its volume \(key.name) is gone, and probably its storage; the claim will be Lost"
        }
        guard let volume = KubernetesObject(state.value) else { return nil }
        if let holder = volume.tree.member("spec", "claimRef", "uid")?.scalarText, holder != item.node.metadata?.uid {
            return "its volume \(key.name) belongs to another claim now"
        }
        return item.verdict == .restore && deletesStorage(volume)
            ? "its volume \(key.name) was released with the reclaim policy Delete, so its storage may be gone" : nil
    }
}

extension ObjectMetadata.Owner {
    /// Empty for the core group.
    package var group: String { apiVersion.contains("/") ? String(apiVersion.prefix { $0 != "/" }) : "" }
}
