import Auth
import Codec
import DequeModule
import History
import MVCC
import Raft
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import V2Store

/// The apply thread, which owns the applied state. It applies committed entries, serves v2 reads and the catch-up queries of
/// watchers, and passes full write buffers to the flush thread.
///
/// All work arrives through one queue and all its own results leave through another, so the loop sees them in a consistent
/// order. The result of a detached read arrives later than the entries that it reflects, possibly after further ones.
///
/// `@unchecked Sendable`: confined to its thread, except for `inbox`, the atomics and the other workers, which are Sendable
/// themselves.
final class ApplyWorker: @unchecked Sendable {
    enum Item: Sendable {
        /// The next entries to apply.
        case entries([LogEntry])
        case read(V2ScanWorker.Listing)
        case watch(V2ScanWorker.WatchScan)
        /// Continues a watch after `V2ScanWorker` has scanned the history in the file.
        case resumeWatch(V2ScanWorker.WatchScan)
        /// Computes the end of the next slice of keys that have expired by this time.
        case expiry(Int64)
        case unwatch(TreePath)
        case readRevisions([CatchUpReads.Request])
        /// No watcher needs previous values any more.
        case stopLoadingPrevious
        case leaseKeys(LeaseKeyQuery)
        /// Asks for the digests that members compare.
        case digests
        /// Flushes all applied changes and reports completion.
        case flush
        /// Flushes without waiting for the buffer to age, because a log compaction needs its entries.
        case flushEarly
        /// Flushes all applied changes, reclaims free space and calls the closure.
        case vacuum(awaitsCompaction: Bool, @Sendable () -> Void)
        /// Calls the closure with the applied position once that is flushed; with nil if the flush stalls or the wait is cancelled.
        case awaitFlush(CancellationToken, @Sendable (HistoryPosition?) -> Void)
        /// Replaces the state database with the staged snapshot. The log has already been reset to the snapshot.
        case install(CopyManifest, done: @Sendable () -> Void)
        case stop
    }

    private let inbox = Inbox<Item>()
    /// The chunks of entries that wait for the end of a stall. Other items overtake them, and see the applied state.
    private var unapplied = Deque<(chunk: ArraySlice<LogEntry>, bytes: Int)>()
    /// The payload bytes that are in `inbox` or `unapplied`.
    private let queuedBytes = Atomic<Int>(0)
    /// The approximate size of the changes that are applied but not flushed.
    private let unwritten = Atomic<Int>(0)
    var bytesUnwritten: Int { unwritten.load(ordering: .relaxed) }
    private let pendingAllowed = Atomic<Int>(.max)
    /// `StateQueue.pendingBytesAllowed`. Callable from any thread.
    var pendingBytesAllowed: Int { pendingAllowed.load(ordering: .relaxed) }
    /// `FlushPolicy.headroom` for the last flush that was started.
    private var headroom = 1
    private var stateMachine: StateMachine
    private var reader: StateReader
    private let statePath: String
    let flushWorker: FlushWorker
    private let v2ScanWorker: V2ScanWorker
    let readPools: ReadPools
    private let catchUpReads: CatchUpReads
    private let environment: WorkerEnvironment
    /// The time of the oldest change in the active write buffer, in monotonic nanoseconds.
    private var bufferingSince: Int64?
    private var lastAppliedAt: Int64 = 0
    private var lastFlushAt: Int64 = 0
    /// The size by which the outcomes that are not posted yet exceed their entries.
    private var loadedBytes = 0
    /// Work that waits until the state database is flushed up to an index, in order.
    private var flushWaiters: [(upTo: Index, what: FlushWaiter)] = []

    /// The time for which the loop has requested the next expiry slice.
    private var requestedExpiry: Int64?

    private enum FlushWaiter {
        case flush
        case vacuum(compacted: Int64, @Sendable () -> Void)
        case listing(V2ScanWorker.Listing)
        case leaseKeys(LeaseKeyQuery)
        case query(HistoryPosition, CancellationToken, @Sendable (HistoryPosition?) -> Void)
    }

    private struct ListingKey: Hashable {
        let path: TreePath
        let isRecursive: Bool
    }

