import History
import Kubernetes
import StorageFiles

/// Compares the plan of an undelete with the cluster, and writes it with the planner and the guarded writer of `revert`.
struct UndeleteRun {
    /// kube-apiserver must serve a CRD before the garbage collector asks for its objects, and a controller that is emptying a
    /// rescued namespace must finish its pass. Neither shows in the store.
    private static let containerPause = Duration.seconds(5)
    /// For the controllers to notice the restored objects.
    private static let ownerPause = Duration.seconds(3)
    /// A terminating object changes often, so its guard may fail a few times.
    private static let maxAttempts = 5

    private(set) var plan: UndeletePlan
    private(set) var state = ClusterState()
    private let cluster: TargetCluster
    private let prefix: String

    init(_ plan: UndeletePlan, _ cluster: TargetCluster, prefix: String, earlierRevisions: Set<Int64>) async throws {
        (self.plan, self.cluster, self.prefix) = (plan, cluster, prefix)
        state.ownRevisions = earlierRevisions
        let groups = Set(plan.outsideOwners.map(\.owner.group).filter { $0.contains(".") })
        var crds: [[UInt8]] = []
        if !groups.isEmpty {
            try await cluster.visitKeys(KeySelection(.v3, prefix: ObjectKey(crd: "").bytes(prefix: prefix)), withValues: false) {
                key, _ in
                if groups.contains(where: { key.reversed().starts(with: ".\($0)".utf8.reversed()) }) { crds.append(key) }
            }
        }
        for crd in try await cluster.states(of: crds).values { state.addCRD(crd.value) }
        try await refresh()
    }

    /// Reads the cluster again.
    mutating func refresh(replacingPlan newer: UndeletePlan? = nil) async throws {
        plan = newer ?? plan
        let keys = state.keysToRead(for: plan).map { (object: $0, bytes: $0.bytes(prefix: prefix)) }
        let found = try await cluster.states(of: keys.map(\.bytes))
        state.states = Dictionary(uniqueKeysWithValues: keys.compactMap { key in found[key.bytes].map { (key.object, $0) } })
        if plan.items.contains(where: { $0.key.qualifiedResource == "services" && state.states[$0.key] == nil }) {
            let services = KeySelection(.v3, prefix: ObjectKey(resource: "services", name: "").bytes(prefix: prefix))
            try await cluster.visitKeys(services) { key, service in
                if let key = ObjectKey(key, prefix: prefix) { state.addService(key, service.value) }
            }
        }
        plan.compare(with: state)
    }

    /// Writes the objects that the plan has as writes now, as far as they still are when their turn comes.
    mutating func write(warn: (String) -> Void) async throws {
        let confirmed = plan.items.map(\.verdict.isWrite)
        // A terminating owner cannot wait, because the garbage collector is at work on it.
        let isDelayed = plan.items.map { $0.isDelayed && $0.verdict == .restore }
        var (writer, needsPause) = (cluster.makeWriter(), false)
        for stage in plan.order.stages where stage.joined().contains(where: { confirmed[$0] }) {
            if needsPause { try await Task.sleep(for: Self.containerPause) }
            let items = try await writeStage(
                stage.map { $0.filter { confirmed[$0] && !isDelayed[$0] } }, addsOwners: false, &writer, warn: warn)
            Failpoint.hit("undelete.after-stage")
            needsPause = items.contains { $0.key.isCRD || $0.key.isNamespace && $0.verdict == .rescue }
        }
        let deferred = plan.order.positions.filter { confirmed[$0] && plan.items[$0].defersOwners }
        let delayed = plan.order.positions.filter { isDelayed[$0] }
        guard !deferred.isEmpty || !delayed.isEmpty else { return }
        try await Task.sleep(for: Self.ownerPause)
        _ = try await writeStage(delayed.map { [$0] }, addsOwners: false, &writer, warn: warn)
        _ = try await writeStage(deferred.map { [$0] }, addsOwners: true, &writer, warn: warn)
    }

    /// Returns the objects that it has tried to write.
    private mutating func writeStage(
        _ stage: [WriteOrder.Family], addsOwners: Bool, _ writer: inout V3RevertWriter, warn: (String) -> Void
    )
        async throws -> [UndeletePlan.Item]
    {
        var tried: [UndeletePlan.Item] = []
        for _ in 0..<Self.maxAttempts {
            try await refresh()
            let families = stage.map { $0.map { plan.items[$0] }.filter { $0.verdict.isWrite && $0.awaitsOwners == addsOwners } }
            tried += families.joined()
            let outcomes = try await write(families, &writer)
            state.written.formUnion(outcomes.filter { $0.status == .written }.compactMap { ObjectKey($0.key, prefix: prefix) })
            state.ownRevisions.formUnion(writer.revisions)
            for step in outcomes where ![.written, .alreadyReverted, .conflict].contains(step.status) { warn(step.text) }
            if !outcomes.contains(where: { $0.status == .conflict }) { break }
        }
        return tried
    }

    /// Ends a transaction early rather than within a family.
    private func write(_ families: [[UndeletePlan.Item]], _ writer: inout V3RevertWriter) async throws -> [RevertStep] {
        let leases = try await writer.liveLeases(among: Set(families.joined().map(\.target.lease)).subtracting([0]))
        var planner = RevertPlanner(RevertPlanner.Options(lastOverwritableIndex: 0))
        var (outcomes, pending) = ([RevertStep](), [RevertStep]())
        for family in families {
            var steps: [RevertStep] = []
            for item in family {
                var undone = KeyDifference(before: item.next(after: state.states[item.key]), last: item.change)
                undone.last.after = state.states[item.key]
                for step in planner.add(undone, later: nil, liveLeases: leases, now: 0) {
                    if step.status == .planned { steps.append(step) } else { outcomes.append(step) }
                }
            }
            if !TransactionBatcher.fitsDefaultLimits(pending + steps) {
                try await writer.finish { outcomes.append($0) }
                pending = []
            }
            pending += steps
            for step in steps { try await writer.write(step) { outcomes.append($0) } }
        }
        try await writer.finish { outcomes.append($0) }
        return outcomes
    }

    /// Returns after `duration`, or earlier once a written object has been deleted again.
    mutating func watch(for duration: Duration) async throws {
        let deadline = ContinuousClock.now + duration
        var isLast = false
        while !isLast {
            let next = min(deadline, .now + .seconds(5))
            try await Task.sleep(until: next)
            try await refresh()
            isLast = next == deadline || plan.missing.contains { state.written.contains($0.key) }
        }
    }
}
