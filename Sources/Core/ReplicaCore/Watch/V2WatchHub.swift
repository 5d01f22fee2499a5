import V2Store

/// Dispatches v2 watch events.
///
/// A new watch first goes to the apply thread, which searches the history and from then on records events for the path. Its
/// response is ordered with the events, so the watcher is registered at exactly one index, with no gap and no duplicate.
///
///     add → (apply thread) → handleLookup → registered → dispatch → (final callback has run) → closed
///
/// A watcher stays in the hub until its final callback has run. Cancelling it before that also suppresses its queued callbacks.
///
/// The hub never calls a sink. It returns deferred callbacks instead, because a sink may close its channel during a call, which
/// cancels its watch and would re-enter the hub.
struct V2WatchHub {
    /// Watchers that wait for the apply thread's history lookup.
    private var pending: [UInt64: V2Watcher] = [:]
    /// Registered watchers, and watchers whose final callback is queued.
    private var watchers: [UInt64: V2Watcher] = [:]
    private var index = WatchIndex<UInt64>()
    /// Watchers that have received an event since the last flush.
    private var touched: [V2Watcher] = []
    private var lastNumber: UInt64 = 0
    private let maxPending: Int

    /// - Parameter maxPending: The limit for watchers that wait for the apply thread.
    init(maxPending: Int) { self.maxPending = maxPending }

    /// Watchers that wait for an event.
    var count: Int { watchers.count }
    var isFull: Bool { pending.count >= maxPending }

    mutating func newToken() -> WatchToken {
        lastNumber += 1
        return WatchToken(lastNumber)
    }

    /// Records a watcher that is being sent to the apply thread.
    mutating func add(_ watcher: V2Watcher) { pending[watcher.token.number] = watcher }

    /// Removes a watcher and suppresses its queued callbacks.
    ///
    /// - Returns: The path to unwatch on the apply thread, or nil if the lookup is still pending or the watcher is already gone.
    mutating func cancel(_ token: WatchToken) -> TreePath? {
        // The path is unwatched when the apply thread's response finds no watcher.
        if let watcher = pending.removeValue(forKey: token.number) {
            watcher.cancel()
            return nil
        }
        guard let watcher = watchers.removeValue(forKey: token.number) else { return nil }
        _ = index.unregister(token.number)
        watcher.cancel()
        return watcher.path
    }

    /// Handles the result of the apply thread's history lookup.
    ///
    /// - Returns: False if the watcher is gone and its path must be unwatched.
    mutating func handleLookup(
        _ token: WatchToken, _ lookup: HistoryLookup, at now: UInt64, into callbacks: inout [DeferredCallback]
    ) -> Bool {
        guard let watcher = pending.removeValue(forKey: token.number) else { return false }
        watchers[token.number] = watcher
        switch lookup {
        case .nothing:
            index.register(token.number, path: watcher.path, recursive: watcher.recursive)
            if !watcher.isStarted { callbacks.append(.started(watcher, index: now)) }
        case .event(let event):
            watcher.isOneShot = true
            watcher.hasFired = true
            if !watcher.isStarted { callbacks.append(.started(watcher, index: now)) }
            callbacks.append(.event(watcher, SharedEvent(event), isTwice: false))
        case .cleared(let oldest):
            callbacks.append(watcher.isStarted ? .ended(watcher) : .cleared(watcher, oldest: oldest, index: now))
        }
        return true
    }

    /// Handles a history lookup that was rejected because too many are queued.
    ///
    /// - Returns: False if the watcher is gone and its path must be unwatched.
    mutating func handleRejectedLookup(_ token: WatchToken, into callbacks: inout [DeferredCallback]) -> Bool {
        guard let watcher = pending.removeValue(forKey: token.number) else { return false }
        watchers[token.number] = watcher
        callbacks.append(watcher.isStarted ? .ended(watcher) : .unavailable(watcher, .overloaded))
        return true
    }

