import MVCC
import NIOCore

/// The replica's interface for the v3 KV, Lease and Watch services.
///
/// Confined to the replica's event loop, like `V2Backend`: each completion handler runs on it exactly once, possibly before the
/// call returns.
package protocol KVBackend: AnyObject {
    /// The latest revision applied on this member, and the compaction revision.
    var revisions: (current: Int64, compacted: Int64) { get }

    /// Proposes a write, and completes when it is applied on this member.
    ///
    /// - Parameter client: The caller, encoded by `Requester`.
    /// - Returns: A token for `withdraw`.
    @discardableResult
    func propose(_ command: MVCCCommand, client: [UInt8], completion: @escaping (MVCCResult<MVCCOutcome>) -> Void) -> RequestToken

    /// Runs a read-only `operation`. Unless `isSerializable` is set, it waits for ReadIndex first.
    @discardableResult
    func read(_ operation: Operation, isSerializable: Bool, completion: @escaping (MVCCResult<OperationResult>) -> Void)
        -> RequestToken

    /// Completes when everything that was committed before the call is applied on this member, or with the reason why that cannot
    /// be confirmed.
    @discardableResult
    func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken

    func withdraw(_ token: RequestToken)

    /// Returns the cached response to an identical request if its range has not changed. For a linearizable read, call
    /// `waitForReadIndex` first.
    func cachedResponse(to request: RangeRequest) -> ByteBuffer?
    /// Caches the encoded response to a range read at `revision`, unless a newer revision has been applied.
    func cacheResponse(_ response: ByteBuffer, to request: RangeRequest, revision: Int64)

    /// The leases as applied on this member, ordered by expiry time on the leader and by ID elsewhere.
    var leases: [Int64] { get }
    /// Renews a lease. Any member may be called; the result comes from a confirmed leader, and is nil if the lease does not
    /// exist.
    func keepAlive(lease: Int64, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void)
    /// The result is nil if the lease does not exist.
    func timeToLive(lease: Int64, withKeys: Bool, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void)

    /// Opens a watch stream. `sink` receives nothing until a watch is added.
    func openWatches(_ sink: any MVCCWatchSink) -> WatchStreamToken
    /// The sink gets `created`, then either events from `since` on (0: future events) or `cancelled`.
    func add(_ watch: MVCCWatch, to stream: WatchStreamToken)
    /// The sink gets `cancelled`, unless there is no such watch.
    func cancel(watch: Int64, of stream: WatchStreamToken)
    /// The sink gets `progress` for the whole stream once it has been sent all events up to that revision.
    func requestProgress(of stream: WatchStreamToken)
    /// Signals that the sink accepts events again.
    func resume(_ stream: WatchStreamToken)
    /// Closes the stream. The sink receives no further calls.
    func close(_ stream: WatchStreamToken)
}

/// The result of a v3 request, with the store's revision at that time for the response header.
package enum MVCCResult<Value: Sendable>: Sendable {
    case done(Value, revision: Int64)
    case refused(MVCCError, revision: Int64)
    /// The caller had lost the permission by the time the entry was applied.
    case denied
    case unavailable(Unavailable)
}

/// The result of a lease keep-alive or time-to-live request.
package struct LeaseTime: Equatable, Sendable {
    package var grantedSeconds: Int64
    /// Rounded as in etcd.
    package var remainingSeconds: Int64
    package var keys: [[UInt8]] = []

    package init(grantedSeconds: Int64, remainingSeconds: Int64) {
        self.grantedSeconds = grantedSeconds
        self.remainingSeconds = remainingSeconds
    }
}

/// Identifies an open watch stream.
package struct WatchStreamToken: Hashable, Sendable {
    package let number: UInt64

    package init(_ number: UInt64) { self.number = number }
}

/// The options of one v3 watch.
package struct MVCCWatch: Sendable {
    /// Unique within the stream.
    package var id: Int64
    package var range: KeyRange
    /// The start revision; 0 means the next revision.
    package var since: Int64 = 0
    package var wantsPrevious = false
    package var withoutPuts = false
    package var withoutDeletions = false
    /// Whether the watch gets periodic progress notifications while it is idle.
    package var wantsProgress = false

    package init(id: Int64, range: KeyRange) {
        self.id = id
        self.range = range
    }
}

/// The receiver of one watch stream. Calls are ordered: any call that reports a revision comes after all earlier events.
package protocol MVCCWatchSink: AnyObject {
    /// Backpressure: while this is false, no events are sent and none are lost. Call `resume` when it becomes true again.
    var acceptsEvents: Bool { get }
    func created(watch: Int64, revision: Int64)
    /// Delivers the matching events of one or more revisions. A revision is never split.
    func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64)
    /// All events up to `revision` have been sent to `watch`, or to every watch of the stream if it is nil.
    func progress(watch: Int64?, revision: Int64)
    /// `compacted` is the compaction revision if the watch needed events that have been compacted.
    func cancelled(watch: Int64, compacted: Int64?, revision: Int64)
    /// The current batch of calls is complete, and the sink should flush.
    func flush()
    /// The server is stopping or has no leader. This ends the stream.
    func ended(_ reason: Unavailable)
}

/// An event shared by any number of watches, and encoded once for each form that is needed. Confined to the replica's event loop.
package final class SharedMVCCEvent {
    package let event: MVCCEvent
    /// The client API's encodings of the event, without and with the previous value; opaque to this module.
    package var encoded: (plain: ByteBuffer?, withPrevious: ByteBuffer?)

    package init(_ event: MVCCEvent) { self.event = event }
}
