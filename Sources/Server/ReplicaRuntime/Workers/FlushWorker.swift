import Background
import Raft
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import V2Store

/// The flush thread, which owns the writing connection of `tree.db`. It commits one write buffer at a time, and checkpoints,
/// compacts and vacuums the file.
///
/// `@unchecked Sendable`: `store`, `durabilityTarget`, `retriesCheckpoint`, `needsVacuum`, `isVacuuming`,
/// `isCompacting`, `hasPinnedRows`, `compactionDebt` and `vacuumPages` are confined to its thread; the rest is Sendable itself.
final class FlushWorker: @unchecked Sendable {
    enum Item: Sendable {
        case write(WriteBuffer)
        /// A value to deallocate. No client waits for this thread, which lowered the p99 of PUTs at 64 connections from 12 ms to 8.
        case free(any Sendable)
        /// Checkpoints regardless of the WAL's size, repeatedly if necessary, until the state is durable up to the index.
        case makeDurable(upTo: Index)
        /// Replaces the file with the staged snapshot, then calls the closure on this thread.
        case swap(@Sendable () -> Void)
        /// Starts a vacuum, even if nothing was written since the last one.
        case vacuum
        /// Calls the closure with the result of `StateWriter.freeze`.
        case freeze(@Sendable (FrozenState?) -> Void)
        case stop
    }

    private let inbox = Inbox<Item>()
    let revisionPins = RevisionPins()
    let backlog = Mutex(0.0)
    private var store: StateWriter
    let readerGuard: LongReaderGuard
    private let presence: Mutex<FilePresence>
    /// The files of the state database that is open. Callable from any thread.
    var files: FilePresence { presence.withLock { $0 } }
    let compactionReport: CompactionReport
    private let maxBufferBytes = Atomic<Int>(.max)
    private let maxRecordedBytes = Atomic<Int>(.max)
    private let overhead = Atomic<Int>(0)
    private let needed = Atomic<Int>(0)
    private let environment: WorkerEnvironment
    let handoff: FlushHandoff
    let progress = DiskProgress()
    private let commitHook = Hook<Void>()
    /// Set at shutdown and before a snapshot swap, respectively. Either one ends the wait for space on a full disk.
    private let isShuttingDown = Atomic<Bool>(false)
    private let isSwapPending = Atomic<Bool>(false)
    private let interrupted = Condition()
    private let total = Atomic<Int>(0)
    private let free = Atomic<Int>(0)
    /// The index up to which the state must become durable. Remembered because without new writes the request would not be
    /// repeated.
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
    private var vacuumPages = StepSize(1...256)
    let vacuumWaiters = VacuumWaiters()
    let eraser = StateEraser()

    /// Whether the page cache may hold pages that were useful only while writes were arriving.
    private var hasCachedPages = true

    private static let retryMilliseconds = 250
    /// The time without work after which memory is released. Under load, flushes can be this far apart.
    private static let pauseMilliseconds = FlushPolicy.maxAgeMilliseconds
    /// The additional idle time after which the file is vacuumed.
    private static let vacuumDelayMilliseconds = 4000

    init(store: StateWriter, _ environment: WorkerEnvironment) {
        handoff = FlushHandoff(to: inbox)
        self.store = store
        readerGuard = LongReaderGuard(file: environment.directory.stateDatabase, logEvent: environment.logEvent)
        presence = Mutex(FilePresence(database: environment.directory.stateDatabase))
        // Checkpoint what the previous run left in the WAL. No caller waits for this.
        retriesCheckpoint = store.durable.index < store.state.applied.index
        compactionReport = CompactionReport(compacted: store.state.revisions.compacted, logEvent: environment.logEvent)
        self.environment = environment
        publishSize()
    }

    private func publishSize() {
        total.store(store.bytes, ordering: .relaxed)
        free.store(store.bytesFree, ordering: .relaxed)
    }

    func submit(_ item: Item) { inbox.submit(item) }

