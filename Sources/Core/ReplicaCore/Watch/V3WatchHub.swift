import MVCC

/// Dispatches v3 watch events.
///
/// The state of a watcher is one number, `next`: the first revision that it has not been sent.
///
///     synced      receives events as they are applied
///     unsynced    its client is slow or it started in the past; only `next` is kept, and it catches up from the history
///                 one chunk at a time, whenever its stream is writable
///
/// The response to a history query is never ahead of the applied changes that the hub has seen. If it reaches the current revision, the
/// watcher is synced from that point on, with no gap and no duplicate however slowly the client reads.
///
/// The hub never calls a sink. It returns deferred callbacks instead.
struct V3WatchHub {

    private var streams: [UInt64: MVCCWatchStream] = [:]
    private var synced = WatchRanges<WatcherKey>()
    private var touched: [V3Watcher] = []
    /// Streams whose progress request waits until this member reaches the start revision of one of their watches.
    private var awaitingStart: Set<UInt64> = []
    private var lastNumber: UInt64 = 0
    /// The number of watchers that want previous values. The apply thread loads those only while this is positive.
    private var previousValueWatchers = 0
    /// The latest applied revision and the compaction revision.
    private(set) var revisions: (current: Int64, compacted: Int64)
    /// `MVCCStore.skipped`.
    var skippedRevisions: Range<Int64> = 0..<0
    private let progressInterval: Int64
    /// The queries of the streams that need a large revision, in order. Only the first is in flight.
    var largeReads: [HistoryQuery] = []
    /// The limit for the events of one large revision. That is enough for a million deletions of keys of 100 bytes.
    var maxHeldBytes = 128 << 20

    struct WatcherKey: Comparable {
        var stream: UInt64
        var watch: Int64

        static func < (one: Self, other: Self) -> Bool { (one.stream, one.watch) < (other.stream, other.watch) }
    }

    /// - Parameter progressInterval: The nanoseconds between progress notifications to an idle watcher that asked for them.
    init(_ revisions: (current: Int64, compacted: Int64), progressInterval: Int64) {
        self.revisions = revisions
        self.progressInterval = progressInterval
    }

    /// `unsynced` is the number of unsynced watchers.
    var counts: (streams: UInt64, watches: UInt64, unsynced: UInt64) {
        var (all, unsynced) = (0, 0)
        for stream in streams.values {
            all += stream.watches.count
            unsynced += stream.unsynced.count
        }
        return (UInt64(streams.count), UInt64(all), UInt64(unsynced))
    }
    var needsPrevious: Bool { previousValueWatchers > 0 }

    // MARK: Streams and their watches

    mutating func open(_ sink: any MVCCWatchSink) -> WatchStreamToken {
        lastNumber += 1
        streams[lastNumber] = MVCCWatchStream(lastNumber, sink)
        return WatchStreamToken(lastNumber)
    }

    mutating func close(_ token: WatchStreamToken) {
        guard let stream = streams.removeValue(forKey: token.number) else { return }
        stream.isClosed = true
        awaitingStart.remove(stream.number)
        for watch in stream.watches.values { unregister(watch) }
        // Break the reference cycles between the stream and its watchers.
        (stream.watches, stream.queried) = ([:], [])
    }

    mutating func add(_ watch: MVCCWatch, to token: WatchStreamToken, at now: Int64, into callbacks: inout [DeferredCallback]) {
        guard let stream = streams[token.number], stream.watches[watch.id] == nil else { return }
        let watcher = V3Watcher(
            watch, of: stream, next: watch.since > 0 ? watch.since : revisions.current + 1, lastNotifiedAt: now)
        stream.watches[watch.id] = watcher
        stream.unsynced[watch.id] = watcher
        if !watcher.acceptsProgress(at: revisions.current) { stream.futureStarts[watch.id] = watch.since }
        if watch.wantsPrevious { previousValueWatchers += 1 }
        let current = revisions.current
        callbacks.append(.other { if !stream.isClosed { stream.sink.created(watch: watch.id, revision: current) } })
        callbacks.append(.flushV3(stream))
        callbacks.append(.catchUp(stream))
    }

    mutating func cancel(_ id: Int64, of token: WatchStreamToken, into callbacks: inout [DeferredCallback]) {
        guard let stream = streams[token.number], let watch = stream.watches[id] else { return }
        end(watch, compacted: nil, into: &callbacks)
        sendProgress(of: stream, into: &callbacks)
    }

