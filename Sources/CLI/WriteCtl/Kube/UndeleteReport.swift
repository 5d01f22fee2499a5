import InspectCtl
import Kubernetes
import Presentation
import Recovery

/// The texts of `kube undelete`, as lines.
struct UndeleteReport {
    let accident: Accident
    let reader: ObjectHistoryReader
    let run: UndeleteRun
    let isForTerminal: Bool

    private var plan: UndeletePlan { run.plan }

    var caveats: [ObjectKey: String] {
        let writes = plan.items.filter(\.verdict.isPending)
        return Dictionary(
            uniqueKeysWithValues: writes.compactMap { item in
                plan.caveat(for: item, in: run.state).map { (item.key, $0) }
            })
    }

    var heading: [String] {
        ["Preview: \(plan.summary)."] + accident.deletions.lines + [reader.coverage] + accident.routine.routineLines
    }

    func objects(except shown: Set<ObjectKey> = []) -> [String] {
        plan.order.positions.map { plan.items[$0] }.filter { !shown.contains($0.key) }.lines(
            caveats: caveats, isShort: isForTerminal)
    }

    var warnings: [String] {
        let suspects = accident.suspects.filter { !$0.isLikely }.map {
            "Warning: \($0.key.argumentText) is left alone. It cannot be read, so nothing tells whether this deletion affected it."
        }
        let namesakes = accident.namesakes.suffix(20).map {
            "Warning: \($0.key.argumentText) was also deleted at \($0.change.timeText). For that object, name it with --until \($0.change.index)."
        }
        return run.repairs.map(\.text) + suspects + namesakes + neighbours
    }

    var neighbours: [String] {
        guard !accident.neighbours.isEmpty else { return [] }
        let command = reader.command(
            "undelete", (accident.deletions + accident.neighbours).arguments, keepingFilters: false)
        return ["Warning: this leaves out \(accident.neighbours.keys.countsText), deleted at about the same time:"]
            + accident.neighbours.lines + ["  To undo them too: " + command]
    }

    /// The reasons to believe that the accident took more than the plan has, each with what to do.
    ///
    /// - Parameter revision: That of the cluster before the undelete.
    func doubts(at revision: Int64) -> [String] {
        var doubts = accident.suspects.filter(\.isLikely).map {
            "\($0.key.argumentText) is encrypted or unreadable, and this deletion probably took it or left it terminating. "
                + "Check it with kubectl, and undelete it by name once it is gone."
        }
        let isWindow = reader.selection.object == nil
        if !isWindow, let root = accident.deletions.first?.root, root.node.metadata == nil, root.key.isContainer,
            accident.objectCount == 1
        {
            doubts.append(
                "the start of this deletion is encrypted, so the contents are not found. Select them with --since.")
        }
        for gap in reader.gaps(upTo: revision) {
            let begun = accident.deletions.filter { $0.root.change.index <= gap.start.index }
            if begun.contains(where: { $0.mayContinue(after: gap.start.time) })
                || isWindow && gap.start.index < reader.selection.upTo
            {
                doubts.append(
                    "the history stops at \(gap.start.text), when deletions may have been under way. "
                        + "For the rest, give a --source that has that time, or a backup from before it.")
            }
        }
        doubts += run.shortfalls.filter(\.lacksVolume).map { "\($0.key.argumentText) cannot start without its volume." }
        doubts += plan.lostClaims(in: run.state).map {
            "\($0.argumentText) has lost its volume. Restore that from a backup of the storage. "
                + "Or, to start empty, delete the Lost claim with kubectl and create it again; a StatefulSet creates its own."
        }
        doubts += run.workloads.interruptedJobs(of: plan, in: run.state).map {
            "\($0.argumentText) counts a Pod as succeeded that the accident told to stop, so its work may be incomplete. "
                + "Check its results, and create the Job again if so."
        }
        doubts += accident.doubtfulReleases.map {
            "\($0.argumentText) is encrypted, and Helm may take it for uninstalled. If `helm history` says so, run `helm rollback` to that revision."
        }
        doubts += run.workloads.uncollected(of: plan, in: run.state).map {
            "the garbage collector may still delete the old Pods of \($0.argumentText). Restart kube-controller-manager now, and repeat this."
        }
        if !run.workloads.unreadable.isEmpty {
            doubts.append(
                "nothing tells whether \(run.workloads.unreadable.countsText) run, because they are encrypted. Check them with kubectl."
            )
        }
        if reader.history.isFiltered {
            doubts.append("objects that you may not read are left out. Repeat this as a user who may read all.")
        }
        return doubts
    }

    /// Empty if all objects are back, and all workloads run. The last line awaits a command.
    var failures: [String] {
        let missing = plan.missing
        let shortfalls = run.shortfalls.filter { !$0.lacksVolume }
        var lines = missing.map { $0.text(caveat: nil) }
        if !missing.isEmpty {
            lines.insert("\(missing.count) of \(plan.items.count) objects are not back, or did not stay:", at: 0)
        }
        if !shortfalls.isEmpty { lines += ["these workloads do not run as before:"] + shortfalls.map(\.text) }
        let advice =
            if missing.contains(where: { $0.verdict == .deletedAgain }) {
                "If Kubernetes deleted them again, restart kube-controller-manager, and add --force to:"
            } else if missing.contains(where: { $0.verdict == .namespaceReplaced }) {
                "If the users of the new namespace may have these objects, add --force to:"
            } else {
                "Once the cause is gone, finish and check again with:"
            }
        return lines.isEmpty ? [] : lines + [advice]
    }

    var success: String {
        let others = accident.neighbours.keys.count
        let excluded = reader.traits.excluded
        return "Done: \(plan.summary)."
            + (run.workloads.directoriesToRead.isEmpty ? "" : " Restored and rescued workloads have their Pods.")
            + (others == 0 ? "" : " Still deleted: \(others) more of about that time, see above.")
            + (excluded.all.isEmpty ? "" : " Not recorded, and so not back: \(excluded).")
    }
}
