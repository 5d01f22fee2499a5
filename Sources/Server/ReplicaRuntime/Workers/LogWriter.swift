import Background
import Codec
import Raft
import RaftLog
import ReplicaCore
import Replication
import StateTransfer
import StorageFiles
import Synchronization

/// The log thread, which owns `log.db`. It writes all queued persist requests in one transaction with one fsync (group commit).
///
/// Between commits it only compacts and checkpoints the log, and reads the entries to apply that are no longer in memory.
///
/// `@unchecked Sendable`: confined to its thread, except for `inbox`, `readerGuard`, the mutex, the atomics and the closures, which are
/// Sendable themselves.
final class LogWriter: @unchecked Sendable {
    enum Item: Sendable {
        case persist(PersistRequest)
        /// Replaces the log and the state with a snapshot, after all earlier requests are written.
        case install(IncomingSnapshot)
        /// The state database has been swapped.
        case installed
        case stop
    }

    private let inbox = Inbox<Item>()
    private let store: LogStore
    let readerGuard: LongReaderGuard
    let progress = DiskProgress()
    private let eraser: LogEraser
    /// The files that a commit goes to; checked before each one.
    private let dataFiles: FilePresence
    /// Checked at each inspection.
    private let lockFiles: FilePresence
    /// Monotonic nanoseconds.
    private var nextInspection: Int64 = 0
    private var lastWrite = WallClock.monotonic
    private let logDirectory: String
    private let isOnStateDisk: Bool
    private let applyWorker: ApplyWorker
    private let environment: WorkerEnvironment
    /// The index up to which the log is to be compacted; 0: none. Not an item of the inbox, because a write that waits for disk
    /// space must be able to compact the log.
    private let compactionTarget = Atomic<UInt64>(0)
    /// No item either: a member that starts on a full disk must apply its log while its vote waits.
    private let requestedRead = Mutex<(after: Index, upTo: Index)?>(nil)
    /// The last compaction step failed; the next attempt waits for an inspection.
    private var isCompactionBlocked = false
    private var isCompacting: Bool { !isCompactionBlocked && compactionTarget.load(ordering: .relaxed) > 0 }
    private var pace = LogCompactionPace()
    /// The bytes of entries written since the free space was measured.
    private var bytesUnmeasured = 0
    /// The index of the last entry that is known to be committed.
    private let committed = Atomic<UInt64>(0)
    /// Set at shutdown, so that the thread stops waiting.
    private let isStopping = Atomic<Bool>(false)
    private let stopRequested = Condition()

    init(store: LogStore, eraser: LogEraser, applyWorker: ApplyWorker, _ environment: WorkerEnvironment) {
        (self.store, self.eraser) = (store, eraser)
        let paths = environment.directory
        readerGuard = LongReaderGuard(file: paths.log, logEvent: environment.logEvent)
        (logDirectory, isOnStateDisk) = (paths.logDirectory, paths.isLogOnStateDisk)
        dataFiles = FilePresence([paths.log, paths.log + "-wal"])
        lockFiles = FilePresence([paths.lockFile, paths.log + "-shm"])
        self.applyWorker = applyWorker
        self.environment = environment
    }

    func submit(_ item: Item) { inbox.submit(item) }

    /// Requests log compaction up to `index`, which must be durable in the state database. Callable from any thread.
    func requestCompaction(upTo index: Index) {
        compactionTarget.max(index.value, ordering: .relaxed)
        inbox.wake()
    }

    /// Reads committed, durable entries for the event loop: at least one, and as many as fit in `maxReadBytes`. Only one read may be
    /// outstanding.
    func requestRead(after index: Index, upTo: Index) {
        requestedRead.withLock { $0 = (index, upTo) }
        inbox.wake()
    }

    /// Records the commit index for the hard state. It is stored with the next write, so the thread is not woken.
    func recordCommitIndex(committed index: Index) { committed.store(index.value, ordering: .relaxed) }

    /// Ends the thread after it has written all queued requests, or immediately on a full disk.
    func stop() {
        isStopping.store(true, ordering: .relaxed)
        stopRequested.notifyAll()
        inbox.submit(.stop)
    }

