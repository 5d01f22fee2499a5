import Codec
import History
import Primitives
import StateStore
import StorageFiles

/// Passes closed segments and base snapshots to one `ArchiveStore` in order, and retries until each has arrived.
///
/// In a directory, it skips the files of other members that it sees; see `ArchivePeers`. The other stores get every
/// file, because nothing shows where the same command or remote leads on another host.
final class Shipper {
    private struct Running {
        let item: HistoryItem
        let archived: HistoryFile
        let job: ArchiverJob<Delivery.Outcome>
        /// Whether the member has started over since, so that the result does not count.
        var isObsolete = false
    }

    private struct Inquiry {
        let request: ArchiveMailbox.CatchUpRequest
        /// The directory that has lost this member's files, and the file that waits for it. Nil after an absence.
        var loss: (directory: String, waiting: HistoryFile?)?
        var isReported: Bool = false
    }

    private struct Retry {
        var backoff = Backoff(from: .seconds(1), to: .seconds(30))
        /// The earliest start of the next attempt.
        var notBefore = MonotonicTime.min

        /// Returns the seconds until the next attempt.
        mutating func recordFailure(at now: MonotonicTime) -> Int64 {
            let seconds = backoff.recordFailure().components.seconds
            notBefore = now + seconds * HistorySettings.second
            return seconds
        }
    }

    private let store: any ArchiveStore & Sendable
    private let settings: HistorySettings
    private let identity: Identity
    private let role: TimelineRole
    private let mailbox: ArchiveMailbox
    private let host: ArchiverHost
    private let progressPath: String
    private let transfer: String
    /// Nil for a command, which cannot be listed.
    private let audit: ArchiveAudit?
    /// Nil unless the store is a remote.
    private let records: TimelineRecords?
    private var peers = ArchivePeers()
    /// The last files that this process has delivered. Skipped ones get no receipt, or two members could each count on
    /// the other.
    private var receipts: [ArchiveReport.Receipt] = []
    /// The `forget` whose files this member still has, if any.
    private var forgetting: Forgetting?
    private var hasReportedWithholding = false
    private var isPostponed = false
    /// Whether the last failure was that the archive has another history.
    private var isContradicted = false
    private var logEndAtStart: UInt64 = 0
    /// The entries that the cluster has committed while this member was down. For a command, also while it was
    /// paused or cut off.
    private var missed: (after: UInt64, upTo: UInt64?) = (0, nil)
    /// Nothing is delivered while the member finds out whether the cluster has forgotten something.
    private var inquiry: Inquiry?
    /// Nil while the member has a leader.
    private var leaderlessSince: MonotonicTime?
    /// Whether no earlier process of this member has used the destination.
    private var isFirstProcess = false
    private var presentTimeline: UInt32 = Timeline.unassigned
    /// False while a shutdown or a `forget` waits for the archive.
    var mayWaitForPeers = true
    /// Whether the cluster admits no client until the remote has a base snapshot.
    var isFounding = false
    private(set) var progress = ArchiveProgress()
    private var running: [Running] = []
    /// The file that only waits for a listing, if any.
    private var waitingForListing: HistoryFile?
    /// A base snapshot that keeps failing, as one that is too large for the store, must not hold back the segments.
    private var baseRetry = Retry()
    /// For everything else.
    private var retry = Retry()
    /// An earlier timeline of this member, for which the archive has another history.
    private var abandonedTimeline: UInt32?
    private var status: ArchiverStatus.Destination
    /// Whether the gap that retention is making has been counted.
    private var isDropping = false
    private var isStored = true
    /// When the directory last was idle or responded, or was reported as hanging.
    private var waitingSince = MonotonicTime.zero

    /// An ordinary election is over sooner.
    private static let cutOffNanoseconds: Int64 = 3 * HistorySettings.second
    private static let hangSeconds = Int64(Failpoint.limit("ETCLITE_ARCHIVE_HANG_SECONDS", otherwise: 30))

    init(
        _ store: any ArchiveStore & Sendable, _ settings: HistorySettings, directory: DataDirectory, identity: Identity,
        mailbox: ArchiveMailbox, host: ArchiverHost
    ) {
        self.store = store
        self.settings = settings
        self.identity = identity
        self.mailbox = mailbox
        self.host = host
        role = TimelineRole(identity, in: directory)
        let mayFilesLeave = store.kind == .directory && settings.archiveCommand != nil
        audit =
            store.kind == .command
            ? nil
            : ArchiveAudit(
                interval: settings.archiveInterval, mayFilesLeave: mayFilesLeave, role: role, mailbox: mailbox,
                host: host)
        records = store.kind == .remote ? TimelineRecords(host: host) : nil
        status = ArchiverStatus.Destination(name: store.kind.rawValue)
        transfer = directory.transfer
        progressPath = "\(directory.history)/archive-\(status.name).progress"
    }

