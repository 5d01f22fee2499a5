import Codec
import DequeModule
import Raft
import Replication

/// Tracks the last index dispatched to the apply thread and the persist requests in flight.
///
/// Entries reach the apply thread once and in order, and only from the event loop, when they are committed.
/// Entries that are no longer in memory first return to the loop from the log file, one chunk at a time.
///
/// Nothing is dispatched while a chunk is being read, because it would overtake the chunk. Nothing is dispatched while
/// the apply thread has a backlog either. While flushes are stalled, applied changes stay in memory, so only a bounded
/// amount is dispatched and the rest waits in the log. A single voter is exempt: no other member can serve its clients,
/// and the apply thread has a bound of its own.
struct ApplyTracker {
    /// The work that is deferred until the log thread reports a persist request as durable.
    struct AfterPersist {
        var messages: [PeerMessage]
        /// The client requests that complete at that point.
        var completedRequests: [UInt64]
        /// Set by `beginPersist`.
        var bytes = 0
    }

    /// The state of the chunk from the log file. The next one is read when it is applied, which bounds their memory.
    private enum Chunk {
        case reading
        case applying(upTo: Index)
    }

    /// Entries up to this index are applied or are in the apply thread's queue.
    private(set) var dispatched: Index
    private var chunk: Chunk?
    /// The payload bytes dispatched since flushes became stalled; nil while they are not.
    private var bytesWhileStalled: Int?
    private var inFlight = Deque<AfterPersist>()
    /// The payload bytes that are not yet durable. Neither a timeout nor a client disconnect frees this memory.
    private(set) var bytesUnwritten = 0

    /// The most entries dispatched at once.
    private static let maxEntries: UInt64 = 4096
    private static let maxChunkEntries: UInt64 = 2048
    private static let maxBytesWhileStalled = 16 << 20

    init(applied: Index) {
        dispatched = applied
    }

    // MARK: The log thread

    /// Records a persist request that is sent to the log thread.
    mutating func beginPersist(_ request: PersistRequest, then after: AfterPersist) {
        var after = after
        after.bytes = request.entries.bytes
        bytesUnwritten += after.bytes
        inFlight.append(after)
    }

    /// Records that the oldest `count` persist requests are durable, and returns their deferred work.
    mutating func completePersists(_ count: Int) -> [AfterPersist] {
        var done: [AfterPersist] = []
        for _ in 0..<count {
            guard let pending = inFlight.popFirst() else { break }
            bytesUnwritten -= pending.bytes
            if !pending.messages.isEmpty || !pending.completedRequests.isEmpty { done.append(pending) }
        }
        return done
    }

    // MARK: The apply thread

    /// Returns the index up to which entries should be dispatched now, or nil if none should.
    ///
    /// - Parameter isBacklogged: Whether the apply thread already has enough work queued.
    func dispatchTarget(committed: Index, isBacklogged: Bool, isSingleVoter: Bool) -> Index? {
        guard committed > dispatched, chunk == nil, !isBacklogged else { return nil }
        guard isSingleVoter || bytesWhileStalled ?? 0 < Self.maxBytesWhileStalled else { return nil }
        return min(committed, Index(dispatched.value + Self.maxEntries))
    }

    /// Records that `entries` are dispatched.
    mutating func dispatch(_ entries: [LogEntry]) {
        guard let last = entries.last?.index else { return }
        if let bytes = bytesWhileStalled { bytesWhileStalled = bytes + entries.bytes + 256 * entries.count }
        dispatched = last
    }

    /// Starts reading the entries after `dispatched`, which are no longer in memory.
    ///
    /// - Returns: The last index to read, or nil while flushes are stalled.
    mutating func beginRead(upTo target: Index, isSingleVoter: Bool) -> Index? {
        guard isSingleVoter || bytesWhileStalled == nil else { return nil }
        chunk = .reading
        return min(target, Index(dispatched.value + Self.maxChunkEntries))
    }

    /// Returns true if the entries that were read must be dispatched, and false if a snapshot has superseded them.
    mutating func completeRead(_ entries: [LogEntry]) -> Bool {
        guard case .reading = chunk, entries.first?.index == dispatched.next, let last = entries.last else {
            return false
        }
        chunk = .applying(upTo: last.index)
        return true
    }

    mutating func recordProgress(applied index: Index) {
        if case .applying(let end) = chunk, index >= end { chunk = nil }
    }

    mutating func updateStateDisk(isFull: Bool) { bytesWhileStalled = isFull ? bytesWhileStalled ?? 0 : nil }

    /// Continues after `index`, the position of a snapshot that replaces the log and the state.
    mutating func install(_ index: Index) {
        dispatched = index
        chunk = nil
    }
}
