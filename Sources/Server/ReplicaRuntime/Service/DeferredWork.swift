import ReplicaCore

/// The callbacks and events that are deferred until the current update of the service ends, so that they cannot re-enter it.
struct DeferredWork {
    /// Whether an update is in progress.
    fileprivate(set) var isUpdating = false
    fileprivate(set) var isRunningCallbacks = false
    fileprivate(set) var isStepping = false
    /// The callbacks to clients, in order.
    var callbacks: [DeferredCallback] = []
    /// Updates that connections triggered synchronously during the current update.
    fileprivate var updates: [() -> Void] = []
    /// Events for the machine that arose while its effects were being executed.
    fileprivate var events: [ReplicaEvent] = []
}

/// Runs each update of the service in phases, so that callbacks never run in the middle of a state change:
///
///     1. body               changes the machine and the trackers, and collects callbacks
///     2. deferred updates   triggered by connections during the body
///     3. callbacks          notify clients; a client that calls back starts a nested update, whose callbacks are queued last
///     4. flush              sends messages to peers
///
/// No sink, completion handler or channel is called while the machine or a tracker is being mutated. A write can close a channel,
/// and the close is reported synchronously; handling it during a mutation would violate exclusive access and crash the process.
extension ReplicaService {
    /// Every entry point of the service goes through this method.
    func performUpdate(_ body: () -> Void) {
        performUpdateWithoutFlush(body)
        if !deferred.isUpdating { links?.flush() }
    }

    /// Runs phases 1 to 3 of an update.
    func performUpdateWithoutFlush(_ body: () -> Void) {
        guard !deferred.isUpdating else { return body() }
        deferred.isUpdating = true
        body()
        while !deferred.updates.isEmpty {
            var updates: [() -> Void] = []
            swap(&updates, &deferred.updates)
            for update in updates { update() }
        }
        deferred.isUpdating = false
        runCallbacks()
    }

    /// For calls that a connection may make synchronously in response to something that this service does.
    func performOrDeferUpdate(_ body: @escaping () -> Void) {
        if deferred.isUpdating { deferred.updates.append(body) } else { performUpdate(body) }
    }

    func deferCallback(_ callback: consuming DeferredCallback?) { if let callback { deferred.callbacks.append(callback) } }

    func deferCallbacks(_ callbacks: [DeferredCallback]) { deferred.callbacks += callbacks }

    private func runCallbacks() {
        guard !deferred.isRunningCallbacks, !deferred.callbacks.isEmpty else { return }
        deferred.isRunningCallbacks = true
        var batch: [DeferredCallback] = []
        while !deferred.callbacks.isEmpty {
            swap(&batch, &deferred.callbacks)
            for position in batch.indices { runCallback(batch[position]) }
            batch.removeAll(keepingCapacity: batch.count < 4096)
        }
        // Reuse the array's storage.
        deferred.callbacks = batch
        deferred.isRunningCallbacks = false
    }

    private func runCallback(_ callback: DeferredCallback) {
        switch callback {
        case .proposal(let reply): reply.complete()
        case .read(let reply): reply.complete()
        case .event(let watcher, let event, let isTwice):
            guard !watcher.isClosed else { return }
            watcher.sink.push(event, twice: isTwice)
            guard watcher.isOneShot, !watcher.isClosed else { return }
            watcher.sink.flushEvents()
            cancel(watcher.token)
        case .flush(let watcher): if !watcher.isClosed { watcher.sink.flushEvents() }
        case .started(let watcher, let index): if !watcher.isClosed { watcher.sink.started(index: index) }
        case .cleared(let watcher, let oldest, let index):
            guard !watcher.isClosed else { return }
            watcher.sink.cleared(oldest: oldest, index: index)
            cancel(watcher.token)
        case .ended(let watcher):
            guard !watcher.isClosed else { return }
            watcher.sink.ended()
            cancel(watcher.token)
        case .unavailable(let watcher, let reason):
            guard !watcher.isClosed else { return }
            watcher.sink.unavailable(reason)
            cancel(watcher.token)
        case .v3Write(let reply): reply.complete()
        case .v3Read(let reply): reply.complete()
        case .v3Events, .v3History, .progress, .flushV3, .catchUp: runV3WatchCallback(callback)
        case .other(let body): body()
        }
    }

    /// Passes one event to the machine and executes its effects. Events that result from them are queued, so that persist
    /// requests stay in order.
    func step(_ event: ReplicaEvent) {
        guard !deferred.isStepping else { return deferred.events.append(event) }
        deferred.isStepping = true
        stepOnce(event)
        while !deferred.events.isEmpty {
            var events: [ReplicaEvent] = []
            swap(&events, &deferred.events)
            for event in events { stepOnce(event) }
        }
        deferred.isStepping = false
    }

    private func stepOnce(_ event: ReplicaEvent) {
        var effects = ReplicaEffects()
        machine.handle(event, at: WallClock.monotonicMilliseconds, into: &effects)
        executeEffects(effects)
        scheduleRaftTimer()
    }
}
