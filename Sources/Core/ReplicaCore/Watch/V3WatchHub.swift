import Codec
import DequeModule
import MVCC

/// The watchers of one client stream.
final class MVCCWatchStream {
    /// Nil once the stream has ended.
    var sink: (any MVCCWatchSink)?
    var watchers: [Int64: V3Watcher] = [:]
    /// The watchers that wait until the sink accepts events. Those that have been synced do not queue behind replays.
    var stalled = (current: Deque<V3Watcher>(), replays: Deque<V3Watcher>())
    /// Start revisions, by watch, that were more than one above the member's revision when last checked.
    var futureStarts: [Int64: Int64] = [:]
    /// Whether a progress request of the client is outstanding.
    var wantsProgress = false
    fileprivate(set) var unsyncedCount = 0
    fileprivate var isTouched = false

    init(_ sink: any MVCCWatchSink) { self.sink = sink }

    var acceptsEvents: Bool { sink?.acceptsEvents ?? false }
}

/// One watch of a stream.
final class V3Watcher {
    enum State: Equatable {
        /// In the index; receives events as they are applied.
        case synced
        /// In this group of `WatchCatchUp`.
        case reading(group: UInt64)
        /// In its stream's `stalled`.
        case stalled
        /// Between two of the states above.
        case detached
        case closed
    }

    let stream: MVCCWatchStream
    private let number: UInt64
    fileprivate(set) var options: MVCCWatch
    var state = State.detached
    fileprivate(set) var hasBeenSynced = false
    /// While unsynced, the first revision that was not sent. While synced, the revision at which it became synced.
    var next: Int64
    /// The time of the last event or progress notification.
    var lastNotifiedAt: MonotonicTime
    /// The approximate size of the pieces of a large revision that the sink holds for it.
    fileprivate(set) var heldBytes = 0
    var pin: WatchPins.Pin?

    fileprivate init(
        _ options: MVCCWatch, of stream: MVCCWatchStream, number: UInt64, next: Int64, at now: MonotonicTime
    ) {
        self.options = options
        self.stream = stream
        self.number = number
        self.next = next
        lastNotifiedAt = now
    }

    var id: Int64 { options.id }
    fileprivate var position: IntervalTree<V3Watcher>.Position { .init(start: options.range.start, number: number) }
}

/// The index of the synced v3 watchers, and the changes of a watcher's state. Only the jobs of `queue` use it.
final class V3WatchHub: ReplicaComponent {
    let context: ReplicaContext
    let queue: WatchQueue
    /// As of the running job. Between two jobs, every synced watcher has been sent all its events up to `current`.
    var revisions: (current: Int64, compacted: Int64)
    private(set) var counts = (watchers: 0, synced: 0, wantingPrevious: 0, wantingProgress: 0)
    /// Whether applied events are known to carry previous values. That takes a catch-up query.
    private var hasPreviousValues = false
    private let synced = IntervalTree<V3Watcher>()
    private var touched = Deque<MVCCWatchStream>()
    private var lastNumber: UInt64 = 0

    private static let watchersPerSearch = 128

    init(_ context: ReplicaContext, revisions: (current: Int64, compacted: Int64)) {
        self.context = context
        self.revisions = revisions
        queue = WatchQueue(context)
    }

    /// Returns a watcher that is synced if it can be, and otherwise detached.
    func add(_ watch: MVCCWatch, to stream: MVCCWatchStream) -> V3Watcher {
        lastNumber += 1
        let next = watch.since > 0 ? watch.since : revisions.current + 1
        let watcher = V3Watcher(watch, of: stream, number: lastNumber, next: next, at: timers.monotonic)
        stream.watchers[watch.id] = watcher
        if next - 1 > revisions.current { stream.futureStarts[watch.id] = next }
        count(watcher, 1)
        if next > revisions.current, hasPreviousValues || !watch.wantsPrevious { markSynced(watcher) }
        stream.sink?.created(watch: watch.id, revision: revisions.current)
        return watcher
    }

