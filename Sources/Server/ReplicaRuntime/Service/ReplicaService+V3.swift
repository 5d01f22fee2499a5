import Codec
import MVCC
import NIOCore
import Raft
import Storage

/// The `KVBackend` conformance: v3 writes, reads and watches.
extension ReplicaService: KVBackend {
    package var revisions: (current: Int64, compacted: Int64) { v3Watches.revisions }

    @discardableResult
    package func propose(
        _ command: MVCCCommand, client: [UInt8], completion: @escaping (MVCCResult<MVCCOutcome>) -> Void
    ) -> RequestToken {
        loop.assertInEventLoop()
        let request = proposals.newRequest()
        let payload = MVCCCodec.encode(command, time: clock.now, client: client, request: request)
        if let reason = (isStalledFollower ? .servedByOthers : diskState.writeRejection())
            ?? (hasCapacity(for: payload.size) ? nil : .overloaded) ?? oldMemberRejection
        {
            if reason != .stopped { metrics.counters.proposalsFailed += 1 }
            completion(.unavailable(reason))
            return .completed
        }
        proposals.add(payload, start: WallClock.monotonic, timeout: configuration.requestTimeoutNanoseconds, .v3(completion))
        performUpdate { addToBatch(payload) }
        return .proposal(request)
    }

    /// Whether this member cannot write, so that its state grows stale, while another member is the leader.
    var isStalledFollower: Bool {
        diskState.isFull && !diskState.isStopping && machine.core.leader != .none && machine.core.leader != identity.member
    }

    /// Rejects the first v3 write while a member is known not to support v3, because that member would stop. A member that has
    /// never connected is assumed to support it; otherwise a new cluster would have to wait for its last member.
    private var oldMemberRejection: Unavailable? {
        guard revisions.current <= 1, !isSingleVoter else { return nil }
        let others = membership.active.filter { $0.id != identity.member }
        return others.allSatisfy { !auth.isOlder(than: .mvcc, $0.id) } ? nil : .noLeader
    }

    // MARK: Reads

    @discardableResult
    package func read(
        _ operation: Operation, isSerializable: Bool, completion: @escaping (MVCCResult<OperationResult>) -> Void
    ) -> RequestToken {
        loop.assertInEventLoop()
        func reject(_ reason: Unavailable) -> RequestToken {
            completion(.unavailable(reason))
            return .completed
        }
        if let reason = diskState.readRejection { return reject(reason) }
        metrics.counters.mvcc.count(read: operation)
        let number = v2Reads.newNumber()
        // A single voter is its own quorum, and all committed entries are ahead of this read in the apply thread's queue.
        guard isSerializable || isSingleVoter && isEstablishedLeader else {
            guard requestReadIndex(number, .operation(operation, completion)) else { return reject(.overloaded) }
            return .read(number)
        }
        guard v3Reads.dispatch(number, completion) else { return reject(.overloaded) }
        threads?.applyWorker.submit(.readMVCC(number, operation))
        return .read(number)
    }

    @discardableResult
    package func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken {
        loop.assertInEventLoop()
        let reason = diskState.readRejection
        if reason == nil, !(isSingleVoter && isEstablishedLeader) {
            let number = v2Reads.newNumber()
            if requestReadIndex(number, .barrier(completion)) { return .read(number) }
            completion(.overloaded)
        } else {
            completion(reason)
        }
        return .completed
    }

    package func cachedResponse(to request: RangeRequest) -> ByteBuffer? {
        let response = diskState.isQuarantined ? nil : rangeCache.find(request)
        if response != nil { metrics.counters.mvcc.ranges += 1 }
        return response
    }

    package func cacheResponse(_ response: ByteBuffer, to request: RangeRequest, revision: Int64) {
        if revision == revisions.current { rangeCache.insert(response, to: request) }
    }

    private func requestReadIndex(_ number: UInt64, _ request: V3Reads.Request) -> Bool {
        let timeout = configuration.requestTimeoutNanoseconds
        guard v3Reads.awaitReadIndex(number, request, start: WallClock.monotonic, timeout: timeout) else { return false }
        performUpdate { step(.readRequested(number)) }
        return true
    }

    /// Completes when a quorum has confirmed that this member is still the leader and `index` is committed. It does not wait for
    /// apply.
    func confirmLeadership(committed index: Index, completion: @escaping (Unavailable?) -> Void) {
        if isSingleVoter, isLeading, index <= machine.core.committed { return completion(nil) }
        let (number, timeout) = (v2Reads.newNumber(), configuration.requestTimeoutNanoseconds)
        guard v3Reads.awaitReadIndex(number, .barrier(completion), start: WallClock.monotonic, timeout: timeout) else {
            return completion(.overloaded)
        }
        performUpdate { step(.leadershipCheckRequested(number, committed: index)) }
    }

    /// Resumes a v3 request whose read index has been applied.
    func releaseV3Read(_ number: UInt64) {
        switch v3Reads.release(number) {
        case .dispatch(let number, let operation): threads?.applyWorker.submit(.readMVCC(number, operation))
        case .completed(let callback): deferCallback(callback)
        case .leaseExpiry: expireLeases()
        case .notPending: break
        }
    }

