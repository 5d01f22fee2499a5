import Ctl
import InspectCtl
import Kubernetes
import Presentation

/// The Kubernetes objects that a revert writes. They are held in memory until the last key, because their order is not
/// that of their keys.
struct RevertedObjects {
    private static let maxNamedKeys = 5

    /// kube-apiserver's `--etcd-prefix`.
    private let prefix: String
    private var steps: [WriteStep] = []
    private var nodes: [ObjectNode] = []

    init(prefix: String) { self.prefix = prefix }

    var orderedSteps: [WriteStep] { WriteOrder(nodes).positions.map { steps[$0] } }

    /// Returns false if the step writes no Kubernetes object.
    mutating func add(_ step: WriteStep) -> Bool {
        guard step.status == .planned, let value = step.target?.value, let key = ObjectKey(step.key, prefix: prefix)
        else {
            return false
        }
        let node = ObjectNode(key, value: value)
        guard node.metadata != nil || StoredValue.obstacle(to: value, at: step.key) != nil else { return false }
        steps.append(step)
        nodes.append(node)
        return true
    }

    /// A revert has the order of an undelete, but neither its pauses nor its check afterwards.
    var ownerWarning: String? {
        guard nodes.contains(where: { !$0.owners.isEmpty }) else { return nil }
        return "Kubernetes may delete objects again whose owner was deleted, even if it is restored too; "
            + "`etclitectl kube undelete` guards against that, and checks that they stay"
    }

    /// Names the objects that will be terminating after the revert: those that it writes, and their namespaces and
    /// CRDs.
    func terminationWarning(in cluster: TargetCluster) async throws -> String? {
        var keys = zip(steps, nodes).filter { $1.metadata?.deletionTimestamp != nil }.map(\.0.key)
        let containers = Set(nodes.flatMap(\.key.containers)).subtracting(nodes.map(\.key)).map {
            $0.bytes(prefix: prefix)
        }
        do {
            keys += try await cluster.states(of: containers).filter {
                ObjectMetadata($1.value)?.deletionTimestamp != nil
            }.keys
        } catch V3.CallError.rejected(_, TargetCluster.deniedMessage) {
            // A revert needs permissions only for its own keys.
        }
        guard !keys.isEmpty else { return nil }
        let names = keys.map { KeyFormat.format($0) }.sorted().prefix(Self.maxNamedKeys).joined(separator: ", ")
        let more = keys.count > Self.maxNamedKeys ? " and \(keys.count - Self.maxNamedKeys) more" : ""
        return
            "\(names)\(more) will have a deletionTimestamp. Kubernetes deletes such objects again, with their contents and "
            + "dependents; use `etclitectl kube undelete` instead"
    }
}
