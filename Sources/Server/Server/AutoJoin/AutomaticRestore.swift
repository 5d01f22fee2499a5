import Archiving
import HistoryStore
import Logging
import Primitives
import Recovery
import ReplicaRuntime
import StateStore
import StorageFiles

/// The first member's part of an `--initial-restore` that names the cluster's own remote archive. Confined to the main
/// thread. See docs/architecture/archive.md.
final class AutomaticRestore {
    enum Step {
        case wait(reason: String)
        /// The restore of a whole store into a work directory. The function blocks, and returns the reason to wait
        /// afterwards: the failure, or the checks that follow.
        case download(() -> String)
        /// The archive is marked as new, or its latest state is restored and waits for `InitialRestore.install`.
        case bootstrap
    }

    private let configuration: ServerConfiguration
    private let directory: DataDirectory
    private let rclone: Rclone
    private let cancellation = CancellationToken(when: { Signals.isShutdownPending })
    private let log = Logger(label: "auto-join")
    /// The result of the last listing, and the time of the next.
    private var waiting: (reason: String, until: ContinuousClock.Instant)?
    /// A listing, and the time since which no data file was added to it.
    private var watched: (files: ArchiveListing, since: ContinuousClock.Instant, hasGrown: Bool)?
    private var failure: (target: RemoteListing.Target, reason: String, until: ContinuousClock.Instant)?
    private var reportedLapse: String?
    /// An attempt may download the whole store.
    private var backoff = Backoff(from: .seconds(5), to: .seconds(600))
    /// The state that waits for `InitialRestore.install`, and the timeline that it will begin, which has no number yet.
    private var restored: (target: RemoteListing.Target, successor: Timeline)?

    private var remote: String { rclone.path }
    private var interval: Duration { .nanoseconds(configuration.history.archiveInterval) }

    init(_ configuration: ServerConfiguration, in directory: DataDirectory) {
        self.configuration = configuration
        self.directory = directory
        rclone = Rclone(configuration.initialRestore)
    }

    var hasRestored: Bool { restored != nil }

    /// Lists the archive, if that is due. Call it only when all other members have just been empty.
    func nextStep() -> Step {
        if let waiting, .now < waiting.until { return .wait(reason: waiting.reason) }
        // If rclone hangs, the log would otherwise end with a reason that no longer holds.
        if waiting == nil { log.notice("asking rclone for the files of \(remote)") }
        let start = ContinuousClock.now
        let listed = Result<ArchiveListing, StorageError> { () throws(StorageError) in
            try rclone.list(remote, cancellation)
        }
        let next = ContinuousClock.now + max(min(interval, .seconds(5)), start.duration(to: .now))
        let step: Step =
            switch listed {
            case .success(let files): nextStep(with: files, listedAt: start, nextListing: next)
            case .failure(let error): .wait(reason: error.description)
            }
        waiting = if case .wait(let reason) = step { (reason, next) } else { nil }
        return step
    }

    /// Removes the copy of the store that a restore has left if it was overtaken or killed.
    func removeLeftovers(isJoining: Bool) throws(StorageError) {
        let work = InitialRestore.workDirectory(in: directory).path
        for path in [work, work + ".partial"] { try FileOperations.removeTree(path) }
        if isJoining { try removeAbandonedBootstraps() }
    }

    /// Removes the directories of bootstraps that were given up, because a full store does not fit beside a copy of
    /// itself. They have no write of a client. Call it only when the archive or a leader offers the data again.
    private func removeAbandonedBootstraps() throws(StorageError) {
        let work = InitialRestore.workDirectory(in: directory).path
        for name in FileOperations.names(in: directory.formerMembers) {
            let former = DataDirectory(path: directory.formerMembers + "/" + name)
            guard BootstrapStage(of: former) == .provisional else { continue }
            // In place, an interruption could remove the marks and leave the data for good.
            try FileOperations.removeTree(work)
            try FileOperations.rename(former.path, to: work)
            try FileOperations.removeTree(work)
            log.notice("removed \(former.path), whose bootstrap was given up before it admitted a client")
        }
    }

    private func nextStep(
        with files: ArchiveListing, listedAt time: ContinuousClock.Instant, nextListing: ContinuousClock.Instant
    ) -> Step {
        let listing = RemoteListing(files)
        let lapse = listing.lapse(in: remote)
        if let lapse, lapse != reportedLapse { log.warning("\(lapse)") }
        reportedLapse = lapse
        guard case .restore(let target) = listing.verdict else {
            restored = nil
            if let obstacle = listing.obstacle(in: remote) { return .wait(reason: obstacle) }
            log.notice("\(remote) is marked as new and has no data, so the cluster starts empty")
            return .bootstrap
        }
        if let reason = watch(files, listedAt: time) { return .wait(reason: reason) }
        if let restored, restored.target == target {
            return record(listing.unseen(by: restored.successor)).map(Step.wait) ?? .bootstrap
        }
        if let failure, failure.target == target, .now < failure.until { return .wait(reason: failure.reason) }
        return .download { [self] in
            let reason = attemptRestore(target, of: listing, files: files)
            waiting = (reason, nextListing)
            return reason
        }
    }