    mutating func end(_ watch: V3Watcher, compacted: Int64?, into callbacks: inout [DeferredCallback]) {
        let stream = watch.stream
        stream.watches[watch.id] = nil
        unregister(watch)
        let current = revisions.current
        callbacks.append(
            .other { if !stream.isClosed { stream.sink.cancelled(watch: watch.id, compacted: compacted, revision: current) } })
        callbacks.append(.flushV3(stream))
    }

    private mutating func unregister(_ watch: V3Watcher) {
        if watch.isSynced { synced.remove(watch.key, watch.options.range) } else { watch.stream.removeUnsynced(watch) }
        watch.isClosed = true
        watch.stream.futureStarts[watch.id] = nil
        if watch.options.wantsPrevious { previousValueWatchers -= 1 }
    }

    // MARK: Applied events

    mutating func update(current: Int64, compacted: Int64) { revisions = (current, compacted) }

    /// Buffers the events of one or more revisions, in order, for the synced watchers that match them.
    mutating func dispatch(_ events: [MVCCEvent]) {
        guard !synced.isEmpty else { return }
        for event in events {
            var shared: SharedMVCCEvent?
            synced.forEach(of: event.state.key) { key in
                guard let watch = streams[key.stream]?.watches[key.watch], watch.wants(event) else { return }
                let sharedEvent = shared ?? SharedMVCCEvent(event)
                shared = sharedEvent
                if watch.buffered.isEmpty { touched.append(watch) }
                watch.buffered.append(sharedEvent)
            }
        }
    }

    /// Sends each watcher the events buffered for it as one batch.
    mutating func flush(at now: Int64, into callbacks: inout [DeferredCallback]) {
        // After the events, which a progress notification must not overtake.
        defer { retryProgress(into: &callbacks) }
        guard !touched.isEmpty else { return }
        for watch in touched {
            if !watch.isClosed { callbacks.append(.v3Events(watch, watch.buffered, revision: revisions.current)) }
            watch.buffered = []
            watch.lastNotifiedAt = now
        }
        // A stream may appear once for each of its watchers. Flushing it again costs nothing.
        for watch in touched where !watch.isClosed { callbacks.append(.flushV3(watch.stream)) }
        touched.removeAll(keepingCapacity: touched.count < 1024)
    }

    // MARK: Unsynced watchers

    /// Records that the watcher's stream did not accept the events of `revision`, whether new or from the history.
    mutating func markUnsynced(_ watch: V3Watcher, at revision: Int64) {
        guard !watch.isClosed else { return }
        if watch.isSynced {
            watch.isSynced = false
            watch.stream.unsynced[watch.id] = watch
            synced.remove(watch.key, watch.options.range)
        } else if watch.next <= revision {
            return
        }
        watch.next = revision
    }

    /// Makes the synced watchers that an entry's large deletions may concern read all changes of that entry from the history.
    /// Call it before dispatching the entry's `events`.
    ///
    /// - Returns: The streams that need a history query.
    mutating func markUnsynced(by deletions: [LargeDeletion], beside events: [MVCCEvent]) -> [MVCCWatchStream] {
        guard let deletion = deletions.first else { return [] }
        let first = min(deletion.revision, events.first?.state.modified ?? .max)
        var affected: [MVCCWatchStream] = []
        for stream in streams.values.sorted(by: { $0.number < $1.number }) {
            let watches = stream.watches.values.filter { watch in
                watch.isSynced && !watch.options.withoutDeletions
                    && deletions.contains { $0.range.intersection(watch.options.range) != nil }
            }
            // A watcher may be waiting for a revision in the future.
            for watch in watches { markUnsynced(watch, at: max(watch.next, first)) }
            if !watches.isEmpty { affected.append(stream) }
        }
        return affected
    }

    /// Records that the stream has dropped a watcher's events from `revision` on. The query in flight is abandoned, because the
    /// watcher may now want pieces of a large revision that have already passed.
    mutating func rewind(_ id: Int64, of token: WatchStreamToken, to revision: Int64, into callbacks: inout [DeferredCallback]) {
        guard let stream = streams[token.number], let watch = stream.watches[id] else { return }
        for queried in stream.queried { endHolding(queried, sending: false, into: &callbacks) }
        (stream.queried, stream.queryNumber) = ([], nil)
        markUnsynced(watch, at: revision)
    }

