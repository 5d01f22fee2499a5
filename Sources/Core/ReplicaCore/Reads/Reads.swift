import Codec
import MVCC
import Raft
import V2Store

/// The pending v2 reads, the other requests that wait for ReadIndex, and the v2 read cache. v3 reads need only its
/// `view`.
///
///     serializable    served from the cache, otherwise through the apply thread
///     linearizable    waits for ReadIndex (`enqueue` → `release`), then proceeds like a serializable read
package final class Reads: ReplicaComponent {
    /// The step that follows when the read index is applied.
    private enum Continuation {
        case v2(V2Read, (ReadResult) -> Void)
        case barrier((Unavailable?) -> Void)
        /// Work of the replica itself. It runs within the update, and is dropped if the round fails.
        case action(() -> Void)
    }

    private struct Waiter {
        let number: UInt64
        let start: MonotonicTime
        let continuation: Continuation

        var timing: RequestTiming { RequestTiming(submitted: start, proposed: start) }
    }

    /// A v2 read on the apply thread.
    private struct RunningV2Read {
        let path: TreePath
        let operation: any Cancellable
        /// Nil if the client has disconnected.
        var completion: ((ReadResult) -> Void)?
        let timing: RequestTiming
    }

    let context: ReplicaContext
    /// The applied v2 index, with which the v2 cache is consistent.
    private(set) var keysIndex: UInt64
    private var revisions: ReadableRevisions
    /// The end of the log when the applied state last had another member. That member's writes lie at or before it.
    private var lastSharedIndex: Index = 0
    private var waiters = WaitList<Waiter>()
    /// The waiters that will share the next ReadIndex request.
    private var group: [UInt64] = []
    private var runningV2: [UInt64: RunningV2Read] = [:]
    package let v2Cache: Guarded<ReadCache>
    private var lastNumber: UInt64 = 0

    init(_ context: ReplicaContext, _ state: AppliedState) {
        self.context = context
        revisions = ReadableRevisions(state)
        keysIndex = state.keysIndex
        v2Cache = Guarded(ReadCache(maxBytes: context.configuration.v2CacheBytes))
        v2Cache.withValue { $0.index = state.keysIndex }
    }

    /// Returns a number for a read or a ReadIndex request.
    func newNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    /// Whether a linearizable read needs no ReadIndex round, because every acknowledged write was applied here first.
    ///
    /// A single voter that has just become the leader may hold entries that are committed, and were even acknowledged
    /// by the previous leader, but are not yet known to be. Until its opening entry is applied it uses ReadIndex, which
    /// waits for that entry. A learner may apply and acknowledge a write before the leader does, and so may a member
    /// that has just been removed.
    private var isAlone: Bool {
        !raft.hasPeers && (raft.isEstablishedLeader || raft.isCurrentWithoutDisk) && !hasAppliedPeers
            && raft.applied.index >= lastSharedIndex
    }

    private var hasAppliedPeers: Bool { raft.machine.members.contains { $0.id != context.id && !$0.isRemoved } }

    /// A host that reads on other threads must pass on each change before any reply or event that follows it.
    package var view: ReadView {
        ReadView(
            revisions: revisions, rejection: disk.readRejection, isLinearizable: disk.readRejection == nil && isAlone)
    }

    // MARK: v2

    package func cached(_ path: TreePath, recursive: Bool) -> CachedRead? {
        disk.readRejection != nil ? nil : v2Cache.withValue { $0.serve(path, recursive: recursive, at: keysIndex) }
    }

    package func cacheListing(_ body: any EncodedBytes, path: TreePath, recursive: Bool) {
        v2Cache.withValue { $0.insert(body, path: path, recursive: recursive) }
    }

    package func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, encoder: (any ListingEncoding)?,
        completion: @escaping (ReadResult) -> Void
    ) -> RequestToken {
        func complete(_ result: ReadResult) -> RequestToken {
            completion(result)
            return .completed
        }
        if let reason = disk.readRejection {
            return complete(ReadResult(.unavailable(reason), index: 0))
        }
        let request = V2Read(number: newNumber(), path: path, isRecursive: recursive, encoder: encoder)
        if quorum {
            guard isAlone else { return requestReadIndex(request.number, .v2(request, completion)) }
            // Every acknowledged write is applied, and so in the cache.
            if let cached = cachedFile(request) { return complete(cached) }
        }
        dispatch(request, completion)
        return .read(request.number)
    }

    private func cachedFile(_ request: V2Read) -> ReadResult? {
        let cached = v2Cache.withValue { $0.lookUp(request.path, recursive: request.isRecursive) }
        guard case .file(let node) = cached else { return nil }
        metrics.countGetHit()
        return ReadResult(.found(.file(node)), index: keysIndex)
    }

    /// The timing of a read that is dispatched now, after `waiter` has waited for its read index.
    private func dispatchTiming(after waiter: Waiter?) -> RequestTiming {
        let now = timers.monotonic
        return RequestTiming(submitted: waiter?.start ?? now, proposed: waiter?.start, dispatched: now)
    }

    private func completed(_ timing: RequestTiming) -> RequestTiming {
        var timing = timing
        timing.completed = timers.monotonic
        return timing
    }

    private func dispatch(_ request: V2Read, _ completion: @escaping (ReadResult) -> Void, after waiter: Waiter? = nil)
    {
        let operation = stateQueue.read(request)
        runningV2[request.number] = RunningV2Read(
            path: request.path, operation: operation, completion: completion, timing: dispatchTiming(after: waiter))
    }

    func complete(_ number: UInt64, _ result: ReadResult) {
        metrics.count(result)
        guard let read = runningV2.removeValue(forKey: number) else { return }
        // A result from the scan thread can have another index than the cache, and the file may have changed in
        // between.
        if result.index == keysIndex, case .found(.file(let node)) = result.outcome {
            changeCache { $0.insert(node, at: read.path) }
        }
        if let completion = read.completion { work.add(.read(Reply(completion, result, completed(read.timing)))) }
    }

    // MARK: ReadIndex

    /// Completes when everything that was committed before the call is applied on this member.
    @discardableResult
    package func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken {
        let reason = disk.readRejection
        if reason == nil, !isAlone { return requestReadIndex(newNumber(), .barrier(completion)) }
        completion(reason)
        return .completed
    }

    /// Runs `action` within the update in which a ReadIndex round succeeds, or never.
    func afterReadIndex(_ action: @escaping () -> Void) { _ = requestReadIndex(newNumber(), .action(action)) }

    /// Completes when a quorum has confirmed that this member is still the leader and `index` is committed. It does not
    /// wait for apply.
    ///
    /// - Parameter member: The peer that has sent the request in the current term, or `.none`.
    func confirmLeadership(
        committed index: Index, confirmedBy member: MemberID, completion: @escaping (Unavailable?) -> Void
    ) {
        if raft.isSingleVoter, raft.isLeading, index <= raft.committed { return completion(nil) }
        let number = newNumber()
        enqueue(number, .barrier(completion))
        work.perform { raft.step(.leadershipCheckRequested(number, committed: index, confirmedBy: member)) }
    }

    /// Asks the leader for the index that this member must have applied first.
    ///
    /// Beyond one `WorkSlice`, waiters share their requests, so that no step of the machine has work for each of them.
    private func requestReadIndex(_ number: UInt64, _ continuation: Continuation) -> RequestToken {
        enqueue(number, continuation)
        if waiters.count <= WorkSlice.count {
            work.perform { raft.step(.readRequested(number)) }
        } else {
            if group.isEmpty {
                timers.schedule(after: WorkSlice.pause) { [weak self] in self?.requestReadIndexForGroup() }
            }
            group.append(number)
        }
        return .read(number)
    }

    private func requestReadIndexForGroup() {
        guard !disk.isStopping else { return }
        let number = newNumber()
        let members = exchange(&group, with: [])
        enqueue(number, .action { [unowned self] in work.inSlices(members) { [unowned self] in release($0) } })
        work.perform { raft.step(.readRequested(number)) }
    }

    private func enqueue(_ number: UInt64, _ continuation: Continuation) {
        let now = timers.monotonic
        waiters.add(
            number, deadline: now + context.requestTimeout,
            Waiter(number: number, start: now, continuation: continuation))
    }

    /// Resumes a request whose read index has been applied.
    func release(_ number: UInt64) {
        guard let waiter = waiters.remove(number) else { return }
        switch waiter.continuation {
        case .v2(let request, let completion):
            guard let cached = cachedFile(request) else { return dispatch(request, completion, after: waiter) }
            work.add(.read(Reply(completion, cached, completed(waiter.timing))))
        case .barrier(let completion): work.add(.barrier(Reply(completion, nil, completed(waiter.timing))))
        case .action(let action): action()
        }
    }

    // MARK: Failure and cancellation

    func fail(_ number: UInt64, _ reason: Unavailable) {
        if let waiter = waiters.remove(number) { fail(waiter, reason) }
    }

    private func fail(_ waiter: Waiter, _ reason: Unavailable) {
        switch waiter.continuation {
        case .v2(_, let completion):
            work.add(.read(Reply(completion, ReadResult(.unavailable(reason), index: 0), waiter.timing)))
        case .barrier(let completion): work.add(.barrier(Reply(completion, reason, waiter.timing)))
        case .action: break
        }
    }

    func failTimedOut(at now: MonotonicTime) {
        let late = waiters.removeExpired(at: now)
        guard !late.isEmpty else { return }
        let connections = network.connections
        metrics.counters.readsFailed += UInt64(late.count)
        for waiter in late {
            fail(waiter, raft.timeoutReason(since: waiter.start, at: now, connections: connections))
        }
        raft.step(.readsAbandoned(late.map(\.number)))
    }

    func failAll(_ reason: Unavailable) {
        work.inSlices(waiters.removeAll()) { [unowned self] waiter in
            fail(waiter, reason)
            if !disk.isStopping { raft.step(.readsAbandoned([waiter.number])) }
        }
        var v2 = exchange(&runningV2, with: [:])
        let result = ReadResult(.unavailable(reason), index: 0)
        work.inSlices(v2.keys.sorted()) { [unowned work] number in
            work.add(v2.removeValue(forKey: number)?.completion.map { .read(Reply($0, result)) })
        }
    }

    /// Withdraws a read whose client has disconnected. Starts an update if it needs one.
    func withdraw(_ number: UInt64) {
        if waiters.remove(number) != nil { return work.perform { raft.step(.readsAbandoned([number])) } }
        guard let read = runningV2[number], read.completion != nil else { return }
        runningV2[number]?.completion = nil
        read.operation.cancel()
    }

    // MARK: Cache maintenance

    func handleApplied(_ batch: AppliedBatch) {
        // The machine has yet to see this batch.
        if hasAppliedPeers { lastSharedIndex = raft.machine.core.log.last.index }
        keysIndex = batch.keysIndex
        revisions = ReadableRevisions(
            current: batch.revisions.current, compacted: batch.revisions.compacted, skipped: revisions.skipped)
        changeCache { $0.apply(batch) }
    }

    /// What the change evicts is freed on another thread. That lowers the p99 of PUTs at 64 connections from 12 ms to 8.
    private func changeCache(_ change: (inout ReadCache) -> Void) {
        let evicted = v2Cache.withValue { cache in
            change(&cache)
            return cache.takeEvicted()
        }
        if let evicted { stateQueue.free(evicted) }
    }

    func handleInstalled(_ state: AppliedState) {
        keysIndex = state.keysIndex
        revisions = ReadableRevisions(state)
        changeCache {
            $0.removeAll()
            $0.index = keysIndex
        }
    }
}

extension ReadableRevisions {
    fileprivate init(_ state: AppliedState) {
        self.init(
            current: state.revisions.current, compacted: state.revisions.compacted, skipped: state.skippedRevisions)
    }
}