    var flag: String { "--archive-\(status.name)" }

    /// The value of that flag.
    private var text: String { store.kind == .command ? settings.archiveCommand ?? "" : store.path }
    private var progressKey: String { "\(identity.cluster) \(identity.member) \(text)" }
    private var destinationHash: UInt64 { UInt64(ArchiveProgress.checksum([], "\(flag) \(text)")) }

    private func site(of number: UInt32) -> ArchiveSite {
        ArchiveSite(
            store: store, timeline: Timeline(cluster: identity.cluster, number: number), member: identity.member,
            transfer: transfer)
    }

    /// Only a directory has receipts, and so peers.
    func report(isAvailable: Bool) -> ArchiveReport? {
        guard store.kind == .directory else { return nil }
        return ArchiveReport(
            destination: destinationHash, isAvailable: isAvailable && !isFailing && !isPostponed, receipts: receipts)
    }

    /// Call in each step, once the member has caught up.
    ///
    /// - Parameter stored: The index up to which `forgetting` is known.
    func update(caughtUpAt index: UInt64, stored: UInt64, forgetting: Forgetting?, at now: MonotonicTime) {
        // The operator may empty the archive as soon as the other members have finished.
        if let forgetting, forgetting != self.forgetting { audit?.discardView() }
        self.forgetting = forgetting
        missed.upTo = missed.upTo ?? index
        if progress.firstEntry == 0 { startOver(after: index) }
        if let inquiry, let answer = mailbox.caughtUpIndex(for: inquiry.request), answer <= stored {
            self.inquiry = nil
            if let loss = inquiry.loss {
                handleLoss(in: loss.directory, waiting: loss.waiting, stored: stored, at: now)
            } else {
                missed.upTo = answer
            }
        }
        if isCutOff(at: now) { handleCutOff(stored: stored) }
        // Without receipts, the members that were present have delivered all that is forgotten, and the archive may be
        // a clean one by now.
        if store.kind != .directory, let entry = forgetting?.entry, entry > missed.after, entry <= missed.upTo ?? 0,
            !isWithholding
        {
            progress.firstEntry = entry + 1
            storeProgress()
        }
        if let forgetting, isWithholding, !hasReportedWithholding {
            host.report(.withheld(destination: flag, upTo: forgetting.upTo))
        }
        hasReportedWithholding = isWithholding
    }

    /// Delivers the history again, now that the member knows whether the archive was emptied after a `forget`.
    private func handleLoss(in directory: String, waiting: HistoryFile?, stored: UInt64, at now: MonotonicTime) {
        // Starting over would let the `forget` erase writes that no archive has.
        guard forgetting?.entry ?? 0 <= missed.upTo ?? 0 else {
            let error: StorageError = .failed(
                "\(directory) lacks its files; put them back, or restart the member if you have emptied it")
            if let waiting { fail(waiting.name, error, at: now) } else { report(error) }
            return
        }
        status.failures += 1
        host.report(store.kind == .directory ? .archiveEmptied(path: directory) : .remoteEmptied(directory))
        startOver(after: stored)
    }

    /// The cluster may have gone on without this member, which may thus have missed a `forget`.
    ///
    /// - Parameter stored: The last index that it had before.
    func handleAbsence(stored: UInt64) {
        if let audit { return audit.discardView() }
        // Nothing shows whether a command's destination was emptied.
        if inquiry == nil { missed = (stored, stored) }
        inquiry = Inquiry(request: mailbox.requestCatchUp())
    }

    func setHasLeader(_ hasLeader: Bool, at now: MonotonicTime) {
        leaderlessSince = hasLeader ? nil : now
        if !hasLeader { audit?.discardView() }
    }

    private func isCutOff(at now: MonotonicTime) -> Bool {
        leaderlessSince.map { now - $0 >= Self.cutOffNanoseconds } ?? false
    }

    private func handleCutOff(stored: UInt64) {
        if audit == nil, inquiry == nil { handleAbsence(stored: stored) }
        guard let directory = inquiry?.loss?.directory, inquiry?.isReported == false else { return }
        inquiry?.isReported = true
        report(.failed("\(directory) lacks its files, and gets them again once this member has a leader"))
    }

