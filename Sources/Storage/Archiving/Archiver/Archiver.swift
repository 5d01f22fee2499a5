import Codec
import History
import HistoryStore
import Raft
import StateStore
import StateTransfer
import StorageFiles

/// Maintains a member's history: closes segments, applies the retention, makes base snapshots and feeds the archive.
///
/// It works in short steps that get the time as an argument, so the simulator runs it too. Whatever may take long or
/// hang is passed to the host as `ArchiverWork`, so retention never waits for it. Confined to one thread. See
/// docs/architecture/archive.md#the-archiver.
package final class Archiver {
    private let settings: HistorySettings
    private let maxBytes: Int
    private let volume: String
    private let transfer: String
    /// While the directory is moved aside, the archiver pauses: its paths may lead to the files of a restored member.
    private let memberDirectory: FilePresence
    private let logEnd: UInt64
    private let writer: HistoryWriter
    private let host: ArchiverHost
    private var inventory: HistoryInventory
    private var baseMaker: BaseMaker
    /// The directory comes first, because the command is run on the copy there.
    private var shippers: [Shipper] = []
    private var pruner: Pruner?
    private var budget: HistoryBudget
    private var recentSpace = RecentSpace()
    private var forgetting: (command: Forgetting, done: (StorageError?) -> Void)?
    /// The last `Forgetting.entry` whose files are gone.
    private var forgottenEntry: UInt64
    /// Whether `tree.db` has all that the member missed while it was down, and so tells what the cluster has forgotten.
    private var hasCaughtUp = false
    /// Nothing is archived while this file exists. A founding that is given up would leave a timeline, among which the
    /// next `--initial-restore` could not choose.
    private let holdingMark: String
    /// Nil once the cluster is established.
    private var foundingMark: String?
    private var isLoaded = false
    private var isStopping = false
    /// When the retention of the removed segments ends.
    private var removedRetentionEnd = MonotonicTime.min
    private var hasReportedMissingBase = false
    private var storedShortages: [HistoryShortage]?
    /// When an interruption of the recording was last reported, and whether its end has not been.
    private var reportedInterruption: (at: MonotonicTime, isOpen: Bool)?
    /// While the member is under suspicion, it makes no base snapshot and archives nothing.
    package var isSuspended = false
    /// For any thread.
    package let mailbox = ArchiveMailbox()
    /// As of the last step.
    package private(set) var status = ArchiverStatus()

    /// Gives the writer its limits. The directory is listed only by the first step.
    ///
    /// - Parameter logEnd: The last index of the Raft log before this process applied anything.
    package init(
        _ directory: DataDirectory, _ settings: HistorySettings, writer: HistoryWriter, logEnd: Index,
        lock: StateFileLock, host: ArchiverHost
    ) {
        self.settings = settings
        self.writer = writer
        self.logEnd = logEnd.value
        self.host = host
        volume = directory.member
        transfer = directory.transfer
        foundingMark = MarkerFile.founding.path(in: directory)
        holdingMark = (settings.restoresAutomatically ? MarkerFile.provisional : .founding).path(in: directory)
        memberDirectory = FilePresence([directory.member])
        forgottenEntry = min(directory.forgottenEntry, logEnd.value)
        maxBytes = settings.maxBytes ?? HistoryBudget.defaultMaxBytes(volumeBytes: FileOperations.volumeBytes(volume))
        budget = HistoryBudget(maxBytes: maxBytes, freeBytes: FileOperations.freeBytes(volume), historyBytes: 0)
        inventory = HistoryInventory(writer, logEnd: logEnd.value, report: host.report)
        let archive = settings.archiveDirectory.map { DataDirectory(path: $0).path }
        pruner = Pruner(archive: archive, retention: settings.archiveRetention, identity: writer.identity, host: host)
        baseMaker = BaseMaker(directory, archive: archive, identity: writer.identity, lock: lock, host: host)
        var stores: [any ArchiveDestination] = archive.map { [DirectoryStore($0)] } ?? []
        if let remote = settings.archiveRemote {
            stores.append(host.remoteStore(remote))
        } else if settings.archiveCommand != nil {
            stores.append(ArchiveCommandStore(command: host.runCommand))
        }
        shippers = stores.map { [mailbox] in
            Shipper(
                $0, settings, directory: directory, identity: writer.identity, mailbox: mailbox, host: host)
        }
        writer.setLimits(budget.limits(isArchiving: settings.isArchiving))
    }

    /// - Parameter neededBytes: Free space that a backup, a snapshot or a large deletion needs now.
    package func step(at time: ArchiverTime, neededBytes: Int = 0) {
        guard memberDirectory.isIntact else {
            return mailbox.publish(shippers.compactMap { $0.report(isAvailable: false) })
        }
        let now = time.monotonic
        if !isLoaded {
            isLoaded = true
            baseMaker.removeLeftovers()
            for shipper in shippers { shipper.load(logEnd: logEnd, at: now) }
        }
        collectResults(at: time)
        if let open = inventory.open, mustEnd(open, at: now) { writer.endSegment() }
        let progress = inventory.update(at: time, retention: settings.retention)
        reportInterruption(progress, at: now)
        if let index = mailbox.caughtUpIndex, index <= progress.state.index,
            hasCaughtUp || !FileOperations.exists(holdingMark)
        {
            hasCaughtUp = true
            if let mark = foundingMark, !FileOperations.exists(mark) { foundingMark = nil }
            for shipper in shippers { shipper.isFounding = foundingMark != nil }
            let unfinished = progress.forgetting.entry > forgottenEntry ? progress.forgetting : nil
            for shipper in shippers {
                shipper.update(caughtUpAt: index, stored: progress.state.index, forgetting: unfinished, at: now)
            }
        }
        applyRetention(progress, at: now, neededBytes: neededBytes)
        let reports = mailbox.takeIncoming()
        for shipper in shippers { shipper.updatePeers(reports, index: progress.state.index, at: now) }
        let isAvailable = hasCaughtUp && inventory.isComplete && !isSuspended && !isStopping && !progress.isInterrupted
        mailbox.publish(shippers.compactMap { $0.report(isAvailable: isAvailable) })
        if inventory.isComplete, !isSuspended {
            continueForgetting()
            if !isStopping, forgetting == nil { startBaseIfDue(progress, at: time) }
            for (offset, shipper) in shippers.enumerated() where hasCaughtUp {
                shipper.mayWaitForPeers = !isStopping && forgetting == nil
                shipper.start(
                    inventory.contents, staged: baseMaker.staged, after: offset > 0 ? shippers[0] : nil, at: time)
            }
        }
        if hasCaughtUp, !isSuspended, !isStopping, let directory = shippers.first {
            pruner?.step(directory.progress, at: time)
        }
        updateStatus(progress, at: time)
    }

    /// Call when the whole process has stood still, so that a `forget` which it has missed is not undone.
    package func handlePause() {
        for shipper in shippers where hasCaughtUp { shipper.handleAbsence(stored: inventory.contents.state.index) }
    }

    /// Call at each change, for the same reason.
    package func setHasLeader(_ hasLeader: Bool, at now: MonotonicTime) {
        for shipper in shippers { shipper.setHasLeader(hasLeader, at: now) }
    }

    /// Retention cannot remove an open segment, nor those after it, which exist while entries are applied again after a
    /// restart. A full one need not wait for the next flush to get its key index.
    private func mustEnd(_ open: HistoryItem, at now: MonotonicTime) -> Bool {
        let maxBytes = min(budget.allowedBytes, budget.limits(isArchiving: settings.isArchiving).segmentBytes)
        return now - open.createdAt >= settings.segmentSpan || open.bytes > maxBytes
            || inventory.contents.segments.last?.file != open.file
    }

    private func collectResults(at time: ArchiverTime) {
        let lastMadeAt = baseMaker.lastMadeAt
        if let base = baseMaker.collect(at: time.monotonic) { inventory.add(base: base) }
        // The archive would otherwise have a gap before the new base snapshot until the open segment is due.
        if settings.isArchiving, baseMaker.lastMadeAt != lastMadeAt { writer.endSegment() }
        for shipper in shippers {
            for (item, error) in shipper.collect(inventory.contents, at: time) {
                if item == baseMaker.staged {
                    baseMaker.discardStaged()
                } else {
                    inventory.reject(item.file, because: error.description)
                }
            }
        }
        if let staged = baseMaker.staged, !shippers.contains(where: { $0.awaits(staged) }) { baseMaker.discardStaged() }
    }

    /// On a nearly full disk recording may stop and resume with each flush, so at most one gap a minute is logged.
    private func reportInterruption(_ progress: HistoryWriter.Progress, at now: MonotonicTime) {
        if progress.interruptions > status.gaps, let (index, error) = progress.lastInterruption,
            reportedInterruption.map({ now - $0.at >= 60 * HistorySettings.second }) ?? true
        {
            reportedInterruption = (now, true)
            host.report(.interrupted(at: index, error))
        }
        if reportedInterruption?.isOpen == true, !progress.isInterrupted {
            reportedInterruption?.isOpen = false
            host.report(.resumed(at: inventory.contents.window().start.index + 1))
        }
    }

    private func applyRetention(_ progress: HistoryWriter.Progress, at now: MonotonicTime, neededBytes: Int) {
        let free = FileOperations.freeBytes(volume)
        let otherOwnBytes = otherOwnBytes
        let capacity = FileOperations.volumeBytes(volume).map(SpaceBudget.capacityBytes) ?? .max
        let taken = free.map {
            recentSpace.record(freeBytes: $0, historyBytes: inventory.bytes, otherOwnBytes: otherOwnBytes, at: now)
        }
        budget = HistoryBudget(
            maxBytes: maxBytes, freeBytes: free, historyBytes: inventory.bytes, neededBytes: neededBytes,
            recentlyTakenBytes: taken ?? 0, isFilledByStore: otherOwnBytes > capacity)
        writer.setLimits(budget.limits(isArchiving: settings.isArchiving))
        baseMaker.enforce(budget, isSpaceNeeded: free ?? .max < max(neededBytes, SpaceBudget.headroomBytes), at: now)
        let removed = inventory.applyRetention(
            budget, reservedBytes: baseMaker.reservedBytes, retention: settings.retention,
            awaitsBase: baseFits(progress, in: budget.keptBytes),
            now: now, shipping: shipping(at: now))
        for item in removed { for shipper in shippers { shipper.handleRemoval(of: item) } }
        for item in removed where !item.file.isBase {
            removedRetentionEnd = max(removedRetentionEnd, item.writtenAt + settings.retention)
        }
        status.isLimitedBySize = now < removedRetentionEnd
    }

    private func shipping(at now: MonotonicTime) -> (HistoryItem) -> HistoryContents.Shipping {
        let peerWait = shippers.contains(where: \.hasPeers) ? settings.maxPeerWait : 0
        let maxWait = max(settings.archiveInterval, 10 * HistorySettings.second) + peerWait
        return { [shippers] item in
            let waiting = shippers.filter { $0.awaits(item) }
            return waiting.isEmpty
                ? .done : waiting.allSatisfy(\.isFailing) || now - item.writtenAt > maxWait ? .overdue : .due
        }
    }

    /// The size of the member's databases and incoming snapshots. The history gives way to their growth without a
    /// delay.
    private var otherOwnBytes: Int {
        [volume, transfer].flatMap { directory in
            FileOperations.names(in: directory).compactMap { FileOperations.size(directory + "/" + $0) }
        }.reduce(0, +)
    }

    private func baseFits(_ progress: HistoryWriter.Progress, in allowedBytes: Int) -> Bool {
        let bytes = baseMaker.expectedBytes(inUse: progress.stateBytes)
        return settings.retention > 0 && HistoryBudget.bytesNeeded(forBase: bytes) <= allowedBytes
    }

    private func startBaseIfDue(_ progress: HistoryWriter.Progress, at time: ArchiverTime) {
        let contents = inventory.contents
        let now = time.monotonic
        guard baseMaker.mayStart(at: now) else { return }
        let bytes = baseMaker.expectedBytes(inUse: progress.stateBytes)
        let needed = HistoryBudget.bytesNeeded(forBase: bytes)
        let fits = baseFits(progress, in: budget.allowedBytes)
        let isDue =
            settings.retention > 0 && contents.needsBase(of: bytes, budget, retention: settings.retention, now: now)
        // A base that does not fit seems due early, but is missed only when the state cannot be rebuilt without it.
        let isMissing = isDue && !fits && contents.bases.last?.start ?? 0 < contents.window().start.index
        status.bytesNeededForBase = isMissing ? needed : 0
        if isMissing, !hasReportedMissingBase {
            host.report(
                .baseDoesNotFit(
                    neededBytes: needed, allowedBytes: budget.allowedBytes, isLimitedByDisk: needed > budget.diskBytes))
        }
        hasReportedMissingBase = isMissing || hasReportedMissingBase && !fits
        // While nothing is recorded, each flush makes the last base snapshot useless.
        if progress.isInterrupted, let last = baseMaker.lastMadeAt, now - last < settings.archiveInterval { return }
        let isDueForArchive = shippers.contains {
            hasCaughtUp && !$0.isFailing && !$0.isWithholding
                && $0.progress.needsBase(
                    contents, staged: baseMaker.staged, wallTime: time.wall, interval: settings.archiveBaseInterval)
        }
        let isDueForFounding = shippers.contains { $0.awaitsFirstBase && !contents.bases.contains(where: $0.awaits) }
        guard isDue && fits || isDueForArchive || isDueForFounding else { return }
        baseMaker.start(for: fits ? .history : .archive, bytes: bytes, at: now)
    }

    private func updateStatus(_ progress: HistoryWriter.Progress, at time: ArchiverTime) {
        let contents = inventory.contents
        status.window = contents.window()
        status.bytes = inventory.bytes
        status.allowedBytes = budget.allowedBytes
        status.gaps = progress.interruptions
        status.failures = inventory.failures + baseMaker.failures
        status.baseIndex = contents.bases.last?.start
        status.baseTime = contents.bases.last.map { time.wall(of: $0.writtenAt) }
        let archived = shippers.filter { $0.progress.base > 0 }.map(\.progress.baseTime).min()
        status.backupTime = baseMaker.lastMadeAt.map(time.wall(of:)) ?? status.baseTime ?? archived
        status.archiveInterval = settings.archiveInterval
        let previous = status.destinations
        status.destinations = shippers.map { $0.status(contents, staged: baseMaker.staged, at: time.monotonic) }
        status.isReturnEnabled = settings.archiveRemote == nil ? nil : settings.restoresAutomatically
        if let pruner { status.destinations[0].failures += pruner.failures }
        for (offset, destination) in status.destinations.enumerated() {
            let before = previous.first { $0.name == destination.name }
            let hasFailed = destination.failures > before?.failures ?? 0
            status.destinations[offset].failureTime = hasFailed ? time.wall : before?.failureTime
        }
        var shortages: [HistoryShortage] = status.isLimitedBySize ? [.limitedBySize] : []
        if status.bytesNeededForBase > 0 { shortages.append(.noBaseFits) }
        // After a failure, as on a full disk, the next step tries again. The metrics have the same facts.
        if shortages != storedShortages, (try? HistoryShortage.store(shortages, in: writer.directory)) != nil {
            storedShortages = shortages
        }
    }

    // MARK: Forgetting

    /// Makes the next steps remove each segment that has a forgotten entry, and all base snapshots. One request at a
    /// time.
    package func forget(_ command: Forgetting, done: @escaping (StorageError?) -> Void) { forgetting = (command, done) }

    private func continueForgetting() {
        guard let (command, done) = forgetting else { return }
        baseMaker.cancel()
        let items = (inventory.contents.segments + inventory.contents.bases).filter { $0.isErased(by: command) }
        if items.contains(where: \.file.isOpen) { return writer.endSegment() }
        let all = items + [baseMaker.staged].compactMap { $0 }
        // These files may be the only record of their writes. The operator ends the wait, or else the history's size
        // limit does.
        let waiting = shippers.first { all.contains(where: $0.awaits) }
        status.forgettingObstacle = waiting.map {
            "waiting for \($0.flag) to archive the files that go"
                + ($0.isFailing
                    ? "; it fails, so repair it as the log says. Changing or removing the flag discards those files"
                    : "")
        }
        guard !baseMaker.isRunning, waiting == nil else { return }
        for item in all { for shipper in shippers { shipper.handleRemoval(of: item) } }
        baseMaker.discardStaged()
        forgetting = nil
        let failure = inventory.remove(items)
        if failure == nil { forgottenEntry = command.entry }
        done(failure)
    }

    // MARK: Shutdown

    /// Ends the open segment, and gives each destination another attempt. Call it after the last flush, then step until
    /// `isDrained`.
    package func beginShutdown() {
        isStopping = true
        pruner?.cancel()
        baseMaker.cancel()
        writer.endSegment()
        for shipper in shippers { shipper.endBackoff() }
    }

    /// Whether the last step has left no work running, so that each destination has everything or is failing. A paused
    /// archiver collects no results, and counts as drained.
    package var isDrained: Bool {
        !memberDirectory.isIntact || !baseMaker.isRunning && !shippers.contains(where: \.isRunning)
    }

    /// Whether a file waits for the first listing of a store. That takes long in a large archive, although nothing fails.
    package var awaitsFirstListing: Bool { shippers.contains(where: \.awaitsFirstListing) }

    /// Cancels the remaining work. No step may follow.
    package func finishShutdown() { for shipper in shippers { shipper.cancel(inventory.contents) } }
}
