import Codec
import MVCC

/// The v3 watches: connects `V3WatchHub` to the applied events, the apply thread's history and the clients' sinks.
package final class V3Watches: ReplicaComponent {
    let context: ReplicaContext
    private var hub: V3WatchHub
    /// The running history query of each stream. The pieces of a large revision are not among them, because the next stream's turn
    /// comes with their result.
    private var queries: [UInt64: any Cancellable] = [:]
    /// Whether the responses that clients have not read yet fill their share of the memory.
    package var isClientMemoryExhausted: () -> Bool = { false }

    private static let memoryPollNanoseconds: Int64 = 50_000_000

    init(_ context: ReplicaContext, state: AppliedState) {
        self.context = context
        hub = V3WatchHub(state.revisions, progressInterval: context.configuration.watchProgressNanoseconds)
        hub.skippedRevisions = state.skippedRevisions
        work.v3Watches = self
    }

    /// The latest applied revision and the compaction revision.
    package var revisions: (current: Int64, compacted: Int64) { hub.revisions }
    var counts: (streams: UInt64, watches: UInt64, unsynced: UInt64) { hub.counts }

    // MARK: Requests of clients

    package func open(_ sink: any MVCCWatchSink) -> WatchStreamToken { hub.open(sink) }

    package func add(_ watch: MVCCWatch, to stream: WatchStreamToken) {
        work.performOrDefer { [self] in
            if disk.isQuarantined { return endAll(.corrupt) }
            let now = timers.monotonic
            hub.add(watch, to: stream, at: now, into: &work.callbacks)
        }
    }

    package func cancel(watch: Int64, of stream: WatchStreamToken) {
        work.performOrDefer { [self] in withWatchRemoval { hub.cancel(watch, of: stream, into: &work.callbacks) } }
    }

    package func requestProgress(of stream: WatchStreamToken) {
        work.performOrDefer { [self] in hub.requestProgress(of: stream, into: &work.callbacks) }
    }

    package func resume(_ stream: WatchStreamToken) { work.performOrDefer { [self] in requestHistory(stream.number) } }

    /// Takes back the events from `revision` on, which the sink has dropped after accepting them. It must call `resume` later.
    package func rewind(watch: Int64, of stream: WatchStreamToken, to revision: Int64) {
        work.performOrDefer { [self] in hub.rewind(watch, of: stream, to: revision, into: &work.callbacks) }
    }

    package func close(_ stream: WatchStreamToken) {
        work.performOrDefer { [self] in
            queries.removeValue(forKey: stream.number)?.cancel()
            withWatchRemoval { hub.close(stream) }
        }
    }

    // MARK: Events

    func handleApplied(_ batch: AppliedBatch) {
        hub.update(current: batch.revisions.current, compacted: batch.revisions.compacted)
        var unsynced: [MVCCWatchStream] = []
        for index in batch.results.indices {
            guard case .revisions(_, let events, _) = batch.results[index].outcome else { continue }
            unsynced += hub.markUnsynced(by: batch.results[index].largeDeletions, beside: events)
            hub.dispatch(events)
        }
        let now = timers.monotonic
        hub.flush(at: now, into: &work.callbacks)
        for stream in unsynced { work.callbacks.append(.catchUp(stream)) }
    }

    func handleHistory(_ query: HistoryQuery, _ events: [MVCCEvent], next: Int64, rest: HistoryCursor?) {
        let now = timers.monotonic
        queries[query.stream] = nil
        withWatchRemoval {
            let following = hub.handleHistory(query, events, next: next, rest: rest, at: now, into: &work.callbacks)
            if let following { readPiece(following) }
        }
    }

    /// A sink never refuses a large revision, and each stream gets its own copy. Only this pause limits the copies that wait for
    /// slow clients.
    private func readPiece(_ query: HistoryQuery) {
        if disk.isStopping { return }
        if isClientMemoryExhausted() {
            timers.schedule(after: Self.memoryPollNanoseconds) { [self] in readPiece(query) }
        } else {
            _ = stateQueue.readHistory(query)
        }
    }

    /// Makes all watchers read the events that a snapshot has skipped.
    func resync(_ state: AppliedState) {
        let revisions = state.revisions
        hub.skippedRevisions = state.skippedRevisions
        hub.abandonLargeReads(into: &work.callbacks)
        for stream in hub.resync(current: revisions.current, compacted: revisions.compacted) { requestHistory(stream) }
    }

    func sendPeriodicProgress(at now: Int64) { hub.sendPeriodicProgress(at: now, into: &work.callbacks) }

    /// Ends all streams. Their clients resume on another member from the last revision they received.
    func endAll(_ reason: Unavailable) { withWatchRemoval { hub.endAll(reason, into: &work.callbacks) } }

    /// Runs `body`, then stops the apply thread from loading previous values if no watcher needs them any more.
    private func withWatchRemoval(_ body: () -> Void) {
        let didNeedPrevious = hub.needsPrevious
        body()
        if didNeedPrevious, !hub.needsPrevious { stateQueue.stopLoadingPrevious() }
    }

    private func requestHistory(_ stream: UInt64) {
        // Building the query cancels the watchers whose next revision has been compacted.
        withWatchRemoval {
            if let query = hub.nextHistoryQuery(of: stream, into: &work.callbacks) {
                queries[stream] = stateQueue.readHistory(query)
            }
        }
    }

    // MARK: Callbacks

    /// Runs a deferred callback to a stream, after the update.
    func run(_ callback: DeferredCallback) {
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
            if !stream.isClosed, !stream.isSynced, stream.sink.acceptsEvents { work.perform { requestHistory(stream.number) } }
        default: break
        }
    }

    private func sendEvents(_ events: [SharedMVCCEvent], to watch: V3Watcher, _ revision: Int64) {
        guard !watch.isClosed, let first = events.first else { return }
        if watch.stream.sink.acceptsEvents {
            watch.stream.sink.events(events, watch: watch.id, revision: revision)
        } else {
            work.perform { hub.markUnsynced(watch, at: first.event.state.modified) }
        }
    }
}
