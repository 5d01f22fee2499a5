import Algorithms
import Codec
import DequeModule
import MVCC

/// Serves unsynced v3 watchers from the history; see docs/architecture/api.md. Only the jobs of the hub's queue use it.
///
/// Watchers of any streams that are about equally far behind form a group, which reads each chunk once. No watcher
/// joins a group that has begun, so none is set back. Each order of magnitude of the distance has a lane with one query
/// in flight, so a short catch-up does not wait for long ones.
final class WatchCatchUp: ReplicaComponent {
    private final class Group {
        let number: UInt64
        var watchers: [V3Watcher] = []
        /// The position in a large revision.
        var cursor: RevisionCursor?
        /// The size of the pieces that the sinks hold. Watchers that select the same events share one copy.
        var held: (bytes: Int, bySelection: [[[UInt8]]: Int]) = (0, [:])

        init(_ number: UInt64) { self.number = number }

        /// False for a watcher that has left, but is still listed.
        func contains(_ watcher: V3Watcher) -> Bool { watcher.state == .reading(group: number) }

        func add(_ watcher: V3Watcher) {
            watchers.append(watcher)
            watcher.state = .reading(group: number)
        }
    }

    private struct Lane {
        var waiting = Deque<Group>()
        /// The waiting group that takes new watchers.
        var forming: Group?
        var reading: Group?
    }

    let context: ReplicaContext
    private let hub: V3WatchHub
    private var lanes = [Lane](repeating: Lane(), count: largeRevisionLane + 1)
    private var pins = WatchPins()
    private var lastNumber: UInt64 = 0
    /// `MVCCStore.skipped`.
    private var skippedRevisions: Range<Int64>
    /// The compaction revision with which the state database was opened. No pin reaches below it.
    private var oldestRevision: Int64

    /// In this lane a group keeps its turn for a whole revision, so that only one group's pieces are held.
    private static let largeRevisionLane = 6
    private static let maxGroupSize = 1024
    /// More would mostly find that the first ones have filled the stream again.
    private static let watchersPerWake = 64

    init(_ hub: V3WatchHub, state: AppliedState) {
        context = hub.context
        self.hub = hub
        skippedRevisions = state.skippedRevisions
        oldestRevision = state.revisions.compacted
    }

    /// Makes a watcher continue from the history at `revision`.
    func add(_ watcher: V3Watcher, from revision: Int64) {
        if watcher.state == .synced || revision <= watcher.pin?.revision ?? .min {
            watcher.pin = pins.pin(max(revision - 1, oldestRevision), in: stateQueue, at: timers.monotonic)
        }
        watcher.next = revision
        if watcher.state != .stalled { enqueue(watcher) }
    }

    /// Continues with some of the stream's stalled watchers. Their results touch the stream, which wakes the next ones.
    func wake(_ stream: MVCCWatchStream) {
        guard stream.unsyncedCount > 0 else {
            stream.stalled = ([], [])
            return
        }
        guard stream.acceptsEvents else { return }
        func take(from stalled: inout Deque<V3Watcher>) -> [V3Watcher] {
            var taken: [V3Watcher] = []
            while taken.count < Self.watchersPerWake, let watcher = stalled.popFirst() {
                if watcher.state == .stalled { taken.append(watcher) }
            }
            return taken
        }
        for watcher in take(from: &stream.stalled.current) + take(from: &stream.stalled.replays) { enqueue(watcher) }
    }

    /// Abandons all queries after a snapshot, in whose file their cursors mean nothing.
    func restart(from state: AppliedState) {
        skippedRevisions = state.skippedRevisions
        oldestRevision = state.revisions.compacted
        for group in lanes.compactMap(\.reading) + lanes.flatMap(\.waiting) {
            hub.queue.addSteps(for: group.watchers) { [self] in if group.contains($0) { enqueue($0) } }
        }
        lanes = lanes.map { _ in Lane() }
    }

    func releasePins(at now: MonotonicTime) {
        pins.releaseUnused(
            in: stateQueue, isServerBusy: lanes.contains { $0.reading != nil || !$0.waiting.isEmpty }, at: now)
    }

    private func enqueue(_ watcher: V3Watcher) {
        hub.detach(watcher)
        hub.queue.charge(1)
        let stream = watcher.stream
        guard stream.acceptsEvents else {
            watcher.state = .stalled
            return watcher.hasBeenSynced
                ? stream.stalled.current.append(watcher) : stream.stalled.replays.append(watcher)
        }
        let lane = lane(from: watcher.next)
        let group = lanes[lane].forming ?? addGroup(to: lane)
        group.add(watcher)
        lanes[lane].forming = group.watchers.count < Self.maxGroupSize ? group : nil
    }

    private func addGroup(to lane: Int) -> Group {
        lastNumber += 1
        let group = Group(lastNumber)
        lanes[lane].waiting.append(group)
        return group
    }

    /// The number of hexadecimal digits of the distance.
    private func lane(from revision: Int64) -> Int {
        let distance = max(0, hub.revisions.current + 1 - revision)
        return min((distance.bitWidth - distance.leadingZeroBitCount + 3) / 4, Self.largeRevisionLane - 1)
    }

