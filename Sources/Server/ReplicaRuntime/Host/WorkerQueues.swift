import Auth
import Background
import Codec
import NIOCore
import Raft
import ReplicaCore
import Replication
import StorageFiles
import V2Store
import Workers

/// Passes the replica's requests to its worker threads. Confined to the event loop.
final class WorkerQueues: LogQueue, StateQueue {
    /// Nil until the replica starts.
    var threads: ReplicaThreads? { didSet { prefetcher = threads.map { Prefetcher($0.readPools.points) } } }
    private var prefetcher: Prefetcher?
    /// The catch-up queries of this tick, which share one wake-up of the apply thread.
    private var batchedReads: [CatchUpRequest] = []
    private let loop: any EventLoop
    private let files: DirectoryFiles
    /// Nanoseconds.
    private let requestTimeout: Int64

    /// Lets the apply thread start during a long tick.
    private static let maxBatchedReads = 64

    init(loop: any EventLoop, files: DirectoryFiles, requestTimeout: Int64) {
        self.loop = loop
        self.files = files
        self.requestTimeout = requestTimeout
    }

    /// Lets the threads finish their work, joins them and unlocks the directory. `done` is called on the loop.
    func stop(_ done: @escaping @Sendable () -> Void) {
        files.isStopping = true
        guard let threads else { return done() }
        let directory = NIOLoopBound(files.directory, eventLoop: loop)
        let loop = loop
        BackgroundPool.member.submit {
            threads.stop()
            loop.execute {
                directory.value.unlock(isClean: true)
                done()
            }
        }
    }

    // MARK: The log

    func persist(_ request: PersistRequest) {
        threads?.log.submit(.persist(request))
        prefetcher?.prefetch(request.entries)
    }

    func read(after: Index, upTo: Index) { threads?.log.requestRead(after: after, upTo: upTo) }
    func recordCommitIndex(_ index: Index) { threads?.log.recordCommitIndex(committed: index) }
    func migrate(to format: Int) { threads?.log.requestMigration(to: format) }
    func compact(upTo index: Index) { threads?.log.requestCompaction(upTo: index) }
    func fetch(_ message: Message) { threads?.fetcher.fetch(message) }
    func install(_ snapshot: SnapshotCopy) { threads?.log.submit(.install(files.takeVerified(snapshot.path))) }
    func sampleLogDisk() -> DiskSample { sample(threads?.host.logProgress) }

    private func sample(_ progress: DiskProgress?) -> DiskSample {
        DiskSample(
            isBlocked: progress?.sampleIsBlocked() ?? false, lastSyncNanoseconds: progress?.lastSyncNanoseconds ?? 0)
    }

    // MARK: The state

    var isBacklogged: Bool { threads?.applyWorker.isBacklogged ?? true }
    var pendingBytesAllowed: Int { threads?.applyWorker.pendingBytesAllowed ?? .max }

    var storeBytes: (total: UInt64, inUse: UInt64) {
        guard let threads else { return (0, 0) }
        let stored = threads.flushWorker.bytes
        let unwritten = threads.applyWorker.bytesUnwritten
        return (UInt64(max(0, stored.total + unwritten)), UInt64(max(0, stored.total - stored.free + unwritten)))
    }

    func apply(_ entries: [LogEntry]) { submit(.entries(entries)) }
    func allowFlush(upTo index: Index) { threads?.flushWorker.allowFlush(upTo: index) }
    func sampleStateDisk() -> DiskSample { sample(threads?.host.flushProgress) }
    func setFlushStall(_ reason: Unavailable?) { threads?.flushWorker.setStall(reason) }

    func read(_ request: V2Read) -> any Cancellable {
        let listing = V2Listing(request, deadline: WallClock.monotonic + requestTimeout)
        if let worker = threads?.applyWorker {
            prefetcher?.prefetch(request.path) { worker.submit(.query(.read(listing))) }
        }
        return listing.cancellation
    }

    func watch(_ lookup: V2WatchLookup) -> any Cancellable {
        let scan = V2WatchScan(lookup)
        ask(.watch(scan))
        return scan.cancellation
    }

    func unwatch(_ path: TreePath) { ask(.unwatch(path)) }
    func readRevisions(_ query: CatchUpQuery) { addToBatch(.revisions(query)) }
    func stopLoadingPrevious() { ask(.stopLoadingPrevious) }
    func readLeaseKeys(_ query: LeaseKeyQuery) { ask(.leaseKeys(query)) }
    func findExpirySlice(upTo time: Int64) { submit(.expiry(time)) }
    func computeDigests() { ask(.digests) }
    func flushState() { ask(.flush) }
    func free(_ value: any Sendable) { threads?.host.free(value) }
    func makeDurable(upTo index: Index) {
        threads?.applyWorker.submit(.flushEarly)
        threads?.flushWorker.submit(.makeDurable(upTo: index))
    }
    func holdRevision(_ revision: Int64) { threads?.flushWorker.revisionPins.hold(revision) }
    func releaseRevision(_ revision: Int64) { threads?.flushWorker.revisionPins.release(revision) }

    func vacuum(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {
        let bound = NIOLoopBound(completion, eventLoop: loop)
        let loop = loop
        let done: @Sendable (Unavailable?) -> Void = { reason in loop.execute { bound.value(reason) } }
        guard !awaitsCompaction else { return ask(.vacuum(awaitsCompaction: true) { done(nil) }) }
        ask(
            .vacuum(awaitsCompaction: false) { [worker = threads?.flushWorker] in
                worker?.erase(isClient: true, done: done)
            })
    }

    private func ask(_ query: StateQuery) { submit(.query(query)) }

    private func submit(_ item: ApplyWorker.Item) {
        // Earlier reads must not wait behind these entries, nor undo `stopLoadingPrevious`.
        submitBatchedReads()
        threads?.applyWorker.submit(item)
    }

    private func addToBatch(_ read: CatchUpRequest) {
        if batchedReads.isEmpty { loop.assumeIsolated().execute(submitBatchedReads) }
        batchedReads.append(read)
        if batchedReads.count == Self.maxBatchedReads { submitBatchedReads() }
    }

    private func submitBatchedReads() {
        guard !batchedReads.isEmpty else { return }
        threads?.applyWorker.submit(.query(.readRevisions(exchange(&batchedReads, with: []))))
    }
}