    /// A member that is cut off still gives a command what it has, because it may be the last one.
    private func isHeldByInquiry(at now: MonotonicTime) -> Bool {
        inquiry.map { $0.loss != nil || !isCutOff(at: now) } ?? false
    }

    /// Treats the destination as a new one.
    private func startOver(after index: UInt64) {
        progress = ArchiveProgress()
        receipts = []
        audit?.discardView()
        for offset in running.indices {
            running[offset].isObsolete = true
            running[offset].job.cancellation.cancel()
        }
        progress.firstEntry = index + 1
        storeProgress()
    }

    /// An archive that is older than a `forget` must get no gap, and a newer one must get nothing that was forgotten.
    var isWithholding: Bool { forgetting.map { $0.entry < progress.firstEntry } ?? false }

    /// Whether the file has yet to be delivered.
    func awaits(_ item: HistoryItem) -> Bool {
        progress.lacks(item) && !isLeftOut(item.timeline) && !(isWithholding && item.isErased(by: forgetting))
    }

    /// A member that joins may replay the timeline that was forced to end. If it added to that one, it would outgrow the end
    /// that the survivor has recorded.
    private func isLeftOut(_ timeline: UInt32) -> Bool {
        timeline == abandonedTimeline
            || role == .joined && timeline != presentTimeline
                && ![timeline, presentTimeline].contains(Timeline.unassigned)
    }

    func updatePeers(_ reports: ArchiveMailbox.Incoming, index: UInt64, at now: MonotonicTime) {
        peers.update(reports, destination: destinationHash, index: index, at: now)
    }

    var hasPeers: Bool { !peers.isEmpty }
    var isFailing: Bool { retry.backoff.isFailing || baseRetry.backoff.isFailing }
    var isRunning: Bool {
        !running.isEmpty || waitingForListing != nil || records?.isRunning == true || audit?.isDisputing == true
    }
    /// Whether a file waits for a listing, although the store has not failed so far.
    var awaitsFirstListing: Bool { waitingForListing != nil && status.failures == 0 }

    /// No segment precedes the base snapshot of a founding, so that its timeline can be restored as soon as it exists.
    var awaitsFirstBase: Bool { isFounding && store.kind == .remote && progress.base == 0 }

    /// Reads the progress of earlier processes, unless it is ahead of the Raft log because the databases were replaced.
    func load(logEnd: UInt64, at now: MonotonicTime) {
        logEndAtStart = logEnd
        missed.after = logEnd
        waitingSince = now
        let stored = ArchiveProgress(path: progressPath, key: progressKey)
        isFirstProcess = stored.firstEntry == 0
        if max(stored.end, stored.base) <= logEnd { progress = stored } else { storeProgress() }
    }

    /// Without the progress, the next process archives some files again, and takes those that are gone by then for a
    /// gap.
    private func storeProgress() {
        do throws(StorageError) {
            try FileOperations.makeDurableDirectory(FileOperations.directoryOf(progressPath), withParents: false)
            try progress.store(at: progressPath, key: progressKey)
            isStored = true
        } catch {
            if isStored { host.report(.progressNotStored(destination: flag, error)) }
            isStored = false
        }
    }

    // MARK: Results

    /// Collects finished jobs. Returns the local files that proved to be corrupt or missing.
    func collect(_ contents: HistoryContents, at time: ArchiverTime) -> [(item: HistoryItem, error: StorageError)] {
        assert(
            running.count <= 1 || running.count == 2 && running[0].item.file.isBase != running[1].item.file.isBase,
            "archive: at most one segment and one base snapshot are on their way")
        if !isStored { storeProgress() }
        let now = time.monotonic
        var unusable: [(item: HistoryItem, error: StorageError)] = []
        while let offset = running.firstIndex(where: { $0.job.result != nil }) {
            let delivery = running.remove(at: offset)
            guard let result = delivery.job.result, !delivery.isObsolete else { continue }
            if !delivery.item.file.isBase { waitingSince = now }
            do throws(StorageError) { take(try result.get(), of: delivery, contents, at: time) } catch {
                if delivery.job.cancellation.isCancelled { continue }
                // The operator may repair a failure by moving files of the archive, but segments do not wait for a listing
                // that only a base snapshot needs.
                let isBase = delivery.item.file.isBase
                if !isBase || !contents.segments.contains(where: awaits) { audit?.discardView() }
                fail(delivery.item.file.name, isBase: isBase, error, at: now)
                switch error {
                case .corrupted(let file, _, _), .removed(let file):
                    if file == delivery.item.path { unusable.append((delivery.item, error)) }
                default: break
                }
            }
        }
        switch records?.collect() {
        case .success(let timeline):
            audit?.handleTimelineRecord(of: timeline)
            recover(isBase: false)
        case .failure(let error): fail("the record of its timeline", error, at: now)
        case nil: break
        }
        collectAudit(contents, at: now)
        switch audit?.recordDisputes() {
        case .success(let record): host.report(.disputed(destination: flag, record: record.name))
        case .failure(let error): report(error)
        case nil: break
        }
        reportHangingDirectory(at: now)
        return unusable
    }

