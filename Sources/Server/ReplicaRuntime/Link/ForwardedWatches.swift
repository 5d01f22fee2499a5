import ReplicaCore
import V2Store

/// The replica's side of the watches of one connection loop: stands in for their sinks, and bounds the events that are
/// on their way. Confined to the replica's loop.
final class ForwardedWatches {
    /// The approximate memory of events in the queue.
    struct Load: Sendable {
        var v2 = 0
        var v3 = 0
    }

    fileprivate unowned let end: LinkEnd
    fileprivate var v2Tokens: [UInt64: WatchToken] = [:]
    fileprivate var streams: [UInt64: ForwardedStream] = [:]
    /// The streams that wait for the connection loop to catch up.
    fileprivate var blocked: Set<UInt64> = []
    /// Not yet reported as handled by the connection loop.
    fileprivate var queued = Load()
    /// The part of `queued` for which a report has been requested.
    private var requested = Load()
    /// The events of the current batch. They are retained so that their identifiers stay unique.
    private var lastV2Event: SharedEvent?
    private var v3Indexes: [ObjectIdentifier: (index: Int, event: SharedMVCCEvent)] = [:]
    private var lastV3Events: (events: [SharedMVCCEvent], positions: Range<Int>, bytes: Int) = ([], 0..<0, 0)

    /// Above this, v3 watchers become unsynced.
    fileprivate static let maxV3Bytes = 16 << 20
    /// Above this, v2 streams end, because they cannot catch up.
    fileprivate static let maxV2Bytes = 128 << 20
    private static let bytesPerReport = 1 << 20
    /// One delivery and its flush.
    private static let replyBytes = 2 * MemoryLayout<ReplyBatch.Reply>.stride
    /// Charged for each event of each delivery, so that the limit also bounds the work that responses queue behind.
    private static let eventBytes = 16

    init(_ end: LinkEnd) { self.end = end }

    // MARK: Commands

    func watch(_ number: UInt64, _ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64) {
        let sink = ForwardedV2Watch(self, number, isStream: isStream)
        let token = end.replica.v2Watches.watch(
            path, recursive: recursive, isStream: isStream, since: since, sink: sink)
        if !sink.hasEnded { v2Tokens[number] = token }
    }

    func cancel(v2 number: UInt64) {
        if let token = v2Tokens.removeValue(forKey: number) { end.replica.v2Watches.cancel(token) }
    }

    func open(_ number: UInt64) {
        let stream = ForwardedStream(self, number)
        stream.token = end.replica.v3Watches.open(stream)
        streams[number] = stream
    }

    /// Does nothing if the stream has ended.
    func withStream(_ number: UInt64, _ body: (V3Watches, WatchStreamToken) -> Void) {
        if let token = streams[number]?.token { body(end.replica.v3Watches, token) }
    }

    /// The connection loop has dropped the events of `watch` from `revision` on, and does so until it gets the reply.
    func rewind(watch: Int64, of number: UInt64, to revision: Int64) {
        streams[number]?.isPaused = true
        withStream(number) { [end] in
            $0.rewind(watch: watch, of: $1, to: revision) {
                end.reply(.call { $0.watches.handleRewound(watch: watch, of: number) })
            }
        }
    }

    func resume(_ number: UInt64) {
        streams[number]?.isPaused = false
        withStream(number) { $0.resume($1) }
    }

    func close(_ number: UInt64) {
        withStream(number) { $0.close($1) }
        streams[number] = nil
        blocked.remove(number)
    }

    private func handleReport(of handled: Load) {
        queued.v2 = queued.v2 - handled.v2
        queued.v3 = queued.v3 - handled.v3
        requested.v2 = requested.v2 - handled.v2
        requested.v3 = requested.v3 - handled.v3
        guard queued.v3 <= Self.maxV3Bytes / 2 else { return }
        for number in exchange(&blocked, with: []) where streams[number]?.isPaused == false { resume(number) }
    }

    // MARK: The batch

    /// The replica delivers an event to all its watchers in a row.
    fileprivate func add(_ shared: SharedEvent) -> Int {
        queued.v2 += Self.replyBytes
        if lastV2Event !== shared {
            lastV2Event = shared
            let event = shared.event
            end.batch.v2Events.append(event)
            queued.v2 += 256 + event.path.bytes.count + event.node.value.count + (event.previous?.value.count ?? 0)
        }
        return end.batch.v2Events.count - 1
    }

    fileprivate func add(_ events: [SharedMVCCEvent]) -> (positions: Range<Int>, bytes: Int) {
        queued.v3 += Self.replyBytes + Self.eventBytes * events.count
        // Watchers of the same range get the same events.
        if !events.elementsEqual(lastV3Events.events, by: ===) {
            let start = end.batch.v3Positions.count
            var total = 0
            for shared in events {
                let bytes = shared.event.state.bytes + (shared.event.previous?.bytes ?? 0)
                total += bytes
                if let known = v3Indexes[ObjectIdentifier(shared)] {
                    end.batch.v3Positions.append(known.index)
                } else {
                    v3Indexes[ObjectIdentifier(shared)] = (end.batch.v3Events.count, shared)
                    end.batch.v3Positions.append(end.batch.v3Events.count)
                    end.batch.v3Events.append(shared.event)
                    queued.v3 += bytes
                }
            }
            lastV3Events = (events, start..<end.batch.v3Positions.count, total)
        }
        return (lastV3Events.positions, lastV3Events.bytes)
    }