    /// Returns the query for the stream's unsynced watchers, or nil if there are none or a query is in flight. Cancels watchers
    /// whose next revision has been compacted.
    mutating func nextHistoryQuery(of number: UInt64, into callbacks: inout [DeferredCallback]) -> HistoryQuery? {
        guard let stream = streams[number], stream.queried.isEmpty else { return nil }
        var unsynced: [V3Watcher] = []
        for watch in stream.unsynced.values.sorted(by: { $0.id < $1.id }) {
            if skippedRevisions.contains(watch.next), watch.next > skippedRevisions.lowerBound {
                // The client has seen a revision of the old cluster that the restore discarded.
                end(watch, compacted: max(revisions.compacted, skippedRevisions.upperBound), into: &callbacks)
            } else if watch.next < revisions.compacted {
                end(watch, compacted: revisions.compacted, into: &callbacks)
            } else {
                unsynced.append(watch)
            }
        }
        guard let first = unsynced.map(\.next).min() else {
            // The last watch that held up a progress request may just have ended.
            sendProgress(of: stream, into: &callbacks)
            return nil
        }
        lastNumber += 1
        (stream.queried, stream.queryNumber) = (unsynced, lastNumber)
        return HistoryQuery(
            number: lastNumber, stream: number, from: min(first, revisions.current + 1), ranges: unsynced.map(\.options.range),
            wantsPrevious: unsynced.contains { $0.options.wantsPrevious })
    }

    /// Nil if the stream is closed, or the query was issued before a snapshot and has been superseded.
    func stream(awaiting query: HistoryQuery) -> MVCCWatchStream? {
        streams[query.stream].flatMap { $0.queryNumber == query.number ? $0 : nil }
    }

    /// Handles a response to a history query that consists of whole revisions.
    ///
    /// - Parameter next: The first revision that was not scanned.
    mutating func handleHistory(
        _ query: HistoryQuery, _ events: [MVCCEvent], next: Int64, at now: Int64, into callbacks: inout [DeferredCallback]
    ) {
        guard let stream = stream(awaiting: query) else { return }
        let shared = events.map { SharedMVCCEvent($0) }
        let queried = stream.queried
        (stream.queried, stream.queryNumber) = ([], nil)
        // Skip a watcher that has since refused earlier events. It needs a new query that starts earlier.
        for watch in queried where !watch.isClosed && watch.next >= query.from {
            let matching = shared.filter { watch.wants($0.event) }
            watch.next = max(watch.next, next)
            if !matching.isEmpty {
                watch.lastNotifiedAt = now
                callbacks.append(.v3History(watch, matching, revision: revisions.current))
            }
            if next > revisions.current {
                watch.isSynced = true
                stream.removeUnsynced(watch)
                synced.insert(watch.key, watch.options.range)
            }
        }
        callbacks.append(.flushV3(stream))
        sendProgress(of: stream, into: &callbacks)
        callbacks.append(.catchUp(stream))
    }

    /// Marks all watchers as unsynced after a snapshot at revision `current` was installed, so that they read the skipped events
    /// from the history.
    ///
    /// - Returns: The streams that need a history query.
    mutating func resync(current: Int64, compacted: Int64) -> [UInt64] {
        let next = revisions.current + 1
        for stream in streams.values {
            (stream.queried, stream.queryNumber) = ([], nil)
            // A watcher may be waiting for a revision far in the future.
            for watch in stream.watches.values where watch.isSynced { markUnsynced(watch, at: max(watch.next, next)) }
        }
        update(current: current, compacted: compacted)
        return streams.keys.sorted()
    }

    // MARK: Progress

    mutating func requestProgress(of token: WatchStreamToken, into callbacks: inout [DeferredCallback]) {
        guard let stream = streams[token.number] else { return }
        stream.wantsProgress = true
        sendProgress(of: stream, into: &callbacks)
    }

    /// Responds to a progress request once all watchers of the stream are synced.
    ///
    /// The response also waits while the revision is below a watch's start revision minus one. A client resumes after the last
    /// revision it was sent, so it would go back and receive events twice (etcd#20221).
    private mutating func sendProgress(of stream: MVCCWatchStream, into callbacks: inout [DeferredCallback]) {
        guard stream.wantsProgress, stream.isSynced else { return }
        guard stream.reachStarts(at: revisions.current) else {
            awaitingStart.insert(stream.number)
            return
        }
        stream.wantsProgress = false
        callbacks.append(.progress(stream, watch: nil, revision: revisions.current))
    }

    private mutating func retryProgress(into callbacks: inout [DeferredCallback]) {
        guard !awaitingStart.isEmpty else { return }
        let numbers = awaitingStart.sorted()
        awaitingStart = []
        for number in numbers {
            if let stream = streams[number] { sendProgress(of: stream, into: &callbacks) }
        }
    }