    private func take(
        _ outcome: Delivery.Outcome, of delivery: Running, _ contents: HistoryContents, at time: ArchiverTime
    ) {
        let item = delivery.item
        isPostponed = false
        switch outcome {
        case .archived(let substitutes, let separate):
            if !item.file.isBase { peers.separate = separate }
            record(item, substitutes: substitutes, at: time)
            audit?.handleDelivery(
                of: delivery.archived, in: site(of: item.timeline).timeline, substitutes: substitutes,
                isLast: !contents.segments.contains { awaits($0) && !$0.file.isOpen })
        case .contradicted where item.timeline != contents.timeline:
            // After `--force-new-cluster`, its files must not hold up the new timeline, which has their effects.
            abandonedTimeline = item.timeline
            host.report(.timelineLeftOut(destination: flag, site(of: item.timeline).timeline))
            recover(isBase: true)
        case .contradicted(let error):
            audit?.handleContradiction(at: site(of: item.timeline), lastIndex: max(logEndAtStart, contents.state.index))
            audit?.discardView()
            fail(item.file.name, error, at: time.monotonic)
            isContradicted = true
        case .viewOutdated: audit?.discardView()
        case .beginsAfterForgetting: startOver(after: contents.state.index)
        case .postponed:
            isPostponed = true
            audit?.discardView()
            retry.notBefore = time.monotonic + HistorySettings.second
        }
    }

    private func collectAudit(_ contents: HistoryContents, at now: MonotonicTime) {
        let member = ArchiveAudit.Member(
            timeline: site(of: contents.timeline).timeline, progress: progress,
            lastIndex: max(logEndAtStart, contents.state.index))
        let waiting = waitingForListing.take()
        switch (audit?.collect(for: member, at: now), waiting) {
        case (nil, _): break
        case (.deliveriesLost(let directory), _):
            inquiry = Inquiry(request: mailbox.requestCatchUp(), loss: (directory, waiting))
        case (.notListed(let error), let file?): fail(file.name, error, at: now)
        case (.notListed(let error), nil), (.problem(let error), _): report(error)
        }
    }

    /// Reports a volume that hangs. The other stores run programs, which have a time limit.
    private func reportHangingDirectory(at now: MonotonicTime) {
        let isBusy = audit?.isListing == true || running.contains { !$0.item.file.isBase }
        guard store.kind == .directory, isBusy else {
            waitingSince = now
            return
        }
        guard now - waitingSince >= Self.hangSeconds * HistorySettings.second else { return }
        waitingSince = now
        report(.failed("\(store.path) has not responded for \(Self.hangSeconds) s; check its volume"))
    }

    /// Counts a failure that holds up no file so far.
    private func report(_ error: StorageError) {
        status.failures += 1
        host.report(store.kind == .directory ? .archiveUnusable(error) : .remoteUnusable(error))
    }

    private func fail(_ name: String, isBase: Bool = false, _ error: StorageError, at now: MonotonicTime) {
        isPostponed = false
        isContradicted = false
        status.failures += 1
        let seconds = isBase ? baseRetry.recordFailure(at: now) : retry.recordFailure(at: now)
        host.report(.shippingFailed(destination: flag, name: name, error, retrySeconds: seconds))
    }

    private func recover(isBase: Bool) {
        let wasFailing = isFailing
        retry = Retry()
        if isBase { baseRetry = Retry() }
        if wasFailing, !isFailing { host.report(.shippingRecovered(destination: flag)) }
    }