    /// Reclaims free space step by step, then calls `done` on any thread. Under load it is called after a short time, with only part
    /// of the space reclaimed, and at once if flushing is stalled.
    ///
    /// - Parameter compacted: A flushed compaction revision whose rows must be deleted first; 0 for none.
    func vacuum(after compacted: Int64, done: @escaping @Sendable () -> Void) {
        vacuumWaiters.add(compacted: compacted, done: done)
        // Checked after adding, so that either this or the stall completes the waiter.
        if isStalled { vacuumWaiters.completeAll() } else { inbox.submit(.vacuum) }
    }

    /// Erases the rows that the flushes and compactions so far have deleted, then calls `done` on any thread.
    func erase(isClient: Bool, done: @escaping @Sendable (Unavailable?) -> Void) {
        eraser.add(isClient: isClient, done: done)
        // Checked after adding, so that either this or the stall itself fails the request.
        releaseWaitersIfStalled()
        submit(.vacuum)
    }

    /// Frees `value` on this thread unless it has a backlog, because values would pile up while it waits for disk space.
    func free(_ value: any Sendable) { if inbox.count < Self.maxQueuedFrees { inbox.submit(.free(value)) } }

    private static let maxQueuedFrees = 8

    /// `wake` is called after each commit.
    func onCommit(_ wake: @escaping @Sendable () -> Void) { commitHook.set { _ in wake() } }

    /// The policy for a buffer of this size, given the free disk space and the recent flushes. Callable from any thread.
    func policy(changes: Int, bytes: Int) -> FlushPolicy {
        FlushPolicy(
            changes: changes, bytes: bytes, bytesAllowed: maxBufferBytes.load(ordering: .relaxed),
            overheadPerChange: overhead.load(ordering: .relaxed), historyBytesAllowed: maxRecordedBytes.load(ordering: .relaxed))
    }

    /// The disk space needed by a checkpoint that a reader or a full disk is delaying; otherwise 0. Callable from any thread.
    var bytesNeeded: Int { needed.load(ordering: .relaxed) }

    func beginShutdown() {
        isShuttingDown.store(true, ordering: .relaxed)
        interrupted.notifyAll()
    }

    /// Requests the snapshot swap and waits until the new file is open. The caller must have closed its readers.
    func swapAndWait() {
        let swapped = Inbox<Void>()
        handoff.discardBuffer()
        isSwapPending.store(true, ordering: .relaxed)
        interrupted.notifyAll()
        inbox.submit(.swap { swapped.wake() })
        _ = swapped.takeAll()
    }

    /// The size of the database's pages at the last commit, including those still in the WAL, and the size of its free pages.
    var bytes: (total: Int, free: Int) { (total.load(ordering: .relaxed), free.load(ordering: .relaxed)) }

    /// Whether flushing is stalled, in which case callers must not wait for the flush in progress.
    var isStalled: Bool { handoff.stall != nil }

    func run() { WritePacer.run(backlog: { self.isBehind ? 1 : self.backlog.withLock { $0 } }, { progress.run(processItems) }) }

    private var isBehind: Bool { mustAbandonWrite || !vacuumWaiters.isEmpty || isCompacting && compactionReport.isOvertaken }

    private func processItems() {
        do {
            var isStopping = false
            while !isStopping {
                let (items, hasFiles) = try nextItems()
                guard hasFiles else {
                    isStopping = try handleWithoutFiles(items)
                    continue
                }
                if items.isEmpty { try runIdleWork() } else { (needsVacuum, isVacuuming, hasCachedPages) = (true, false, true) }
                for item in items {
                    switch item {
                    case .write(let buffer):
                        let start = WallClock.monotonic
                        try write(buffer)
                        try compact(afterFlushOf: WallClock.monotonic - start)
                        try vacuumStep(isIdle: false)
                        try checkpoint(force: durabilityTarget != nil)
                    case .free, .vacuum: break
                    case .makeDurable(let index):
                        durabilityTarget = max(durabilityTarget ?? index, index)
                        try checkpoint(force: true)
                    case .swap(let swapped):
                        try swap()
                        swapped()
                    case .freeze(let done):
                        done(try store.freeze(savingIn: environment.directory.transfer))
                        environment.mailbox.post([.stateDurable(store.durable.index)])
                    case .stop: isStopping = true
                    }
                }
                if isStopping { vacuumWaiters.completeAll() } else { completeDueVacuumWaiters() }
                if retriesCheckpoint, !isStopping { try checkpoint(force: true) }
                if !isStopping {
                    try eraser.step(store, pins: revisionPins, isCompacting: isCompacting, isVacuuming: isVacuuming)
                }
            }
            eraser.failClients(.stopped)
            try closeStore()
        } catch {
            environment.fail(error)
        }
    }

