import Codec
import History
import HistoryStore
import Raft
import StateStore
import StorageFiles

/// A member's checks of an archive that can be listed: a directory or a remote.
///
/// From time to time, and whenever a delivery needs a new `ArchiveView`, it lists the archive and asks three questions.
/// Does it still have what this member has delivered? Does it have entries with this member's ID that the member has
/// never had? Do the segments that overlap agree? One job runs at a time, because a listing takes much memory. Confined
/// to the archiver's thread. See "The audit" in docs/architecture/archive.md.
final class ArchiveAudit {
    enum Finding {
        /// The archive lacks what this member has delivered, as after it was emptied or its volume was unmounted.
        case deliveriesLost(directory: String)
        /// A delivery that waits for this listing cannot begin.
        case notListed(StorageError)
        /// Stops no delivery.
        case problem(StorageError)
    }

    /// The member, as far as the checks depend on it.
    struct Member {
        let timeline: Timeline
        let progress: ArchiveProgress
        /// The last entry that it has had.
        let lastIndex: UInt64
    }

    /// The conclusions from one listing.
    private struct Survey: Sendable {
        var view: ArchiveView
        var outlook = RestoreOutlook.clear
        var hasLostDeliveries = false
        var isRecorded = true
        var overlaps: [SegmentOverlap] = []
        /// The index of the base snapshot from which a restore would start.
        var base: UInt64 = 0
        var nameCount = 0
        /// The last index that the timeline has in the archive.
        var end: UInt64 = 0
        let disputes: Disputes
        /// See `RemoteListing.objection`.
        var objection: RemoteRecord?
        /// The other timelines of a directory.
        var others: Set<Timeline> = []
    }

    private enum Comparison: Sendable {
        case agreeing(Set<SegmentOverlap>)
        case twoHistories(SegmentOverlap)
    }

    private enum Stage {
        /// The progress is that of the start, because the listing may lack what was delivered since.
        case listing(ArchiverJob<Survey>, ArchiveSite, ArchiveProgress)
        /// The outlook holds if no overlap has two histories.
        case comparing(ArchiverJob<Comparison>, ArchiveSite, RestoreOutlook?)
    }

    private let interval: Int64
    /// Whether an archive command may take files out of the directory, so that a missing one is no fault.
    private let mayFilesLeave: Bool
    private let role: TimelineRole
    private let host: ArchiverHost
    private let recorder: DisputeRecorder
    /// As of the last listing of the present timeline.
    private var listed: (disputes: Disputes, end: UInt64)?
    private var stage: Stage?
    /// The start of the next listing. It is `max` while one runs, unless a delivery has outdated that one.
    private var dueAt = MonotonicTime.min
    /// Nil until a listing has succeeded, and after `discardView`.
    private(set) var view: ArchiveView?
    private var listedAt = MonotonicTime.zero
    /// Whether a delivery has begun with `view`. A later listing may lack its file, and so does not replace the view.
    private var isViewInUse = false
    /// The last index that the member had delivered when it last had to start over.
    private var formerEnd: UInt64 = 0
    /// The overlaps of the last listing that need not be fetched again.
    private var agreeing: Set<SegmentOverlap> = []
    /// The timelines that are known to have their `timeline` record, or to need none.
    private(set) var recorded: Set<Timeline> = []
    /// For the member's present timeline; nil until it is known.
    private(set) var outlook: RestoreOutlook?

    init(interval: Int64, mayFilesLeave: Bool, role: TimelineRole, mailbox: ArchiveMailbox, host: ArchiverHost) {
        self.interval = min(interval, 3600 * HistorySettings.second)
        self.mayFilesLeave = mayFilesLeave
        self.role = role
        self.host = host
        recorder = DisputeRecorder(mailbox: mailbox, host: host)
    }

    var isListing: Bool { if case .listing = stage { true } else { false } }

    // MARK: The view

    /// Returns the view for a delivery that begins now. If there is none for its timeline, starts the listing for one.
    ///
    /// The first delivery needs a listing that has just ended. If this member is a clone, the original may have archived
    /// more since the last one.
    ///
    /// - Parameter isUrgent: Whether there may be no time for another listing.
    func takeView(at site: ArchiveSite, _ progress: ArchiveProgress, now: MonotonicTime, isUrgent: Bool) -> ArchiveView?
    {
        if let view, view.timeline == site.timeline {
            isViewInUse = isViewInUse || isUrgent || now - listedAt <= HistorySettings.second
            if isViewInUse { return view }
        } else if view != nil {
            discardView()
        }
        // An old archive may have many overlaps, and new writes come first.
        if !isListing { cancel() }
        startListing(at: site, progress)
        return nil
    }

    /// Makes the next delivery wait for a listing that begins after now.
    func discardView() {
        view = nil
        isViewInUse = false
        if isListing { cancel() }
    }

    /// - Parameter isLast: Whether no other file waits, so that the outlook may have changed.
    func handleDelivery(of file: HistoryFile, in timeline: Timeline, substitutes: [HistoryFile], isLast: Bool) {
        if view?.timeline == timeline { view?.add(file, substitutes: substitutes) }
        if file.isBase || isLast && [nil, .empty, .gap, .unreachable].contains(outlook) { dueAt = .min }
    }

