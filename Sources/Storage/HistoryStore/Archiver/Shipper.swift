import Codec
import History
import Primitives
import StateStore
import StorageFiles

/// Passes closed segments and base snapshots to one destination in order, and retries until each has arrived.
///
/// In a directory, it skips the files of other members that it sees; see `ArchivePeers`. A command gets every file,
/// because nothing shows where the same command leads on another host.
final class Shipper {
    enum Destination: Equatable {
        case directory(String)
        /// The text of `--archive-command` or, if rclone takes its place, of `--archive-remote`.
        case command(String)
    }

    private struct Running {
        let item: HistoryItem
        let job: ArchiverJob<Delivery.Outcome>
    }

    private let destination: Destination
    private let settings: HistorySettings
    private let identity: Identity
    private let host: ArchiverHost
    private let progressPath: String
    private let transfer: String
    private var peers = ArchivePeers()
    /// The last files that this process has delivered. Skipped ones get no receipt, or two members could each count on
    /// the other.
    private var receipts: [ArchiveReport.Receipt] = []
    /// The `forget` whose files this member still has, if any.
    private var forgetting: Forgetting?
    private var hasReportedWithholding = false
    private var isPostponed = false
    /// Whether the last failure was that the destination has another history.
    private var isContradicted = false
    private var tail: Delivery.Tail?
    private var logEndAtStart: UInt64 = 0
    private var caughtUpIndex: UInt64 = 0
    /// False while a shutdown or a `forget` waits for the archive.
    var mayWaitForPeers = true
    /// Whether the cluster admits no client until the remote has a base snapshot.
    var isFounding = false
    /// Nil unless the destination is `--archive-remote`.
    private var survey: RemoteSurvey?
    private(set) var progress = ArchiveProgress()
    private var running: [Running] = []
    private var backoff = Backoff(from: .seconds(1), to: .seconds(30))
    /// The earliest start of the next delivery, in monotonic nanoseconds.
    private var notBefore = MonotonicTime.min
    private var status: ArchiverStatus.Destination
    /// Whether the gap that retention is making has been counted.
    private var isDropping = false
    private var isStored = true
    /// The check of the directory at the start, so that a failure does not wait for the first segment.
    private var probe: ArchiverJob<Void>?
    /// When the probe or the copy of a segment began, or was last reported as hanging.
    private var waitingSince = MonotonicTime.zero

    private static let hangSeconds = Int64(Failpoint.limit("ETCLITE_ARCHIVE_HANG_SECONDS", otherwise: 30))

    init(
        _ destination: Destination, _ settings: HistorySettings, directory: DataDirectory, identity: Identity,
        host: ArchiverHost
    ) {
        self.destination = destination
        self.settings = settings
        self.identity = identity
        self.host = host
        var name = "dir"
        if case .command = destination {
            name = settings.archiveRemote == nil ? "command" : "remote"
            survey = settings.archiveRemote.map {
                RemoteSurvey(
                    remote: $0, member: identity.member, interval: settings.archiveInterval, staging: directory.transfer
                )
            }
        }
        status = ArchiverStatus.Destination(name: name)
        transfer = directory.transfer
        progressPath = "\(directory.history)/archive-\(status.name).progress"
    }

    var flag: String { "--archive-\(status.name)" }

    private var text: String {
        switch destination {
        case .directory(let text), .command(let text): text
        }
    }

    private var progressKey: String { "\(identity.cluster) \(identity.member) \(text)" }
    private var destinationHash: UInt64 { UInt64(ArchiveProgress.checksum([], "\(flag) \(text)")) }

    /// Nil for a command, so that it has no peers.
    func report(isAvailable: Bool) -> ArchiveReport? {
        guard case .directory = destination else { return nil }
        return ArchiveReport(
            destination: destinationHash, isAvailable: isAvailable && !isFailing && !isPostponed, receipts: receipts)
    }

    /// Call in each step, once the member has caught up.
    func update(caughtUpAt index: UInt64, forgetting: Forgetting?) {
        self.forgetting = forgetting
        caughtUpIndex = index
        if progress.firstEntry == 0 { startOver(after: index) }
        // The members that were present have run their command for all that is forgotten, and the archive may be a
        // clean one by now.
        if case .command = destination, let entry = forgetting?.entry, entry > logEndAtStart, entry <= index,
            !isWithholding
        {
            progress.firstEntry = entry + 1
            store()
        }
        if let forgetting, isWithholding, !hasReportedWithholding {
            host.report(.withheld(destination: flag, upTo: forgetting.upTo))
        }
        hasReportedWithholding = isWithholding
    }

    /// Treats the destination as a new one.
    private func startOver(after index: UInt64) {
        progress = ArchiveProgress()
        receipts = []
        tail = nil
        progress.firstEntry = index + 1
        store()
    }

    /// An archive that is older than a `forget` must get no gap, and a newer one must get nothing that was forgotten.
    var isWithholding: Bool { forgetting.map { $0.entry < progress.firstEntry } ?? false }

