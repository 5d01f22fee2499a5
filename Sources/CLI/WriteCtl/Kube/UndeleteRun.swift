import Ctl
import EtcdProto
import FoundationEssentials
import History
import InspectCtl
import Kubernetes
import Presentation
import StorageFiles

/// Compares the plan of an undelete with the cluster, and writes it with the guarded writer of `revert`.
final class UndeleteRun {
    /// kube-apiserver must serve a CRD before the garbage collector asks for its objects, which does not show in the
    /// store.
    private static let definitionPause = Duration.seconds(5)
    /// For the garbage collector and the Deployment controller to notice the restored objects.
    private static let wavePause = Duration.seconds(3)
    /// Once the Job controller has ended a Job, it ignores that Job until it has read the end back, a second or more
    /// later.
    private static let resetPause = Duration.seconds(5)
    /// A terminating object changes often, so its guard may fail a few times.
    private static let maxAttempts = 5

    private(set) var plan: UndeletePlan
    private(set) var workloads: WorkloadCheck
    private(set) var state = ClusterState()
    /// The objects that the user has agreed to write or repair.
    var confirmed: Set<ObjectKey> = []

    private let cluster: TargetCluster
    private let prefix: String
    private let options: UndeletePlan.Options
    private let console: Console
    private let writer: V3Writer
    private var woken: Set<ObjectKey> = []
    /// When each state of a failed Job was first seen, by its revision.
    private var failuresSeen: [Int64: ContinuousClock.Instant] = [:]

    /// Those of this run's writes.
    var revisions: [Int64] { writer.revisions }
    var shortfalls: [WorkloadCheck.Shortfall] { workloads.shortfalls(of: plan, in: state) }
    var repairs: [WorkloadCheck.Repair] {
        workloads.repairs(of: plan, in: state).filter { repair in
            if case .wake = repair { !woken.contains(repair.key) } else { true }
        }
    }

    init(
        _ accident: Accident, from log: DeletionLog, _ cluster: TargetCluster, options: UndeletePlan.Options,
        console: Console
    )
        async throws
    {
        self.cluster = cluster
        self.options = options
        self.console = console
        prefix = log.prefix
        writer = V3Writer(cluster)
        plan = UndeletePlan(accident, options: options)
        workloads = WorkloadCheck(accident, plan)
        state.ownRevisions = log.restoringRevisions
        try await survey()
    }

    /// Plans again for an accident that has grown.
    func update(_ accident: Accident) async throws {
        plan = UndeletePlan(accident, options: options)
        workloads = WorkloadCheck(accident, plan)
        try await survey()
    }

    // MARK: Reading

    /// Reads what rarely changes, the kinds of owners and the storage formats, and then the objects.
    private func survey() async throws {
        let groups = Set(plan.outsideOwners.map(\.owner.group).filter { $0.contains(".") })
        var crds: [ObjectKey] = []
        if !groups.isEmpty {
            try await selection(ObjectKey(crd: "")).visitPages { rest in
                let page = try await cluster.names(of: rest)
                crds += page.found.compactMap { ObjectKey($0.key, prefix: prefix) }.filter { key in
                    groups.contains { key.name.hasSuffix(".\($0)") }
                }
                return page.next
            }
        }
        for (key, crd) in try await states(of: crds) { state.addCRD(StoredObject(key, crd)) }

        for targets in Dictionary(grouping: plan.items.map(\.target), by: \.key.qualifiedResource).values {
            let all = selection(ObjectKey(group: targets[0].key.group, resource: targets[0].key.resource, name: ""))
            guard !targets.allSatisfy(state.hasFormat) else { continue }
            do {
                let listing = try await cluster.listing(of: all)
                // The first object usually has the format.
                while !targets.allSatisfy(state.hasFormat), let page = try await listing.nextPage() {
                    for (bytes, found) in page.found {
                        if let key = ObjectKey(bytes, prefix: prefix) { state.addFormat(key, found) }
                    }
                }
            } catch V3.CallError.rejected(_, TargetCluster.deniedMessage) {
                // The history is then filtered too, which the command reports.
            }
        }
        try await refresh()
    }

    /// Reads the objects again, and sets the verdicts.
    func refresh() async throws {
        let keys = state.keysToRead(for: plan)
        var found = try await states(of: Array(keys))
        func list(_ directories: Set<ObjectKey>) async throws {
            for directory in directories {
                try await cluster.listing(of: selection(directory)).visit { bytes, state in
                    if let key = ObjectKey(bytes, prefix: prefix) { found[key] = state }
                }
            }
        }
        // Pods that the user may not read count as missing.
        do { try await list(workloads.directoriesToRead) } catch V3.CallError.rejected(_, TargetCluster.deniedMessage) {
        }
        try await list(plan.rivalPrefixes { found[$0] == nil })
        let now = Int64(Date().timeIntervalSince1970 * 1e9)
        state.update(found, at: now)
        found.merge(try await states(of: Array(state.keysToRead(for: plan).subtracting(keys)))) { $1 }
        state.update(found, at: now)
        plan.compare(with: state)
    }

    private func selection(_ directory: ObjectKey) -> KeySelection {
        KeySelection(.v3, prefix: directory.bytes(prefix: prefix))
    }