    /// Listings that exceeded the budget, and until when not to try them on this thread: a failed attempt uses up the whole
    /// budget.
    private var tooLarge: [ListingKey: Int64] = [:]
    private static let maxTooLargeEntries = 256
    private static let tooLargeNanoseconds: Int64 = 10_000_000_000

    /// Takes a few milliseconds. Larger listings go to `V2ScanWorker`.
    private static let listingBudget = ListingBudget(nodes: 4096, bytes: 1 << 20)
    /// The keys of a larger lease are listed by the read pool, after a flush.
    private static let leaseKeyLimit = RangeLimit(keys: 4096, bytes: 4 << 20)
    /// The most history events scanned here for a watch. Longer scans go to `V2ScanWorker`.
    private static let maxLookupEvents = 2048
    /// The approximate number of nodes that one entry expires.
    private static let expirySlice = 500

    private var flushPolicy: FlushPolicy {
        var policy = flushWorker.policy(changes: stateMachine.bufferedChanges, bytes: stateMachine.bufferedBytes)
        policy.headroom = headroom
        return policy
    }

    init(_ opened: OpenedStores, flushWorker: FlushWorker, v2ScanWorker: V2ScanWorker, _ environment: WorkerEnvironment) {
        stateMachine = opened.stateMachine
        reader = opened.stateReader
        statePath = environment.directory.stateDatabase
        self.flushWorker = flushWorker
        self.v2ScanWorker = v2ScanWorker
        self.environment = environment
        let pools = ReadPool.Environment(
            path: statePath, pins: flushWorker.revisionPins, mailbox: environment.mailbox, fail: environment.fail)
        readPools = ReadPools(pools) { [inbox] in inbox.wake() }
        catchUpReads = CatchUpReads(readPools) { [inbox] in inbox.wake() }
        flushWorker.onCommit { [inbox] in inbox.wake() }
    }

    func submit(_ item: Item) {
        if case .entries(let entries) = item { queuedBytes.add(entries.bytes, ordering: .relaxed) }
        inbox.submit(item)
    }

    /// Whether so much is queued that no more entries should be dispatched. They are in the log and need not occupy memory too.
    var isBacklogged: Bool { queuedBytes.load(ordering: .relaxed) > ApplyWorker.maxQueuedBytes }

    /// A removed subtree larger than this is not subtracted from the state hash while clients wait.
    static let maxInlineHashNodes = 1000
    /// A deletion of this size is left to the flush thread.
    static let largeDeletionLimit = RangeLimit(
        keys: Failpoint.limit("ETCLITE_LARGE_DELETION_KEYS", otherwise: 10_000), bytes: CacheScale.scale(8 << 20))
    private static let maxQueuedBytes = 32 << 20

    func run() {
        do {
            try readPools.resume(stateMachine)
            var isStopping = false
            while !isStopping {
                isStopping = try process(inbox.takeAll(timeoutMilliseconds: waitMilliseconds))
            }
            readPools.suspend()
            try flushAll()
        } catch {
            environment.fail(error)
        }
    }

    /// While changes are buffered, the thread must wake up to flush them in time. While work waits for a flush, it must wake up to
    /// notice a stall, because only a successful flush wakes it.
    private var waitMilliseconds: Int? {
        bufferingSince == nil && flushWaiters.isEmpty && unapplied.isEmpty ? nil : FlushPolicy.ageMilliseconds
    }

    /// Processes `items`. Returns true if one of them was `stop`.
    private func process(_ items: [Item]) throws(StorageError) -> Bool {
        var isStopping = false
        if let removedHash = flushWorker.handoff.takeCommit() {
            completeFlush(removedHash)
            reader.releaseCacheMemory()
        }
        readPools.beginTurn(stateMachine)
        var messages: [LoopMessage] = []
        try applyQueued(&messages)
        for item in items {
            if case .stop = item { isStopping = true } else { try handle(item, &messages) }
        }
        // End the read transaction between batches, so that the WAL can be reset.
        try reader.endRead()
        flushIfDue(isUrgent: isFlushAwaited)
        try reportExpirySlice(&messages)
        try resumeFlushWaiters(&messages)
        try catchUpReads.startScans(stateMachine)
        environment.mailbox.post(messages)
        loadedBytes = 0
        catchUpReads.submitJobs()
        unwritten.store(stateMachine.unflushedBytes, ordering: .relaxed)
        waitForFlush()
        return isStopping
    }

