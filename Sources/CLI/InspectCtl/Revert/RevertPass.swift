/// One pass over the keys of a revert. They come from its saved plan, or for a first preview from the history.
struct RevertPass {
    let source: RevertSource
    let options: RevertPlanner.Options
    let cluster: TargetCluster
    /// kube-apiserver's `--etcd-prefix`.
    let kubernetesPrefix: String
    let warn: (String) -> Void

    /// Reports what a revert would do.
    func preview(_ plan: RevertPlan?, _ writer: inout some RevertWriter, report: RevertReport) async throws {
        try await visitSteps(plan, &writer) { step, _ in report.add(step) }
    }

    /// A key that has changed since the preview is at most a conflict.
    func write(_ plan: RevertPlan, _ writer: inout some RevertWriter, report: RevertReport) async throws {
        let previewed = source.history.now.index
        try await visitSteps(plan, &writer) { step, writer in
            guard step.status == .planned else {
                return report.add(
                    step, isExpected: step.laterChange.map { source.isPreviewed($0, previewIndex: previewed) } ?? true)
            }
            try await writer.write(step) { report.add($0) }
        }
        try await writer.finish { report.add($0) }
    }

    private func visitSteps<Writer: RevertWriter>(
        _ plan: RevertPlan?, _ writer: inout Writer, _ body: (RevertStep, inout Writer) async throws -> Void
    ) async throws {
        let lost = if let plan { plan.lostDirectories } else { try await source.lostDirectories() }
        if !lost.isComplete {
            warn("a parent directory that you may not read, if it is gone, is created again without its TTL")
        }
        var planner = RevertPlanner(options, lost: lost)
        var objects = RevertedObjects(prefix: kubernetesPrefix)
        func visit(_ page: RevertPage) async throws {
            var page = page
            if let plan, try await !source.update(&page, since: plan.header.index) {
                warn(
                    "the history no longer reaches back to the plan; a key that was created and deleted again since is restored"
                )
            }
            let leases = try await writer.liveLeases(
                among: Set(page.undone.compactMap(\.before?.lease)).subtracting([0]))
            for undone in page.undone {
                for step in planner.add(undone, later: page.later[undone.key], liveLeases: leases, now: source.ttlNow) {
                    if source.keys.space == .v3, objects.add(step) { continue }
                    try await body(step, &writer)
                }
            }
        }
        if let plan {
            try await plan.visitPages(in: source.keys.space, visit)
        } else {
            try await source.visitPages(visit)
        }
        source.history.pause()
        let warning = try await objects.terminationWarning(in: cluster)
        for step in planner.finish() + objects.orderedSteps { try await body(step, &writer) }
        if let warning = warning ?? objects.ownerWarning { warn(warning) }
    }
}
