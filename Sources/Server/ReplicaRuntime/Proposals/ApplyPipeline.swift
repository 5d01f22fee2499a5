import Codec
import NIOCore
import Raft
import ReplicaCore

/// Tracks the last index dispatched to the apply thread and the persist requests in flight.
///
/// Entries reach the apply thread once and in order, by one of three paths:
///
///     with the persist request   on a single voter, durable implies committed: the log thread forwards what it has written
///     from memory                otherwise the event loop dispatches entries that are committed and locally durable
///     from the log file          if the entries are no longer in memory, the log thread reads a chunk and forwards it
///
/// Each path continues after `dispatched`. Nothing is dispatched while a chunk is being read, because it would overtake the
/// chunk. Nothing is dispatched while the apply thread has a backlog either; entries evicted from memory meanwhile are read from
/// the file. While the state database's disk is full, applied changes stay in memory, so only a bounded amount is dispatched and
/// the rest waits in the log.
struct ApplyPipeline {
    /// The work that is deferred until the log thread reports a persist request as durable.
    struct AfterPersist {
        var messages: [PeerMessage]
        /// The client requests that complete at that point.
        var completedRequests: [UInt64]
        fileprivate var bytes = 0

        init(messages: [PeerMessage], completedRequests: [UInt64]) {
            self.messages = messages
            self.completedRequests = completedRequests
        }
    }

    /// Entries up to this index are applied, are on their way to the apply thread, or go there once their persist request is
    /// durable.
    private(set) var dispatched: Index
    /// The last index of the chunk that the log thread is reading from the file.
    private var chunkEnd: Index?
    /// The payload bytes dispatched since the state database's disk became full; nil while it is not full.
    private var bytesWhileStalled: Int?
    private var inFlight = CircularBuffer<AfterPersist>()
    private var bytesToWrite = 0

    /// The most entries dispatched at once.
    private static let maxEntries: UInt64 = 4096
    private static let maxChunkEntries: UInt64 = 2048
    private static let maxBytesWhileStalled = 16 << 20

    init(applied: Index) {
        dispatched = applied
    }

    // MARK: The log thread

    /// Whether no persist request is in flight.
    var isLogIdle: Bool { inFlight.isEmpty }

    /// The payload bytes that are not yet durable. Neither a timeout nor a client disconnect frees this memory.
    var bytesUnwritten: Int { bytesToWrite }

    /// Records a persist request that is sent to the log thread.
    ///
    /// - Returns: The previous value of `dispatched`. If the request has `durableIsCommitted` set, the log thread forwards all
    ///   entries after that index.
    mutating func beginPersist(_ request: PersistRequest, then after: AfterPersist) -> Index {
        var after = after
        after.bytes = request.entries.bytes
        bytesToWrite += after.bytes
        inFlight.append(after)
        let before = dispatched
        if request.durableIsCommitted, let last = request.entries.last { dispatched = last.index }
        return before
    }

    /// Records that the oldest `count` persist requests are durable, and returns their deferred work.
    mutating func completePersists(_ count: Int) -> [AfterPersist] {
        var done: [AfterPersist] = []
        for _ in 0..<count {
            guard let pending = inFlight.popFirst() else { break }
            bytesToWrite -= pending.bytes
            if !pending.messages.isEmpty || !pending.completedRequests.isEmpty { done.append(pending) }
        }
        return done
    }

    // MARK: The apply thread

    /// Returns the index up to which entries should be dispatched now, or nil if none should.
    ///
    /// - Parameter isBacklogged: Whether the apply thread already has enough work queued.
    func dispatchTarget(committed: Index, isBacklogged: Bool) -> Index? {
        guard committed > dispatched, chunkEnd == nil, !isBacklogged, bytesWhileStalled ?? 0 < Self.maxBytesWhileStalled else {
            return nil
        }
        return min(committed, Index(dispatched.value + Self.maxEntries))
    }

    /// Records that `entries` are dispatched from memory.
    mutating func dispatch(_ entries: [LogEntry]) {
        guard let last = entries.last?.index else { return }
        if let bytes = bytesWhileStalled { bytesWhileStalled = bytes + entries.bytes + 256 * entries.count }
        dispatched = last
    }

    /// Reserves a chunk of entries that are no longer in memory, for the log thread to read.
    ///
    /// - Returns: The bounds of the chunk, or nil while the state database's disk is full.
    mutating func dispatchChunk(upTo target: Index) -> (after: Index, upTo: Index)? {
        guard bytesWhileStalled == nil else { return nil }
        let start = dispatched
        dispatched = min(target, Index(start.value + Self.maxChunkEntries))
        chunkEnd = dispatched
        return (start, dispatched)
    }

    mutating func recordProgress(applied index: Index) {
        if let end = chunkEnd, index >= end { chunkEnd = nil }
    }

    mutating func updateStateDisk(isFull: Bool) { bytesWhileStalled = isFull ? bytesWhileStalled ?? 0 : nil }

    /// Continues after `index`, the position of a snapshot that replaces the log and the state.
    mutating func install(_ index: Index) {
        dispatched = index
        chunkEnd = nil
    }
}