    /// Sends progress notifications to the watchers that have been idle for `progressInterval`.
    mutating func sendPeriodicProgress(at now: Int64, into callbacks: inout [DeferredCallback]) {
        var due: [V3Watcher] = []
        for stream in streams.values {
            for watch in stream.watches.values
            where watch.options.wantsProgress && watch.isSynced && now - watch.lastNotifiedAt >= progressInterval {
                if watch.acceptsProgress(at: revisions.current) { due.append(watch) }
            }
        }
        for watch in due.sorted(by: { $0.key < $1.key }) {
            watch.lastNotifiedAt = now
            callbacks.append(.progress(watch.stream, watch: watch.id, revision: revisions.current))
        }
    }

    mutating func endAll(_ reason: Unavailable, into callbacks: inout [DeferredCallback]) {
        for stream in streams.values.sorted(by: { $0.number < $1.number }) {
            for watch in stream.watches.values { watch.isClosed = true }
            (stream.watches, stream.unsynced, stream.queried) = ([:], [:], [])
            callbacks.append(
                .other {
                    guard !stream.isClosed else { return }
                    stream.isClosed = true
                    stream.sink.ended(reason)
                })
        }
        streams = [:]
        synced = WatchRanges()
        touched = []
        awaitingStart = []
        largeReads = []
        previousValueWatchers = 0
    }
}

/// The watchers of one client stream. Confined to the event loop.
final class MVCCWatchStream {
    let number: UInt64
    let sink: any MVCCWatchSink
    fileprivate(set) var watches: [Int64: V3Watcher] = [:]
    /// Indexed separately, because every new watcher starts unsynced and must not cost a scan of all the others.
    fileprivate var unsynced: [Int64: V3Watcher] = [:]
    /// Start revisions, by watch, that were more than one above the member's revision when last checked.
    fileprivate var futureStarts: [Int64: Int64] = [:]
    /// The watchers covered by the history query in flight.
    var queried: [V3Watcher] = []
    /// The number of that query.
    fileprivate var queryNumber: UInt64?
    /// Whether a progress request of the client is outstanding.
    var wantsProgress = false
    /// Whether the stream has ended. Its sink receives no further calls.
    fileprivate(set) var isClosed = false

    fileprivate init(_ number: UInt64, _ sink: any MVCCWatchSink) {
        self.number = number
        self.sink = sink
    }

    var isSynced: Bool { unsynced.isEmpty }

    /// Forgets start revisions up to `revision + 1`, and returns whether those were all.
    fileprivate func reachStarts(at revision: Int64) -> Bool {
        while let (watch, start) = futureStarts.first {
            guard start - 1 <= revision else { return false }
            futureStarts[watch] = nil
        }
        return true
    }

    fileprivate func removeUnsynced(_ watch: V3Watcher) {
        unsynced[watch.id] = nil
        // Release the storage: iterating over an emptied dictionary takes time proportional to its capacity.
        if unsynced.isEmpty { unsynced = [:] }
    }
}

/// One watch of a stream.
final class V3Watcher {
    let options: MVCCWatch
    let stream: MVCCWatchStream
    /// While unsynced, the first revision that was not sent. While synced, the revision at which it became synced.
    fileprivate(set) var next: Int64
    fileprivate(set) var isSynced = false
    fileprivate(set) var isClosed = false
    fileprivate var buffered: [SharedMVCCEvent] = []
    /// The time of the last event or progress notification, in monotonic nanoseconds.
    var lastNotifiedAt: Int64
    /// The approximate size of the events that the sink holds for it.
    var heldBytes = 0

    fileprivate init(_ options: MVCCWatch, of stream: MVCCWatchStream, next: Int64, lastNotifiedAt: Int64) {
        self.options = options
        self.stream = stream
        self.next = next
        self.lastNotifiedAt = lastNotifiedAt
    }

    var id: Int64 { options.id }
    fileprivate var key: V3WatchHub.WatcherKey { .init(stream: stream.number, watch: id) }

    /// Whether deferred events should still be sent: not if the stream refused earlier events, but still if the watcher became
    /// unsynced at a later revision.
    func shouldDeliver(_ events: [SharedMVCCEvent]) -> Bool {
        isSynced || events.first.map { $0.event.state.modified < next } ?? false
    }

    /// Whether `revision` is at least the start revision minus one, which the client has already seen.
    fileprivate func acceptsProgress(at revision: Int64) -> Bool { options.since <= 0 || options.since - 1 <= revision }

    func wants(_ event: MVCCEvent) -> Bool {
        event.state.modified >= next && !(event.isDeletion ? options.withoutDeletions : options.withoutPuts)
            && options.range.contains(event.state.key)
    }
}