    /// Queries cause no more flushes than a light load does, however many of them arrive.
    private var isFlushAwaited: Bool {
        flushWaiters.contains { index, waiter in
            guard index > stateMachine.flushed.index else { return false }
            switch waiter {
            case .flush, .vacuum, .listing: return true
            case .query, .leaseKeys: return (WallClock.monotonic - lastFlushAt) / 1_000_000 >= FlushPolicy.ageMilliseconds
            }
        }
    }

    private func handle(_ item: Item, _ messages: inout [LoopMessage]) throws(StorageError) {
        switch item {
        case .entries(let entries):
            for chunk in ApplyWorker.chunks(entries) { unapplied.append((chunk, entries.bytes(chunk.indices))) }
            try applyQueued(&messages)
        case .read(let listing) where listing.cancellation.isCancelled:
            messages.append(.read(number: listing.number, ReadResult(.unavailable(.stopped), index: 0)))
        case .read(let listing): try read(listing, &messages)
        case .watch(let scan):
            stateMachine.watched.add(scan.path)
            try lookUpEvents(scan, &messages)
        case .resumeWatch(let scan): try lookUpEvents(scan, &messages)
        case .unwatch(let path): stateMachine.watched.remove(path)
        case .readRevisions(let requests):
            for request in requests {
                if let message = try catchUpReads.handle(request, stateMachine) { append(message, to: &messages) }
            }
        case .stopLoadingPrevious: stateMachine.wantsPrevious = false
        case .leaseKeys(let query): try read(query, &messages)
        case .digests: messages.append(.digests(stateMachine.digests()))
        case .expiry(let time): requestedExpiry = time
        case .flushEarly: flushIfDue(isUrgent: true)
        case .flush: flushWaiters.append((stateMachine.applied.index, .flush))
        case .vacuum(let awaitsCompaction, let done):
            let compacted = awaitsCompaction ? stateMachine.revisions.compacted : 0
            flushWaiters.append((stateMachine.applied.index, .vacuum(compacted: compacted, done)))
        case .awaitFlush(let cancellation, let done):
            flushWaiters.append((stateMachine.applied.index, .query(StateMark(stateMachine.state).position, cancellation, done)))
        case .install(let manifest, let done): try install(manifest, &messages, done)
        case .stop: break
        }
    }

    /// Posts a large result immediately, blocking while the loop has a backlog of them. Clients can request large listings faster
    /// than the loop can send them.
    private func postWithBackpressure(_ messages: inout [LoopMessage], bytes: Int) {
        environment.mailbox.postWithBackpressure(messages, bytes: bytes)
        messages = []
    }

    static let largeResultBytes = 1 << 16

    private func read(_ listing: V2ScanWorker.Listing, _ messages: inout [LoopMessage]) throws(StorageError) {
        guard !listing.isWithoutFile, !flushWorker.isStalled else { return try readWithoutFile(listing, &messages) }
        let key = ListingKey(path: listing.path, isRecursive: listing.isRecursive)
        if let until = tooLarge[key] {
            if WallClock.monotonic < until { return flushWaiters.append((stateMachine.applied.index, .listing(listing))) }
            tooLarge[key] = nil
        }
        if try read(listing, within: ApplyWorker.listingBudget, &messages) { return }
        if tooLarge.count >= ApplyWorker.maxTooLargeEntries { tooLarge = [:] }
        tooLarge[key] = WallClock.monotonic + ApplyWorker.tooLargeNanoseconds
        flushWaiters.append((stateMachine.applied.index, .listing(listing)))
    }

    /// Builds a large listing in memory, because reads must work on a full disk.
    private func readWithoutFile(_ listing: V2ScanWorker.Listing, _ messages: inout [LoopMessage]) throws(StorageError) {
        if try read(listing, within: ListingBudget(nodes: responseLimit.keys, bytes: responseLimit.bytes), &messages) { return }
        let reason = Unavailable.exceedsBudget("until the disk can be written, there are too many keys to list")
        messages.append(.read(number: listing.number, ReadResult(.unavailable(reason), index: stateMachine.tree.index)))
    }