    /// Waits for items for at most `waitMilliseconds`, and inspects the files and the free space meanwhile.
    private func nextItems() throws(StorageError) -> (items: [Item], hasFiles: Bool) {
        var remaining = waitMilliseconds ?? .max
        while true {
            let slice = min(remaining, WriteRetry.inspectionMilliseconds)
            let items = progress.whileIdle { inbox.takeAll(timeoutMilliseconds: slice) }
            remaining -= slice
            Allocator.maintain()
            let hasFiles = try retrying { () throws(StorageError) in try inspectSpace() }
            if !hasFiles || !items.isEmpty || remaining == 0 { return (items, hasFiles) }
        }
    }

    private func inspectSpace() throws(StorageError) {
        store.limitFreeze(at: WallClock.monotonic)
        try measureSpace(isBlocked: false)
        // Another program may take the space of a truncated WAL, and the much larger free part of the file could never be returned.
        if store.needsVacuum { return }
        // Under load, flushes must not wait for a reader; `checkpoint` notices when it ends, and `vacuum` does when idle.
        if store.blockedWALBytes == 0, store.isWALFileTooLong, store.budget.walBytes < Self.ampleWALBudgetBytes {
            try reclaimSpace()
        }
    }

    /// With a budget of this size, a long WAL is left to `journal_size_limit` and to `vacuum`.
    private static let ampleWALBudgetBytes = 32 << 20

    private func measureSpace(isBlocked: Bool) throws(StorageError) {
        try store.setBudget(SpaceBudget(diskOf: environment.path))
        maxBufferBytes.store(store.budget.walBytes, ordering: .relaxed)
        maxRecordedBytes.store(store.history?.maxFlushBytes ?? .max, ordering: .relaxed)
        let bytes = try isBlocked || store.blockedWALBytes > 0 ? store.checkpointGrowthBytes() + SpaceBudget.headroomBytes : 0
        needed.store(bytes, ordering: .relaxed)
        readerGuard.update(pinnedBytes: store.blockedWALBytes, budget: store.budget)
    }

    /// Handles items while the files are missing and the thread may no longer wait for them. Write buffers are dropped, because
    /// the log has their entries. Returns true when the thread must end.
    private func handleWithoutFiles(_ items: [Item]) throws(StorageError) -> Bool {
        var isStopping = false
        for item in items {
            switch item {
            case .swap(let swapped):
                try swap()
                swapped()
            case .vacuum: vacuumWaiters.completeAll()
            case .freeze(let done): done(nil)
            case .stop: isStopping = true
            case .write, .free, .makeDurable: break
            }
        }
        return isStopping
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
        if hasCachedPages, !isVacuuming, vacuumWaiters.isEmpty {
            store.releaseCacheMemory()
            Allocator.returnFreePages()
            hasCachedPages = false
        } else {
            try vacuum()
        }
    }

    private func completeDueVacuumWaiters() {
        let isVacuumed = !needsVacuum && !isCompacting && !hasPinnedRows
        let now = WallClock.monotonic
        // A compaction that a reader, a transfer or a full disk holds up may take any time.
        vacuumWaiters.complete { isVacuumed || now >= $0.deadline && (!isCompacting || store.isCompacted(upTo: $0.compacted)) }
    }

