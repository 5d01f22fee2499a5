import Archiving
import History
import HistoryStore
import StateStore
import StorageFiles

extension ArchiveSimulation {
    /// Compares what the members say about the archive with what a restore gives. They have all listed it since its last
    /// change.
    func checkEnd() throws {
        if safety.hasOverlappingUploads { count("runs with overlapping uploads") }
        for cluster in clusters { try check(cluster) }
    }

    /// Like `status`, it takes the problem of one member for that of its cluster. A member that has left the archiving
    /// to another has no files by which it could tell that its volume is old.
    private func check(_ cluster: ScriptedCluster) throws {
        let processes = cluster.members.compactMap(\.process)
        let reports = processes.flatMap(\.archiver.status.destinations)
        let summary = reports.map {
            "outlook \($0.outlook?.rawValue ?? "unknown"), restorable \($0.isRestorable), index \($0.index), lag \($0.lag)"
        }
        note("\(cluster.members.map(\.volume)) at index \(cluster.log.count): \(summary)")
        let hidesData = scenario == .emptyStart && safety.hasTimelines(besides: cluster.timeline)
        guard reports.allSatisfy({ $0.isRestorable && $0.outlook == .clear && $0.lag == 0 }) else {
            // A clone that is shut out disputes the timeline, and nothing tells which of the two is the original.
            let isDisputedByClone: Bool =
                reports.allSatisfy { $0.isRestorable && $0.outlook == .disputed } && clusters.count > 1
            guard hidesData || isDisputedByClone || safety.hasFiles(foreignTo: cluster) else {
                throw Violation("restorable archive", "there is no conflict, but the members report \(summary)")
            }
            let problems = Set(reports.compactMap(\.outlook)).subtracting([.clear])
            guard !problems.isEmpty else { throw Violation("status", "no member names the conflict: \(summary)") }
            let listing: ArchiveListing = try ArchiveSource(archive.bucket).list(
                archive.directory(of: cluster.timeline))
            guard hidesData || Disputes(listing).contains(cluster.timeline) else {
                throw Violation("dispute", "a restore would not ask, although the members report \(summary)")
            }
            for problem in problems { count("outlook \(problem.rawValue)") }
            return
        }
        guard !hidesData else { throw Violation("empty start", "no member reports the earlier timeline") }
        let restored: StateMark
        do { restored = try restore(cluster.timeline) } catch {
            throw Violation("status", "no member reports a problem, but a restore fails: \(error)")
        }
        for state in processes.map({ StateMark($0.store.state) }) where state != restored {
            throw Violation(
                "status", "no member reports a problem at \(state.position), but a restore gives \(restored.position)")
        }
        count("archives replayed")
        // A later base snapshot would hide a lost segment from the restore. An emptied archive may have lost any.
        guard scenario != .emptiedArchive, !safety.hasFiles(foreignTo: cluster) else { return }
        let files = try archive.open(cluster.timeline).open()
        // In a directory, the files of a peer may take the place of a torn one. A base snapshot may be made again.
        if scenario == .undisturbed, let torn = files.unreadable.first(where: { !$0.file.isBase }),
            archive.bucket != nil || cluster.members.count == 1
        {
            throw Violation("history files", "\(torn.file.name) is still torn")
        }
        if let gap = files.gaps.first {
            throw Violation(
                "no history gap", "the archive lacks the entries \(gap.start.index + 1) to \(gap.end.index)")
        }
    }

    /// The state that a restore without any choice gives.
    private func restore(_ timeline: Timeline) throws(StorageError) -> StateMark {
        if let bucket = archive.bucket {
            let verdict = RemoteListing(try bucket.list(bucket.path, CancellationToken())).verdict
            guard case .restore(let target) = verdict, target.timeline == timeline else {
                throw .rejected("the verdict on the bucket is \(verdict)")
            }
        }
        let archived = try archive.open(timeline)
        guard let end = try archived.outline().windows.last?.end.index else { throw .rejected("the archive is empty") }
        let path = "/sim/replay/tree.db"
        defer { try? FileOperations.remove(path) }
        return StateMark(try HistoryReplay(history: archived.openFromBase(end...end)).run(upTo: end, into: path).state)
    }
}
