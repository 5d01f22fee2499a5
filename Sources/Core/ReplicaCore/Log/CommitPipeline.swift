import Codec
import Raft
import Replication

/// Carries new entries to the log thread, and committed ones to the apply thread. `ApplyTracker` holds the rules.
///
/// An entry is applied, and its client answered, once a quorum has synced it. The local log may get it later, so the
/// changes stay in the write buffers until then. See "Applying ahead of the disk" in docs/architecture/raft.md.
final class CommitPipeline: ReplicaComponent {
    let context: ReplicaContext
    private var tracker: ApplyTracker
    private(set) var timeline = EntryTimeline()
    private var lastCommitNanoseconds: Int64 = 0
    /// `RaftNode.durablyCommitted`, as the threads know it.
    private var flushLimit: Index = 0
    /// The entries that wait for the local log, in ascending order. A membership entry acts outside the write buffers:
    /// it can end the process, or change the format of the files. The first entry of a term makes responses carry that
    /// term, while the new leader sends no further entries until it is acknowledged.
    private var barriers: [Index] = []
    /// The term of the last entry that went to the log thread.
    private var lastTerm: Term = 0

    init(_ context: ReplicaContext) {
        self.context = context
        tracker = ApplyTracker(applied: context.raft.applied.index)
    }

    private var log: any LogQueue { context.host.log }

    // MARK: The log thread

    /// The payload bytes that are not yet durable.
    var bytesUnwritten: Int { tracker.bytesUnwritten }

    /// - Parameter requests: The client requests that complete once the entries are durable.
    func persist(_ request: PersistRequest, completing requests: [UInt64]) {
        tracker.beginPersist(
            request, then: ApplyTracker.AfterPersist(messages: request.sendAfter, completedRequests: requests))
        timeline.beginPersist(request.entries.first.map { $0.index...request.entries[request.entries.count - 1].index })
        if let first = request.truncateFrom { barriers.removeAll { $0 >= first } }
        for slot in request.entries.indices {
            let startsTerm = exchange(&lastTerm, with: request.entries[slot].term) != request.entries[slot].term
            if startsTerm || request.entries[slot].payload.kind == EntryKind.membership.rawValue {
                barriers.append(request.entries[slot].index)
            }
        }
        log.persist(request)
    }

    /// Records the duration of the commit that `completePersists` reports next.
    func recordCommit(nanoseconds: UInt64) {
        metrics.counters.logCommits.record(nanoseconds: nanoseconds)
        lastCommitNanoseconds = Int64(clamping: nanoseconds)
    }

    /// Returns the work that waited for the oldest `count` persist requests. Call `handlePersisted` after it is done.
    func completePersists(_ count: Int) -> [ApplyTracker.AfterPersist] {
        timeline.completePersists(count, nanoseconds: lastCommitNanoseconds)
        return tracker.completePersists(count)
    }

    func handlePersisted(_ ticket: PersistTicket, bytes: Int) {
        raft.step(.persisted(ticket))
        metrics.counters.logBytesWritten &+= UInt64(max(0, bytes))
        if bytes > 0 { raft.recordLogGrowth(bytes: bytes) }
    }

    func compactLog(upTo index: Index) {
        logEvent(.logCompacted(upTo: index))
        log.compact(upTo: index)
    }

    func install(_ snapshot: SnapshotCopy) {
        tracker.install(snapshot.position.index)
        barriers = []
        log.install(snapshot)
    }

    // MARK: The apply thread

    /// Whether entries have been dispatched that the local log does not have durably.
    var isAheadOfLog: Bool { tracker.dispatched > flushLimit }

    /// The last entry that may be applied.
    private var applyLimit: Index {
        disk.space == .full ? flushLimit : min(raft.committed, barriers.first?.previous ?? raft.committed)
    }

    /// Dispatches committed entries to the apply thread, or reads them if they are no longer cached.
    func dispatchCommitted() {
        if raft.durablyCommitted > flushLimit {
            flushLimit = raft.durablyCommitted
            log.recordCommitIndex(flushLimit)
            stateQueue.allowFlush(upTo: flushLimit)
            barriers.removeAll { $0 <= flushLimit }
        }
        let committed = applyLimit
        let isSingleVoter = raft.isSingleVoter
        guard committed > tracker.dispatched else { return }
        let isBacklogged = stateQueue.isBacklogged
        guard
            let end = tracker.dispatchTarget(
                committed: committed, isBacklogged: isBacklogged, isSingleVoter: isSingleVoter)
        else { return }
        if let entries = raft.cachedEntries(after: tracker.dispatched, upTo: end) {
            dispatch(entries)
        } else if let last = tracker.beginRead(upTo: min(end, flushLimit), isSingleVoter: isSingleVoter) {
            assert(last > tracker.dispatched, "the cache keeps every entry until it is durable")
            log.read(after: tracker.dispatched, upTo: last)
        }
    }

    func handleRead(_ entries: [LogEntry]) { if tracker.completeRead(entries) { dispatch(entries) } }

    private func dispatch(_ entries: [LogEntry]) {
        assert(entries.last?.index ?? 0 <= raft.committed, "only committed entries are applied")
        assert(
            entries.last?.index ?? 0 <= flushLimit || !raft.isSingleVoter || !barriers.isEmpty,
            "a sole voter applies only what it has synced")
        tracker.dispatch(entries)
        timeline.dispatch(upTo: tracker.dispatched, at: timers.monotonic)
        stateQueue.apply(entries)
    }

    func recordProgress(applied index: Index) { tracker.recordProgress(applied: index) }
    func discardTimeline(upTo index: Index) { timeline.discard(upTo: index) }
    func setFlushStall(_ reason: Unavailable?) {
        tracker.updateStateDisk(isFull: reason != nil)
        stateQueue.setFlushStall(reason)
        dispatchCommitted()
    }

    func checkInvariants() throws(BrokenInvariant) {
        try require(flushLimit <= raft.machine.core.durable, "only entries that are durable in the log may be flushed")
        try require(raft.applied.index <= tracker.dispatched, "only dispatched entries are applied")
        try require(barriers.allSatisfy { $0 > tracker.dispatched }, "a barrier waits for the log")
    }
}
