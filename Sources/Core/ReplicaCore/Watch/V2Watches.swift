import Codec
import V2Store

/// The v2 watches: connects `V2WatchHub` to the applied events, the apply thread's history lookups and the clients' sinks.
package final class V2Watches: ReplicaComponent {
    let context: ReplicaContext
    private var hub: V2WatchHub

    init(_ context: ReplicaContext) {
        self.context = context
        hub = V2WatchHub(maxPending: context.configuration.maxPendingReads)
        work.v2Watches = self
    }

    var count: Int { hub.count }

    package func watch(_ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink) -> WatchToken {
        let token = hub.newToken()
        metrics.counters.watchRequests += 1
        if disk.isStopping {
            sink.ended()
        } else if disk.isQuarantined {
            sink.unavailable(.corrupt)
        } else if hub.isFull {
            sink.unavailable(.overloaded)
        } else {
            let watcher = V2Watcher(token, path: path, recursive: recursive, isStream: isStream, since: since, sink: sink)
            hub.add(watcher)
            watcher.runningLookup = stateQueue.watch(watcher.lookup)
        }
        return token
    }

    package func cancel(_ token: WatchToken) { if let path = hub.cancel(token) { stateQueue.unwatch(path) } }

    func handleLookup(_ token: WatchToken, _ path: TreePath, _ lookup: HistoryLookup, at index: UInt64) {
        if !hub.handleLookup(token, lookup, at: index, into: &work.callbacks) { stateQueue.unwatch(path) }
    }

    func handleRejectedLookup(_ token: WatchToken, _ path: TreePath) {
        if !hub.handleRejectedLookup(token, into: &work.callbacks) { stateQueue.unwatch(path) }
    }

    func handleApplied(_ batch: AppliedBatch) {
        guard hub.count > 0 else { return }
        let isOnlyEntry = batch.results.count == 1
        for index in batch.results.indices {
            switch batch.results[index].outcome {
            case .event(let event): hub.dispatch(event, isOnlyEvent: isOnlyEntry, into: &work.callbacks)
            case .expired(let events):
                for event in events { hub.dispatch(event, isOnlyEvent: isOnlyEntry && events.count == 1, into: &work.callbacks) }
            default: break
            }
        }
    }

    /// Flushes the streams that have received events.
    func flush() { hub.flush(into: &work.callbacks) }

    /// Restarts the watchers after a snapshot has skipped the events from `first` on.
    func resync(since first: UInt64) {
        for watcher in hub.resync(since: first, into: &work.callbacks) {
            stateQueue.unwatch(watcher.path)
            watcher.runningLookup = stateQueue.watch(watcher.lookup)
        }
    }

    func endAll() { hub.endAll(into: &work.callbacks) }

    /// Runs a deferred callback to a watcher, after the update.
    func run(_ callback: DeferredCallback) {
        switch callback {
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
        default: break
        }
    }
}