    private func record(_ item: HistoryItem, substitutes: [HistoryFile], at time: ArchiverTime) {
        assert(
            !item.file.isOpen && item.timeline != Timeline.unassigned,
            "archive: only a closed file with a timeline is delivered")
        recover(isBase: item.file.isBase)
        if !item.file.isBase {
            if item.start > progress.end, progress.end > 0 || isDropping {
                if !isDropping { status.gaps += 1 }
                host.report(.archiveGap(destination: flag, first: progress.end + 1, last: item.start))
            }
            isDropping = false
        }
        if substitutes.isEmpty {
            progress.add(item, wallTime: time.wall)
            receipts = receipts.suffix(ArchiveReport.maxReceipts - 1)
            receipts.append(ArchiveReport.Receipt(timeline: item.timeline, start: item.start, end: item.end))
        } else if item.file.isBase {
            progress.skip(base: item)
        } else {
            progress.add(substitutes, for: item, wallTime: time.wall)
            host.report(.archivedByPeer(item.file))
        }
        storeProgress()
    }

    // MARK: Starting

    /// The oldest segment and the oldest base snapshot that the destination lacks, in log order.
    private func next(_ contents: HistoryContents, staged: HistoryItem?) -> [HistoryItem] {
        let base = (contents.bases + [staged].compactMap { $0 }).filter(awaits).min { $0.start < $1.start }
        guard !awaitsFirstBase, let segment = contents.segments.first(where: awaits) else {
            return [base].compactMap { $0 }
        }
        guard let base else { return [segment] }
        // A base snapshot does not wait for the segment in which it lies to be closed.
        return base.start <= segment.start || segment.file.isOpen ? [base, segment] : [segment, base]
    }

    /// A process delivers its first file itself, and so does one after a failure, so that a broken destination shows
    /// before it is needed.
    private func mayRelyOnPeers(for item: HistoryItem) -> Bool {
        !receipts.isEmpty && !isFailing && !peers.isDisputed(item)
    }

    private func substitutes(for item: HistoryItem) -> [HistoryFile] {
        guard !item.file.isBase, mayRelyOnPeers(for: item) else { return [] }
        return peers.substitutes(for: item, after: progress.timeline == item.timeline ? progress.end : 0)
    }

    private func mayWait(with item: HistoryItem, at time: ArchiverTime) -> Bool {
        mayWaitForPeers && time.monotonic - item.writtenAt < settings.maxPeerWait
    }

    private func isLeftToPeer(_ item: HistoryItem, at time: ArchiverTime) -> Bool {
        mayRelyOnPeers(for: item) && mayWait(with: item, at: time)
            && peers.hasArchiver(before: identity.member, at: time.monotonic)
            && (!item.file.isBase
                || progress.canSkipBases(of: item.timeline, wallTime: time.wall, interval: settings.archiveBaseInterval))
    }

    /// Starts the next deliveries, and the audit if it is due.
    ///
    /// - Parameter previous: The destination that must have a file first.
    func start(_ contents: HistoryContents, staged: HistoryItem?, after previous: Shipper?, at time: ArchiverTime) {
        presentTimeline = contents.timeline
        let items = next(contents, staged: staged)
        if !items.contains(where: \.file.isBase) { baseRetry = Retry() }
        guard !isHeldByInquiry(at: time.monotonic), time.monotonic >= retry.notBefore else { return }
        let present = site(of: contents.timeline)
        // The record follows the first file of the timeline, and precedes all others.
        if let records, audit?.view != nil, progress.lastIndex(of: contents.timeline) != nil,
            contents.timeline != Timeline.unassigned, !isRecorded(contents.timeline)
        {
            return records.addTimelineRecord(at: present, state: contents.state)
        }
        for item in items where item.timeline == items[0].timeline {
            let substitutes = substitutes(for: item)
            if substitutes.isEmpty, item != staged, isLeftToPeer(item, at: time) {
                if item.file.isBase, item.end <= progress.end {
                    progress.skip(base: item)
                    storeProgress()
                }
                continue
            }
            let isReady = !item.file.isOpen && item.timeline != Timeline.unassigned && previous?.awaits(item) != true
            if isReady, !item.file.isBase || time.monotonic >= baseRetry.notBefore,
                running.allSatisfy({ mayOverlap($0.item, item) })
            {
                startDelivery(of: item, substitutes: substitutes, contents, at: time)
            }
            guard store.kind == .directory || isRecorded(item.timeline) else { break }
        }
        if !retry.backoff.isFailing { audit?.startIfDue(at: present, progress, now: time.monotonic) }
    }

    /// Whether the archive is known to have all the records that the timeline needs. Nothing is known of a command.
    private func isRecorded(_ timeline: UInt32) -> Bool {
        audit?.recorded.contains(site(of: timeline).timeline) ?? false
    }