    private func states(of keys: [ObjectKey]) async throws -> [ObjectKey: KeyState] {
        let bytes = keys.map { $0.bytes(prefix: prefix) }
        let found = try await cluster.states(of: bytes)
        return Dictionary(
            uniqueKeysWithValues: zip(keys, bytes).compactMap { key, bytes in found[bytes].map { (key, $0) } })
    }

    // MARK: Writing

    /// Makes only the urgent writes. Returns whether there were any.
    func stopAccident() async throws -> Bool {
        let urgent = plan.urgentKeys
        let written = try await write(plan.order.stages.flatMap { $0 }) { urgent.contains(plan.items[$0].key) }
        state.provisional.formUnion(written.filter { !$0.isContainer })
        state.written.subtract(state.provisional)
        return !written.isEmpty
    }

    /// Makes all confirmed writes that are possible now.
    func write() async throws {
        let waves = plan.waves
        // Helm may be waiting for a hook, and remove the release afterwards.
        let releases = plan.items.filter {
            $0.key.isHelmRelease
                && ($0.verdict == .rescue || $0.verdict == .present && state.provisional.contains($0.key))
        }
        var pause = Duration.zero
        for wave in 0...(waves.max() ?? 0) {
            if wave > 0 { pause = max(pause, Self.wavePause) }
            for stage in plan.order.stages {
                let written = try await write(stage, after: pause) { waves[$0] == wave && !plan.items[$0].awaitsOwners }
                if !written.isEmpty { pause = written.contains(where: \.isCRD) ? Self.definitionPause : .zero }
            }
        }
        _ = try await write(plan.items.indices.map { [$0] }, after: Self.wavePause) { plan.items[$0].awaitsOwners }
        state.written.formUnion(state.provisional)
        state.provisional = Set(releases.map(\.key))
        state.written.subtract(state.provisional)
        for repair in repairs where repair.key.containers.allSatisfy(confirmed.contains) { try await apply(repair) }
    }

    /// Returns the keys that it has written. The verdicts are current afterwards.
    private func write(_ families: [WriteOrder.Family], after pause: Duration = .zero, where isIncluded: (Int) -> Bool)
        async throws -> Set<ObjectKey>
    {
        var written: Set<ObjectKey> = []
        func steps() -> [[WriteStep]] {
            let items = families.map {
                $0.filter(isIncluded).map { plan.items[$0] }.filter {
                    $0.verdict.isWrite && confirmed.contains($0.key) && !written.contains($0.key)
                }
            }
            return items.filter { !$0.isEmpty }.map { family in
                family.map { item in
                    let current = state.objects[item.key]?.state
                    return WriteStep(key: item.change.key, current: current, target: item.next(after: current))
                }
            }
        }
        guard !steps().isEmpty else { return [] }
        try await Task.sleep(for: pause)
        try await refresh()
        for _ in 0..<Self.maxAttempts where !steps().isEmpty {
            written.formUnion(try await commit(steps()))
            state.written.formUnion(written)
            try await refresh()
        }
        Failpoint.hit("undelete.after-stage")
        return written
    }

    /// Ends a transaction early rather than within a family. Returns the keys that it has written.
    @discardableResult
    private func commit(_ families: [[WriteStep]]) async throws -> [ObjectKey] {
        var outcomes: [WriteStep] = []
        var pending: [WriteStep] = []
        for steps in families {
            if !TransactionBatcher.fitsDefaultLimits(pending + steps) {
                try await writer.finish { outcomes.append($0) }
                pending = []
            }
            pending += steps
            for step in steps { try await writer.write(step) { outcomes.append($0) } }
        }
        try await writer.finish { outcomes.append($0) }
        state.ownRevisions.formUnion(writer.revisions)
        for step in outcomes where ![.written, .unchanged, .conflict].contains(step.status) {
            console.errorLine(step.text(.revert))
            if let key = ObjectKey(step.key, prefix: prefix) { confirmed.remove(key) }
        }
        return outcomes.filter { $0.status == .written }.compactMap { ObjectKey($0.key, prefix: prefix) }
    }

    private func apply(_ repair: WorkloadCheck.Repair) async throws {
        switch repair {
        case .reset(let job, let target):
            let seen = failuresSeen[job.state.modified] ?? .now
            failuresSeen[job.state.modified] = seen
            if job.hasFailed, .now < seen + Self.resetPause { return }
            state.written.formUnion(
                try await commit([[WriteStep(key: job.key.bytes(prefix: prefix), current: job.state, target: target)]])
            )
        case .wake(let controller, let count):
            let pods = (0..<count).map { _ in
                WorkloadCheck.placeholder(for: controller, uid: UUID().uuidString.lowercased())
            }
            let steps = pods.map {
                WriteStep(
                    key: $0.key.bytes(prefix: prefix),
                    target: KeyState(value: Array($0.tree.line.utf8), created: 0, modified: 0))
            }
            try await commit([steps])
            // Without a guard, because the controller may have disowned them meanwhile.
            for step in steps {
                var removal = Etcdserverpb_RequestOp()
                removal.requestDeleteRange.key = Data(step.key)
                _ = try await cluster.client.call(.transaction, .with { $0.success = [removal] })
            }
            woken.insert(controller.key)
        }
    }
}
