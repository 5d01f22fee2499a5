import History
import Kubernetes

/// The keys of a Kubernetes cluster, as the page groups them.
///
/// A namespace has keys below many prefixes. The page selects it as if it were one: `/registry/*/shop/`, or
/// `/registry/*//` for the objects without a namespace.
struct ObjectLayout {
    /// The `--etcd-prefix` of kube-apiserver.
    let prefix: String

    var allKeys: KeySelection { KeySelection(.v3, prefix: ObjectKey.root(prefix)) }
    var namespaceKeys: KeySelection { KeySelection(.v3, prefix: bytes(Self.key(ofNamespace: ""))) }

    static func key(ofNamespace name: String) -> ObjectKey { ObjectKey(resource: "namespaces", name: name) }

    func object(_ key: [UInt8]) -> ObjectKey? { ObjectKey(key, prefix: prefix) }
    func bytes(_ object: ObjectKey) -> [UInt8] { object.bytes(prefix: prefix) }

    func selector(ofNamespace name: String) -> [UInt8] { ObjectKey.root(prefix) + Array("*/\(name)/".utf8) }

    func namespace(ofSelector selector: [UInt8]) -> String? {
        let start = ObjectKey.root(prefix) + Array("*/".utf8)
        guard selector.starts(with: start), selector.count > start.count, selector.last == UIScope.slash else {
            return nil
        }
        return String(validating: selector.dropFirst(start.count).dropLast(), as: UTF8.self)
    }

    /// Returns a test for the namespace's own key and those of its contents.
    func membership(inNamespace name: String) -> ([UInt8]) -> Bool {
        if name.isEmpty { return { object($0)?.namespace == "" } }
        let own = bytes(Self.key(ofNamespace: name))
        let component = Array("/\(name)/".utf8)
        return { key in
            // Comparing bytes first spares most keys the parsing.
            key == own
                || Self.directory(of: key).suffix(component.count) == component[...] && object(key)?.namespace == name
        }
    }

    /// The key up to its last slash.
    static func directory(of key: [UInt8]) -> ArraySlice<UInt8> {
        key[..<((key.lastIndex(of: UIScope.slash) ?? -1) + 1)]
    }

    /// The prefixes of leases and events, and the key with which the API servers coordinate compactions.
    var noisyPrefixes: [[UInt8]] {
        ObjectKey.ephemeralResources.map { bytes(ObjectKey(resource: $0, name: "")) } + [Array("compact_rev_key".utf8)]
    }

    /// Whether a kubelet only reported the same status again.
    func isNodeHeartbeat(_ difference: KeyDifference) -> Bool {
        guard object(difference.key)?.qualifiedResource == "nodes",
            let old = difference.before.flatMap({ KubernetesObject($0.value) }),
            let new = difference.after.flatMap({ KubernetesObject($0.value) })
        else { return false }
        let fields = new.changes(from: old)
        return (1..<FieldChange.maxCount).contains(fields.count)
            && fields.allSatisfy { $0.path.hasPrefix("status.conditions[") && $0.path.hasSuffix("].lastHeartbeatTime") }
    }
}
