import GoCompat
import History

/// Tells whether the workloads of an accident run again: those that it deleted, and those in the namespaces that it
/// began to empty.
///
/// It counts Pods, because the status of a restored workload is the old one until its controller has seen it.
package struct WorkloadCheck {
    /// A workload that has fewer Pods than before the accident.
    package struct Shortfall: Equatable, Sendable {
        package let key: ObjectKey
        package let wanted: PodCount
        package let found: PodCount
        /// Whether a Job or a Pod has ended in failure.
        package let hasFailed: Bool
        /// Whether one of its Pods mounts a claim that has lost its volume, so that waiting is of no use.
        package let lacksVolume: Bool

        package var deficit: Int { max(wanted.active - found.active, 0) + max(wanted.ready - found.ready, 0) }
    }

    package struct PodCount: Equatable, Sendable {
        package var active = 0
        package var ready = 0
        package var stopping = 0
        var succeeded = 0
    }

    /// A write that a workload needs although it was not deleted. Kubernetes deletes the Pods of a namespace first.
    package enum Repair: Sendable {
        /// The Job has counted its deleted Pods as failures, and gets this earlier state back.
        case reset(StoredObject, to: KeyState)
        /// A controller counts the Pods that a terminating namespace rejects as created, and then waits to see that
        /// many.
        case wake(StoredObject, missingPods: Int)

        package var key: ObjectKey {
            switch self {
            case .reset(let object, _), .wake(let object, _): object.key
            }
        }
    }

    /// A controller asks for at most this many Pods at a time.
    private static let maxExpectedPods = 500

    private let heldNamespaces: [String: KeyChange]
    /// The states from before the accident, as far as they have changed.
    private let before: [ObjectKey: StoredObject]
    private let lostPods: [ObjectKey: PodCount]

    package init(_ accident: Accident, _ plan: UndeletePlan) {
        var before: [ObjectKey: StoredObject] = [:]
        for (key, change) in accident.survivors { before[key] = change.before.map { StoredObject(key, $0) } }
        for item in plan.items where Self.isWorkload(item.key) || item.key.qualifiedResource == "pods" {
            guard let member = item.member, item.change.objectExisted(before: member.deletionStart) else { continue }
            before[item.key] = item.target
        }
        self.before = before
        heldNamespaces = accident.heldNamespaces
        lostPods = Self.countPods(before)
    }

    private static func isWorkload(_ key: ObjectKey) -> Bool {
        RunState.workloadResources.contains(key.qualifiedResource)
    }

    /// Counts each Pod for itself, for its controller, and for the Deployment of that.
    private static func countPods(_ objects: [ObjectKey: StoredObject]) -> [ObjectKey: PodCount] {
        var counts: [ObjectKey: PodCount] = [:]
        for pod in objects.values where pod.key.qualifiedResource == "pods" {
            let controllers = pod.node.owners.filter(\.isBuiltIn).map { $0.builtInKey(in: pod.key.namespace) }
            for key in [pod.key] + controllers + controllers.compactMap({ objects[$0]?.deployment }) {
                if pod.node.isTerminating {
                    counts[key, default: PodCount()].stopping += 1
                } else {
                    counts[key, default: PodCount()].active += pod.run.active
                    counts[key, default: PodCount()].ready += pod.run.ready
                    if pod.run.isFinished, !pod.hasFailed { counts[key, default: PodCount()].succeeded += 1 }
                }
            }
        }
        return counts
    }

    /// The resources of namespaces, as keys without a name, that the cluster's state must include.
    package var directoriesToRead: Set<ObjectKey> {
        var directories: Set<ObjectKey> = []
        for namespace in Set(before.keys.map(\.namespace)).union(heldNamespaces.keys) {
            let resources = ["pods"] + (heldNamespaces[namespace] == nil ? ["replicasets"] : RunState.workloadResources)
            directories.formUnion(resources.map { ObjectKey(resource: $0, namespace: namespace, name: "") })
        }
        return directories
    }

    /// The workloads whose Pods cannot be counted, because they are encrypted.
    package var unreadable: [ObjectKey] { before.values.filter { $0.node.metadata == nil }.map(\.key) }

    private func isSurvivor(_ object: StoredObject) -> Bool {
        Self.isWorkload(object.key) && object.state.created < heldNamespaces[object.key.namespace]?.revision ?? 0
    }

    /// A workload need not be better off than before the accident, nor have more Pods than it asks for now.
    package func shortfalls(of plan: UndeletePlan, in cluster: ClusterState) -> [Shortfall] {
        let pods = Self.countPods(cluster.objects)
        let lostClaims = Set(plan.lostClaims(in: cluster))
        let blocked = Self.countPods(
            cluster.objects.filter { $0.key.resource != "pods" || !lostClaims.isDisjoint(with: $0.value.claims) })
        let checked = cluster.objects.filter { key, object in
            guard !object.node.isDerived, !object.node.isTerminating else { return false }
            return isSurvivor(object) || before[key] != nil && plan[key]?.isMissing == false
        }
        return checked.compactMap { key, object -> Shortfall? in
            if let owner = object.deployment, checked[owner] != nil { return nil }
            let old = (before[key] ?? object).run
            let wanted = PodCount(
                active: min(max(old.active, lostPods[key]?.active ?? 0), object.run.desired),
                ready: min(max(old.ready, lostPods[key]?.ready ?? 0), object.run.desired))
            let shortfall = Shortfall(
                key: key, wanted: wanted, found: pods[key] ?? PodCount(),
                hasFailed: object.run.hasFailed && !old.hasFailed,
                lacksVolume: blocked[key] != nil)
            // The Pods of a Job come and go, so progress counts too.
            let hasProgressed = object.run.successes > old.successes && shortfall.found.active > 0
            return shortfall.hasFailed || shortfall.deficit > 0 && !hasProgressed ? shortfall : nil
        }.sorted { $0.key.qualifiedName < $1.key.qualifiedName }
    }

    /// The Jobs that have counted a success of a Pod that the accident stopped.
    ///
    /// Many programs exit with 0 on SIGTERM. Such a Job is only named: the Pod may as well have finished work that must
    /// not run twice.
    package func interruptedJobs(of plan: UndeletePlan, in cluster: ClusterState) -> [ObjectKey] {
        let start = plan.items.filter { $0.key.resource == "pods" }.map(\.change.revision).min() ?? 0
        let laterPods = Self.countPods(cluster.objects.filter { $0.value.state.modified > start })
        return before.filter { key, old in
            guard key.qualifiedResource == "jobs", let job = cluster.objects[key],
                job.node.metadata?.uid == old.node.metadata?.uid
            else { return false }
            if let healthy = plan[key]?.member?.healthySource?.before,
                StoredObject(key, healthy).run.successes < old.run.successes
            {
                return true
            }
            guard let lost = lostPods[key], lost.active > 0 else { return false }
            return job.run.successes - old.run.successes > laterPods[key]?.succeeded ?? 0
        }.keys.sorted { $0.qualifiedName < $1.qualifiedName }
    }

    /// The restored workloads that still have Pods from before their deletion, which a lagging garbage collector will
    /// take.
    package func uncollected(of plan: UndeletePlan, in cluster: ClusterState) -> [ObjectKey] {
        let restored = plan.items.filter {
            Self.isWorkload($0.key) && $0.change.after == nil && $0.change.time != 0 && cluster.written.contains($0.key)
        }
        guard let start = restored.map(\.change.revision).min() else { return [] }
        let old = Self.countPods(cluster.objects.filter { $0.key.resource != "pods" || $0.value.state.created < start })
        return restored.map(\.key).filter { old[$0]?.active ?? 0 > 0 }
    }

    package func repairs(of plan: UndeletePlan, in cluster: ClusterState) -> [Repair] {
        let pods = Self.countPods(cluster.objects)
        let arePodsReadable = ![before.values, cluster.objects.values].joined().contains {
            $0.key.resource == "pods" && $0.node.metadata == nil
        }
        return cluster.objects.values.compactMap { object -> Repair? in
            let key = ObjectKey(resource: "namespaces", name: object.key.namespace)
            guard isSurvivor(object), !object.node.isTerminating, object.key.resource != "deployments",
                let namespace = cluster.objects[key], [.rescue, .present].contains(plan[key]?.verdict)
            else { return nil }
            let active = pods[object.key]?.active ?? 0
            // Failures after an earlier rescue are the Job's own.
            let isRecent =
                namespace.node.isTerminating || cluster.written.contains(key)
                || object.state.modified < namespace.state.modified
            if let old = before[object.key], isRecent, !cluster.written.contains(object.key),
                hasOnlyCountedLostPods(object, since: old)
            {
                return .reset(object, to: old.state)
            }
            // Where Pods are encrypted, kube-apiserver may be unable to decode a placeholder.
            guard active < object.run.desired, arePodsReadable else { return nil }
            return .wake(object, missingPods: min(object.run.desired - active, Self.maxExpectedPods))
        }.sorted { $0.key.qualifiedName < $1.key.qualifiedName }
    }

    private func hasOnlyCountedLostPods(_ job: StoredObject, since old: StoredObject) -> Bool {
        let failures = job.run.failures - old.run.failures
        guard failures > 0, failures <= lostPods[job.key]?.active ?? 0,
            job.run.successes == old.run.successes || job.run.hasFailed
        else { return false }
        let specs = [job, old].map { ObjectDecoder.decode($0.state.value)?.member("spec") }
        return specs[0] == specs[1]
    }

    /// Returns a Pod that only its controller notices: it has ended, so nothing runs it, and has no labels, so nothing
    /// counts it.
    package static func placeholder(for controller: StoredObject, uid: String) -> (key: ObjectKey, tree: JSONValue) {
        func object(_ texts: KeyValuePairs<String, String?>) -> JSONValue {
            .object(texts.map { (Array($0.utf8), JSONValue($1 ?? "")) })
        }
        let key = ObjectKey(resource: "pods", namespace: controller.key.namespace, name: "undelete-" + uid)
        let found = controller.node.metadata
        let owner = object([
            "apiVersion": found?.apiVersion, "kind": found?.kind, "name": controller.key.name, "uid": found?.uid,
        ])
        let metadata = object(["name": key.name, "namespace": key.namespace, "uid": uid])
            .setting("ownerReferences", to: .array([owner.setting("controller", to: .bool(true))]))
        let spec = object([:]).setting("containers", to: .array([object(["name": "none", "image": "none"])]))
        let pod = object(["apiVersion": "v1", "kind": "Pod"]).setting("metadata", to: metadata).setting(
            "spec", to: spec)
        return (key, pod.setting("status", to: object(["phase": "Failed"])))
    }
}
