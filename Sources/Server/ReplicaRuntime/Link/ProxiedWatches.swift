import ReplicaCore

/// The sinks of one connection loop's watches. One that is cancelled or closed is removed at once, so that it gets none
/// of the calls that are on their way. Confined to that loop.
final class ProxiedWatches {
    var v2: [UInt64: (sink: any WatchSink, isStream: Bool)] = [:]
    var streams: [UInt64: ProxiedStream] = [:]

    func push(_ event: SharedEvent, to number: UInt64, twice: Bool) {
        guard let (sink, isStream) = v2[number] else { return }
        sink.push(event, twice: twice)
        if !isStream, v2.removeValue(forKey: number) != nil { sink.flushEvents() }
    }

    func handleRewound(watch: Int64, of number: UInt64) { streams[number]?.rewinding.remove(watch) }
}

/// The connection loop's side of a v3 watch stream.
///
/// The replica learns late that the sink accepts no events. Those on their way are dropped here instead of buffered,
/// and the replica rewinds the watcher to the first of them. Until it confirms that, later events of the watcher are
/// dropped too, and no progress notification may cover it.
final class ProxiedStream {
    let sink: any MVCCWatchSink
    fileprivate var rewinding: Set<Int64> = []
    private let send: (@escaping CommandBatch.Call) -> Void
    private let number: UInt64

    init(_ sink: any MVCCWatchSink, number: UInt64, send: @escaping (@escaping CommandBatch.Call) -> Void) {
        self.sink = sink
        self.number = number
        self.send = send
    }

    func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
        guard !rewinding.contains(watch), let first = events.first?.event.state.modified else { return }
        if sink.admits(events, watch: watch) { return sink.events(events, watch: watch, revision: revision) }
        rewinding.insert(watch)
        send { [number] in $0.watches.rewind(watch: watch, of: number, to: first) }
    }

    func hold(_ events: [SharedMVCCEvent], watch: Int64) {
        if !rewinding.contains(watch) { sink.hold(events, watch: watch) }
    }

    func endHolding(watch: Int64, sendingAt revision: Int64?) {
        sink.endHolding(watch: watch, sendingAt: rewinding.contains(watch) ? nil : revision)
    }

    func progress(watch: Int64?, revision: Int64) {
        if rewinding.isEmpty { return sink.progress(watch: watch, revision: revision) }
        // The client waits for this one. The replica repeats it once the watchers have caught up.
        if watch == nil { send { [number] in $0.watches.withStream(number) { $0.requestProgress(of: $1) } } }
    }

    /// A sink that does not accept events now calls `resume` itself.
    func resumeIfAccepting() { if sink.acceptsEvents { send { [number] in $0.watches.resume(number) } } }
}
