import Codec
import MVCC

/// The v3 watches: turns clients' requests, applied events and results from the history into jobs of one `WatchQueue`.
package final class V3Watches: ReplicaComponent {
    let context: ReplicaContext
    /// The latest applied revision and the compaction revision. The watchers may be behind them.
    package private(set) var revisions: (current: Int64, compacted: Int64)
    private let hub: V3WatchHub
    private let catchUp: WatchCatchUp
    private var streams: [UInt64: MVCCWatchStream] = [:]
    private var lastNumber: UInt64 = 0
    /// The streams that have asked for progress and may still be waiting for it.
    private var awaitingProgress: Set<UInt64> = []
    private var lastProgressScan = MonotonicTime.zero
    private var isTickQueued = false

    /// The events of a job are sorted in one step. A revision is never split.
    private static let eventsPerJob = 1024
    /// Events that have waited this long go to few watchers. The others become unsynced, and get many revisions at
    /// once, so that a large fan-out cannot delay all other watches without bound.
    private static let overload = (nanoseconds: Int64(500_000_000), watchers: 256)
    private static let allKeys = KeyRange([], .open)

    init(_ context: ReplicaContext, state: AppliedState) {
        self.context = context
        revisions = state.revisions
        hub = V3WatchHub(context, revisions: state.revisions)
        catchUp = WatchCatchUp(hub, state: state)
    }

    var queue: WatchQueue { hub.queue }

    var counts: (streams: UInt64, watches: UInt64, unsynced: UInt64) {
        (UInt64(streams.count), UInt64(hub.counts.watchers), UInt64(hub.counts.watchers - hub.counts.synced))
    }

    func checkInvariants() throws(BrokenInvariant) {
        try require(hub.revisions.current <= revisions.current, "no watcher is ahead of the store")
        guard queue.isIdle, streams.count + hub.counts.watchers <= BrokenInvariant.maxCheckedCount else { return }
        try require(hub.revisions.current == revisions.current, "an idle queue has dispatched all events")
        let watchers = streams.values.flatMap(\.watchers.values)
        try require(hub.counts.watchers == watchers.count, "each watcher has an open stream")
        try require(
            !watchers.contains { $0.state == .detached || $0.state == .closed }, "each watcher is synced or catching up"
        )
        for stream in streams.values {
            let unsynced = stream.watchers.values.count { $0.state != .synced }
            try require(
                stream.unsyncedCount == unsynced, "progress notifications wait for exactly the unsynced watchers")
        }
    }

    // MARK: Requests of clients

    package func open(_ sink: any MVCCWatchSink) -> WatchStreamToken {
        lastNumber += 1
        streams[lastNumber] = MVCCWatchStream(sink)
        return WatchStreamToken(lastNumber)
    }

    package func add(_ watch: MVCCWatch, to token: WatchStreamToken) {
        if let reason = disk.readRejection { return work.perform { endAll(reason) } }
        submit(bytes: watch.range.start.count + watch.range.rangeEnd.count) { [self] in
            guard let stream = streams[token.number], stream.watchers[watch.id] == nil else { return }
            let watcher = hub.add(watch, to: stream)
            if watcher.state != .synced { catchUp.add(watcher, from: watcher.next) }
        }
    }

    package func cancel(watch: Int64, of token: WatchStreamToken) {
        submit { [self] in if let watcher = streams[token.number]?.watchers[watch] { hub.end(watcher) } }
    }

    package func requestProgress(of token: WatchStreamToken) {
        submit { [self] in
            streams[token.number]?.wantsProgress = true
            retryProgress(token.number)
        }
    }

    package func resume(_ token: WatchStreamToken) { submit { [self] in streams[token.number].map(hub.touch) } }

    /// Takes back the events from `revision` on, which the sink has dropped after accepting them. It must call `resume`
    /// later.
    package func rewind(watch: Int64, of token: WatchStreamToken, to revision: Int64, completion: @escaping () -> Void)
    {
        submit { [self] in
            if let watcher = streams[token.number]?.watchers[watch] { catchUp.add(watcher, from: revision) }
            completion()
        }
    }

    package func close(_ token: WatchStreamToken) {
        guard let stream = streams.removeValue(forKey: token.number) else { return }
        stream.sink = nil
        submit { [hub, queue] in
            queue.addSteps(for: stream.watchers.keys.sorted()) {
                if let watcher = stream.watchers[$0] { hub.end(watcher) }
            }
            stream.stalled = ([], [])
        }
    }

    /// Ends all streams. Their clients resume on another member from the last revision they received.
    func endAll(_ reason: Unavailable) {
        for number in streams.keys.sorted() {
            if let sink = streams[number]?.sink { work.add(.other { sink.ended(reason) }) }
            close(WatchStreamToken(number))
        }
    }

    /// Submits a job that ends by flushing the streams that it has touched, and by starting the catch-up queries that
    /// are due.
    private func submit(bytes: Int = 0, _ body: @escaping () -> Void) {
        queue.submit(bytes: bytes) { [self] in
            body()
            queue.repeatStep { [self] in
                guard let stream = hub.takeTouched() else { return catchUp.startNextGroup() }
                sendProgress(of: stream)
                stream.sink?.flush()
                catchUp.wake(stream)
                return true
            }
        }
    }

    // MARK: Events

    func handleApplied(_ batch: AppliedBatch) {
        revisions = batch.revisions
        if hub.counts.synced == 0, queue.isIdle {
            hub.revisions = revisions
            return
        }
        var pending: [MVCCEvent] = []
        for index in batch.results.indices {
            guard case .mvcc(_, let events, _) = batch.results[index].outcome else { continue }
            let deletions = batch.results[index].largeDeletions
            if let last = pending.last, !deletions.isEmpty || pending.count + events.count > Self.eventsPerJob {
                dispatch(pending, upTo: last.state.modified)
                pending = []
            }
            // The watchers that a large deletion may concern read all changes of its entry from the history.
            for deletion in deletions {
                let first = min(deletions[0].revision, events.first?.state.modified ?? .max)
                submit { [self] in
                    hub.visitSynced(in: [deletion.range]) { [self] in
                        if !$0.options.withoutDeletions { markUnsynced($0, at: first) }
                    }
                }
            }
            if pending.isEmpty { pending = events } else { pending += events }
        }
        dispatch(pending, upTo: revisions.current)
    }

    private func dispatch(_ events: [MVCCEvent], upTo revision: Int64) {
        let bytes = events.reduce(0) { $0 + MemoryLayout<MVCCEvent>.stride + $1.encodedBytes() }
        submit(bytes: bytes) { [self, compacted = revisions.compacted] in
            hub.revisions = (revision, min(compacted, revision))
            guard let first = events.first?.state.modified else { return }
            let batch = EventBatch(events, chargedTo: hub.queue)
            let now = timers.monotonic
            var allowance = queue.delay < Self.overload.nanoseconds ? Int.max : Self.overload.watchers
            // One entry loads only so many previous values. The history has the others.
            let lacksPrevious = hub.counts.wantingPrevious > 0 && events.contains(where: \.lacksPrevious)
            hub.visitSynced(in: batch.keys) { [self] watcher in
                if lacksPrevious, watcher.options.wantsPrevious { return markUnsynced(watcher, at: first) }
                allowance -= 1
                let isServed =
                    allowance >= 0 && watcher.stream.acceptsEvents
                    && hub.send(batch.events(for: watcher), to: watcher, at: now)
                if !isServed { markUnsynced(watcher, at: first) }
            }
        }
    }

    /// A watcher may be waiting for a revision in the future.
    private func markUnsynced(_ watcher: V3Watcher, at revision: Int64) {
        catchUp.add(watcher, from: max(watcher.next, revision))
    }

    func handleRevisions(_ query: CatchUpQuery, _ events: [MVCCEvent], next: Int64, rest: RevisionCursor?) {
        submit { [catchUp] in catchUp.handleRevisions(query, events, next: next, rest: rest) }
    }

    /// Makes all watchers read the events that a snapshot has skipped.
    func resync(_ state: AppliedState) {
        let first = revisions.current + 1
        revisions = state.revisions
        submit { [self] in
            hub.revisions = state.revisions
            catchUp.restart(from: state)
            hub.visitSynced(in: [Self.allKeys]) { [self] in markUnsynced($0, at: first) }
        }
    }

    // MARK: Progress

    func tick(at now: MonotonicTime) {
        if isTickQueued { return }
        isTickQueued = true
        submit { [self] in
            isTickQueued = false
            catchUp.releasePins(at: now)
            queue.addSteps(for: awaitingProgress.sorted(), retryProgress)
            awaitingProgress = []
            notifyIdleWatchers(at: now)
        }
    }

    private func retryProgress(_ number: UInt64) {
        guard let stream = streams[number], stream.wantsProgress else { return }
        awaitingProgress.insert(number)
        hub.touch(stream)
    }

    /// Responds to a progress request once all watchers of the stream are synced.
    ///
    /// The response also waits while the revision is below a watch's start revision minus one. A client resumes after
    /// the last revision it was sent, so it would go back and receive events twice (etcd#20221).
    private func sendProgress(of stream: MVCCWatchStream) {
        guard stream.wantsProgress, stream.unsyncedCount == 0 else { return }
        let current = hub.revisions.current
        queue.charge(stream.futureStarts.count / 64)
        guard stream.futureStarts.values.allSatisfy({ $0 - 1 <= current }) else { return }
        stream.wantsProgress = false
        stream.futureStarts = [:]
        stream.sink?.progress(watch: nil, revision: current)
    }

    private func notifyIdleWatchers(at now: MonotonicTime) {
        let interval = context.configuration.watchProgressNanoseconds
        let current = hub.revisions.current
        guard hub.counts.wantingProgress > 0, now - lastProgressScan >= interval / 8 else { return }
        lastProgressScan = now
        hub.visitSynced(in: [Self.allKeys]) { [hub] watcher in
            let isDue = watcher.options.wantsProgress && now - watcher.lastNotifiedAt >= interval
            guard isDue, watcher.next - 1 <= current, watcher.stream.unsyncedCount == 0, watcher.stream.acceptsEvents
            else {
                return
            }
            watcher.lastNotifiedAt = now
            watcher.stream.sink?.progress(watch: watcher.id, revision: current)
            hub.touch(watcher.stream)
        }
    }
}