    /// Whether the file has yet to be delivered.
    func awaits(_ item: HistoryItem) -> Bool {
        progress.lacks(item) && !(isWithholding && item.isErased(by: forgetting))
    }

    func updatePeers(_ reports: ArchiveMailbox.Incoming, index: UInt64, at now: MonotonicTime) {
        peers.update(reports, destination: destinationHash, index: index, at: now)
    }

    var hasPeers: Bool { !peers.isEmpty }
    var isFailing: Bool { backoff.isFailing }
    var isRunning: Bool { !running.isEmpty }
    var returnOutlook: ReturnOutlook? {
        guard let survey, isFailing, survey.outlook != .twoHistories else { return survey?.outlook }
        return isContradicted ? .otherTimeline : .unreachable
    }

    /// No segment precedes the base snapshot of a founding, so that its timeline can be restored as soon as it exists.
    var awaitsFirstBase: Bool { isFounding && survey != nil && progress.base == 0 }

    /// Reads the progress of earlier processes, unless it is ahead of the Raft log because the databases were replaced.
    func load(logEnd: UInt64, at now: MonotonicTime) {
        logEndAtStart = logEnd
        let stored = ArchiveProgress(path: progressPath, key: progressKey)
        if max(stored.end, stored.base) <= logEnd { progress = stored } else { store() }
        guard case .directory(let archive) = destination else { return }
        waitingSince = now
        probe = ArchiverJob(.archive, on: host) { [isNew] (_) throws(StorageError) in
            try Delivery.prepare(archive, isNew: isNew)
        }
    }

    private var isNew: Bool { progress.end == 0 && progress.base == 0 }

    /// Reports a failed probe, and a volume that hangs. A command has a timeout of its own.
    private func checkDirectory(at now: MonotonicTime) {
        guard case .directory(let archive) = destination else { return }
        func report(_ error: StorageError) {
            status.failures += 1
            host.report(.archiveUnusable(error))
        }
        if let result = probe?.result {
            probe = nil
            if case .failure(let error) = result { report(error) }
        }
        guard probe != nil || running.contains(where: { !$0.item.file.isBase }),
            now - waitingSince >= Self.hangSeconds * HistorySettings.second
        else { return }
        waitingSince = now
        report(.failed("\(archive) has not responded for \(Self.hangSeconds) s; check its volume"))
    }

    /// Reports a listing that has failed, that has another history, or that lacks what was uploaded.
    private func checkRemote(stateIndex: UInt64, at now: MonotonicTime) {
        guard let remote = survey?.remote, running.isEmpty else { return }
        do throws(StorageError) {
            let lastIndex = max(logEndAtStart, stateIndex)
            let lacksUploads = try survey?.collect(uploadedEnd: progress.end, lastIndex: lastIndex, at: now) == true
            // Starting over would let a `forget` erase writes that no archive has.
            guard lacksUploads, forgetting == nil else { return }
            host.report(.remoteEmptied(remote))
            startOver(after: stateIndex)
        } catch { host.report(.remoteUnusable(error)) }
        status.failures += 1
    }

    /// Without the progress, the next process archives some files again, and takes those that are gone by then for a
    /// gap.
    private func store() {
        do throws(StorageError) {
            try FileOperations.makeDurableDirectory(FileOperations.directoryOf(progressPath), withParents: false)
            try progress.store(at: progressPath, key: progressKey)
            isStored = true
        } catch {
            if isStored { host.report(.progressNotStored(destination: flag, error)) }
            isStored = false
        }
    }

    /// Collects finished deliveries. Returns the local files that proved to be corrupt or missing.
    func collect(stateIndex: UInt64, at time: ArchiverTime) -> [(item: HistoryItem, error: StorageError)] {
        assert(
            running.count <= 1 || running.count == 2 && running[0].item.file.isBase != running[1].item.file.isBase,
            "archive: at most one segment and one base snapshot are on their way")
        if !isStored { store() }
        var unusable: [(item: HistoryItem, error: StorageError)] = []
        for delivery in running {
            guard var result = delivery.job.result else { continue }
            // Starting over would let the `forget` erase writes that no archive has.
            if case .success(.filesMissing(let path)) = result, forgetting?.entry ?? 0 > caughtUpIndex {
                result = .failure(
                    .failed("\(path) lacks its files; mount its volume, or restart the member if you have emptied it"))
            }
            running.removeAll { $0.job === delivery.job }
            isPostponed = false
            switch result {
            case .success(.archived(let substitutes, let tail)):
                if let tail, !delivery.item.file.isBase {
                    peers.separate = tail.separate
                    self.tail = tail
                }
                record(delivery.item, substitutes: substitutes, at: time)
            case .success(.filesMissing(let path)):
                status.failures += 1
                host.report(.archiveEmptied(path: path))
                startOver(after: stateIndex)
            case .success(.beginsAfterForgetting): startOver(after: stateIndex)
            case .success(.postponed):
                isPostponed = true
                notBefore = time.monotonic + HistorySettings.second
            case .failure where delivery.job.cancellation.isCancelled: break
            case .failure(let error):
                // The operator may repair the failure by moving files of the archive.
                tail = nil
                isContradicted = if case .rejected = error { true } else { false }
                status.failures += 1
                let seconds = backoff.recordFailure().components.seconds
                notBefore = time.monotonic + seconds * HistorySettings.second
                host.report(.shippingFailed(destination: flag, delivery.item.file, error, retrySeconds: seconds))
                switch error {
                case .corrupted(let file, _, _), .removed(let file):
                    if file == delivery.item.path { unusable.append((delivery.item, error)) }
                default: break
                }
            }
        }
        checkDirectory(at: time.monotonic)
        checkRemote(stateIndex: stateIndex, at: time.monotonic)
        return unusable
    }