    // MARK: Queries

    /// Gives a free lane to its next group. Returns false if there is none.
    func startNextGroup() -> Bool {
        let free = lanes.indices.first {
            lanes[$0].reading == nil && !lanes[$0].waiting.isEmpty
        }
        guard let lane = free, !disk.isStopping, let group = lanes[lane].waiting.popFirst() else { return false }
        if lanes[lane].forming === group { lanes[lane].forming = nil }
        hub.queue.charge(group.watchers.count)
        for watcher in group.watchers where group.contains(watcher) { cancelIfCompacted(watcher) }
        // A watcher that was rewound may have joined the same group again.
        group.watchers = group.watchers.filter(group.contains).uniqued(on: ObjectIdentifier.init)
        guard let first = group.watchers.map(\.next).min(), let compacted = group.watchers.map(compactionRevision).min()
        else {
            return true
        }
        lanes[lane].reading = group
        stateQueue.readRevisions(
            CatchUpQuery(
                number: group.number, from: min(first, hub.revisions.current + 1), compacted: compacted,
                ranges: group.watchers.map(\.options.range),
                wantsPrevious: group.watchers.contains { $0.options.wantsPrevious },
                cursor: group.cursor))
        return true
    }

    private func compactionRevision(for watcher: V3Watcher) -> Int64 {
        max(oldestRevision, min(watcher.pin?.revision ?? .max, hub.revisions.compacted))
    }

    private func cancelIfCompacted(_ watcher: V3Watcher) {
        if skippedRevisions.contains(watcher.next), watcher.next > skippedRevisions.lowerBound {
            // The client has seen a revision of the old cluster that the restore discarded.
            hub.end(watcher, compacted: max(hub.revisions.compacted, skippedRevisions.upperBound))
        } else if watcher.next < compactionRevision(for: watcher) {
            hub.end(watcher, compacted: hub.revisions.compacted)
        }
    }

    /// Handles the result of a query. It is never ahead of the hub, so a watcher becomes synced with no gap and no
    /// duplicate.
    ///
    /// - Parameters:
    ///   - next: The first revision that is not complete.
    ///   - rest: Where to continue if that revision is read in pieces.
    func handleRevisions(_ query: CatchUpQuery, _ events: [MVCCEvent], next: Int64, rest: RevisionCursor?) {
        guard let lane = lanes.firstIndex(where: { $0.reading?.number == query.number }),
            let group = lanes[lane].reading.take()
        else { return }
        let batch = EventBatch(events, chargedTo: hub.queue)
        let now = timers.monotonic
        let isCompacted = rest == nil && next == query.cursor?.revision ?? query.from
        group.cursor = rest
        if query.cursor == nil { group.held = (0, [:]) }
        if rest != nil, query.cursor != nil {
            lanes[lane].waiting.prepend(group)
        } else {
            lanes[rest == nil ? self.lane(from: next) : Self.largeRevisionLane].waiting.append(group)
        }
        hub.queue.addSteps(for: group.watchers) { [self] watcher in
            guard group.contains(watcher) else { return }
            hub.touch(watcher.stream)
            watcher.pin?.usedAt = now
            // The pin came too late.
            if isCompacted, watcher.next <= next { watcher.pin = nil }
            if query.cursor == nil {
                guard hub.send(batch.events(for: watcher), to: watcher, at: now) else { return enqueue(watcher) }
            } else {
                hold(batch.events(for: watcher), for: watcher, of: group)
                guard group.contains(watcher) else { return }
                if rest == nil { hub.endHolding(watcher, sending: !isCompacted) }
            }
            watcher.next = max(watcher.next, next)
            if watcher.next > hub.revisions.current { return hub.markSynced(watcher) }
            // It need not wait for a large revision that it has already seen.
            if rest != nil, watcher.next > next { enqueue(watcher) }
        }
    }

    /// A client resumes after the last revision that it has seen, so the sink holds the pieces of one until it is
    /// whole.
    private func hold(_ events: [SharedMVCCEvent], for watcher: V3Watcher, of group: Group) {
        guard let revision = events.first?.event.state.modified else { return }
        hub.queue.charge(events.count / 4)
        let bytes = events.reduce(0) { $0 + $1.event.encodedBytes(withPrevious: watcher.options.wantsPrevious) }
        let maxBytes = context.configuration.maxWatchRevisionBytes
        if watcher.heldBytes == 0, !watcher.stream.acceptsEvents { return enqueue(watcher) }
        let selection = watcher.options.selection
        let total = watcher.heldBytes + bytes
        group.held.bytes -= group.held.bySelection.removeValue(forKey: selection) ?? 0
        // As after a compaction, the client reads the current state and watches from there.
        if total > maxBytes { return hub.end(watcher, compacted: revision + 1) }
        if group.held.bytes + total > maxBytes { return enqueue(watcher) }
        group.held.bytes += total
        group.held.bySelection[selection] = total
        hub.hold(events, bytes: bytes, for: watcher)
    }
}
