import Codec

/// The proposals of this member from admission to completion, with the timers of group commit.
package final class Proposals: ReplicaComponent {
    /// A write that waits until earlier ones have completed, or a long flush has ended.
    private struct QueuedWrite {
        let payload: EntryPayload
        let addsData: Bool
        let start: MonotonicTime
        let completion: ProposalTracker.Completion
    }

    let context: ReplicaContext
    private let pipeline: CommitPipeline
    private var tracker: ProposalTracker
    /// In the order of arrival, not by caller: the deletion that undoes a cancelled Lock call must not overtake, or be
    /// overtaken. The memory budget or a `RequestWindow` bounds it.
    private var queued = WaitList<QueuedWrite>()
    /// The number of queued writes for each `EntryPayload.path`.
    private var queuedPaths: [[UInt8]: Int] = [:]
    /// When an entry was last applied or a flush last held writes back. A queued write's timeout starts
    /// again each time, so that it outlasts an overload, but not the loss of the quorum.
    private var lastProgress = MonotonicTime.zero
    /// Ends the delay of a batch, at `timerDue`.
    private var timer: (any Cancellable)?
    private var timerDue: MonotonicTime?
    private var slowLines = LogLineBudget()

    init(_ context: ReplicaContext, _ pipeline: CommitPipeline) {
        self.context = context
        self.pipeline = pipeline
        tracker = ProposalTracker(
            maxPending: context.configuration.maxPendingProposals,
            maxBytes: context.configuration.maxPendingProposalBytes,
            lastRequest: context.firstNumber)
    }

    /// The number of pending client writes.
    var count: Int { tracker.count }

    func newRequest() -> UInt64 { tracker.newRequest() }

    func checkInvariants() throws(BrokenInvariant) {
        try tracker.checkInvariants()
        guard queued.count <= BrokenInvariant.maxCheckedCount else { return }
        try require(
            queued.all.allSatisfy { queuedPaths[$0.payload.path] != nil },
            "no deletion can pass a queued write of its key")
    }

    // MARK: Admission

    private var isHeldByFlush: Bool { tracker.bytes >= stateQueue.pendingBytesAllowed }

    /// Withdrawn and timed-out proposals count too, until the log thread has written them.
    private func hasCapacity(for payload: EntryPayload) -> Bool {
        tracker.hasCapacity(for: payload.size)
            && pipeline.bytesUnwritten <= context.configuration.maxPendingProposalBytes
    }

    /// Proposes an accepted write, now or when there is capacity.
    func submit(_ payload: EntryPayload, addsData: Bool, _ completion: ProposalTracker.Completion) {
        // Clients release a lock only once, so a deletion passes the puts of other keys that wait for a flush.
        let isNext = isHeldByFlush ? !addsData && queuedPaths[payload.path] == nil : queued.count == 0
        if isNext, hasCapacity(for: payload) { return propose(payload, completion) }
        queuedPaths[payload.path, default: 0] += 1
        let write = QueuedWrite(payload: payload, addsData: addsData, start: timers.monotonic, completion: completion)
        queued.add(payload.request, deadline: write.start + context.requestTimeout, write)
    }

    private func proposeQueued() {
        while let write = queued.oldest(), hasCapacity(for: write.payload), !(write.addsData && isHeldByFlush) {
            _ = queued.remove(write.payload.request)
            releasePath(of: write)
            let timeout = max(0, lastProgress - write.start) + context.requestTimeout
            tracker.add(write.payload, start: write.start, timeout: timeout, write.completion)
            addToBatch(write.payload)
        }
    }

    private func releasePath(of write: QueuedWrite) {
        let path = write.payload.path
        if let count = queuedPaths.removeValue(forKey: path), count > 1 { queuedPaths[path] = count - 1 }
    }

    private func failDequeued(_ write: QueuedWrite, _ reason: Unavailable) {
        releasePath(of: write)
        metrics.counters.proposalsFailed += 1
        work.add(
            ProposalTracker.failure(of: write.completion, reason, RequestTiming(submitted: write.start, proposed: nil)))
    }

    /// The reason to reject a change of the membership, of users or of roles, if any.
    var adminRejection: Unavailable? { disk.writeRejection() ?? (tracker.hasAdminCapacity ? nil : .overloaded) }

    /// Proposes an admitted payload for which a client waits. Starts an update if it needs one.
    func propose(_ payload: EntryPayload, _ completion: ProposalTracker.Completion) {
        let now = timers.monotonic
        tracker.add(payload, start: now, timeout: context.requestTimeout, completion)
        addToBatch(payload)
    }

    // MARK: Group commit

    /// Adds a payload to the current batch, and proposes or schedules the batch.
    func addToBatch(_ payload: EntryPayload) {
        var payload = payload
        payload.proposer = context.proposer
        switch tracker.addToBatch(payload) {
        case .now: work.perform { proposeBatch() }
        case .alreadyScheduled: break
        case .endOfTick:
            timers.execute { [self] in
                tracker.handleEndOfTick()
                work.perform { proposeOrDelay() }
            }
        }
    }

    /// Proposes queued writes for which there is capacity, and a delayed batch if it has become due.
    func proposeIfDelayed() {
        proposeQueued()
        if tracker.isDelaying { proposeOrDelay() }
    }

    private func proposeOrDelay() {
        let now = timers.monotonic
        let isSingleVoter = raft.isSingleVoter
        guard let deadline = tracker.delayDeadline(isSingleVoter: isSingleVoter, at: now) else { return proposeBatch() }
        if let timerDue, timerDue <= deadline { return }
        timer?.cancel()
        timerDue = deadline
        timer = timers.schedule(after: deadline - now, handleTimer)
    }

    private func handleTimer() {
        timer = nil
        timerDue = nil
        if tracker.isDelaying, !disk.isStopping { work.perform { proposeOrDelay() } }
    }

    private func proposeBatch() {
        let now = timers.monotonic
        let payloads = tracker.takeBatch(at: now)
        if !payloads.isEmpty { raft.step(.proposed(payloads)) }
    }

    // MARK: Completion

    /// Counts the entries that were slow to apply, and logs those for which no client waits here. The client API logs
    /// the others, with their request. Call it before `handleApplied`.
    func reportSlowEntries(of batch: AppliedBatch) {
        let limit = context.configuration.slowApplyNanoseconds
        guard batch.nanoseconds > limit else { return }
        for (position, result) in batch.results.enumerated() where result.nanoseconds > limit {
            guard let kind = result.kind else { continue }
            metrics.counters.slowApplies += 1
            let isAwaited = result.proposer == context.proposer && tracker.isPending(result.request)
            guard !isAwaited, slowLines.take(at: timers.monotonic) else { continue }
            logEvent(
                .slowApply(
                    batch.index(ofResult: position), operation: kind.name, nanoseconds: result.nanoseconds,
                    expected: limit))
        }
    }

    func handleApplied(_ batch: AppliedBatch) {
        let now = timers.monotonic
        tracker.complete(batch, of: context.proposer, pipeline.timeline, at: now, into: &work.callbacks)
        tracker.recordCompletions(at: now)
        lastProgress = now
    }

    func complete(_ request: UInt64, _ outcome: AppliedOutcome) { work.add(tracker.complete(request, outcome)) }
    func fail(_ request: UInt64, _ reason: Unavailable) { work.add(tracker.fail(request, reason)) }

    /// Fails a request that the machine will never propose.
    func reject(_ request: UInt64) {
        metrics.counters.proposalsFailed += 1
        fail(request, .noLeader)
    }

    /// Withdraws a proposal whose client has disconnected. Starts an update if it needs one.
    func withdraw(_ request: UInt64) {
        if let write = queued.remove(request) { releasePath(of: write) }
        let withdrawn = tracker.withdraw(request)
        if withdrawn != .notPending { metrics.counters.proposalsFailed += 1 }
        if withdrawn == .proposed { work.perform { raft.step(.abandoned([request])) } }
    }

    func failTimedOut(at now: MonotonicTime) {
        if stateQueue.pendingBytesAllowed == 0, raft.leader != .none { lastProgress = now }
        if now - lastProgress >= context.requestTimeout {
            for write in queued.removeExpired(at: now) { failDequeued(write, .timedOut) }
        }
        defer { proposeQueued() }
        let late = tracker.takeTimedOut(at: now)
        guard !late.isEmpty else { return }
        let connections = network.connections
        metrics.counters.proposalsFailed += UInt64(late.count)
        for pending in late {
            let reason = raft.timeoutReason(since: pending.start, at: now, connections: connections)
            work.add(ProposalTracker.failure(of: pending, reason))
        }
        raft.step(.abandoned(late.map(\.request)))
    }

    /// Fails all pending proposals, and returns their request IDs. They may still be applied.
    @discardableResult
    func failAll(_ reason: Unavailable) -> [UInt64] {
        work.inSlices(queued.removeAll()) { [unowned self] in failDequeued($0, reason) }
        let all = tracker.takeAll()
        work.inSlices(all) { [unowned self] in work.add(ProposalTracker.failure(of: $0, reason)) }
        return all.map(\.request)
    }
}