    /// Returns false if the listing exceeds the budget.
    private func read(
        _ listing: V2ScanWorker.Listing, within budget: ListingBudget, _ messages: inout [LoopMessage]
    ) throws(StorageError) -> Bool {
        try reader.beginRead()
        var budget = budget
        switch try stateMachine.tree.get(listing.path, recursive: listing.isRecursive, within: &budget) {
        case .success(let result):
            messages.append(.read(number: listing.number, ReadResult(.found(result), index: stateMachine.tree.index)))
            let bytes = result.bytes
            if bytes > ApplyWorker.largeResultBytes { postWithBackpressure(&messages, bytes: bytes) }
        case .failure(let error):
            messages.append(.read(number: listing.number, ReadResult(.rejected(error), index: stateMachine.tree.index)))
        case nil: return false
        }
        return true
    }

    /// A list that is read in one piece has the same limit as the result of a write.
    private var responseLimit: RangeLimit {
        RangeLimit(keys: stateMachine.maxResponseBytes / KeyValue(key: []).bytes, bytes: stateMachine.maxResponseBytes)
    }

    private func read(_ query: LeaseKeyQuery, _ messages: inout [LoopMessage]) throws(StorageError) {
        try reader.beginRead()
        guard let keys = try stateMachine.keys(for: query, below: ApplyWorker.leaseKeyLimit) else {
            return flushWaiters.append((stateMachine.applied.index, .leaseKeys(query)))
        }
        append(.leaseKeys(query, keys), to: &messages)
    }

    private func append(_ result: LoopMessage, to messages: inout [LoopMessage]) {
        messages.append(result)
        let bytes = result.resultBytes
        if bytes > ApplyWorker.largeResultBytes { postWithBackpressure(&messages, bytes: bytes) }
    }

    private func lookUpEvents(_ scan: V2ScanWorker.WatchScan, _ messages: inout [LoopMessage]) throws(StorageError) {
        try reader.beginRead()
        let found =
            scan.since == 0
            ? .nothing
            : try stateMachine.searchEvents(
                of: scan.path, recursive: scan.isRecursive, since: scan.since, maxEvents: ApplyWorker.maxLookupEvents)
        if let found {
            append(.watch(scan.token, scan.path, found, index: stateMachine.tree.index), to: &messages)
        } else {
            v2ScanWorker.submit(scan)
        }
    }

    private func reportExpirySlice(_ messages: inout [LoopMessage]) throws(StorageError) {
        guard let time = requestedExpiry, !stateMachine.isFlushing || !flushPolicy.delaysExpiry else { return }
        requestedExpiry = nil
        try reader.beginRead()
        messages.append(.expirySlice(try stateMachine.tree.table.endOfExpiryBatch(ApplyWorker.expirySlice, upTo: time)))
        try reader.endRead()
    }

    /// Resumes the work whose flush has completed.
    private func resumeFlushWaiters(_ messages: inout [LoopMessage]) throws(StorageError) {
        var rest: [(upTo: Index, what: FlushWaiter)] = []
        for (index, waiter) in flushWaiters {
            switch waiter {
            case .flush where index <= stateMachine.flushed.index: messages.append(.flushed)
            case .vacuum(_, let done) where flushWorker.isStalled: done()
            case .vacuum(let compacted, let done) where index <= stateMachine.flushed.index:
                flushWorker.vacuum(after: compacted, done: done)
            case .listing(let listing) where index <= stateMachine.flushed.index || listing.cancellation.isCancelled:
                v2ScanWorker.submit(listing)
            case .listing(let listing) where flushWorker.isStalled:
                try readWithoutFile(listing, &messages)
                try reader.endRead()
            case .leaseKeys(let query) where index <= stateMachine.flushed.index:
                inbox.submit(.readRevisions([.leaseKeys(query, below: responseLimit)]))
            case .leaseKeys(let query) where flushWorker.isStalled:
                let keys = try stateMachine.keys(for: query, below: responseLimit)
                append(keys == nil ? .tooManyLeaseKeys(query) : .leaseKeys(query, keys), to: &messages)
            case .query(let position, _, let done) where index <= stateMachine.flushed.index: done(position)
            case .query(_, let cancellation, let done) where flushWorker.isStalled || cancellation.isCancelled: done(nil)
            case .flush, .vacuum, .listing, .leaseKeys, .query: rest.append((index, waiter))
            }
        }
        flushWaiters = rest
    }

