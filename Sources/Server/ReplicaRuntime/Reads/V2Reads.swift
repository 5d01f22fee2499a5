import NIOCore
import ReplicaCore
import Storage
import V2Store

/// Tracks pending v2 reads and owns the read cache.
///
///     plain     served from the cache, otherwise by the apply thread
///     quorum    waits for ReadIndex (`awaitReadIndex` → `release`), then proceeds like a plain read
///
/// Once `hasCaughtUp` is true, the loop's view of the tree is at least as new as any response that this member sent before a
/// restart.
struct V2Reads {
    /// A read to be executed by the apply thread.
    struct Request {
        let number: UInt64
        let path: TreePath
        let isRecursive: Bool
        let encoder: (any ListingEncoding)?
        /// Cancelled when the client disconnects.
        let cancellation = CancellationToken()
    }

    /// A read that waits for ReadIndex.
    struct Unconfirmed {
        let number: UInt64
        /// Monotonic nanoseconds.
        let start: Int64
        fileprivate let path: TreePath
        fileprivate let isRecursive: Bool
        fileprivate let encoder: (any ListingEncoding)?
        fileprivate let completion: (ReadResult) -> Void
    }

    enum Released {
        case completed(DeferredCallback)
        case dispatch(Request)
        /// The read was the startup barrier, or its client has disconnected.
        case notPending
    }

    /// Whether the applied state is recent enough to serve to clients.
    private enum CatchUpState {
        /// The member has caught up once the barrier, a ReadIndex request issued at startup, is released.
        case lagging(barrier: UInt64?)
        case caughtUp
    }

    private var unconfirmed: WaitList<Unconfirmed>
    /// Reads dispatched to the apply thread. The completion handler is nil if the client has disconnected.
    private var dispatched: [UInt64: (path: TreePath, completion: ((ReadResult) -> Void)?, cancellation: CancellationToken)] = [:]
    private var cache: ReadCache
    private var catchUpState = CatchUpState.lagging(barrier: nil)
    private var lastNumber: UInt64 = 0
    private let maxPending: Int

    /// - Parameters:
    ///   - maxPending: The limit for reads that wait for ReadIndex and, separately, for reads dispatched to the apply thread.
    ///   - maxCacheBytes: The size of the read cache.
    init(maxPending: Int, maxCacheBytes: Int) {
        self.maxPending = maxPending
        cache = ReadCache(maxBytes: maxCacheBytes)
        unconfirmed = WaitList(maxPending: maxPending)
    }

    // MARK: Catching up after startup

    var hasCaughtUp: Bool { if case .caughtUp = catchUpState { true } else { false } }

    /// Returns the number of a ReadIndex request without a client. When it is released, everything committed before the request
    /// is applied.
    mutating func beginBarrier() -> UInt64 {
        let number = newNumber()
        if !hasCaughtUp { catchUpState = .lagging(barrier: number) }
        return number
    }

    /// Records that all acknowledged writes are applied on this member. Returns false if that was already known.
    mutating func markCaughtUp() -> Bool {
        defer { catchUpState = .caughtUp }
        return !hasCaughtUp
    }

    func isBarrier(_ number: UInt64) -> Bool { if case .lagging(number) = catchUpState { true } else { false } }

    // MARK: Plain reads

    mutating func cached(_ path: TreePath, recursive: Bool) -> CachedRead? { cache.lookUp(path, recursive: recursive) }

    /// Returns the cached file at `path` as a get result.
    mutating func cachedFile(_ path: TreePath, recursive: Bool) -> GetResult? {
        guard case .file(let node) = cache.lookUp(path, recursive: recursive) else { return nil }
        return .file(node)
    }

    mutating func cacheListing(_ body: ByteBuffer, path: TreePath, recursive: Bool) {
        cache.insert(body, path: path, recursive: recursive)
    }

    /// Returns the request to send to the apply thread, or nil if too many reads are pending.
    mutating func dispatch(
        _ path: TreePath, recursive: Bool, encoder: (any ListingEncoding)? = nil, _ completion: @escaping (ReadResult) -> Void
    ) -> Request? {
        guard dispatched.count < maxPending else { return nil }
        return request(Request(number: newNumber(), path: path, isRecursive: recursive, encoder: encoder), completion)
    }

