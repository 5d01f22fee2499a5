import Codec
import Raft
import Replication

/// Carries new entries to the log thread, and committed ones to the apply thread. `ApplyPipeline` holds the rules.
///
/// No response is sent before the log's fsync, because the machine reports an entry as committed only when it is also durable on
/// this member.
final class CommitPipeline: ReplicaComponent {
    let context: ReplicaContext
    private var pipeline: ApplyPipeline
    private(set) var timeline = EntryTimeline()
    private var lastCommitNanoseconds: Int64 = 0

    init(_ context: ReplicaContext) {
        self.context = context
        pipeline = ApplyPipeline(applied: context.raft.applied.index)
    }

    private var log: any LogQueue { context.host.log }

    // MARK: The log thread

    /// The payload bytes that are not yet durable.
    var bytesUnwritten: Int { pipeline.bytesUnwritten }

    /// - Parameter requests: The client requests that complete once the entries are durable.
    func persist(_ request: PersistRequest, completing requests: [UInt64]) {
        pipeline.beginPersist(request, then: ApplyPipeline.AfterPersist(messages: request.sendAfter, completedRequests: requests))
        timeline.beginPersist(request.entries.first.map { $0.index...request.entries[request.entries.count - 1].index })
        log.persist(request)
    }

    /// Records the duration of the commit that `completePersists` reports next.
    func recordCommit(nanoseconds: UInt64) {
        metrics.counters.logCommits.record(nanoseconds: nanoseconds)
        lastCommitNanoseconds = Int64(clamping: nanoseconds)
    }

    /// Returns the work that waited for the oldest `count` persist requests. Call `handlePersisted` after it is done.
    func completePersists(_ count: Int) -> [ApplyPipeline.AfterPersist] {
        timeline.completePersists(count, nanoseconds: lastCommitNanoseconds)
        return pipeline.completePersists(count)
    }

    func handlePersisted(_ ticket: PersistTicket, bytes: Int) {
        raft.step(.persisted(ticket))
        metrics.counters.logBytesWritten &+= UInt64(max(0, bytes))
        if bytes > 0 { raft.step(.logGrew(bytes: bytes)) }
    }

    func compactLog(upTo index: Index) {
        logEvent(.logCompacted(upTo: index))
        log.compact(upTo: index)
    }

    func install(_ snapshot: SnapshotCopy) {
        pipeline.install(snapshot.position.index)
        log.install(snapshot)
    }

    // MARK: The apply thread

    /// Dispatches committed and locally durable entries to the apply thread, or reads them if they are no longer cached.
    func dispatchCommitted() {
        let (committed, isSingleVoter) = (raft.committed, raft.isSingleVoter)
        guard committed > pipeline.dispatched else { return }
        let isBacklogged = stateQueue.isBacklogged
        guard let end = pipeline.dispatchTarget(committed: committed, isBacklogged: isBacklogged, isSingleVoter: isSingleVoter)
        else { return }
        if let entries = raft.machine.entries(after: pipeline.dispatched, upTo: end) {
            dispatch(entries)
        } else if let last = pipeline.beginRead(upTo: end, isSingleVoter: isSingleVoter) {
            log.read(after: pipeline.dispatched, upTo: last)
        }
    }

    func handleRead(_ entries: [LogEntry]) { if pipeline.completeRead(entries) { dispatch(entries) } }

    private func dispatch(_ entries: [LogEntry]) {
        pipeline.dispatch(entries)
        timeline.dispatch(upTo: pipeline.dispatched, at: timers.monotonic)
        log.recordCommitIndex(raft.committed)
        stateQueue.apply(entries)
    }

    /// Whether a read that is queued for the apply thread now sees every write that any member has acknowledged, provided that
    /// this member knows the cluster's commit index. Without other members, every acknowledged write was applied here.
    var hasDispatchedAcknowledgedWrites: Bool {
        pipeline.dispatched >= raft.committed
            || raft.configuration.learners.isEmpty && raft.machine.members.allSatisfy { $0.id == context.id || $0.isRemoved }
    }

    func recordProgress(applied index: Index) { pipeline.recordProgress(applied: index) }
    func discardTimeline(upTo index: Index) { timeline.discard(upTo: index) }
    func updateStateDisk(isFull: Bool) { pipeline.updateStateDisk(isFull: isFull) }
}