    /// The thread's body; returns after `stop`.
    func run() {
        store.startPrefetching()
        do {
            var shouldContinue = true
            while shouldContinue {
                let untilStep = isCompacting ? 1 + Int(pace.delay(at: WallClock.monotonic) / 1_000_000) : .max
                let items = progress.whileIdle {
                    inbox.takeAll(timeoutMilliseconds: min(untilStep, WriteRetry.inspectionMilliseconds))
                }
                shouldContinue = try process(items)
                if shouldContinue { shouldContinue = try maintain() }
            }
            try closeStore()
        } catch {
            environment.fail(error)
        }
    }

    /// Returns false if the thread must end.
    private func process(_ items: [Item]) throws(StorageError) -> Bool {
        var shouldContinue = true
        var requests: [PersistRequest] = []
        // First, because a snapshot among the items would remove the entries.
        try readRequested()
        for item in items {
            switch item {
            case .persist(let request): requests.append(request)
            case .install(let incoming):
                guard try write(requests), try install(incoming) else { return false }
                requests = []
            case .installed:
                guard try retryingWhileStalled({ () throws(StorageError) in try store.finishInstall() }) else { return false }
            case .stop: shouldContinue = false
            }
        }
        return try write(requests) && shouldContinue
    }

    /// After this long without a write, free pages beyond `idleFreePageBytes` are returned to the file system.
    private static let idleNanoseconds: Int64 = 5_000_000_000
    private static let idleFreePageBytes = 8 << 20
    /// Under load the free space is measured after this many bytes, because it can change faster than inspections come.
    private static let bytesBetweenMeasurements = 512 << 10

    /// Runs compaction, checkpoints and the periodic inspection between commits. Returns false if the thread must end.
    private func maintain() throws(StorageError) -> Bool {
        let now = WallClock.monotonic
        let mustInspect = now >= nextInspection
        if mustInspect { isCompactionBlocked = false }
        let isStepDue = isCompacting && pace.delay(at: now) == 0
        if mustInspect || isStepDue {
            guard try retryingWhileStalled({ () throws(StorageError) in try lockFiles.require() }) else { return false }
        }
        if mustInspect || bytesUnmeasured >= LogWriter.bytesBetweenMeasurements { measureSpace() }
        let isIdleStep = isStepDue && WritePacer.rule.withLockedValue { $0.isLogIdle(at: now) }
        if isStepDue {
            let start = WallClock.monotonic
            let hasMore = try compactStep {
                pace.endsStep(freedBytes: $0, nanoseconds: WallClock.monotonic - start, isLogIdle: isIdleStep)
            }
            // This thread cannot sleep, and its steps delay commits without counting as slow ones, so they get the lowest rate.
            pace.recordStep(next: WallClock.monotonic + PacingRule.intervals.upperBound, isLast: !hasMore)
        }
        // On a full disk the WAL keeps everything, and a later commit brings the next attempt.
        // The scattered pages of idle steps must not pile up for the first checkpoint under load.
        do { try store.checkpointIfDue(early: isIdleStep) } catch .diskFull {} catch { throw error }
        if mustInspect {
            // Earlier than the timeout of the inbox, so that an idle thread inspects each time it wakes.
            nextInspection = now + Int64(WriteRetry.inspectionMilliseconds) * 900_000
            updateStoreCommitIndex()
            try eraser.step(store, at: now)
            try reclaimExcess(isIdle: now - lastWrite >= LogWriter.idleNanoseconds)
        }
        readerGuard.update(pinnedBytes: store.blockedWALBytes, budget: store.budget)
        return true
    }

    private func measureSpace() {
        bytesUnmeasured = 0
        let budget = SpaceBudget(diskOf: logDirectory)
        guard budget != store.budget else { return }
        store.budget = budget
        environment.mailbox.post([.logBytesAllowed(budget.logBytes)])
    }

    private func reclaimExcess(isIdle: Bool) throws(StorageError) {
        let limit = min(store.budget.freePageBytes, isIdle ? LogWriter.idleFreePageBytes : .max)
        // Under load, commits must not wait for a reader; `checkpointIfDue` notices when it ends. When idle, only this method
        // does.
        if store.blockedWALBytes > 0, !isIdle { return }
        let hasExcess = try store.hasSpaceToReclaim(maxFreePageBytes: limit)
        let isDue = hasExcess || isCompactionBlocked || store.blockedWALBytes > 0
        if isDue { try store.reclaimSpace(maxFreePageBytes: limit) }
    }