    func handleTimelineRecord(of timeline: Timeline) { recorded.insert(timeline) }

    // MARK: Listing

    func startIfDue(at site: ArchiveSite, _ progress: ArchiveProgress, now: MonotonicTime) {
        if now >= dueAt, site.timeline.number != Timeline.unassigned { startListing(at: site, progress) }
    }

    private func startListing(at site: ArchiveSite, _ progress: ArchiveProgress) {
        guard stage == nil else { return }
        dueAt = .max
        let job = ArchiverJob(.audit, on: host) { [mayFilesLeave, role] (cancellation) throws(StorageError) in
            try site.store.prepare(isNew: progress.isEmpty)
            return try Self.survey(site, mayFilesLeave ? ArchiveProgress() : progress, role: role, cancellation)
        }
        stage = .listing(job, site, progress)
    }

    private static func survey(
        _ site: ArchiveSite, _ progress: ArchiveProgress, role: TimelineRole, _ cancellation: CancellationToken
    )
        throws(StorageError) -> Survey
    {
        let timeline = site.timeline
        let listing = try site.reader.list(site.directory, cancellation)
        let entries = listing[site.prefix]
        let delivered = progress.lastIndex(of: timeline.number)
        var survey = Survey(
            view: ArchiveView(timeline, entries, member: site.member, delivered: delivered), disputes: Disputes(listing)
        )
        let extent = ListedExtent(entries.lazy.map(\.file))
        let readable = entries.lazy.filter { !$0.isCold }
        survey.hasLostDeliveries =
            delivered != nil && survey.view.anchor == nil
            || progress.timeline == timeline.number && progress.end > 0 && progress.isRestorable
                && extent.restorableEnd ?? 0 < progress.end
        survey.overlaps = SegmentOverlap.all(among: readable)
        if site.store.isLocal {
            // One member archives for all there, so a clone's files may have another ID than the original's.
            // Members that name it by different paths each deliver every entry, so the pairs are limited.
            let pairs = SegmentOverlap.all(among: readable, acrossMembers: true).filter { !$0.isOfOneMember }
            survey.overlaps += pairs.suffix(1000)
            let names: Set<String> = try site.reader.list(site.store.path, cancellation).otherNames
            survey.others = Set(names.compactMap { Timeline($0) }).subtracting([timeline])
        }
        survey.base = extent.base
        survey.end = extent.end
        survey.nameCount = listing.count
        let rivalry: RestoreOutlook?
        if site.store.hasRecords {
            let remote = RemoteListing(listing)
            survey.isRecorded = remote.recordedRevisions[timeline] != nil
            survey.view.unseen = remote.neverSeen(by: timeline)
            survey.objection = remote.objection(by: timeline)
            rivalry = remote.rivalry(for: timeline)
        } else if survey.disputes.contains(timeline) {
            rivalry = .disputed
        } else if role == .beganEmpty, entries.first?.file.start == 0 {
            // In a directory, a restore asks for the timeline whenever there are several. That is only a conflict if
            // this one continues none of the others, and it ends when the first segment is pruned.
            rivalry = survey.others.isEmpty ? nil : .noLatestTimeline
        } else {
            rivalry = entries.isEmpty ? .empty : nil
        }
        if let rivalry {
            survey.outlook = rivalry
        } else if extent.restorableEnd != extent.end {
            survey.outlook = .gap
        } else if ListedExtent(readable.map(\.file)).restorableEnd != extent.end {
            survey.outlook = .coldStorage
        }
        return survey
    }

    // MARK: Results

    /// Collects a finished job.
    func collect(for member: Member, at now: MonotonicTime) -> Finding? {
        switch stage {
        case .listing(let job, let site, let progress):
            guard let result = job.result else { return nil }
            stage = nil
            var intervals = 1
            defer { dueAt = min(dueAt, now + Int64(intervals) * interval) }
            if job.cancellation.isCancelled { return nil }
            do throws(StorageError) {
                let survey = try result.get()
                listedAt = now
                // A request lists about 1,000 names, so the listings cost about as many requests as the uploads.
                intervals = min(1 + survey.nameCount / 1000, survey.outlook == .clear ? 60 : 5)
                return take(survey, of: site, listedWith: progress, for: member)
            } catch {
                update(.unreachable)
                return isViewInUse ? .problem(error) : .notListed(error)
            }
        case .comparing(let job, let site, let listed):
            guard let result = job.result else { return nil }
            stage = nil
            if job.cancellation.isCancelled {
                dueAt = .min
                return nil
            }
            do throws(StorageError) {
                switch try result.get() {
                case .agreeing(let overlaps):
                    agreeing.formUnion(overlaps)
                    outlook = listed
                    return nil
                case .twoHistories(let overlap):
                    outlook = .twoHistories
                    dispute(site, at: overlap.index, proof: .contradiction)
                    throw overlap.conflict(at: site)
                }
            } catch {
                update(.unreachable)
                dueAt = min(dueAt, now + interval)
                return .problem(error)
            }
        case nil: return nil
        }
    }

