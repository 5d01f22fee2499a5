import Codec
import DequeModule
import Raft
import RaftLog
import ReplicaCore
import Replication
import StateTransfer
import StorageFiles
import Synchronization

/// The work of the log thread, which owns `log.db`. It writes all queued persist requests in one transaction with one
/// fsync (group commit).
///
/// Between commits it only compacts and checkpoints the log, and reads the entries to apply that are no longer in
/// memory.
///
/// `@unchecked Sendable`: the store and the variables are confined to the thread that calls `step`; the rest is
/// thread-safe.
package final class LogWriter: @unchecked Sendable {
    package enum Item: Sendable {
        case persist(PersistRequest)
        /// Replaces the log and the state with a snapshot, after all earlier requests are written.
        case install(IncomingSnapshot)
        /// The state database has been swapped.
        case installed
        case stop
    }

    /// The items that have arrived and are not done.
    private var queue = Deque<Item>()
    /// The requests of the next transaction. They precede `queue`, and stay the same while their write is stalled.
    private var group: [PersistRequest] = []
    private let store: LogStore
    package let readerGuard: LongReaderGuard
    private var retry = WriteRetry()
    private let eraser: LogEraser
    private let commitMarker: CommitMarker
    /// The files that a commit goes to; checked before each one.
    private let dataFiles: FilePresence
    /// Checked at each inspection.
    private let lockFiles: FilePresence
    private var hasLockFiles = true
    private var nextInspection = MonotonicTime.zero
    private var nextMark = MonotonicTime.zero
    private var lastWrite: MonotonicTime
    private let logDirectory: String
    private let isOnStateDisk: Bool
    private let flushWorker: FlushWorker
    private let settings: WorkerSettings
    private let host: any WorkerHost
    /// The index up to which the log is to be compacted; 0: none. Not an item, because a write that waits for disk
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
    /// The applied `FormatVersion`; 0 until it changes.
    private let format: Atomic<Int> = Atomic<Int>(0)
    /// Set at shutdown, so that the thread stops waiting.
    private let isStopping = Atomic<Bool>(false)

    package init(
        store: LogStore, eraser: LogEraser, flushWorker: FlushWorker, _ settings: WorkerSettings, host: any WorkerHost
    ) {
        self.store = store
        self.eraser = eraser
        commitMarker = CommitMarker(of: store)
        let paths = settings.directory
        readerGuard = LongReaderGuard(file: paths.log)
        logDirectory = paths.logDirectory
        isOnStateDisk = paths.isLogOnStateDisk
        dataFiles = FilePresence([paths.log, paths.log + "-wal"])
        lockFiles = FilePresence([paths.lockFile, paths.log + "-shm"])
        lastWrite = host.monotonic
        self.flushWorker = flushWorker
        self.settings = settings
        self.host = host
    }

    package func submit(_ item: Item) { host.submit(toLog: item) }

    /// Requests log compaction up to `index`, which must be durable in the state database. Callable from any thread.
    package func requestCompaction(upTo index: Index) {
        compactionTarget.max(index.value, ordering: .relaxed)
        host.wake(.log)
    }

    /// Reads committed, durable entries for the event loop: at least one, and as many as fit in `maxReadBytes`. Only
    /// one read may be outstanding.
    package func requestRead(after index: Index, upTo: Index) {
        requestedRead.withLock { $0 = (index, upTo) }
        host.wake(.log)
    }

    /// Records the commit index for the `CommitMarker` and for the hard state at shutdown. The thread is not woken.
    package func recordCommitIndex(committed index: Index) { committed.store(index.value, ordering: .relaxed) }

    /// Makes the file follow the cluster's format, before any entry that is submitted later. Callable from any thread.
    package func requestMigration(to target: Int) {
        format.max(target, ordering: .relaxed)
        host.wake(.log)
    }

    /// Ends the thread after it has written all queued requests, or immediately on a full disk.
    package func stop() {
        isStopping.store(true, ordering: .relaxed)
        submit(.stop)
    }

    /// Writes the items, and then runs the maintenance that is due.
    package func step(_ items: [Item]) throws(StorageError) -> NextStep {
        queue.append(contentsOf: items)
        if let due = retry.nextAttempt, host.monotonic < due, !isStopping.load(ordering: .relaxed) {
            return .wait(until: due)
        }
        // First, because a snapshot among the items would remove the entries.
        try readRequested()
        let target: Int = format.load(ordering: .relaxed)
        if target > store.format, dataFiles.isIntact, lockFiles.isIntact { try store.migrate(to: target) }
        guard try requireLockFilesAgain(), try processQueue(), try maintain() else {
            if let due = retry.nextAttempt { return .wait(until: due) }
            try closeStore()
            return .stopped
        }
        assert(
            queue.isEmpty && group.isEmpty && retry.nextAttempt == nil,
            "log: only a stall leaves work for the next step")
        let now = host.monotonic
        let untilStep = isCompacting ? Self.minCompactionPauseNanoseconds + pace.delay(at: now) : .max
        return .wait(
            until: now + min(untilStep, commitMarker.isBehind ? Self.markNanoseconds : WriteRetry.inspectionNanoseconds)
        )
    }

    /// The interval at which the `CommitMarker` advances.
    private static let markNanoseconds: Int64 = 100_000_000
    private static let minCompactionPauseNanoseconds: Int64 = 1_000_000

    /// Returns false, like the other steps below, if it has stalled or the thread must end.
    private func processQueue() throws(StorageError) -> Bool {
        guard try writeGroup() else { return false }
        while let item = queue.first {
            switch item {
            case .persist:
                takeGroup()
                guard try writeGroup() else { return false }
                continue
            case .install(let incoming): guard try install(incoming) else { return false }
            case .installed:
                guard try attempt({ () throws(StorageError) in try store.finishInstall() }) else { return false }
            case .stop: return false
            }
            queue.removeFirst()
        }
        return true
    }

    private func requireLockFiles() throws(StorageError) -> Bool {
        hasLockFiles = try attempt { () throws(StorageError) in try lockFiles.require() }
        return hasLockFiles
    }

    /// Once an inspection has failed, nothing is written until one succeeds.
    private func requireLockFilesAgain() throws(StorageError) -> Bool { hasLockFiles ? true : try requireLockFiles() }

    /// After this long without a write, free pages beyond `idleFreePageBytes` are returned to the file system.
    private static let idleNanoseconds: Int64 = 5_000_000_000
    private static let idleFreePageBytes = 8 << 20
    /// Under load the free space is measured after this many bytes, because it can change faster than inspections come.
    private static let bytesBetweenMeasurements = 512 << 10

    /// Runs compaction, checkpoints and the periodic inspection between commits.
    private func maintain() throws(StorageError) -> Bool {
        let now = host.monotonic
        let mustInspect = now >= nextInspection
        if mustInspect { isCompactionBlocked = false }
        let isStepDue = isCompacting && pace.delay(at: now) == 0
        if mustInspect || isStepDue {
            guard try requireLockFiles() else { return false }
        }
        if mustInspect || bytesUnmeasured >= LogWriter.bytesBetweenMeasurements { measureSpace() }
        if now >= nextMark {
            nextMark = now + Self.markNanoseconds
            updateStoreCommitIndex()
            try commitMarker.advance()
        }
        let isIdleStep = isStepDue && now - lastWrite >= PacingRule.idleNanoseconds
        if isStepDue {
            let start = host.monotonic
            let hasMore = try compactStep {
                pace.endsStep(freedBytes: $0, nanoseconds: host.monotonic - start, isLogIdle: isIdleStep)
            }
            // This thread cannot sleep, and its steps delay commits without counting as slow ones, so they get the
            // lowest rate.
            pace.recordStep(next: host.monotonic + PacingRule.intervals.upperBound, isLast: !hasMore)
        }
        // On a full disk the WAL keeps everything, and a later commit brings the next attempt.
        // The scattered pages of idle steps must not pile up for the first checkpoint under load.
        do { try store.checkpointIfDue(early: isIdleStep) } catch .diskFull {} catch { throw error }
        if mustInspect {
            // Earlier than the next step, so that an idle thread inspects each time it wakes.
            nextInspection = now + WriteRetry.inspectionNanoseconds / 10 * 9
            updateStoreCommitIndex()
            try eraser.step(store, at: now)
            try reclaimExcess(isIdle: now - lastWrite >= LogWriter.idleNanoseconds)
        }
        readerGuard.update(pinnedBytes: store.blockedWALBytes, budget: store.budget, host: host)
        return true
    }

    private func measureSpace() {
        bytesUnmeasured = 0
        let budget = host.spaceBudget(diskOf: logDirectory)
        guard budget != store.budget else { return }
        store.budget = budget
        host.post([.logBytesAllowed(budget.logBytes)])
    }

    private func reclaimExcess(isIdle: Bool) throws(StorageError) {
        let limit = min(store.budget.freePageBytes, isIdle ? LogWriter.idleFreePageBytes : .max)
        // Under load, commits must not wait for a reader; `checkpointIfDue` notices when it ends. When idle, only this
        // method does.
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

    private func install(_ incoming: IncomingSnapshot) throws(StorageError) -> Bool {
        let directory = settings.directory
        guard
            try attempt({ () throws(StorageError) in
                // An earlier attempt may already have staged the file.
                if FileOperations.exists(incoming.path) { try SnapshotInstall.stage(incoming.path, in: directory) }
                try store.beginInstall(at: incoming.manifest.link, stateHash: incoming.manifest.stateHash)
            })
        else { return false }
        compactionTarget.store(0, ordering: .relaxed)
        host.submit(toApply: .install(incoming.manifest))
        return true
    }

    private func writeCommit() throws(StorageError) {
        updateStoreCommitIndex()
        var state = store.hardState
        state.commit = max(state.commit, store.committed)
        do { try store.write(state, []) } catch { guard error.writeStall != nil else { throw error } }
    }

    private func updateStoreCommitIndex() { store.advanceCommitIndex(Index(committed.load(ordering: .relaxed))) }

    /// Bounds the size of a transaction: the WAL keeps the size of the largest one, and all of its responses are sent
    /// at once.
    private func takeGroup() {
        precondition(group.isEmpty, "log: requests are written in order")
        var bytes = 0
        while case .persist(let request) = queue.first {
            bytes += request.entries.bytes
            if !group.isEmpty, bytes > min(LogWriter.transactionBytes, store.budget.walBytes) { return }
            group.append(request)
            queue.removeFirst()
        }
    }

    private static let transactionBytes = 8 << 20

    private func writeGroup() throws(StorageError) -> Bool {
        guard let ticket = group.last?.ticket else { return true }
        updateStoreCommitIndex()
        let entries = LogWriter.entries(of: group)
        let changes = group.map {
            LogChange(hardState: $0.hardState, truncateFrom: $0.truncateFrom, entries: $0.entries)
        }
        var messages: [LoopMessage] = []
        messages.reserveCapacity(2)
        // An empty request only waits for the earlier ones.
        if changes.contains(where: { $0.hardState != nil || $0.truncateFrom != nil || !$0.entries.isEmpty }) {
            let start = host.monotonic
            guard
                try attempt({ () throws(StorageError) in
                    store.bytesReservedForState = isOnStateDisk ? flushWorker.bytesNeeded : 0
                    try host.write(changes, to: store)
                })
            else { return false }
            lastWrite = host.monotonic
            bytesUnmeasured += entries.bytes
            if isCompacting { pace.recordAppend(bytes: entries.bytes, allowance: min(64 << 20, store.budget.walBytes)) }
            messages.append(.commitDuration(nanoseconds: UInt64(lastWrite - start), isLog: true))
        }
        messages.append(.persisted(ticket, requests: group.count, bytes: entries.bytes))
        host.post(messages)
        group.removeAll(keepingCapacity: group.count <= 64)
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
        let entries = try store.entries(
            after: index, limit: Int(upTo.value - index.value), bytes: settings.maxReadBytes)
        guard entries.first?.index == index.next else {
            throw .corrupted(file: "log.db", location: "table log, index \(index.next)", reason: "the entry is missing")
        }
        host.post([.entriesRead(entries)])
    }

    /// Runs `body`. If the disk is full or the write stalls for another transient reason, it schedules the next
    /// attempt.
    ///
    /// The data has already been proposed and must be written next; the loop rejects new writes meanwhile. At shutdown
    /// there is no further attempt. No quorum has counted on these writes, so nothing is lost.
    private func attempt(_ body: () throws(StorageError) -> Void) throws(StorageError) -> Bool {
        do {
            try dataFiles.require()
            try body()
        } catch {
            guard let reason = error.writeStall else { throw error }
            try handleStall(reason)
            return false
        }
        if retry.reported != nil { host.post([.writeStalled(.log, nil)]) }
        retry = WriteRetry()
        return true
    }

    private func handleStall(_ reason: WriteStall) throws(StorageError) {
        if isStopping.load(ordering: .relaxed) {
            retry = WriteRetry()
            // The last flush must not wait for entries that this thread will never write.
            return host.post([.writeStalled(.log, reason)])
        }
        if reason == .removed { try store.rescueWAL() }
        if retry.recordFailure(reason) {
            host.post([.writeStalled(.log, reason)])
            if reason == .locked { readerGuard.reportLockHolder(to: host) }
        }
        if reason == .diskFull, retry.shouldReclaim { try reclaimAll() }
        retry.pause(from: host.monotonic)
    }

    /// Frees all the space that the log can do without.
    private func reclaimAll() throws(StorageError) {
        measureSpace()
        // The first pass restarts the WAL, which gives the compaction space for its commits; the second returns the
        // pages that it freed.
        try store.reclaimSpace(maxFreePageBytes: store.budget.freePageBytes)
        if compactionTarget.load(ordering: .relaxed) > 0 {
            while try compactStep() {}
            try store.reclaimSpace(maxFreePageBytes: store.budget.freePageBytes)
        }
        readerGuard.update(pinnedBytes: store.blockedWALBytes, budget: store.budget, host: host)
    }

    /// Runs one step of the requested compaction. Returns true if more can be deleted now; on a full disk the request
    /// stays pending.
    private func compactStep(shouldStop: (Int) -> Bool = { _ in false }) throws(StorageError) -> Bool {
        let target = compactionTarget.load(ordering: .relaxed)
        guard target > 0 else { return false }
        // A request from before a snapshot was installed deletes nothing, and must not report the snapshot's position.
        let before = store.compactionPoint
        defer { if store.compactionPoint != before { host.post([.logCompacted(store.compactionPoint.position)]) } }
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
package struct IncomingSnapshot: Sendable {
    /// The received file.
    package let path: String
    package let manifest: CopyManifest

    package init(path: String, manifest: CopyManifest) {
        self.path = path
        self.manifest = manifest
    }
}