    func end(_ watcher: V3Watcher, compacted: Int64? = nil) {
        detach(watcher)
        // A queue may refer to the watcher for a while, but its client no longer pays for the keys.
        watcher.state = .closed
        watcher.pin = nil
        watcher.options.range = KeyRange([])
        watcher.stream.watchers[watcher.id] = nil
        watcher.stream.futureStarts[watcher.id] = nil
        count(watcher, -1)
        if watcher.options.wantsPrevious, counts.wantingPrevious == 0 {
            hasPreviousValues = false
            stateQueue.stopLoadingPrevious()
        }
        watcher.stream.sink?.cancelled(watch: watcher.id, compacted: compacted, revision: revisions.current)
    }

    private func count(_ watcher: V3Watcher, _ change: Int) {
        counts.watchers += change
        watcher.stream.unsyncedCount += change
        if watcher.options.wantsPrevious { counts.wantingPrevious += change }
        if watcher.options.wantsProgress { counts.wantingProgress += change }
        queue.charge(4)
        touch(watcher.stream)
    }

    func markSynced(_ watcher: V3Watcher) {
        watcher.state = .synced
        watcher.hasBeenSynced = true
        watcher.pin = nil
        if watcher.options.wantsPrevious { hasPreviousValues = true }
        synced.insert(watcher, at: watcher.position, end: watcher.options.range.upperBound)
        counts.synced += 1
        watcher.stream.unsyncedCount -= 1
        queue.charge(synced.height)
    }

    /// Takes the watcher out of the index or its group.
    func detach(_ watcher: V3Watcher) {
        if watcher.state == .synced {
            synced.remove(at: watcher.position)
            counts.synced -= 1
            watcher.stream.unsyncedCount += 1
            queue.charge(synced.height)
        }
        endHolding(watcher, sending: false)
        watcher.state = .detached
    }

    /// Adds a step for each synced watcher that overlaps one of `ranges`, which must be in ascending order.
    ///
    /// The search never goes back: a watcher that it has passed and that overlaps a later range overlaps the present
    /// one too.
    func visitSynced(in ranges: some Sequence<KeyRange>, _ body: @escaping (V3Watcher) -> Void) {
        var remaining = ranges.makeIterator()
        var range = remaining.next()
        var position: IntervalTree<V3Watcher>.Position?
        var found: ArraySlice<V3Watcher> = []
        queue.repeatStep { [self] in
            if let watcher = found.popFirst() {
                body(watcher)
                return true
            }
            guard let searched = range else { return false }
            found = synced.values(overlapping: searched, after: position, limit: Self.watchersPerSearch)[...]
            position = found.last?.position ?? position
            if found.count < Self.watchersPerSearch { range = remaining.next() }
            queue.charge((synced.height / 2 + found.count) * (1 + searched.start.count / 1024))
            return true
        }
    }

    // MARK: Sinks

    /// Returns false if there are events and the stream does not accept them.
    func send(_ events: [SharedMVCCEvent], to watcher: V3Watcher, at now: MonotonicTime) -> Bool {
        if events.isEmpty { return true }
        guard watcher.stream.acceptsEvents else { return false }
        watcher.lastNotifiedAt = now
        watcher.stream.sink?.events(
            events, watch: watcher.id, revision: watcher.state == .synced ? nil : revisions.current)
        touch(watcher.stream)
        return true
    }

    func hold(_ events: [SharedMVCCEvent], bytes: Int, for watcher: V3Watcher) {
        watcher.heldBytes += bytes
        watcher.stream.sink?.hold(events, watch: watcher.id)
    }

    func endHolding(_ watcher: V3Watcher, sending: Bool) {
        guard watcher.heldBytes > 0 else { return }
        watcher.heldBytes = 0
        if sending { watcher.lastNotifiedAt = timers.monotonic }
        watcher.stream.sink?.endHolding(watch: watcher.id, sendingAt: sending ? revisions.current : nil)
    }

    /// Notes that the stream must be flushed at the end of the job.
    func touch(_ stream: MVCCWatchStream) {
        if !stream.isTouched { touched.append(stream) }
        stream.isTouched = true
    }

    func takeTouched() -> MVCCWatchStream? {
        touched.first?.isTouched = false
        return touched.popFirst()
    }
}