    /// Only a comparison that succeeds ends a known conflict.
    private func update(_ new: RestoreOutlook?) { if outlook != .twoHistories { outlook = new } }

    private func take(_ survey: Survey, of site: ArchiveSite, listedWith progress: ArchiveProgress, for member: Member)
        -> Finding?
    {
        let isPresent = site.timeline == member.timeline
        if survey.isRecorded { recorded.insert(site.timeline) } else { recorded.remove(site.timeline) }
        let deliveredEnd = max(member.progress.end, member.progress.base, formerEnd)
        guard !survey.hasLostDeliveries else {
            formerEnd = deliveredEnd
            if isPresent { outlook = survey.outlook == .clear ? .gap : survey.outlook }
            view = nil
            isViewInUse = false
            return .deliveriesLost(directory: site.directory)
        }
        if !isViewInUse { view = survey.view }
        guard isPresent else { return nil }
        self.listed = (survey.disputes, survey.end)
        if role != .recorder, let objection = survey.objection { recorder.propose(objection, at: site, proof: .rival) }
        if survey.end > member.lastIndex { dispute(site, at: survey.end, proof: .entries(upTo: survey.end)) }
        // A file of this member that it does not remember may have another history. The next delivery compares it.
        let isKnown =
            progress.lastIndex(of: site.timeline.number) != nil
            && survey.view.ownEnd <= deliveredEnd
        // Before its first delivery an archive may well be empty, but a fault that is known stays one.
        let isFault: Bool = survey.outlook == .disputed || survey.outlook != .clear && survey.outlook == outlook
        var listed = isKnown || isFault ? survey.outlook : nil
        if mayFilesLeave, listed == .empty || listed == .gap { listed = nil }
        // An idle member has no delivery that would notice this.
        let conflict = survey.view.conflict(withLogEndingAt: max(member.progress.end, member.lastIndex), at: site)
        if conflict != nil, listed != .disputed {
            listed = .otherTimeline
            update(listed)
        }
        agreeing.formIntersection(survey.overlaps)
        let unknown = survey.overlaps.filter { !agreeing.contains($0) }
        if unknown.isEmpty {
            outlook = listed
        } else {
            // An outage must not end a known conflict, however old its files are.
            let base = outlook == .twoHistories ? 0 : survey.base
            let job = ArchiverJob(.audit, on: host) { (cancellation) throws(StorageError) in
                try Self.compare(unknown, at: site, base: base, cancellation)
            }
            stage = .comparing(job, site, listed)
        }
        return conflict.map(Finding.problem)
    }

    /// - Throws: If it could not be found out whether they agree.
    private static func compare(
        _ overlaps: [SegmentOverlap], at site: ArchiveSite, base: UInt64, _ cancellation: CancellationToken
    ) throws(StorageError) -> Comparison {
        var agreeing: Set<SegmentOverlap> = []
        for overlap in overlaps.reversed() {
            let hasOneHistory: Bool
            do throws(StorageError) { hasOneHistory = try overlap.hasOneHistory(at: site, cancellation) } catch {
                // A restore does without a file that precedes its base snapshot, and does not use a corrupt one.
                // The file of another member may never be readable from here.
                let isDispensable = overlap.index <= base || error.isCorruption || !overlap.isOfOneMember
                if isDispensable, !cancellation.isCancelled { continue }
                throw .failed("two overlapping segments of \(site.directory) could not be compared: \(error)")
            }
            guard hasOneHistory else { return .twoHistories(overlap) }
            agreeing.insert(overlap)
        }
        return .agreeing(agreeing)
    }

    // MARK: Disputes

    var isDisputing: Bool { recorder.isRunning }

    /// Called for a file of the present timeline that the archive contradicts. If the archive is also ahead of the member,
    /// the listing has asked the leader about that.
    func handleContradiction(at site: ArchiveSite, lastIndex: UInt64) {
        if let end = listed?.end, end <= lastIndex { dispute(site, at: end, proof: .contradiction) }
    }

    private func dispute(_ site: ArchiveSite, at index: UInt64, proof: DisputeRecorder.Proof) {
        guard let record = listed?.disputes.record(against: site.timeline, at: index) else { return }
        recorder.propose(record, at: site, proof: proof)
    }

    /// See `DisputeRecorder.step`.
    func recordDisputes() -> Result<RemoteRecord, StorageError>? {
        let result: Result<RemoteRecord, StorageError>? = recorder.step()
        if case .success(.disputed) = result {
            // The next listing would show it too, but a failing member may wait long for that.
            if outlook == .otherTimeline { outlook = .disputed }
            listed = nil
            dueAt = .min
        }
        return result
    }

    /// Ends all work of a process that stops.
    func stop() {
        cancel()
        recorder.cancel()
    }

    private func cancel() {
        switch stage {
        case .listing(let job, _, _): job.cancellation.cancel()
        case .comparing(let job, _, _): job.cancellation.cancel()
        case nil: break
        }
    }
}
