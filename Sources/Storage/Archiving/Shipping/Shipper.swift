import Codec
import History
import HistoryStore
import StateStore
import StorageFiles

/// Passes closed segments and base snapshots to one `ArchiveDestination` in order, and retries until each has arrived.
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

    private let store: any ArchiveDestination
    private let settings: HistorySettings
    private let identity: Identity
    private let role: TimelineRole
    private let host: ArchiverHost
    private let progressPath: String
    private let transfer: String
    /// Nil for a command, which cannot be listed.
    private let audit: ArchiveAudit?
    /// Nil unless the store is a remote.
    private let records: TimelineRecords?
    private var peers = ArchivePeers()
    private var forgetRule: ForgetRule
    private var health: DestinationHealth
    private var hasReportedWithholding = false
    private var logEndAtStart: UInt64 = 0
    private var presentTimeline: UInt32 = Timeline.unassigned
    /// False while a shutdown or a `forget` waits for the archive.
    var mayWaitForPeers = true
    /// Whether the cluster admits no client until the remote has a base snapshot.
    var isFounding = false
    private(set) var progress = ArchiveProgress()
    private var running: [Running] = []
    /// The file that only waits for a listing, if any.
    private var waitingForListing: HistoryFile?
    /// An earlier timeline of this member, for which the archive has another history.
    private var abandonedTimeline: UInt32?
    private var isStored = true

    init(
        _ store: any ArchiveDestination, _ settings: HistorySettings, directory: DataDirectory, identity: Identity,
        mailbox: ArchiveMailbox, host: ArchiverHost
    ) {
        self.store = store
        self.settings = settings
        self.identity = identity
        forgetRule = ForgetRule(mailbox: mailbox)
        self.host = host
        role = TimelineRole(identity, in: directory)
        let mayFilesLeave = store.isLocal && settings.archiveCommand != nil
        audit =
            store is any ArchiveReader
            ? ArchiveAudit(
                interval: settings.archiveInterval, mayFilesLeave: mayFilesLeave, role: role, mailbox: mailbox,
                host: host) : nil
        records = store.hasRecords ? TimelineRecords(host: host) : nil
        health = DestinationHealth(of: store, host: host)
        transfer = directory.transfer
        progressPath = "\(directory.history)/archive-\(store.label).progress"
    }

    var flag: String { health.flag }

    /// The value of that flag.
    private var text: String { audit == nil ? settings.archiveCommand ?? "" : store.path }
    private var progressKey: String { "\(identity.cluster) \(identity.member) \(text)" }
    private var destinationHash: UInt64 { UInt64(ArchiveProgress.checksum([], "\(flag) \(text)")) }

    private func site(of number: UInt32) -> ArchiveSite {
        ArchiveSite(
            store: store, timeline: Timeline(cluster: identity.cluster, number: number), member: identity.member,
            transfer: transfer)
    }

    /// Only a directory has receipts, and so peers.
    func report(isAvailable: Bool) -> ArchiveReport? {
        guard store.isLocal else { return nil }
        return ArchiveReport(
            destination: destinationHash, isAvailable: isAvailable && !isFailing && !health.isPostponed,
            receipts: peers.receipts)
    }

    /// Call in each step, once the member has caught up.
    ///
    /// - Parameter stored: The index up to which `forgetting` is known.
    func update(caughtUpAt index: UInt64, stored: UInt64, forgetting: Forgetting?, at now: MonotonicTime) {
        // The operator may empty the archive as soon as the other members have finished.
        if let forgetting, forgetting != self.forgetting { audit?.discardView() }
        if progress.firstEntry == 0 { startOver(after: index) }
        if let loss = forgetRule.update(caughtUpAt: index, stored: stored, forgetting: forgetting) {
            handle(loss, stored: stored, at: now)
        }
        if forgetRule.isCutOff(at: now) {
            if audit == nil, !forgetRule.isAsking { forgetRule.ask(aboutAbsenceAfter: stored) }
            if let directory = forgetRule.takeUnreportedLoss() {
                health.report(
                    .failed("\(directory) lacks its files, and gets them again once this member has a leader"))
            }
        }
        // Without receipts, the members that were present have delivered all that is forgotten, and the archive may be
        // a clean one by now.
        if !store.isLocal, let entry = forgetRule.missedEntry, !isWithholding {
            progress.firstEntry = entry + 1
            storeProgress()
        }
        if let forgetting, isWithholding, !hasReportedWithholding {
            host.report(.withheld(destination: flag, upTo: forgetting.upTo))
        }
        hasReportedWithholding = isWithholding
    }

    /// Delivers the history again, now that the member knows whether the archive was emptied after a `forget`.
    private func handle(_ loss: ForgetRule.Loss, stored: UInt64, at now: MonotonicTime) {
        let (directory, waiting) = loss
        // Starting over would let the `forget` erase writes that no archive has.
        guard !forgetRule.isForgetNew else {
            let error: StorageError = .failed(
                "\(directory) lacks its files; put them back, or restart the member if you have emptied it")
            if let waiting { health.fail(waiting.name, error, at: now) } else { health.report(error) }
            return
        }
        health.status.failures += 1
        host.report(store.isLocal ? .archiveEmptied(path: directory) : .remoteEmptied(directory))
        startOver(after: stored)
    }

    /// The cluster may have gone on without this member, which may thus have missed a `forget`.
    ///
    /// - Parameter stored: The last index that it had before.
    func handleAbsence(stored: UInt64) {
        if let audit { return audit.discardView() }
        // Nothing shows whether a command's destination was emptied.
        forgetRule.ask(aboutAbsenceAfter: stored)
    }

    func setHasLeader(_ hasLeader: Bool, at now: MonotonicTime) {
        forgetRule.leaderlessSince = hasLeader ? nil : now
        if !hasLeader { audit?.discardView() }
    }

    /// Treats the destination as a new one.
    private func startOver(after index: UInt64) {
        progress = ArchiveProgress()
        peers.receipts = []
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
    var isFailing: Bool { health.isFailing }
    private var forgetting: Forgetting? { forgetRule.forgetting }
    var isRunning: Bool {
        !running.isEmpty || waitingForListing != nil || records?.isRunning == true || audit?.isDisputing == true
    }
    /// Whether a file waits for a listing, although the store has not failed so far.
    var awaitsFirstListing: Bool { waitingForListing != nil && health.status.failures == 0 }

    /// No segment precedes the base snapshot of a founding, so that its timeline can be restored as soon as it exists.
    var awaitsFirstBase: Bool { isFounding && store.hasRecords && progress.base == 0 }

    /// Reads the progress of earlier processes, unless it is ahead of the Raft log because the databases were replaced.
    func load(logEnd: UInt64, at now: MonotonicTime) {
        logEndAtStart = logEnd
        forgetRule.missed.after = logEnd
        health.waitingSince = now
        let stored = ArchiveProgress(path: progressPath, key: progressKey)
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
            if !delivery.item.file.isBase { health.waitingSince = now }
            do throws(StorageError) { take(try result.get(), of: delivery, contents, at: time) } catch {
                if delivery.job.cancellation.isCancelled { continue }
                // The operator may repair a failure by moving files of the archive, but segments do not wait for a listing
                // that only a base snapshot needs.
                let isBase = delivery.item.file.isBase
                if !isBase || !contents.segments.contains(where: awaits) { audit?.discardView() }
                health.fail(delivery.item.file.name, isBase: isBase, error, at: now)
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
            health.recover(isBase: false)
        case .failure(let error): health.fail("the record of its timeline", error, at: now)
        case nil: break
        }
        collectAudit(contents, at: now)
        switch audit?.recordDisputes() {
        case .success(let record): host.report(.disputed(destination: flag, record: record.name))
        case .failure(let error): health.report(error)
        case nil: break
        }
        health.reportHang(isBusy: audit?.isListing == true || running.contains { !$0.item.file.isBase }, at: now)
        return unusable
    }

    private func take(
        _ outcome: Delivery.Outcome, of delivery: Running, _ contents: HistoryContents, at time: ArchiverTime
    ) {
        let item = delivery.item
        health.isPostponed = false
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
            health.recover(isBase: true)
        case .contradicted(let error):
            audit?.handleContradiction(at: site(of: item.timeline), lastIndex: max(logEndAtStart, contents.state.index))
            audit?.discardView()
            health.fail(item.file.name, error, at: time.monotonic)
            health.isContradicted = true
        case .viewOutdated: audit?.discardView()
        case .beginsAfterForgetting: startOver(after: contents.state.index)
        case .postponed:
            health.isPostponed = true
            audit?.discardView()
            health.retry.notBefore = time.monotonic + HistorySettings.second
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
            forgetRule.ask(about: (directory, waiting))
        case (.notListed(let error), let file?): health.fail(file.name, error, at: now)
        case (.notListed(let error), nil), (.problem(let error), _): health.report(error)
        }
    }

    private func record(_ item: HistoryItem, substitutes: [HistoryFile], at time: ArchiverTime) {
        assert(
            !item.file.isOpen && item.timeline != Timeline.unassigned,
            "archive: only a closed file with a timeline is delivered")
        health.recover(isBase: item.file.isBase)
        if !item.file.isBase { health.noteArrival(of: item, after: progress.end) }
        if substitutes.isEmpty {
            progress.add(item, wallTime: time.wall)
            peers.addReceipt(for: item)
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

    /// After a failure, the member delivers a file itself, which shows whether the destination works again.
    private func mayRelyOnPeers(for item: HistoryItem) -> Bool { !isFailing && peers.mayDeliver(item) }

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
        if !items.contains(where: \.file.isBase) { health.baseRetry = .init() }
        guard !forgetRule.holdsDeliveries(at: time.monotonic), time.monotonic >= health.retry.notBefore else { return }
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
            if isReady, !item.file.isBase || time.monotonic >= health.baseRetry.notBefore,
                running.allSatisfy({ mayOverlap($0.item, item) })
            {
                startDelivery(of: item, substitutes: substitutes, contents, at: time)
            }
            guard store.isLocal || isRecorded(item.timeline) else { break }
        }
        if !health.retry.backoff.isFailing { audit?.startIfDue(at: present, progress, now: time.monotonic) }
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
        if !store.isLocal, let archive = settings.archiveDirectory {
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
        if !item.file.isBase, awaits(item) { health.noteDrop(of: item, after: progress.end) }
    }

    /// Allows another attempt at once.
    func endBackoff() {
        health.retry = .init()
        health.baseRetry = .init()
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
        var status = health.status
        status.index = progress.end
        status.time = progress.endTime
        // The lag covers only the files that still wait, so it says nothing about entries that have been dropped.
        let isContinued = max(progress.end, progress.base) >= contents.window().start.index
        let startsWithBase = progress.end == 0 && progress.base > 0 && progress.baseTimeline == contents.timeline
        // Only a listing shows what has arrived. A command may exit with 0 and store nothing.
        status.outlook = audit?.outlook
        if audit != nil, isFailing, ![.twoHistories, .disputed].contains(status.outlook) {
            status.outlook = health.isContradicted ? .otherTimeline : .unreachable
        }
        status.isRestorable =
            (progress.isRestorable || startsWithBase) && isContinued && status.outlook != .twoHistories
        status.hasTimelineRecord = records != nil && isRecorded(contents.timeline)
        status.baseIndex = progress.base
        status.lag = next(contents, staged: staged).map { now - $0.createdAt }.max() ?? 0
        return status
    }
}