    private func closeStore() throws(StorageError) {
        guard dataFiles.isIntact, lockFiles.isIntact else {
            // A commit or a restart of the WAL could destroy what a replaced database file still needs from it.
            try store.rescueWAL()
            return store.closeWithoutWriting()
        }
        // The next start does not need the commit index. It is stored for tools that inspect the file.
        try writeCommit()
        try store.close()
    }

    /// Returns false if the write is stalled and the thread must end.
    private func install(_ incoming: IncomingSnapshot) throws(StorageError) -> Bool {
        let directory = environment.directory
        guard
            try retryingWhileStalled({ () throws(StorageError) in
                // An earlier attempt may already have staged the file.
                if FileOperations.exists(incoming.path) { try SnapshotInstall.stage(incoming.path, in: directory) }
                try store.beginInstall(at: incoming.manifest.link, stateHash: incoming.manifest.stateHash)
            })
        else { return false }
        compactionTarget.store(0, ordering: .relaxed)
        applyWorker.submit(.install(incoming.manifest) { [inbox] in inbox.submit(.installed) })
        return true
    }

    private func writeCommit() throws(StorageError) {
        updateStoreCommitIndex()
        var state = store.hardState
        state.commit = max(state.commit, store.committed)
        do { try store.write(state, []) } catch { guard error.writeStall != nil else { throw error } }
    }

    private func updateStoreCommitIndex() { store.advanceCommitIndex(Index(committed.load(ordering: .relaxed))) }

    /// Returns false if the write is stalled and the thread must end.
    private func write(_ pending: [PersistRequest]) throws(StorageError) -> Bool {
        // Bound the size of a transaction: the WAL keeps the size of the largest one, and all of its responses are sent at once.
        var group: [PersistRequest] = []
        var bytes = 0
        for item in pending {
            let size = item.entries.bytes
            if !group.isEmpty, bytes + size > min(LogWriter.transactionBytes, store.budget.walBytes) {
                guard try writeGroup(group) else { return false }
                (group, bytes) = ([], 0)
            }
            group.append(item)
            bytes += size
        }
        return try writeGroup(group)
    }

    private static let transactionBytes = 8 << 20

    private func writeGroup(_ requests: [PersistRequest]) throws(StorageError) -> Bool {
        guard let ticket = requests.last?.ticket else { return true }
        updateStoreCommitIndex()
        let entries = LogWriter.entries(of: requests)
        let changes = requests.map { LogChange(hardState: $0.hardState, truncateFrom: $0.truncateFrom, entries: $0.entries) }
        var messages: [LoopMessage] = []
        // An empty request only waits for the earlier ones.
        if changes.contains(where: { $0.hardState != nil || $0.truncateFrom != nil || !$0.entries.isEmpty }) {
            let start = WallClock.monotonic
            guard
                try retryingWhileStalled({ () throws(StorageError) in
                    store.bytesReservedForState = isOnStateDisk ? applyWorker.flushWorker.bytesNeeded : 0
                    try store.write(changes)
                })
            else { return false }
            lastWrite = WallClock.monotonic
            WritePacer.rule.withLockedValue { $0.recordCommit(from: start, to: lastWrite) }
            bytesUnmeasured += entries.bytes
            if isCompacting { pace.recordAppend(bytes: entries.bytes, allowance: min(64 << 20, store.budget.walBytes)) }
            messages.append(.commitDuration(nanoseconds: UInt64(lastWrite - start), isLog: true))
        }
        messages.append(.persisted(ticket, requests: requests.count, bytes: entries.bytes))
        environment.mailbox.post(messages)
        return true
    }

    /// Returns the entries that remain after later requests have truncated parts of earlier ones.
    private static func entries(of requests: [PersistRequest]) -> [LogEntry] {
        if requests.count == 1 { return requests[0].entries }
        guard requests.contains(where: { $0.truncateFrom != nil }) else { return requests.flatMap(\.entries) }
        var entries: [LogEntry] = []
        for request in requests {
            if let first = request.truncateFrom { entries.removeAll { $0.index >= first } }
            entries += request.entries
        }
        return entries
    }

