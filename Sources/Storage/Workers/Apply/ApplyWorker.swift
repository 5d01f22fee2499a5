import Codec
import DequeModule
import MVCC
import Raft
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import V2Store

/// The work of the apply thread, which owns the applied state. It applies committed entries, runs queries between them,
/// and passes write buffers to the flush thread.
///
/// All work arrives through one queue and all its own results leave through another, so the loop sees them in a
/// consistent order. The result of a detached read arrives later than the entries that it reflects, possibly after
/// further ones.
///
/// `@unchecked Sendable`: confined to the thread that calls `step`, except for `submit` and the atomics.
package final class ApplyWorker: @unchecked Sendable {
    package enum Item: Sendable {
        /// The next entries to apply.
        case entries([LogEntry])
        case query(StateQuery)
        /// Computes the end of the next slice of keys that have expired by this time.
        case expiry(Int64)
        /// Flushes without waiting for the buffer to age, because a log compaction or a command needs its entries.
        case flushEarly
        /// Replaces the state database with the staged snapshot. The log has already been reset to the snapshot.
        case install(CopyManifest)
        case stop
    }

    private enum Phase {
        case starting
        case running
        /// The write buffer is full, so all items wait until the previous one is flushed or flushing stalls.
        case blocked
        /// The readers are closed, and the flush thread swaps the files.
        case installing(CopyManifest)
        case stopping
    }

    private var phase = Phase.starting
    private var isRunning: Bool { if case .running = phase { true } else { false } }
    /// The items that have arrived and are not done.
    private var queue = Deque<Item>()
    /// The chunks of entries that wait for the end of a stall. Other items overtake them, and see the applied state.
    private var unapplied = Deque<(chunk: ArraySlice<LogEntry>, bytes: Int)>()
    /// The payload bytes that are submitted and not applied.
    private let queuedBytes = Atomic<Int>(0)
    /// The approximate size of the changes that are applied but not flushed.
    private let unwritten = Atomic<Int>(0)
    package var bytesUnwritten: Int { unwritten.load(ordering: .relaxed) }
    private let pendingAllowed = Atomic<Int>(.max)
    /// `StateQueue.pendingBytesAllowed`. Callable from any thread.
    package var pendingBytesAllowed: Int { pendingAllowed.load(ordering: .relaxed) }
    /// `FlushPolicy.headroom` for the last flush that was started.
    private var headroom = 1
    package private(set) var stateMachine: StateMachine
    package private(set) var reader: StateReader
    private let flushWorker: FlushWorker
    private let detached: any DetachedReads
    private let queries: StateQueries
    private let outbox: ApplyOutbox
    private let settings: WorkerSettings
    private let host: any WorkerHost
    /// The time of the oldest change in the active write buffer.
    private var bufferingSince: MonotonicTime?
    private var bufferedDeletions = 0
    private var trickle = TrickleRule()
    private var lastFlushAt = MonotonicTime.zero
    /// The size by which the outcomes that are not posted yet exceed their entries.
    private var loadedBytes = 0
    /// The time for which the loop has requested the next expiry slice.
    private var requestedExpiry: Int64?

    private var flushPolicy: FlushPolicy {
        var policy = flushWorker.policy(changes: stateMachine.bufferedChanges, bytes: stateMachine.bufferedBytes)
        policy.headroom = headroom
        policy.deletions = bufferedDeletions
        return policy
    }

    package init(
        _ stateMachine: StateMachine, _ reader: StateReader, flushWorker: FlushWorker, detached: any DetachedReads,
        _ settings: WorkerSettings, host: any WorkerHost
    ) {
        self.stateMachine = stateMachine
        self.reader = reader
        self.flushWorker = flushWorker
        self.detached = detached
        self.settings = settings
        self.host = host
        outbox = ApplyOutbox(host: host)
        queries = StateQueries(
            stateMachine, reader, flushWorker: flushWorker, detached: detached, outbox: outbox, host: host)
    }

    package func submit(_ item: Item) {
        if case .entries(let entries) = item { queuedBytes.add(entries.bytes, ordering: .relaxed) }
        host.submit(toApply: item)
    }

    /// Whether so much is queued that no more entries should be dispatched. They are in the log and need not occupy
    /// memory too.
    package var isBacklogged: Bool { queuedBytes.load(ordering: .relaxed) > settings.maxQueuedBytes }

    /// A removed subtree larger than this is not subtracted from the state hash while clients wait.
    package static let maxInlineHashNodes = 1000
    /// A deletion of this size is left to the flush thread.
    package static let largeDeletionLimit = RangeLimit(
        keys: Failpoint.limit("ETCLITE_LARGE_DELETION_KEYS", otherwise: 10_000), bytes: CacheScale.scale(8 << 20))

    /// Continues what has waited for the flush thread, and then handles the items in order.
    package func step(_ items: [Item]) throws(StorageError) -> NextStep {
        queue.append(contentsOf: items)
        switch phase {
        case .starting: try detached.resume(stateMachine)
        case .running: collectCommit()
        case .blocked:
            collectCommit()
            if mustBlock { return .wait(until: nil) }
        case .installing(let manifest):
            if flushWorker.handoff.isSwapPending { return .wait(until: nil) }
            try finishInstall(manifest)
        case .stopping: return flushAll()
        }
        phase = .running
        detached.beginStep(stateMachine)
        try applyQueued()
        while isRunning, let item = queue.popFirst() { try handle(item) }
        if case .installing = phase { return .wait(until: nil) }
        try endStep()
        if case .stopping = phase {
            detached.suspend()
            return flushAll()
        }
        assert(queue.isEmpty || !isRunning, "apply: items wait only for the flush thread")
        assert(stateMachine.hasChanges == (bufferingSince != nil), "apply: each change has a flush ahead of it")
        // While changes are buffered, the thread must wake up to flush them in time, and a waiting query may be
        // cancelled.
        let isIdle = bufferingSince == nil && !queries.hasWaiters && unapplied.isEmpty
        return .wait(until: isIdle ? nil : host.monotonic + Int64(FlushPolicy.ageMilliseconds) * 1_000_000)
    }

    private func endStep() throws(StorageError) {
        // End the read transaction between batches, so that the WAL can be reset.
        try reader.endRead()
        flushIfDue(isUrgent: queries.awaitsFlush(lastFlushAt: lastFlushAt))
        try reportExpirySlice()
        try queries.resumeFlushWaiters()
        // First, because the quota no longer counts an entry in the log once the loop has its result.
        unwritten.store(stateMachine.unflushedBytes, ordering: .relaxed)
        outbox.post()
        loadedBytes = 0
        try detached.endStep(stateMachine)
        updateBackpressure()
    }

    private func handle(_ item: Item) throws(StorageError) {
        switch item {
        case .entries(let entries):
            for chunk in ApplyWorker.chunks(entries) { unapplied.append((chunk, entries.bytes(chunk.indices))) }
            try applyQueued()
        case .query(let query): try queries.handle(query)
        case .expiry(let time): requestedExpiry = time
        case .flushEarly: flushIfDue(isUrgent: true)
        case .install(let manifest): try beginInstall(manifest)
        case .stop: phase = .stopping
        }
    }

    private func reportExpirySlice() throws(StorageError) {
        guard let time = requestedExpiry, !stateMachine.isFlushing || !flushPolicy.delaysExpiry else { return }
        requestedExpiry = nil
        try reader.beginRead()
        outbox.append(.expirySlice(try stateMachine.tree.table.endOfExpiryBatch(settings.expirySlice, upTo: time)))
        try reader.endRead()
    }

    private func beginInstall(_ manifest: CopyManifest) throws(StorageError) {
        try reader.endRead()
        reader.close()
        detached.suspend()
        phase = .installing(manifest)
        flushWorker.handoff.requestSwap()
    }

    /// Reopens the state from the snapshot. Buffered changes are discarded with the old state, because the snapshot
    /// includes them.
    private func finishInstall(_ manifest: CopyManifest) throws(StorageError) {
        let statePath = settings.directory.stateDatabase
        reader = try StateReader(path: statePath, as: .reader)
        let old = stateMachine
        stateMachine = try StateMachine(
            reader: reader, maxV2Events: settings.maxV2Events, maxV2EventBytes: stateMachine.eventWindow.maxBytes,
            maxHashedSubtreeNodes: ApplyWorker.maxInlineHashNodes)
        stateMachine.watched = old.watched
        stateMachine.wantsPrevious = old.wantsPrevious
        stateMachine.localMember = old.localMember
        stateMachine.isRecording = old.isRecording
        stateMachine.largeDeletionLimit = old.largeDeletionLimit
        stateMachine.maxResponseBytes = old.maxResponseBytes
        stateMachine.responseSlackBytes = old.responseSlackBytes
        flushWorker.revisionPins.recordRemoval(before: stateMachine.revisions.compacted)
        bufferingSince = nil
        bufferedDeletions = 0
        for (_, bytes) in exchange(&unapplied, with: []) { queuedBytes.subtract(bytes, ordering: .relaxed) }
        guard stateMachine.applied == manifest.applied else {
            throw .corrupted(
                file: statePath, location: "table state",
                reason:
                    "its applied index is \(stateMachine.applied.index), but the installed snapshot has index \(manifest.applied.index)"
            )
        }
        queries.stateMachine = stateMachine
        queries.reader = reader
        host.submit(toLog: .installed)
        // First, so that the loop discards the results of catch-up queries whose cursors belong to the old file.
        outbox.append(.installed(AppliedState(stateMachine)))
        outbox.post()
        try detached.resume(stateMachine)
    }

    /// Splits entries into chunks of bounded size, because their changes and the values that they replace stay in
    /// memory until they are flushed.
    private static func chunks(_ entries: [LogEntry]) -> [ArraySlice<LogEntry>] {
        if entries.bytes <= chunkBytes { return [entries[...]] }
        var chunks: [ArraySlice<LogEntry>] = []
        var start = 0
        var bytes = 0
        for (offset, entry) in entries.enumerated() {
            if offset > start, bytes + entry.payload.size > chunkBytes {
                chunks.append(entries[start..<offset])
                start = offset
                bytes = 0
            }
            bytes += entry.payload.size
        }
        chunks.append(entries[start...])
        return chunks
    }

    /// A buffer exceeds its limits by at most one chunk, and each of a chunk's small changes may dirty a page.
    private static let chunkBytes = 256 << 10

    /// Called between batches. If the write buffer is full, starts a flush, posts the results so far and blocks if
    /// flushing lags.
    private func flushIfFull() throws(StorageError) {
        guard flushPolicy.isFull else { return }
        try reader.endRead()
        collectCommit()
        flushIfDue(isUrgent: false)
        unwritten.store(stateMachine.unflushedBytes, ordering: .relaxed)
        outbox.post()
        updateBackpressure()
    }

    /// During a stall, committed entries would otherwise keep all the values that they replace in memory.
    private var isOutOfMemory: Bool {
        stateMachine.bufferedBytes > max(settings.maxQueuedBytes, stateMachine.maxResponseBytes)
            && flushWorker.isStalled
    }

    private func applyQueued() throws(StorageError) {
        while isRunning, let chunk = unapplied.first?.chunk, !isOutOfMemory {
            try apply(chunk)
            if chunk.last?.index ?? 0 <= stateMachine.applied.index {
                queuedBytes.subtract(unapplied.removeFirst().bytes, ordering: .relaxed)
            }
            if isRunning { try flushIfFull() }
        }
    }

    /// Skips the entries that are already applied, and ends early if the thread is blocked or `isOutOfMemory`.
    private func apply(_ entries: ArraySlice<LogEntry>) throws(StorageError) {
        guard !entries.isEmpty else { return }
        try reader.beginRead()
        if !flushPolicy.blocksApply { stateMachine.beginBatch() }
        var batch = AppliedBatchBuilder(capacity: min(entries.count, settings.maxBatchResults))
        var start = host.monotonic
        var bufferedAtStart = stateMachine.bufferedBytes
        func emitBatch() {
            let now = host.monotonic
            let nanoseconds = UInt64(max(0, now - start))
            start = now
            outbox.append(.applied(batch.takeBatch(of: stateMachine, nanoseconds: nanoseconds)))
        }
        for entry in entries where entry.index > stateMachine.applied.index {
            if batch.count == settings.maxBatchResults { emitBatch() }
            let entryStart = host.monotonic
            let outcome = try host.apply(entry, to: stateMachine)
            batch.add(entry, outcome, of: stateMachine, nanoseconds: host.monotonic - entryStart)
            if bufferingSince == nil { bufferingSince = entryStart }
            trickle.recordWrite(at: entryStart)
            if case .mvcc(_, let events, _) = outcome { bufferedDeletions += events.count { $0.isDeletion } }
            loadedBytes += max(0, outcome.bytes - entry.payload.size)
            // Small entries can load large values, which must pile up neither ahead of the event loop nor in the write
            // buffer.
            if loadedBytes > ApplyWorker.maxLoadedBytes
                || stateMachine.bufferedBytes - bufferedAtStart > ApplyWorker.maxGrowth
            {
                unwritten.store(stateMachine.unflushedBytes, ordering: .relaxed)
                emitBatch()
                outbox.postWithBackpressure(bytes: exchange(&loadedBytes, with: 0))
                try flushIfFull()
                if !isRunning || isOutOfMemory { return }
                try reader.beginRead()
                start = host.monotonic
                bufferedAtStart = stateMachine.bufferedBytes
            }
        }
        trickle.recordWrite(at: host.monotonic)
        emitBatch()
    }

    private static let maxLoadedBytes = 1 << 20
    /// The bytes by which the write buffer may grow before its size is checked again.
    private static let maxGrowth = 4 << 20

    private var mayFlushWait: Bool {
        let entries = stateMachine.applied.index.value - stateMachine.flushed.index.value
        return flushPolicy.mayWait && entries < FlushPolicy.worthwhileChanges
            && stateMachine.bufferedBytes < settings.maxDelayedBytes
            && !stateMachine.hasPressingChanges
    }

    private func flushIfDue(isUrgent: Bool) {
        guard let since = bufferingSince, !stateMachine.isFlushing else { return }
        let now = host.monotonic
        let age = (now - since) / 1_000_000
        let idle = (now - trickle.lastWrite) / 1_000_000
        guard isUrgent || flushPolicy.isDue(age: age, idle: idle) else { return }
        if !isUrgent, mayFlushWait {
            if trickle.isTrickling, now - since < settings.flushDelay { return }
            trickle.recordSmallFlush()
        }
        guard let buffer = stateMachine.freeze() else { return }
        bufferingSince = nil
        bufferedDeletions = 0
        lastFlushAt = now
        headroom = FlushPolicy.headroom(deletedKeys: buffer.largeDeletionKeys, after: headroom)
        flushWorker.handoff.submit(buffer)
    }

    private func updateBackpressure() {
        // A buffer that waits by choice is no backlog.
        let age = (stateMachine.isFlushing ? bufferingSince : nil).map { (host.monotonic - $0) / 1_000_000 } ?? 0
        let backlog = queries.hasWaiters ? 1 : flushPolicy.backlog(age: age)
        flushWorker.bufferBacklog.withLock { $0 = backlog }
        flushWorker.hasBufferedChanges.store(bufferingSince != nil, ordering: .relaxed)
        // Each commit wakes this thread, so the limit does not outlast its flush.
        let awaitsFlush = stateMachine.isFlushing && !flushWorker.isStalled
        pendingAllowed.store(awaitsFlush ? flushPolicy.pendingBytesAllowed : .max, ordering: .relaxed)
        if isRunning, mustBlock { phase = .blocked }
    }

    /// During a stall reads must continue, and `applyQueued` bounds the buffer.
    private var mustBlock: Bool { stateMachine.isFlushing && flushPolicy.blocksApply && !flushWorker.isStalled }

    /// Flushes at shutdown if the disk has space, so that the next start need not apply anything again.
    private func flushAll() -> NextStep {
        if flushWorker.isStalled { return .stopped }
        collectCommit()
        flushIfDue(isUrgent: true)
        return stateMachine.isFlushing ? .wait(until: nil) : .stopped
    }

    private func collectCommit() {
        guard let removedHash = flushWorker.handoff.takeCommit() else { return }
        reader.releaseCacheMemory()
        if let unneeded = stateMachine.completeFlush(removedHash: removedHash) { flushWorker.submit(.free(unneeded)) }
        if let unneeded = stateMachine.dropCachesAfterBurst() { flushWorker.submit(.free(unneeded)) }
    }
}