    private func record(_ item: HistoryItem, substitutes: [HistoryFile], at time: ArchiverTime) {
        assert(
            !item.file.isOpen && item.timeline != Timeline.unassigned,
            "archive: only a closed file with a timeline is delivered")
        if isFailing { host.report(.shippingRecovered(destination: flag)) }
        endBackoff()
        survey?.handleUpload(of: item, in: Timeline(cluster: identity.cluster, number: item.timeline))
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
        store()
    }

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
        hasPeers && mayWaitForPeers && time.monotonic - item.writtenAt < settings.maxPeerWait
    }

    private func isLeftToPeer(_ item: HistoryItem, at time: ArchiverTime) -> Bool {
        mayRelyOnPeers(for: item) && mayWait(with: item, at: time)
            && peers.hasArchiver(before: identity.member, at: time.monotonic)
            && (!item.file.isBase
                || progress.canSkipBases(of: item.timeline, wallTime: time.wall, interval: settings.archiveBaseInterval))
    }

    /// Starts the next deliveries. The command runs for one file at a time. In the directory, segments do not wait for
    /// a base snapshot, whose copy may take much longer than the archive interval.
    ///
    /// - Parameter previous: The destination that must have a file first.
    func start(_ contents: HistoryContents, staged: HistoryItem?, after previous: Shipper?, at time: ArchiverTime) {
        let now = time.monotonic
        guard now >= notBefore else { return }
        let present = Timeline(cluster: identity.cluster, number: contents.timeline)
        if !isFailing { survey?.startIfDue(for: present, progress, on: host, at: now) }
        for item in next(contents, staged: staged) {
            let isReady = !item.file.isOpen && item.timeline != Timeline.unassigned && previous?.awaits(item) != true
            let substitutes = substitutes(for: item)
            if substitutes.isEmpty, item != staged, isLeftToPeer(item, at: time) {
                if item.file.isBase, item.end <= progress.end {
                    progress.skip(base: item)
                    store()
                }
                continue
            }
            let delivery = Delivery(
                item: item, timeline: Timeline(cluster: identity.cluster, number: item.timeline),
                archive: settings.archiveDirectory, substitutes: substitutes,
                lastIndex: max(logEndAtStart, contents.state.index, item.end),
                reach: progress.timeline == item.timeline ? 0 : contents.endOfWindow(with: item),
                forgottenUpTo: item.isErased(by: forgetting) ? forgetting?.upTo : nil,
                mayPostpone: mayWait(with: item, at: time))
            switch destination {
            case .directory(let archive):
                guard isReady, !running.contains(where: { $0.item.file.isBase == item.file.isBase }) else { continue }
                // A command may move the files away.
                let expected = settings.archiveCommand == nil ? progress.lastIndex(of: item.timeline) : nil
                if !item.file.isBase { waitingSince = now }
                let newest = peers.files(of: item.timeline).compactMap(\.last)
                let job = ArchiverJob(.archive, on: host) { [isNew, tail] (cancellation) throws(StorageError) in
                    try Delivery.prepare(archive, isNew: isNew)
                    return try delivery.copy(
                        into: archive, expecting: expected, tail: tail, peerFiles: newest, cancellation)
                }
                running.append(Running(item: item, job: job))
            case .command:
                guard isReady, running.isEmpty else { return }
                let isReturning = isFounding && settings.returnsFromRemote
                let upload = survey?.upload(delivery, tail: tail, present: present, isReturning: isReturning)
                let job = ArchiverJob(.archive, on: host) {
                    [transfer, command = host.runCommand] (cancellation) throws(StorageError) in
                    if let upload { return try upload(cancellation) }
                    return try delivery.run(command, staging: transfer, cancellation)
                }
                running.append(Running(item: item, job: job))
            }
        }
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
        backoff.reset()
        notBefore = .min
    }

    /// Ends the deliveries of a process that stops.
    func cancel(_ contents: HistoryContents) {
        survey?.cancel()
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
        status.isRestorable = progress.isRestorable && isContinued && survey?.outlook != .twoHistories
        status.baseIndex = progress.base
        status.lag = next(contents, staged: staged).map { now - $0.createdAt }.max() ?? 0
        return status
    }
}