    /// A segment does not wait for a base snapshot, whose transfer may take much longer than the archive interval.
    ///
    /// That holds only within a timeline that has its records. Otherwise a `seen` record could name too early an end of
    /// the timeline before it. The command runs for one file at a time.
    private func mayOverlap(_ started: HistoryItem, _ item: HistoryItem) -> Bool {
        started.file.isBase != item.file.isBase && started.timeline == item.timeline && isRecorded(item.timeline)
    }

    private func startDelivery(
        of item: HistoryItem, substitutes: [HistoryFile], _ contents: HistoryContents, at time: ArchiverTime
    ) {
        var delivery = Delivery(item: item, site: site(of: item.timeline))
        if let audit {
            guard
                let view = audit.takeView(at: delivery.site, progress, now: time.monotonic, isUrgent: !mayWaitForPeers)
            else {
                waitingForListing = item.file
                return
            }
            delivery.view = view
            // A base snapshot beyond the listed files cannot be compared, so it waits for the segments that can.
            if item.file.isBase, let segment = contents.segments.first(where: awaits),
                segment.start < item.start, view.reaches(into: segment), !awaitsFirstBase
            {
                return
            }
            // A founder has recorded the other timelines itself, and has not seen what they have uploaded since.
            if role == .beganWithData || role == .recorder, item.timeline == contents.timeline, !view.hasOwnFile,
                !(isFounding && settings.restoresAutomatically)
            {
                delivery.records = view.unseen
            }
        }
        delivery.isFirst = progress.isEmpty
        if store.kind != .directory, let archive = settings.archiveDirectory {
            delivery.copyPath = "\(archive)/\(delivery.site.timeline)/\(item.file.compressed.name)"
        }
        delivery.substitutes = substitutes
        delivery.peerFiles = peers.files(of: item.timeline).compactMap(\.last)
        delivery.lastIndex = max(logEndAtStart, contents.state.index, item.end)
        // Nothing can have been pruned from a timeline that is being bootstrapped.
        if !isFounding { delivery.reach = progress.timeline == item.timeline ? 0 : contents.endOfWindow(with: item) }
        delivery.forgottenUpTo = item.isErased(by: forgetting) ? forgetting?.upTo : nil
        delivery.mayPostpone = mayWait(with: item, at: time)
        let job = ArchiverJob(.archive, on: host) { [delivery] (cancellation) throws(StorageError) in
            try delivery.run(cancellation)
        }
        running.append(Running(item: item, archived: delivery.archived, job: job))
    }

    /// Called for a file that retention has removed. An open file keeps its space, so its delivery must end.
    func handleRemoval(of item: HistoryItem) {
        for delivery in running where delivery.item.file == item.file { delivery.job.cancellation.cancel() }
        guard !item.file.isBase, awaits(item), !isDropping else { return }
        isDropping = true
        status.gaps += 1
        host.report(.droppedUnarchived(destination: flag, first: max(item.start, progress.end) + 1))
    }

    /// Allows another attempt at once.
    func endBackoff() {
        retry = Retry()
        baseRetry = Retry()
    }

    /// Ends the deliveries of a process that stops.
    func cancel(_ contents: HistoryContents) {
        audit?.stop()
        records?.cancel()
        for delivery in running { delivery.job.cancellation.cancel() }
        guard let segment = contents.segments.first(where: awaits) else { return }
        host.report(.unarchivedAtShutdown(destination: flag, first: max(segment.start, progress.end) + 1))
    }

    func status(_ contents: HistoryContents, staged: HistoryItem?, at now: MonotonicTime) -> ArchiverStatus.Destination
    {
        var status = status
        status.index = progress.end
        status.time = progress.endTime
        // The lag covers only the files that still wait, so it says nothing about entries that have been dropped.
        let isContinued = max(progress.end, progress.base) >= contents.window().start.index
        let startsWithBase = progress.end == 0 && progress.base > 0 && progress.baseTimeline == contents.timeline
        // Only a listing can show that a later process runs on an old volume.
        status.outlook = audit == nil && isFirstProcess ? .clear : audit?.outlook
        if audit != nil, isFailing, ![.twoHistories, .disputed].contains(status.outlook) {
            status.outlook = isContradicted ? .otherTimeline : .unreachable
        }
        status.isRestorable =
            (progress.isRestorable || startsWithBase) && isContinued && status.outlook != .twoHistories
        status.hasTimelineRecord = records != nil && isRecorded(contents.timeline)
        status.baseIndex = progress.base
        status.lag = next(contents, staged: staged).map { now - $0.createdAt }.max() ?? 0
        return status
    }
}