    private var waitMilliseconds: Int? {
        if !vacuumWaiters.isEmpty || eraser.isRunning { return 1 }
        if retriesCheckpoint { return FlushWorker.retryMilliseconds }
        if isVacuuming || isCompacting { return 1 }
        if hasPinnedRows || eraser.isPending { return FlushWorker.retryMilliseconds }
        if hasCachedPages { return FlushWorker.pauseMilliseconds }
        return needsVacuum ? FlushWorker.vacuumDelayMilliseconds : nil
    }

    /// Gives a compaction as much time as the flushes take. It normally gets that in the pauses between them; without pauses, it
    /// would fall further and further behind.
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
        let begin = WallClock.monotonic
        defer { compactionDebt -= WallClock.monotonic - begin }
        do throws(StorageError) {
            if isCompacting, try store.isCompactionAheadOfVacuum(), try vacuumStep(isIdle: false) {
                try checkpoint(force: false)
                if try store.isCompactionAheadOfVacuum() { return }
            }
            let compacted = store.state.revisions.compacted
            let start = WallClock.monotonic
            let rows = store.compactedRows
            let removable = revisionPins.claimRemovable(of: compacted)
            hasPinnedRows = removable < compacted
            isCompacting = try store.compactStep(upTo: removable) { WallClock.monotonic - start > StepSize.targetNanoseconds / 2 }
            compactionReport.recordStep(
                of: compacted, since: start, deletedRows: store.compactedRows - rows, isLast: !isCompacting && !hasPinnedRows
            )
            if isCompacting { try checkpoint(force: false) }
        } catch .diskFull {
            // The next flush triggers another attempt.
            isCompacting = false
        } catch { throw error }
    }

    /// Runs one step of returning free pages and the WAL's space to the file system.
    private func vacuum() throws(StorageError) {
        guard needsVacuum, !retriesCheckpoint, !hasPinnedRows, !store.isFrozen else { return }
        hasCachedPages = true
        try checkpoint(force: false)
        isVacuuming = try vacuumStep(isIdle: true)
        if !isVacuuming, store.needsVacuum {
            // The step did not fit on the disk. A small one may fit at the start of the WAL file, unless that is truncated first.
            try checkpoint(force: true)
            vacuumPages.restartAtMinimum()
            isVacuuming = try vacuumStep(isIdle: true)
        }
        if isVacuuming { return }
        do {
            // If a reader blocks the truncation, it is retried later.
            guard try store.truncateWAL() else { return }
            environment.mailbox.post([.stateDurable(store.durable.index, isIdle: true)])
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
            let start = WallClock.monotonic
            let hasMoved = try store.vacuumStep(isIdle: isIdle, maxPages: vacuumPages.count)
            if hasMoved { vacuumPages.record(nanoseconds: WallClock.monotonic - start) }
            return hasMoved
        } catch {
            guard error.writeStall != nil else { throw error }
            return false
        }
    }

    private func swap() throws(StorageError) {
        let directory = environment.directory
        let path = directory.stateDatabase
        try closeStore()
        while true {
            do {
                try environment.fileLock.withLock { () throws(StorageError) in try SnapshotInstall.swap(in: directory) }
                let history = store.history
                store = try StateWriter(path, maxV2Events: environment.maxV2Events)
                store.history = history
                break
            } catch {
                // Both steps are idempotent, and there is no state to read until they succeed. The next start would repeat them
                // too.
                guard error.writeStall != nil, !isShuttingDown.load(ordering: .relaxed) else { throw error }
                interrupted.wait(deadline: WriteRetry.nextAttempt) { isShuttingDown.load(ordering: .relaxed) }
            }
        }
        presence.withLock { $0 = FilePresence(database: path) }
        isCompacting = true
        handoff.discardCommits()
        isSwapPending.store(false, ordering: .relaxed)
        if handoff.setRetrying(false) { environment.mailbox.post([.writeStalled(.state, nil)]) }
    }

    private func write(_ buffer: WriteBuffer) throws(StorageError) {
        let policy = policy(changes: buffer.totalChanges, bytes: buffer.totalBytes)
        // No limit can shorten the flush of a large deletion, so the next buffer may use all of its memory meanwhile.
        if buffer.hasLargeDeletion { overhead.store(0, ordering: .relaxed) }
        let deletedKeys = buffer.largeDeletionKeys
        let begin = WallClock.monotonic
        let isLong = FlushPolicy.headroom(deletedKeys: deletedKeys) == FlushPolicy.maxHeadroom
        if isLong { environment.logEvent(.largeDeletionStarted(keys: deletedKeys)) }
        var removedHash = StateHash()
        let isWritten = try retrying { () throws(StorageError) in
            let start = WallClock.monotonic
            try store.sizeCache(forDirtyBytes: policy.dirtyBytes, hasLargeDeletion: buffer.hasLargeDeletion)
            let written = try store.measureWrittenBytes { () throws(StorageError) in removedHash = try store.write(buffer) }
            if !buffer.hasLargeDeletion { overhead.store(policy.measuredOverhead(writtenBytes: written), ordering: .relaxed) }
            environment.mailbox.post([.commitDuration(nanoseconds: UInt64(WallClock.monotonic - start), isLog: false)])
        }
        // If the write was abandoned, the log still has the entries and the next start applies them again.
        guard isWritten else { return }
        if isLong { environment.logEvent(.largeDeletionFinished(keys: deletedKeys, nanoseconds: WallClock.monotonic - begin)) }
        handoff.recordCommit(removedHash)
        commitHook.call(())
    }

    /// Retries `body` until the files are present and the write is not stalled. Returns false if the thread must end, or swap in
    /// a snapshot, first.
    private func retrying(_ body: () throws(StorageError) -> Void) throws(StorageError) -> Bool {
        var retry = WriteRetry()
        while true {
            do {
                try files.require()
                try body()
                if retry.reported != nil {
                    handoff.setRetrying(false)
                    environment.mailbox.post([.writeStalled(.state, nil)])
                }
                return true
            } catch {
                guard let reason = error.writeStall else { throw error }
                if reason == .removed { try store.rescueWAL() }
                if reason == .diskFull { store.thaw(because: "the member's disk is full; free some space, and try again") }
                if retry.recordFailure(reason) {
                    markStalled()
                    environment.mailbox.post([.writeStalled(.state, reason)])
                    if reason == .locked { readerGuard.reportLockHolder() }
                }
                if mustAbandonWrite {
                    // The apply thread must not wait for a buffer that will never be written.
                    markStalled()
                    return false
                }
                if reason == .diskFull, retry.shouldReclaim {
                    try reclaimSpace()
                    try measureSpace(isBlocked: true)
                }
                progress.whileIdle { interrupted.wait(deadline: WriteRetry.nextAttempt) { mustAbandonWrite } }
            }
        }
    }

    private var mustAbandonWrite: Bool { isShuttingDown.load(ordering: .relaxed) || isSwapPending.load(ordering: .relaxed) }

    private func markStalled() {
        handoff.setRetrying(true)
        releaseWaitersIfStalled()
    }

    /// Callable from any thread.
    func releaseWaitersIfStalled() {
        guard let reason = handoff.stall else { return }
        vacuumWaiters.completeAll()
        eraser.failClients(reason)
    }

    /// Truncates the WAL, which also allows the log to be compacted.
    private func reclaimSpace() throws(StorageError) {
        if try store.reclaimSpace() { environment.mailbox.post([.stateDurable(store.durable.index)]) }
    }

    private func checkpoint(force: Bool) throws(StorageError) {
        do {
            if try store.checkpointIfDue(force: force) {
                retriesCheckpoint = false
                if let index = durabilityTarget, store.durable.index >= index { durabilityTarget = nil }
                environment.mailbox.post([.stateDurable(store.durable.index)])
            } else if force {
                retriesCheckpoint = true
            }
        } catch .diskFull {
            // The WAL still has everything.
            if force { retriesCheckpoint = true }
        } catch { throw error }
    }
}