    /// Called just before the batch is posted.
    func endBatch() {
        guard lastV2Event != nil || !v3Indexes.isEmpty else { return }
        lastV2Event = nil
        v3Indexes = [:]
        lastV3Events = ([], 0..<0, 0)
        let load = Load(v2: queued.v2 - requested.v2, v3: queued.v3 - requested.v3)
        guard load.v2 + load.v3 >= Self.bytesPerReport else { return }
        requested = queued
        end.batch.replies.append(.call { proxy in proxy.send { $0.watches.handleReport(of: load) } })
    }
}

private final class ForwardedV2Watch: WatchSink {
    private(set) var hasEnded = false
    private let watches: ForwardedWatches
    private let number: UInt64
    private let isStream: Bool

    init(_ watches: ForwardedWatches, _ number: UInt64, isStream: Bool) {
        self.watches = watches
        self.number = number
        self.isStream = isStream
    }

    func started(index: UInt64) {
        watches.end.reply(.call { [number] in $0.watches.v2[number]?.sink.started(index: index) })
    }

    func push(_ event: SharedEvent, twice: Bool) {
        if isStream, watches.queued.v2 > ForwardedWatches.maxV2Bytes {
            watches.cancel(v2: number)
            return ended()
        }
        if !isStream { watches.v2Tokens[number] = nil }
        watches.end.reply(.v2Event(watch: number, event: watches.add(event), isTwice: twice))
    }

    func flushEvents() { if isStream { watches.end.reply(.v2Flush(watch: number)) } }
    func cleared(oldest: UInt64, index: UInt64) { finish { $0.cleared(oldest: oldest, index: index) } }
    func ended() { finish { $0.ended() } }
    func unavailable(_ reason: Unavailable) { finish { $0.unavailable(reason) } }

    private func finish(_ last: @escaping @Sendable (any WatchSink) -> Void) {
        hasEnded = true
        watches.v2Tokens[number] = nil
        watches.end.reply(
            .call { [number] in if let watch = $0.watches.v2.removeValue(forKey: number) { last(watch.sink) } })
    }
}

private final class ForwardedStream: MVCCWatchSink {
    var token: WatchStreamToken?
    /// Whether the real sink may not accept events. The connection loop then owes a `resume`.
    var isPaused = false
    /// Sent since the last pause. The replays of one stream must not fill the queue for all others.
    private var replayedBytes = 0
    private let watches: ForwardedWatches
    private let number: UInt64

    /// A delivery of this size makes a stream unwritable, so reading more history at once would be wasted.
    private static let largeDeliveryBytes = 256 << 10

    init(_ watches: ForwardedWatches, _ number: UInt64) {
        self.watches = watches
        self.number = number
    }

    var acceptsEvents: Bool {
        if isPaused { return false }
        if watches.queued.v3 <= ForwardedWatches.maxV3Bytes { return true }
        watches.blocked.insert(number)
        return false
    }

    func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
        let (positions, bytes) = watches.add(events)
        watches.end.reply(.v3Events(stream: number, watch: watch, events: positions, revision: revision))
        if revision != nil { replayedBytes += bytes }
        if max(bytes, replayedBytes) >= Self.largeDeliveryBytes { pause() }
    }

    func hold(_ events: [SharedMVCCEvent], watch: Int64) {
        watches.end.reply(.v3Hold(stream: number, watch: watch, events: watches.add(events).positions))
    }

    func endHolding(watch: Int64, sendingAt revision: Int64?) {
        call { $0.endHolding(watch: watch, sendingAt: revision) }
        // The connection loop never rejects a large revision, so only this keeps the next one from a client that does
        // not read.
        if revision != nil { pause() }
    }

    func created(watch: Int64, revision: Int64) { call { $0.sink.created(watch: watch, revision: revision) } }
    func progress(watch: Int64?, revision: Int64) { call { $0.progress(watch: watch, revision: revision) } }
    func flush() { watches.end.reply(.v3Flush(stream: number)) }

    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {
        call { $0.sink.cancelled(watch: watch, compacted: compacted, revision: revision) }
    }

    func ended(_ reason: Unavailable) {
        watches.streams[number] = nil
        watches.blocked.remove(number)
        watches.end.reply(.call { [number] in $0.watches.streams.removeValue(forKey: number)?.sink.ended(reason) })
    }

    /// Accepts no events until the real sink does.
    private func pause() {
        isPaused = true
        replayedBytes = 0
        call { $0.resumeIfAccepting() }
    }

    private func call(_ body: @escaping @Sendable (ProxiedStream) -> Void) {
        watches.end.reply(.call { [number] in if let stream = $0.watches.streams[number] { body(stream) } })
    }
}
