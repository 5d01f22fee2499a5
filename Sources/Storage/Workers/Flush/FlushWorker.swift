import Codec
import DequeModule
import Raft
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import V2Store

/// The work of the flush thread, which owns the writing connection of `tree.db`. It commits one write buffer at a time,
/// and checkpoints, compacts and vacuums the file.
///
/// `@unchecked Sendable`: the variables are confined to the thread that calls `step`; the constants are thread-safe.
package final class FlushWorker: @unchecked Sendable {
    package enum Item: Sendable {
        case write(WriteBuffer)
        /// A value to deallocate. No client waits for this thread, which lowered the p99 of PUTs at 64 connections from
        /// 12 ms to 8.
        case free(any Sendable)
        /// Checkpoints regardless of the WAL's size, repeatedly if necessary, until the state is durable up to the
        /// index.
        case makeDurable(upTo: Index)
        /// Replaces the file with the staged snapshot.
        case swap
        /// Starts a vacuum, even if nothing was written since the last one.
        case vacuum
        /// Calls the closure with the result of `StateWriter.freeze`.
        case freeze(@Sendable (FrozenState?) -> Void)
        case stop
    }

    private enum Phase {
        case ready
        /// The first item of the queue has stalled, and is tried again.
        case stalled
        /// The same for a swap, which has closed the store.
        case swapping
    }

    private enum Attempt {
        case done
        case stalled
        /// The thread must end, or swap in a snapshot, and so may not wait.
        case abandoned
    }

    private var phase = Phase.ready
    /// When maintenance is due unless an item arrives first.
    private var idleWorkAt = MonotonicTime.zero
    /// The time of the first attempt to write the latest buffer.
    private var writeStart = MonotonicTime.zero
    /// The items that have arrived and are not done.
    private var queue = Deque<Item>()
    package let revisionPins = RevisionPins()
    let bufferBacklog = Mutex(0.0)
    /// Whether the apply thread has changes for a later flush.
    let hasBufferedChanges = Atomic<Bool>(false)
    package private(set) var store: StateWriter
    package let readerGuard: LongReaderGuard
    private let presence: Mutex<FilePresence>
    /// The files of the state database that is open. Callable from any thread.
    package var files: FilePresence { presence.withLock { $0 } }
    package let compactionReport: CompactionReport
    private let maxBufferBytes = Atomic<Int>(.max)
    private let maxRecordedBytes = Atomic<Int>(.max)
    private let overhead = Atomic<Int>(0)
    private let needed = Atomic<Int>(0)
    private let settings: WorkerSettings
    private let host: any WorkerHost
    let handoff: FlushHandoff
    private var retry = WriteRetry()
    /// Ends the wait for space on a full disk.
    private let isShuttingDown = Atomic<Bool>(false)
    private let total = Atomic<Int>(0)
    private let free = Atomic<Int>(0)
    private let exempt = Atomic<Bool>(false)
    private let deletionStalled = Atomic<Bool>(false)
    /// The index up to which the state must become durable. Remembered because without new writes the request would not
    /// be repeated.
    private var durabilityTarget: Index?
    /// Whether a forced checkpoint is outstanding: it has not been tried yet, or a reader or a full disk blocked it.
    private var retriesCheckpoint: Bool

    /// Whether anything was written since the last complete vacuum.
    private var needsVacuum = true
    /// Whether a vacuum is in progress and has more steps.
    private var isVacuuming = false

    /// Whether an MVCC compaction, possibly from before a restart, may have left rows to delete.
    private var isCompacting = true
    /// Whether a read or a transfer still pins some of those rows.
    private var hasPinnedRows = false
    /// The nanoseconds of work that the compaction is still owed for the last flush.
    private var compactionDebt: Int64 = 0
    private static let maxCompactionDebt: Int64 = 1_000_000_000
    /// Whether the last step of the backfill has stalled. The next flush triggers another attempt.
    private var isBackfillStalled = false
    private var isBackfilling: Bool { store.isBackfilling && !isBackfillStalled }
    private var vacuumPages = StepSize(1...256)
    package let vacuumWaiters = VacuumWaiters()
    package let eraser: StateEraser

    /// Whether the page cache may hold pages that were useful only while writes were arriving.
    private var hasCachedPages = true

    private static let retryMilliseconds = 250
    /// The time without work after which memory is released. Under load, flushes can be this far apart.
    private static let pauseMilliseconds = FlushPolicy.maxAgeMilliseconds
    /// The additional idle time after which the file is vacuumed.
    private static let vacuumDelayMilliseconds = 4000

    package init(store: StateWriter, _ settings: WorkerSettings, host: any WorkerHost) {
        handoff = FlushHandoff(host: host)
        eraser = StateEraser(host: host)
        self.store = store
        readerGuard = LongReaderGuard(file: settings.directory.stateDatabase)
        presence = Mutex(FilePresence(database: settings.directory.stateDatabase))
        // Checkpoint what the previous run left in the WAL. No caller waits for this.
        retriesCheckpoint = store.durable.index < store.state.applied.index
        compactionReport = CompactionReport(compacted: store.state.revisions.compacted)
        self.settings = settings
        self.host = host
        store.deferBackfill(in: settings.directory)
        publishSize()
        if store.quotaRecord?.isExempt == true { exemptFromCap() }
    }

    private func publishSize() {
        total.store(store.bytes, ordering: .relaxed)
        free.store(store.bytesFree, ordering: .relaxed)
    }

    package func submit(_ item: Item) { host.submit(toFlush: item) }

    /// Reclaims free space step by step, then calls `done` on any thread. Under load it is called after a short time,
    /// with only part of the space reclaimed, and at once if flushing is stalled.
    ///
    /// - Parameter compacted: A flushed compaction revision whose rows must be deleted first; 0 for none.
    package func vacuum(after compacted: Int64, done: @escaping @Sendable () -> Void) {
        vacuumWaiters.add(compacted: compacted, at: host.monotonic, done: done)
        // Checked after adding, so that either this or the stall completes the waiter.
        if isStalled { vacuumWaiters.completeAll() } else { submit(.vacuum) }
    }

    /// Erases the rows that the flushes and compactions so far have deleted, then calls `done` on any thread.
    package func erase(isClient: Bool, done: @escaping @Sendable (Unavailable?) -> Void) {
        eraser.add(isClient: isClient, done: done)
        // Checked after adding, so that either this or the stall itself fails the request.
        releaseWaitersIfStalled()
        submit(.vacuum)
    }

    /// See `StateQueue.allowFlush`.
    package func allowFlush(upTo index: Index) { handoff.allow(upTo: index) }

    /// See `StateQueue.setFlushStall`.
    package func setStall(_ reason: Unavailable?) {
        handoff.setStall(reason)
        releaseWaitersIfStalled()
    }

    /// The policy for a buffer of this size, given the free disk space and the recent flushes. Callable from any
    /// thread.
    func policy(changes: Int, bytes: Int) -> FlushPolicy {
        FlushPolicy(
            changes: changes, bytes: bytes, bytesAllowed: maxBufferBytes.load(ordering: .relaxed),
            overheadPerChange: overhead.load(ordering: .relaxed),
            historyBytesAllowed: maxRecordedBytes.load(ordering: .relaxed))
    }

    /// The disk space needed by a checkpoint that a reader or a full disk is delaying; otherwise 0. Callable from any
    /// thread.
    var bytesNeeded: Int { needed.load(ordering: .relaxed) }

    package func beginShutdown() {
        isShuttingDown.store(true, ordering: .relaxed)
        host.wake(.flush)
    }

    /// The size of the database's pages at the last commit, including those still in the WAL, and the size of its free
    /// pages.
    package var bytes: (total: Int, free: Int) { (total.load(ordering: .relaxed), free.load(ordering: .relaxed)) }

    /// `QuotaRecord.isExempt`. Callable from any thread.
    package var isExemptFromCap: Bool { exempt.load(ordering: .relaxed) }

    /// The next flush records the exemption. Callable from any thread.
    package func exemptFromCap() { exempt.store(true, ordering: .relaxed) }

    /// Whether a large deletion does not fit on the disk, although the databases have reclaimed their space. Callable
    /// from any thread.
    package var isDeletionStalled: Bool { deletionStalled.load(ordering: .relaxed) }

    /// Whether flushing is stalled, in which case callers must not wait for the flush in progress.
    package var isStalled: Bool { handoff.stall != nil }

    /// The backlog for `PacingRule`. Only for the thread that calls `step`.
    package var backlog: Double { isBehind ? 1 : bufferBacklog.withLock { $0 } }

    private var isBehind: Bool {
        mustAbandonWrite || !vacuumWaiters.isEmpty || isCompacting && compactionReport.isOvertaken
    }

    /// Inspects the files and the free space, then handles the items, or else runs the maintenance that is due.
    package func step(_ items: [Item]) throws(StorageError) -> NextStep {
        for item in items {
            // Values must not pile up behind a stalled write.
            if case .free = item, retry.nextAttempt != nil { continue }
            queue.append(item)
        }
        if let due = retry.nextAttempt, host.monotonic < due, !mustAbandonWrite { return .wait(until: due) }
        var hasFiles = true
        if phase == .ready {
            let inspection = try attempt { () throws(StorageError) in try inspectSpace() }
            if inspection == .stalled { return nextStep }
            hasFiles = inspection == .done
            if !queue.isEmpty {
                needsVacuum = true
                isVacuuming = false
                hasCachedPages = true
            } else if hasFiles {
                guard host.monotonic >= idleWorkAt else { return nextStep }
                try runIdleWork()
            }
        }
        while let item = queue.first {
            if case .stop = item { return try stop() }
            guard try hasFiles ? handle(item) : handleWithoutFiles(item) else { return nextStep }
            queue.removeFirst()
            phase = .ready
        }
        if hasFiles {
            completeDueVacuumWaiters()
            if retriesCheckpoint { try checkpoint(force: true) }
            try eraser.step(store, pins: revisionPins, isCompacting: isCompacting, isVacuuming: isVacuuming)
        }
        idleWorkAt = waitMilliseconds.map { host.monotonic + Int64($0) * 1_000_000 } ?? .max
        return nextStep
    }

    private var nextStep: NextStep {
        assert(queue.isEmpty || retry.nextAttempt != nil, "flush: only a stall leaves items in the queue")
        assert(store.durable.index <= store.state.applied.index, "flush: only what is committed can be durable")
        return .wait(until: retry.nextAttempt ?? min(idleWorkAt, host.monotonic + WriteRetry.inspectionNanoseconds))
    }

    /// Returns false if the item has stalled.
    private func handle(_ item: Item) throws(StorageError) -> Bool {
        switch item {
        case .write(let buffer):
            guard try write(buffer) else { return false }
            try compact(afterFlushOf: host.monotonic - writeStart)
            try backfill()
            try vacuumStep(isIdle: false)
            try checkpoint(force: durabilityTarget != nil)
        case .makeDurable(let index):
            durabilityTarget = max(durabilityTarget ?? index, index)
            try checkpoint(force: true)
        case .swap: return try swap()
        case .freeze(let done):
            done(try store.freeze(savingIn: settings.directory.transfer))
            host.post([.stateDurable(store.durable.index)])
        case .free, .vacuum, .stop: break
        }
        return true
    }

    private func stop() throws(StorageError) -> NextStep {
        vacuumWaiters.completeAll()
        eraser.failClients(.stopped)
        try closeStore()
        return .stopped
    }

    private func inspectSpace() throws(StorageError) {
        store.limitFreeze(at: host.monotonic)
        try measureSpace(isBlocked: false)
        // Another program may take the space of a truncated WAL, and the much larger free part of the file could never
        // be returned.
        if store.needsVacuum { return }
        // Under load, flushes must not wait for a reader; `checkpoint` notices when it ends, and `vacuum` does when
        // idle.
        if store.blockedWALBytes == 0, store.isWALFileTooLong, store.budget.walBytes < Self.ampleWALBudgetBytes {
            try reclaimSpace()
        }
    }

    /// With a budget of this size, a long WAL is left to `journal_size_limit` and to `vacuum`.
    private static let ampleWALBudgetBytes = 32 << 20

    private func measureSpace(isBlocked: Bool) throws(StorageError) {
        try store.setBudget(host.spaceBudget(diskOf: settings.directory.path))
        maxBufferBytes.store(min(store.budget.walBytes, settings.maxBufferBytes), ordering: .relaxed)
        maxRecordedBytes.store(store.history?.maxFlushBytes ?? .max, ordering: .relaxed)
        let bytes =
            try isBlocked || store.blockedWALBytes > 0 ? store.checkpointGrowthBytes() + SpaceBudget.headroomBytes : 0
        needed.store(bytes, ordering: .relaxed)
        readerGuard.update(pinnedBytes: store.blockedWALBytes, budget: store.budget, host: host)
    }

    /// Like `handle`, while the files are missing and the thread may no longer wait for them. A write buffer is
    /// dropped, because the log has its entries.
    private func handleWithoutFiles(_ item: Item) throws(StorageError) -> Bool {
        switch item {
        case .swap: return try swap()
        case .vacuum: vacuumWaiters.completeAll()
        case .freeze(let done): done(nil)
        case .write, .free, .makeDurable, .stop: break
        }
        return true
    }

    private func closeStore() throws(StorageError) {
        guard !files.isIntact else { return try store.close() }
        // Truncating the WAL could destroy what a replaced database file still needs from it.
        try store.rescueWAL()
        store.closeWithoutWriting()
    }

    /// Runs one step of maintenance after no item has arrived for a while.
    private func runIdleWork() throws(StorageError) {
        if isCompacting || hasPinnedRows || eraser.awaitsCompaction(of: store) {
            try compact()
            // Deleted rows leave free pages.
            needsVacuum = true
        }
        if isCompacting { return }
        if isBackfilling, vacuumWaiters.isEmpty, !eraser.isPending { return try backfill() }
        if hasCachedPages, !isVacuuming, vacuumWaiters.isEmpty {
            store.releaseCacheMemory()
            host.releaseMemory()
            hasCachedPages = false
        } else if isVacuuming || !vacuumWaiters.isEmpty || eraser.isPending || isIdleVacuumDue {
            try vacuum()
        }
    }

    /// A vacuum ends with a checkpoint and its syncs, which must not follow each flush of a trickle, nor each of its
    /// pauses.
    private var isIdleVacuumDue: Bool {
        if hasBufferedChanges.load(ordering: .relaxed) { return false }
        let walBytes = FileOperations.size(settings.directory.stateDatabase + "-wal") ?? 0
        return store.needsVacuum || walBytes >= Self.worthwhileWALBytes
            || host.monotonic - writeStart >= Self.longIdleNanoseconds
    }

    private static let worthwhileWALBytes = 1 << 20
    /// Longer than the 10 s at which kubelets and Patroni write.
    private static let longIdleNanoseconds: Int64 = 15_000_000_000

    private func completeDueVacuumWaiters() {
        let isVacuumed = !needsVacuum && !isCompacting && !hasPinnedRows
        let now = host.monotonic
        // A compaction that a reader, a transfer or a full disk holds up may take any time.
        vacuumWaiters.complete {
            isVacuumed || now >= $0.deadline && (!isCompacting || store.isCompacted(upTo: $0.compacted))
        }
    }

    private var waitMilliseconds: Int? {
        if !vacuumWaiters.isEmpty || eraser.isRunning { return 1 }
        if retriesCheckpoint { return FlushWorker.retryMilliseconds }
        if isVacuuming || isCompacting || isBackfilling { return 1 }
        if hasPinnedRows || eraser.isPending { return FlushWorker.retryMilliseconds }
        if hasCachedPages { return FlushWorker.pauseMilliseconds }
        return needsVacuum ? FlushWorker.vacuumDelayMilliseconds : nil
    }

    /// Gives a compaction as much time as the flushes take. It normally gets that in the pauses between them; without
    /// pauses, it would fall further and further behind.
    private func compact(afterFlushOf nanoseconds: Int64) throws(StorageError) {
        repeat { try compact() } while isCompacting && compactionDebt > 0 && !mustAbandonWrite
        compactionDebt = isCompacting ? min(nanoseconds, Self.maxCompactionDebt) : 0
    }

    /// Deletes one slice of compacted rows between flushes, so that a flush never waits for long.
    private func compact() throws(StorageError) {
        // The vacuum waits for transfers, and the freelist must stay short. But no download may hold up an erasure.
        if store.isFrozen, !eraser.awaitsCompaction(of: store), try store.isCompactionAheadOfVacuum() {
            isCompacting = false
            hasPinnedRows = true
            return
        }
        let begin = host.monotonic
        defer { compactionDebt -= host.monotonic - begin }
        let compacted = store.state.revisions.compacted
        // A compaction that resumes after a transfer must wait for the vacuum before its first step too.
        isCompacting = !store.isCompacted(upTo: compacted)
        do throws(StorageError) {
            if isCompacting, try store.isCompactionAheadOfVacuum(), try vacuumStep(isIdle: false) {
                try checkpoint(force: false)
                if try store.isCompactionAheadOfVacuum() { return }
            }
            let start = host.monotonic
            let rows = store.compactedRows
            let removable = revisionPins.claimRemovable(of: compacted)
            hasPinnedRows = removable < compacted
            isCompacting = try store.compactStep(upTo: removable, maxChanges: settings.compactionSlice) {
                host.monotonic - start > StepSize.targetNanoseconds / 2
            }
            compactionReport.recordStep(
                of: compacted, since: start, deletedRows: store.compactedRows - rows,
                isLast: !isCompacting && !hasPinnedRows,
                host: host)
            if isCompacting { try checkpoint(force: false) }
        } catch .diskFull {
            // The next flush triggers another attempt.
            isCompacting = false
        } catch { throw error }
    }

    private func backfill() throws(StorageError) {
        guard store.isBackfilling else { return }
        do throws(StorageError) {
            try store.backfillStep()
            isBackfillStalled = false
        } catch {
            guard error.writeStall != nil else { throw error }
            isBackfillStalled = true
        }
        needsVacuum = true
        hasCachedPages = true
        try checkpoint(force: false)
    }

    /// Runs one step of returning free pages and the WAL's space to the file system.
    private func vacuum() throws(StorageError) {
        guard needsVacuum, !retriesCheckpoint, !hasPinnedRows, !store.isFrozen else { return }
        hasCachedPages = true
        try checkpoint(force: false)
        isVacuuming = try vacuumStep(isIdle: true)
        if !isVacuuming, store.needsVacuum {
            // The step did not fit on the disk. A small one may fit at the start of the WAL file, unless that is
            // truncated first.
            try checkpoint(force: true)
            vacuumPages.restartAtMinimum()
            isVacuuming = try vacuumStep(isIdle: true)
        }
        if isVacuuming { return }
        do {
            // If a reader blocks the truncation, it is retried later.
            guard try store.truncateWAL() else { return }
            host.post([.stateDurable(store.durable.index, isIdle: true)])
        } catch .diskFull {
            // The WAL still has everything; the next flush triggers another attempt.
        } catch { throw error }
        needsVacuum = false
    }

    @discardableResult
    private func vacuumStep(isIdle: Bool) throws(StorageError) -> Bool {
        // Without space to move pages, a vacuum cannot reclaim any, so a stalled write only ends it.
        defer { publishSize() }
        do {
            let start = host.monotonic
            let hasMoved = try store.vacuumStep(isIdle: isIdle, maxPages: vacuumPages.count)
            if hasMoved { vacuumPages.record(nanoseconds: host.monotonic - start) }
            return hasMoved
        } catch {
            guard error.writeStall != nil else { throw error }
            return false
        }
    }

    /// Returns false if it has stalled.
    private func swap() throws(StorageError) -> Bool {
        precondition(handoff.isSwapPending, "flush: the readers are closed before a swap")
        let directory = settings.directory
        let path = directory.stateDatabase
        if phase != .swapping { try closeStore() }
        phase = .swapping
        do {
            try settings.fileLock.track(path) { () throws(StorageError) in try SnapshotInstall.swap(in: directory) }
            let history = store.history
            let onCheckpoint: (Bool) -> Void = store.onCheckpoint
            store = try StateWriter(path, maxV2Events: settings.maxV2Events)
            store.onCheckpoint = onCheckpoint
            store.history = history
            store.deferBackfill(in: directory)
            try store.assessQuota(capBytes: settings.capBytes)
            try store.measureSize()
        } catch {
            // Both steps are idempotent, and there is no state to read until they succeed. The next start would repeat
            // them too.
            guard error.writeStall != nil, !isShuttingDown.load(ordering: .relaxed) else { throw error }
            retry.pause(from: host.monotonic)
            return false
        }
        retry = WriteRetry()
        publishSize()
        if store.quotaRecord?.isExempt == true { exemptFromCap() }
        presence.withLock { $0 = FilePresence(database: path) }
        isCompacting = true
        if handoff.setRetrying(false) { host.post([.writeStalled(.state, nil)]) }
        handoff.completeSwap()
        return true
    }

    /// Returns false if it has stalled.
    private func write(_ buffer: WriteBuffer) throws(StorageError) -> Bool {
        precondition(buffer.state.applied.index > store.state.applied.index, "flush: each buffer advances the state")
        let policy = policy(changes: buffer.totalChanges, bytes: buffer.totalBytes)
        // No limit can shorten the flush of a large deletion, so the next buffer may use all of its memory meanwhile.
        if buffer.hasLargeDeletion { overhead.store(0, ordering: .relaxed) }
        let deletedKeys = buffer.largeDeletionKeys
        let isLong = FlushPolicy.headroom(deletedKeys: deletedKeys) == FlushPolicy.maxHeadroom
        if phase == .ready {
            writeStart = host.monotonic
            if isLong { host.logEvent(.largeDeletionStarted(keys: deletedKeys)) }
        }
        if isExemptFromCap { store.quotaRecord?.isExempt = true }
        var removedHash = StateHash()
        let result = try attempt { () throws(StorageError) in
            let start = host.monotonic
            try store.sizeCache(forDirtyBytes: policy.dirtyBytes, hasLargeDeletion: buffer.hasLargeDeletion)
            let written = try store.measureWrittenBytes { () throws(StorageError) in
                removedHash = try host.write(buffer, to: store)
            }
            if !buffer.hasLargeDeletion {
                overhead.store(policy.measuredOverhead(writtenBytes: written), ordering: .relaxed)
            }
            host.post([.commitDuration(nanoseconds: UInt64(host.monotonic - start), isLog: false)])
        }
        deletionStalled.store(buffer.hasLargeDeletion && retry.reported == .diskFull, ordering: .relaxed)
        switch result {
        case .stalled: phase = .stalled
        // The log still has the entries, and the next start applies them again.
        case .abandoned: break
        case .done:
            if isLong {
                host.logEvent(.largeDeletionFinished(keys: deletedKeys, nanoseconds: host.monotonic - writeStart))
            }
            handoff.recordCommit(removedHash)
        }
        return result != .stalled
    }

    /// Runs `body` if the files are present. After a stall, it reclaims space and schedules the next attempt.
    private func attempt(_ body: () throws(StorageError) -> Void) throws(StorageError) -> Attempt {
        do {
            try files.require()
            try body()
        } catch {
            guard let reason = error.writeStall else { throw error }
            return try handleStall(reason)
        }
        if retry.reported != nil {
            handoff.setRetrying(false)
            host.post([.writeStalled(.state, nil)])
        }
        retry = WriteRetry()
        return .done
    }

    private func handleStall(_ reason: WriteStall) throws(StorageError) -> Attempt {
        if reason == .removed { try store.rescueWAL() }
        if reason == .diskFull { store.thaw(because: "the member's disk is full; free some space, and try again") }
        if retry.recordFailure(reason) {
            markStalled()
            host.post([.writeStalled(.state, reason)])
            if reason == .locked { readerGuard.reportLockHolder(to: host) }
        }
        if mustAbandonWrite {
            // The apply thread must not wait for a buffer that will never be written.
            markStalled()
            retry = WriteRetry()
            return .abandoned
        }
        if reason == .diskFull, retry.shouldReclaim {
            try reclaimSpace()
            try measureSpace(isBlocked: true)
        }
        retry.pause(from: host.monotonic)
        return .stalled
    }

    private var mustAbandonWrite: Bool { isShuttingDown.load(ordering: .relaxed) || handoff.isSwapPending }

    private func markStalled() {
        handoff.setRetrying(true)
        releaseWaitersIfStalled()
    }

    /// Callable from any thread.
    private func releaseWaitersIfStalled() {
        guard let reason = handoff.stall else { return }
        vacuumWaiters.completeAll()
        eraser.failClients(reason)
    }

    /// Truncates the WAL, which also allows the log to be compacted.
    private func reclaimSpace() throws(StorageError) {
        if try store.reclaimSpace() { host.post([.stateDurable(store.durable.index)]) }
    }

    private func checkpoint(force: Bool) throws(StorageError) {
        do {
            if try store.checkpointIfDue(force: force) {
                retriesCheckpoint = false
                if let index = durabilityTarget, store.durable.index >= index { durabilityTarget = nil }
                host.post([.stateDurable(store.durable.index)])
            } else if force {
                retriesCheckpoint = true
            }
        } catch .diskFull {
            // The WAL still has everything.
            if force { retriesCheckpoint = true }
        } catch { throw error }
    }
}