    /// Confirms the leadership with a quorum before leases are expired.
    func confirmLeadershipForExpiry() -> Bool { requestReadIndex(v2Reads.newNumber(), .leaseExpiry) }

    // MARK: Watches

    package func openWatches(_ sink: any MVCCWatchSink) -> WatchStreamToken {
        loop.assertInEventLoop()
        return v3Watches.open(sink)
    }

    package func add(_ watch: MVCCWatch, to stream: WatchStreamToken) {
        performOrDeferUpdate { [self] in
            if diskState.isQuarantined { return endWatches(.corrupt) }
            v3Watches.add(watch, to: stream, at: WallClock.monotonic, into: &deferred.callbacks)
        }
    }

    package func cancel(watch: Int64, of stream: WatchStreamToken) {
        performOrDeferUpdate { [self] in withWatchRemoval { v3Watches.cancel(watch, of: stream, into: &deferred.callbacks) } }
    }

    package func requestProgress(of stream: WatchStreamToken) {
        performOrDeferUpdate { [self] in v3Watches.requestProgress(of: stream, into: &deferred.callbacks) }
    }

    package func resume(_ stream: WatchStreamToken) { performOrDeferUpdate { [self] in requestHistory(stream.number) } }

    package func close(_ stream: WatchStreamToken) {
        performOrDeferUpdate { [self] in withWatchRemoval { v3Watches.close(stream) } }
    }

    /// Ends all v3 watch streams. Their clients resume on another member from the last revision they received.
    func endWatches(_ reason: Unavailable = .servedByOthers) {
        withWatchRemoval { v3Watches.endAll(reason, into: &deferred.callbacks) }
    }

    /// Runs `body`, then stops the apply thread from loading previous values if no watcher needs them any more.
    private func withWatchRemoval(_ body: () -> Void) {
        let didNeedPrevious = v3Watches.needsPrevious
        body()
        if didNeedPrevious, !v3Watches.needsPrevious { threads?.applyWorker.submit(.stopLoadingPrevious) }
    }

    func requestHistory(_ stream: UInt64) {
        // Building the query cancels the watchers whose next revision has been compacted.
        withWatchRemoval {
            guard let query = v3Watches.nextHistoryQuery(of: stream, into: &deferred.callbacks) else { return }
            threads?.applyWorker.submit(.changes(query))
        }
    }

    func runV3WatchCallback(_ callback: DeferredCallback) {
        switch callback {
        case .v3Events(let watch, let events, let revision):
            if watch.shouldDeliver(events) { sendEvents(events, to: watch, revision) }
        // Check backpressure here too: thousands of watchers on one stream may each get their own copy of the same history.
        case .v3History(let watch, let events, let revision): sendEvents(events, to: watch, revision)
        case .progress(let stream, let watch, let revision):
            guard !stream.isClosed else { return }
            if stream.isSynced {
                stream.sink.progress(watch: watch, revision: revision)
                stream.sink.flush()
            } else if watch == nil {
                stream.wantsProgress = true
            }
        case .flushV3(let stream): if !stream.isClosed { stream.sink.flush() }
        case .catchUp(let stream):
            if !stream.isClosed, !stream.isSynced, stream.sink.acceptsEvents { performUpdate { requestHistory(stream.number) } }
        default: break
        }
    }

    private func sendEvents(_ events: [SharedMVCCEvent], to watch: V3Watcher, _ revision: Int64) {
        guard !watch.isClosed, let first = events.first else { return }
        if watch.stream.sink.acceptsEvents {
            watch.stream.sink.events(events, watch: watch.id, revision: revision)
        } else {
            performUpdate { v3Watches.markUnsynced(watch, at: first.event.state.modified) }
        }
    }

    // MARK: Applied entries

    func handleAppliedV3(_ batch: AppliedBatch) {
        v3Watches.update(current: batch.revisions.current, compacted: batch.revisions.compacted)
        let now = WallClock.monotonic
        for offset in batch.results.indices {
            // Timers start after the entries of earlier terms, which may reset checkpoints, and before this leader's own grants.
            let index = Index(batch.upTo.index.value - UInt64(batch.results.count - 1 - offset))
            if index == machine.noOpIndex { startLeaseTimers(at: now) }
            guard case .revisions(let outcome, let events, _) = batch.results[offset].outcome else { continue }
            if !events.isEmpty {
                rangeCache.invalidate(events)
                v3Watches.dispatch(events)
            }
            switch outcome {
            case .success(.operation(let result)): metrics.counters.mvcc.count(result)
            case .success(.granted(let lease, let seconds)):
                metrics.counters.mvcc.leasesGranted += 1
                lessor.granted(lease, seconds: seconds, at: now)
            case .success(.revoked(let leases)):
                metrics.counters.mvcc.leasesRevoked += UInt64(leases.count)
                lessor.revoked(leases)
            case .success(.checkpointed(let change)): lessor.checkpointed(change)
            case .success(.compacted), .success(.responseTooLarge), .failure: break
            }
        }
        lessor.recordApplied(upTo: batch.upTo.index)
        v3Watches.flush(at: now, into: &deferred.callbacks)
    }
}