    /// Queues the event for the watchers that match it.
    ///
    /// - Parameter isOnlyEvent: Whether the event is alone in its batch, so that streams are flushed before the writer gets its
    ///   response.
    mutating func dispatch(_ event: Event, isOnlyEvent: Bool, into callbacks: inout [DeferredCallback]) {
        guard !watchers.isEmpty, !event.isRefresh, event.action != .cluster else { return }
        let matches = index.watchers(of: event)
        guard !matches.isEmpty else { return }
        let shared = SharedEvent(event)
        for (number, isTwice) in matches {
            guard let watcher = watchers[number], watcher.wants(event) else { continue }
            watcher.hasFired = true
            callbacks.append(.event(watcher, shared, isTwice: isTwice && watcher.isStream))
            if watcher.isOneShot { continue }
            if isOnlyEvent {
                callbacks.append(.flush(watcher))
            } else if !watcher.isTouched {
                watcher.isTouched = true
                touched.append(watcher)
            }
        }
    }

    /// Flushes the streams that received events in this batch.
    mutating func flush(into callbacks: inout [DeferredCallback]) {
        guard !touched.isEmpty else { return }
        for watcher in touched {
            watcher.isTouched = false
            callbacks.append(.flush(watcher))
        }
        touched.removeAll(keepingCapacity: touched.count < 1024)
    }

    /// Restarts the watchers after a snapshot has skipped events.
    ///
    /// One-shot watchers repeat their lookup in the snapshot's history. As in etcd, a stream can get only one event from the
    /// history, so streams end instead and their clients watch again.
    ///
    /// - Returns: The watchers to resubmit to the apply thread. Resubmitting registers their paths a second time.
    mutating func resync(since first: UInt64, into callbacks: inout [DeferredCallback]) -> [V2Watcher] {
        touched = []
        index = WatchIndex()
        var resubmitted: [V2Watcher] = []
        for watcher in watchers.values.sorted(by: { $0.token.number < $1.token.number })
        where !watcher.hasFired || watcher.isStream {
            if watcher.isStream {
                callbacks.append(.ended(watcher))
            } else {
                watcher.resync(since: first)
                watchers[watcher.token.number] = nil
                pending[watcher.token.number] = watcher
                resubmitted.append(watcher)
            }
        }
        return resubmitted
    }

    mutating func endAll(into callbacks: inout [DeferredCallback]) {
        watchers.merge(pending) { existing, _ in existing }
        pending = [:]
        touched = []
        index = WatchIndex()
        for watcher in watchers.values.sorted(by: { $0.token.number < $1.token.number }) { callbacks.append(.ended(watcher)) }
    }
}

/// One v2 watch. Confined to the event loop.
final class V2Watcher {
    let token: WatchToken
    let sink: any WatchSink
    let path: TreePath
    let recursive: Bool
    let isStream: Bool
    /// Whether the watch ends with its first event.
    fileprivate(set) var isOneShot: Bool
    /// The index of the first event of interest.
    private(set) var since: UInt64
    /// The last history lookup, which is cancelled with the watcher.
    var runningLookup: (any Cancellable)?
    /// Whether the sink already received `started`, before a snapshot.
    private(set) var isStarted = false
    /// Whether the watcher was cancelled. Its queued callbacks are skipped.
    private(set) var isClosed = false
    /// Whether an event has been sent or queued.
    fileprivate var hasFired = false
    /// Whether an event has been queued since the last flush.
    fileprivate var isTouched = false

    init(_ token: WatchToken, path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink) {
        self.token = token
        self.sink = sink
        self.path = path
        self.recursive = recursive
        self.isStream = isStream
        isOneShot = !isStream
        self.since = since
    }

    fileprivate func wants(_ event: Event) -> Bool { event.index >= since && !(isOneShot && hasFired) }

    /// The history lookup to send to the apply thread.
    var lookup: V2WatchLookup { V2WatchLookup(token: token, path: path, isRecursive: recursive, since: since) }

    fileprivate func cancel() {
        isClosed = true
        runningLookup?.cancel()
    }

    fileprivate func resync(since index: UInt64) {
        since = max(since, index)
        isStarted = true
        isTouched = false
    }
}