    /// Reopens the state from the snapshot. Buffered changes are discarded with the old state, because the snapshot includes
    /// them.
    private func install(_ manifest: CopyManifest, _ messages: inout [LoopMessage], _ done: () -> Void) throws(StorageError) {
        try reader.endRead()
        reader.close()
        readPools.suspend()
        flushWorker.swapAndWait()
        reader = try StateReader(path: statePath, as: .reader)
        let old = stateMachine
        stateMachine = try StateMachine(
            reader: reader, maxV2Events: environment.maxV2Events, maxV2EventBytes: stateMachine.eventWindow.maxBytes,
            maxHashedSubtreeNodes: ApplyWorker.maxInlineHashNodes)
        (stateMachine.watched, stateMachine.wantsPrevious, stateMachine.localMember) = (
            old.watched, old.wantsPrevious, old.localMember
        )
        stateMachine.isRecording = old.isRecording
        stateMachine.largeDeletionLimit = old.largeDeletionLimit
        stateMachine.maxResponseBytes = old.maxResponseBytes
        flushWorker.revisionPins.recordRemoval(before: stateMachine.revisions.compacted)
        bufferingSince = nil
        for (_, bytes) in exchange(&unapplied, with: []) { queuedBytes.subtract(bytes, ordering: .relaxed) }
        guard stateMachine.applied == manifest.applied else {
            throw .corrupted(
                file: statePath, location: "table state",
                reason:
                    "its applied index is \(stateMachine.applied.index), but the installed snapshot has index \(manifest.applied.index)"
            )
        }
        done()
        // First, so that the loop discards the results of catch-up queries whose cursors belong to the old file.
        environment.mailbox.post(exchange(&messages, with: []) + [.installed(AppliedState(stateMachine))])
        try readPools.resume(stateMachine)
    }

    /// Splits entries into chunks of bounded size, because their changes and the values that they replace stay in memory until
    /// they are flushed.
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

    /// Called between batches. If the write buffer is full, starts a flush, posts the results so far and waits if flushing lags.
    private func flushIfFull(_ messages: inout [LoopMessage]) throws(StorageError) {
        guard flushPolicy.isFull else { return }
        try reader.endRead()
        if let removedHash = flushWorker.handoff.takeCommit() { completeFlush(removedHash) }
        flushIfDue(isUrgent: false)
        environment.mailbox.post(messages)
        messages.removeAll()
        waitForFlush()
    }

    /// During a stall, committed entries would otherwise keep all the values that they replace in memory.
    private var isOutOfMemory: Bool {
        stateMachine.bufferedBytes > max(ApplyWorker.maxQueuedBytes, stateMachine.maxResponseBytes) && flushWorker.isStalled
    }

    private func applyQueued(_ messages: inout [LoopMessage]) throws(StorageError) {
        while let chunk = unapplied.first?.chunk, !isOutOfMemory {
            try apply(chunk, &messages)
            if chunk.last?.index ?? 0 <= stateMachine.applied.index {
                queuedBytes.subtract(unapplied.removeFirst().bytes, ordering: .relaxed)
            }
            try flushIfFull(&messages)
        }
    }

