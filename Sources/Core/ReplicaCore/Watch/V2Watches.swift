import Codec
import V2Store

/// The v2 watches. Everything that calls their sinks is a job of one `WatchQueue`.
///
/// A new watch first goes to the apply thread, which searches the history and from then on records events for the path.
/// Its response is ordered with the events, so the watcher is registered at exactly one index, with no gap and no
/// duplicate.
package final class V2Watches: ReplicaComponent {
    private final class Watcher {
        let sink: any WatchSink
        let isStream: Bool
        var lookup: V2WatchLookup
        /// Set while the watcher waits for the apply thread.
        var runningLookup: (any Cancellable)?
        /// Whether the sink has received `started`.
        var isStarted = false
        var needsFlush = false

        init(_ lookup: V2WatchLookup, isStream: Bool, sink: any WatchSink) {
            self.lookup = lookup
            self.isStream = isStream
            self.sink = sink
        }
    }

    let context: ReplicaContext
    let queue: WatchQueue
    private var watchers: [UInt64: Watcher] = [:]
    private var index = WatchIndex<UInt64>()
    private var lastNumber: UInt64 = 0

    /// An event that has waited this long goes to few streams. The others end, because they cannot catch up.
    private static let overload = (nanoseconds: Int64(10_000_000_000), watchers: 256)

    init(_ context: ReplicaContext) {
        self.context = context
        queue = WatchQueue(context)
    }

    /// The watchers that wait for an event.
    var count: Int { index.count }

    func checkInvariants() throws(BrokenInvariant) {
        guard watchers.count <= BrokenInvariant.maxCheckedCount else { return }
        try require(
            index.count == watchers.values.count { $0.runningLookup == nil }, "a v2 watcher is looked up or registered")
    }

    package func watch(_ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink)
        -> WatchToken
    {
        lastNumber += 1
        let token = WatchToken(lastNumber)
        metrics.counters.watchRequests += 1
        if disk.isStopping {
            sink.ended()
        } else if let reason = disk.readRejection {
            sink.unavailable(reason)
        } else {
            let lookup = V2WatchLookup(token: token, path: path, isRecursive: recursive, since: since)
            let watcher = Watcher(lookup, isStream: isStream, sink: sink)
            watchers[token.number] = watcher
            watcher.runningLookup = stateQueue.watch(lookup)
        }
        return token
    }

    /// The sink receives no further calls.
    package func cancel(_ token: WatchToken) {
        guard let watcher = watchers.removeValue(forKey: token.number) else { return }
        watcher.needsFlush = false
        index.unregister(token.number)
        // The path of a running lookup is unwatched when its response finds no watcher.
        guard let lookup = watcher.runningLookup else { return stateQueue.unwatch(watcher.lookup.path) }
        lookup.cancel()
    }

    func handleLookup(_ token: WatchToken, _ path: TreePath, _ lookup: EventLookup, at now: UInt64) {
        queue.submit(bytes: lookup.bytes) { [self] in
            guard let watcher = watchers[token.number] else { return stateQueue.unwatch(path) }
            watcher.runningLookup = nil
            if case .cleared(let oldest) = lookup {
                return end(watcher) { watcher.isStarted ? $0.ended() : $0.cleared(oldest: oldest, index: now) }
            }
            index.register(token.number, path: path, recursive: watcher.lookup.isRecursive)
            queue.charge(8)
            if !watcher.isStarted { watcher.sink.started(index: now) }
            watcher.isStarted = true
            if case .event(let event) = lookup, watchers[token.number] != nil {
                sendLast(SharedEvent(event), to: watcher)
            }
        }
    }

    func handleRejectedLookup(_ token: WatchToken, _ path: TreePath) {
        queue.submit { [self] in
            guard let watcher = watchers[token.number] else { return stateQueue.unwatch(path) }
            watcher.runningLookup = nil
            end(watcher) { watcher.isStarted ? $0.ended() : $0.unavailable(.overloaded) }
        }
    }

    func handleApplied(_ batch: AppliedBatch) {
        guard !watchers.isEmpty else { return }
        var events: [Event] = []
        for index in batch.results.indices {
            switch batch.results[index].outcome {
            case .event(let event): events.append(event)
            case .expired(let expired): events += expired
            default: break
            }
        }
        events.removeAll { $0.isRefresh || $0.action == .cluster }
        let bytes = events.reduce(0) {
            $0 + 256 + $1.path.bytes.count + $1.node.value.count + ($1.previous?.value.count ?? 0)
        }
        if !events.isEmpty { queue.submit(bytes: bytes) { [self] in dispatch(events) } }
    }

    /// Sends each event to its watchers, and then flushes each stream once.
    private func dispatch(_ events: [Event]) {
        var remaining = events[...]
        var shared: SharedEvent?
        var matches: ArraySlice<(id: UInt64, isTwice: Bool)> = []
        var touched: [Watcher] = []
        let allowance = queue.delay < Self.overload.nanoseconds ? Int.max : Self.overload.watchers
        queue.repeatStep { [self] in
            guard let event = shared, let match = matches.popFirst() else {
                guard let next = remaining.popFirst() else {
                    queue.addSteps(for: touched, flush)
                    return false
                }
                shared = SharedEvent(next)
                matches = index.watchers(of: next)[...]
                queue.charge(4 + next.removedBelow.count)
                return true
            }
            guard let watcher = watchers[match.id], event.event.index >= watcher.lookup.since else { return true }
            if !watcher.isStream {
                sendLast(event, to: watcher)
            } else if matches.startIndex > allowance {
                end(watcher) { $0.ended() }
            } else {
                if !watcher.needsFlush { touched.append(watcher) }
                watcher.needsFlush = true
                watcher.sink.push(event, twice: match.isTwice)
            }
            return true
        }
    }

    /// Restarts the watchers after a snapshot has skipped the events from `first` on.
    ///
    /// One-shot watchers repeat their lookup in the snapshot's history. As in etcd, a stream can get only one event
    /// from the history, so streams end instead and their clients watch again.
    func resync(since first: UInt64) {
        visitAll { [self] watcher in
            guard watcher.runningLookup == nil else { return }
            if watcher.isStream { return end(watcher) { $0.ended() } }
            index.unregister(watcher.lookup.token.number)
            stateQueue.unwatch(watcher.lookup.path)
            watcher.lookup.since = max(watcher.lookup.since, first)
            watcher.runningLookup = stateQueue.watch(watcher.lookup)
            queue.charge(8)
        }
    }

    func endAll() { visitAll { [self] in end($0) { $0.ended() } } }

    private func visitAll(_ body: @escaping (Watcher) -> Void) {
        queue.submit { [self] in queue.addSteps(for: watchers.keys.sorted()) { [self] in watchers[$0].map(body) } }
    }

    private func flush(_ watcher: Watcher) {
        if watcher.needsFlush { watcher.sink.flushEvents() }
        watcher.needsFlush = false
    }

    private func sendLast(_ event: SharedEvent, to watcher: Watcher) {
        end(watcher) { sink in
            watcher.needsFlush = true
            sink.push(event, twice: false)
            flush(watcher)
        }
    }

    private func end(_ watcher: Watcher, _ notify: (any WatchSink) -> Void) {
        notify(watcher.sink)
        cancel(watcher.lookup.token)
        queue.charge(8)
    }
}

extension EventLookup {
    /// The size of the values that it has read.
    package var bytes: Int {
        if case .event(let event) = self { event.node.value.count + (event.previous?.value.count ?? 0) } else { 0 }
    }
}