    private mutating func request(_ request: Request, _ completion: @escaping (ReadResult) -> Void) -> Request {
        dispatched[request.number] = (request.path, completion, request.cancellation)
        return request
    }

    /// Completes a dispatched read. Returns nil if its client is no longer waiting.
    ///
    /// - Parameter keysIndex: The v2 index of the cache. A result from `V2ScanWorker` can have a different index, and must not be
    ///   cached then, because the file may have changed.
    mutating func complete(_ number: UInt64, _ result: ReadResult, keysIndex: UInt64) -> DeferredCallback? {
        guard let (path, completion, _) = dispatched.removeValue(forKey: number) else { return nil }
        if result.index == keysIndex, case .found(.file(let node)) = result.outcome { cache.insert(node, at: path) }
        return completion.map { .read(Reply($0, result)) }
    }

    // MARK: Quorum reads

    /// Returns the number for the ReadIndex request, or nil if too many reads are pending.
    mutating func awaitReadIndex(
        _ path: TreePath, recursive: Bool, encoder: (any ListingEncoding)? = nil, start: Int64, timeout: Int64,
        _ completion: @escaping (ReadResult) -> Void
    ) -> UInt64? {
        guard !unconfirmed.isFull else { return nil }
        let number = newNumber()
        unconfirmed.add(
            number, deadline: start + timeout,
            Unconfirmed(
                number: number, start: start, path: path, isRecursive: recursive, encoder: encoder, completion: completion))
        return number
    }

    /// Releases a read whose read index has been applied.
    ///
    /// - Parameter keysIndex: The applied v2 index.
    mutating func release(_ number: UInt64, keysIndex: UInt64) -> Released {
        guard let read = unconfirmed.remove(number) else { return .notPending }
        if let cachedResult = cachedFile(read.path, recursive: read.isRecursive) {
            return .completed(.read(Reply(read.completion, ReadResult(.found(cachedResult), index: keysIndex))))
        }
        // The read was already admitted, so the limit for dispatched reads does not apply.
        return .dispatch(
            request(
                Request(number: number, path: read.path, isRecursive: read.isRecursive, encoder: read.encoder), read.completion))
    }

    mutating func fail(_ number: UInt64, _ reason: Unavailable) -> DeferredCallback? {
        unconfirmed.remove(number).map { Self.failure(of: $0, reason) }
    }

    /// Removes the reads that have timed out. The caller fails each with `failure(of:_:)`.
    mutating func takeTimedOut(at now: Int64) -> [Unconfirmed] { unconfirmed.removeExpired(at: now) }

    static func failure(of read: Unconfirmed, _ reason: Unavailable) -> DeferredCallback {
        .read(Reply(read.completion, ReadResult(.unavailable(reason), index: 0)))
    }

    // MARK: Cancellation

    /// Withdraws a read whose client has disconnected. Returns true if its ReadIndex request can be dropped.
    mutating func withdraw(_ number: UInt64) -> Bool {
        if unconfirmed.remove(number) != nil { return true }
        dispatched[number]?.completion = nil
        dispatched[number]?.cancellation.cancel()
        return false
    }

    mutating func failAll(_ reason: Unavailable) -> [DeferredCallback] {
        let result = ReadResult(.unavailable(reason), index: 0)
        let completions = dispatched.sorted { $0.key < $1.key }.compactMap { $0.value.completion }
        dispatched = [:]
        return unconfirmed.removeAll().map { .read(Reply($0.completion, result)) } + completions.map { .read(Reply($0, result)) }
    }

    // MARK: Cache maintenance

    /// - Parameter insertsNew: Whether to cache a file that is not cached yet, because its writer is likely to read it soon.
    mutating func apply(_ event: Event, insertsNew: Bool) { cache.apply(event, insertsNew: insertsNew) }

    /// Clears the cache after a snapshot has skipped events.
    mutating func clearCache() { cache.removeAll() }

    /// Returns evicted cache contents, to be freed off the event loop.
    mutating func takeEvicted() -> [any Sendable] { cache.takeEvicted() }

    /// Returns a new read number. `V3Reads` uses these too, because all ReadIndex requests share one sequence.
    mutating func newNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }
}