    private func readRequested() throws(StorageError) {
        guard let (index, upTo) = requestedRead.withLock({ $0.take() }) else { return }
        let entries = try store.entries(after: index, limit: Int(upTo.value - index.value), bytes: LogWriter.maxReadBytes)
        guard entries.first?.index == index.next else {
            throw .corrupted(file: "log.db", location: "table log, index \(index.next)", reason: "the entry is missing")
        }
        environment.mailbox.post([.entriesRead(entries)])
    }

    private static let maxReadBytes = 8 << 20

    /// Retries `body` while the disk is full or the write is stalled for another transient reason.
    ///
    /// The data has already been proposed and must be written next; the loop rejects new writes meanwhile. Returns false if the
    /// thread must end instead. No quorum has counted on these writes, so nothing is lost.
    private func retryingWhileStalled(_ body: () throws(StorageError) -> Void) throws(StorageError) -> Bool {
        var retry = WriteRetry()
        while true {
            do {
                try dataFiles.require()
                try body()
                if retry.reported != nil { environment.mailbox.post([.writeStalled(.log, nil)]) }
                return true
            } catch {
                guard let reason = error.writeStall else { throw error }
                if isStopping.load(ordering: .relaxed) {
                    // The last flush must not wait for entries that this thread will never write.
                    environment.mailbox.post([.writeStalled(.log, reason)])
                    return false
                }
                if reason == .removed { try store.rescueWAL() }
                if retry.recordFailure(reason) {
                    environment.mailbox.post([.writeStalled(.log, reason)])
                    if reason == .locked { readerGuard.reportLockHolder() }
                }
                if reason == .diskFull, retry.shouldReclaim { try reclaimAll() }
                if reason == .diskFull { try readRequested() }
                progress.whileIdle {
                    stopRequested.wait(deadline: WriteRetry.nextAttempt) { isStopping.load(ordering: .relaxed) }
                }
            }
        }
    }

    /// Frees all the space that the log can do without.
    private func reclaimAll() throws(StorageError) {
        measureSpace()
        // The first pass restarts the WAL, which gives the compaction space for its commits; the second returns the pages that it
        // freed.
        try store.reclaimSpace(maxFreePageBytes: store.budget.freePageBytes)
        if compactionTarget.load(ordering: .relaxed) > 0 {
            while try compactStep() {}
            try store.reclaimSpace(maxFreePageBytes: store.budget.freePageBytes)
        }
        readerGuard.update(pinnedBytes: store.blockedWALBytes, budget: store.budget)
    }

    /// Runs one step of the requested compaction. Returns true if more can be deleted now; on a full disk the request stays
    /// pending.
    private func compactStep(shouldStop: (Int) -> Bool = { _ in false }) throws(StorageError) -> Bool {
        let target = compactionTarget.load(ordering: .relaxed)
        guard target > 0 else { return false }
        // A request from before a snapshot was installed deletes nothing, and must not report the snapshot's position.
        let before = store.compactionPoint
        defer { if store.compactionPoint != before { environment.mailbox.post([.logCompacted(store.compactionPoint.position)]) } }
        do {
            guard try store.compactStep(upTo: Index(target), shouldStop: shouldStop) else { return true }
        } catch {
            guard error.writeStall != nil else { throw error }
            isCompactionBlocked = true
            return false
        }
        // A higher target may have arrived in the meantime.
        return !compactionTarget.compareExchange(expected: target, desired: 0, ordering: .relaxed).exchanged
    }
}

/// A received and verified snapshot. Installing it passes through the threads in this order:
///
///     log thread     stages the file, and records the pending swap in one transaction of log.db
///     apply thread   closes the old state database
///     flush thread   closes it too, swaps the files and opens the new one
///     apply thread   continues with the new state database
///     log thread     clears the record of the pending swap
struct IncomingSnapshot: Sendable {
    /// The received file.
    let path: String
    let manifest: CopyManifest
}