    /// Returns the reason to wait afterwards.
    private func attemptRestore(_ target: RemoteListing.Target, of listing: RemoteListing, files: ArchiveListing)
        -> String
    {
        restored = nil
        do throws(StorageError) {
            restored = (target, try restore(target, of: listing, files: files))
            return "it checks that the members and the archive have not changed during the restore"
        } catch {
            let cause = error.commandMessage.split(separator: "\n").map { $0.drop { $0 == " " } }.joined(
                separator: "; ")
            let reason =
                "cannot restore timeline \(target.timeline), and will try again: \(cause). Only if that cannot be "
                + "repaired, accept the loss by naming an earlier index or another timeline: "
                + RemoteListing.chooseCommand(remote, timeline: "\(target.timeline) --to INDEX")
            failure = (target, reason, .now + backoff.recordFailure())
            return reason
        }
    }

    /// Records where the other timelines end. The first upload would be too late for that: a cluster that was only cut
    /// off may upload further writes until then, which this one lacks.
    ///
    /// - Returns: The reason to wait, if that fails.
    private func record(_ ends: [RemoteRecord]) -> String? {
        do throws(StorageError) {
            try rclone.add(ends, scratch: directory.transfer + "/record", cancellation)
            return nil
        } catch {
            return "cannot write to \(remote): \(error); check the store and rclone's configuration"
        }
    }

    /// Returns the reason to wait until no file has been added for one interval.
    private func watch(_ files: ArchiveListing, listedAt time: ContinuousClock.Instant) -> String? {
        var state = watched ?? (files: files, since: .now, hasGrown: false)
        // An upload in progress may have a name of its own.
        let otherNames = files.otherNames.subtracting(state.files.otherNames)
        if files.hasFiles(missingFrom: state.files) || otherNames.contains(where: { RemoteRecord(name: $0) == nil }) {
            state = (files, .now, true)
            restored = nil
            failure = nil
        }
        watched = state
        guard state.since.duration(to: time) < interval else { return nil }
        guard state.hasGrown else {
            return
                "it watches \(remote) for \(interval.components.seconds) s, to see that no cluster still writes there"
        }
        return
            "\(remote) is growing, so a running cluster may own it. If this one is to replace that cluster, stop the "
            + "other; otherwise give this one another --archive-remote and --initial-restore"
    }

    /// Returns the timeline of the restored member.
    private func restore(_ target: RemoteListing.Target, of listing: RemoteListing, files: ArchiveListing)
        throws(StorageError) -> Timeline
    {
        let timeline = target.timeline
        guard let index = target.index ?? listing.restorableEnds[timeline] else {
            let all = listing.timelines.map(\.description).joined(separator: ", ")
            throw .rejected("it has no base snapshot; the timelines are \(all)")
        }
        log.notice("restoring timeline \(timeline) of \(remote)")
        try removeAbandonedBootstraps()
        let builder = try InitialRestore.makeBuilder(in: directory)
        let source = ArchiveSource(
            rclone, listing: files, scratchPrefix: builder.scratch + "/files", cancellation: cancellation)
        let plan = try ArchiveRestore(remote, source: source, timeline: timeline.description, to: .index(index))
        if target.index == nil, let end = listing.ends[timeline], index < end {
            let lost = Int128(plan.newest.time) - Int128(plan.target.time)
            guard plan.newest.index == end, lost >= 0, lost <= configuration.history.archiveInterval else {
                throw .rejected(
                    "a gap follows \(plan.target.label), and would cost more than one --archive-interval: the entries "
                        + "up to index \(end)")
            }
            log.warning("a gap costs the entries \(index + 1) to \(end), which span at most one --archive-interval")
        }
        let recorded = listing.recordedRevisions.values.max() ?? 0
        let member = InitialRestore.firstMember(configuration, knownEnd: recorded)
        try plan.openFiles()
        let defects = plan.notices
        let report = try plan.run(as: member, with: builder)
        for notice in defects + report.notices { log.warning("\(notice)") }
        for error in report.replay.skipped { log.warning("not used: \(error)") }
        let age = max(0, WallClock.systemTime - max(0, plan.target.time)) / HistorySettings.second
        log.notice("restored timeline \(timeline) of \(remote) at \(plan.target.label), which is \(age) s old")
        return Timeline(cluster: report.member.identity.cluster, number: Timeline.unassigned)
    }
}