    /// Skips the entries that are already applied, and ends early if `isOutOfMemory`.
    private func apply(_ entries: ArraySlice<LogEntry>, _ messages: inout [LoopMessage]) throws(StorageError) {
        guard !entries.isEmpty else { return }
        try reader.beginRead()
        if !flushPolicy.blocksApply { stateMachine.beginBatch() }
        var batch = AppliedBatchBuilder(capacity: min(entries.count, ApplyWorker.maxBatchResults))
        var start = WallClock.monotonic
        var bufferedAtStart = stateMachine.bufferedBytes
        func emitBatch() {
            let now = WallClock.monotonic
            let nanoseconds = UInt64(max(0, now - start))
            start = now
            messages.append(.applied(batch.takeBatch(of: stateMachine, nanoseconds: nanoseconds)))
        }
        for entry in entries where entry.index > stateMachine.applied.index {
            if batch.count == ApplyWorker.maxBatchResults { emitBatch() }
            let entryStart = WallClock.monotonic
            let outcome = try stateMachine.apply(entry)
            batch.add(entry, outcome, of: stateMachine, nanoseconds: WallClock.monotonic - entryStart)
            if bufferingSince == nil { bufferingSince = entryStart }
            loadedBytes += max(0, outcome.bytes - entry.payload.size)
            // Small entries can load large values, which must pile up neither ahead of the event loop nor in the write buffer.
            if loadedBytes > ApplyWorker.maxLoadedBytes || stateMachine.bufferedBytes - bufferedAtStart > ApplyWorker.maxGrowth {
                unwritten.store(stateMachine.unflushedBytes, ordering: .relaxed)
                emitBatch()
                postWithBackpressure(&messages, bytes: exchange(&loadedBytes, with: 0))
                try flushIfFull(&messages)
                if isOutOfMemory { return }
                try reader.beginRead()
                start = WallClock.monotonic
                bufferedAtStart = stateMachine.bufferedBytes
            }
        }
        lastAppliedAt = WallClock.monotonic
        emitBatch()
    }

    /// The loop handles each batch without yielding.
    private static let maxBatchResults = 1000
    private static let maxLoadedBytes = 1 << 20
    /// The bytes by which the write buffer may grow before its size is checked again.
    private static let maxGrowth = 4 << 20

    private func flushIfDue(isUrgent: Bool) {
        guard let since = bufferingSince, !stateMachine.isFlushing else { return }
        let now = WallClock.monotonic
        let age = (now - since) / 1_000_000
        let idle = (now - lastAppliedAt) / 1_000_000
        guard isUrgent || flushPolicy.isDue(age: age, idle: idle), let buffer = stateMachine.freeze() else { return }
        bufferingSince = nil
        lastFlushAt = now
        headroom = FlushPolicy.headroom(deletedKeys: buffer.largeDeletionKeys, after: headroom)
        flushWorker.handoff.submit(buffer)
    }

    private func waitForFlush() {
        let age = bufferingSince.map { (WallClock.monotonic - $0) / 1_000_000 } ?? 0
        let backlog = flushWaiters.isEmpty ? flushPolicy.backlog(age: age) : 1
        flushWorker.backlog.withLock { $0 = backlog }
        // Each commit wakes this thread, so the limit does not outlast its flush.
        let awaitsFlush = stateMachine.isFlushing && !flushWorker.isStalled
        pendingAllowed.store(awaitsFlush ? flushPolicy.pendingBytesAllowed : .max, ordering: .relaxed)
        // During a stall reads must continue, and `applyQueued` bounds the buffer.
        while stateMachine.isFlushing, !flushWorker.isStalled, flushPolicy.blocksApply {
            if let removedHash = flushWorker.handoff.takeCommit() {
                completeFlush(removedHash)
            } else {
                flushWorker.handoff.waitForCommit()
            }
        }
    }

    /// Flushes at shutdown if the disk has space, so that the next start need not apply anything again.
    private func flushAll() throws(StorageError) {
        while stateMachine.isFlushing || stateMachine.hasChanges {
            if flushWorker.isStalled { return }
            if let removedHash = flushWorker.handoff.takeCommit() { completeFlush(removedHash) }
            if !stateMachine.isFlushing, let buffer = stateMachine.freeze() { flushWorker.handoff.submit(buffer) }
            if stateMachine.isFlushing { flushWorker.handoff.waitForCommit() }
        }
    }

    private func completeFlush(_ removedHash: StateHash) {
        if let unneeded = stateMachine.completeFlush(removedHash: removedHash) { flushWorker.submit(.free(unneeded)) }
        if let unneeded = stateMachine.dropCachesAfterBurst() { flushWorker.submit(.free(unneeded)) }
    }
}

extension GetResult {
    /// The approximate size in memory.
    fileprivate var bytes: Int {
        switch self {
        case .file(let node): node.value.count
        case .directory(_, let listed): listed.reduce(0) { $0 + $1.node.value.count + $1.path.bytes.count + 128 }
        }
    }
}
