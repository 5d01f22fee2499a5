import NIOCore
import Revisions

/// What a door may ask of the store with revisions. Confined to the replica's event loop, as `ReplicaDoor` is: every answer comes on it,
/// before the call returns or later, exactly once.
package protocol RevisionDoor: AnyObject {
    /// The newest revision that is applied here, and the one that was compacted last.
    var revisions: (current: Int64, compacted: Int64) { get }

    /// Puts a change into the log and answers when it is applied here.
    ///
    /// - Parameter client: who asks, as `Requester` writes it.
    /// - Returns: What `withdraw` takes.
    @discardableResult
    func propose(_ command: RevisionCommand, client: [UInt8], answer: @escaping (RevisionResult<RevisionOutcome>) -> Void) -> RequestToken

    /// Reads; `operation` may not write. Unless `isSerializable`, only after a majority has confirmed that nothing newer is committed.
    @discardableResult
    func read(_ operation: Operation, isSerializable: Bool, answer: @escaping (RevisionResult<OperationResult>) -> Void) -> RequestToken

    /// Answers when everything that was committed at the call is applied here, or why that can't be known.
    @discardableResult
    func catchUp(answer: @escaping (Unavailable?) -> Void) -> RequestToken

    func withdraw(_ token: RequestToken)

    /// What was kept for this very request, if nothing in its range has changed since; for a linearizable read only behind `catchUp`.
    func keptAnswer(to request: RangeRequest) -> ByteBuffer?
    /// Keeps what a door has made of a range that was read at `revision`, unless something newer has been heard of.
    func keep(_ answer: ByteBuffer, to request: RangeRequest, revision: Int64)

    /// Leases as applied here. The leader knows which end first, and has them in that order; others, by id.
    var leases: [Int64] { get }
    /// Renews a lease; answered by a confirmed leader, wherever it is asked. Nil: there is no such lease.
    func keepAlive(lease: Int64, answer: @escaping (Result<LeaseTime?, Unavailable>) -> Void)
    /// Nil: there is no such lease.
    func timeToLive(lease: Int64, withKeys: Bool, answer: @escaping (Result<LeaseTime?, Unavailable>) -> Void)

    /// A stream of watches; `sink` hears nothing before a watch is added.
    func openWatches(_ sink: any RevisionWatchSink) -> WatchStreamToken
    /// The sink gets `created`, then events from `since` on (0: those that are to come), or `cancelled`.
    func add(_ watch: RevisionWatch, to stream: WatchStreamToken)
    /// The sink gets `cancelled`, unless there is no such watch.
    func cancel(watch: Int64, of stream: WatchStreamToken)
    /// The sink gets `progress` for the whole stream, once everything up to that revision was given to it.
    func requestProgress(of stream: WatchStreamToken)
    /// The sink takes events again.
    func resume(_ stream: WatchStreamToken)
    /// Forgets it; the sink hears no more.
    func close(_ stream: WatchStreamToken)
}

/// With the revision the store had then, for the header of the answer.
package enum RevisionResult<Value: Sendable>: Sendable {
    case done(Value, revision: Int64)
    case refused(RevisionRefusal, revision: Int64)
    /// The right to it was taken before its turn came.
    case denied
    case unavailable(Unavailable)
}

package struct LeaseTime: Equatable, Sendable {
    package var grantedSeconds: Int64
    /// Rounded as etcd does.
    package var leftSeconds: Int64
    package var keys: [[UInt8]] = []

    package init(grantedSeconds: Int64, leftSeconds: Int64) {
        self.grantedSeconds = grantedSeconds
        self.leftSeconds = leftSeconds
    }
}

package struct WatchStreamToken: Hashable, Sendable {
    package let number: UInt64

    package init(_ number: UInt64) { self.number = number }
}

package struct RevisionWatch: Sendable {
    /// Unlike that of the others of the stream.
    package var id: Int64
    package var range: KeyRange
    /// The first revision of interest; 0: the next one.
    package var since: Int64 = 0
    package var wantsPrevious = false
    package var withoutPuts = false
    package var withoutDeletions = false
    /// Wants to hear of progress from time to time while nothing happens.
    package var wantsProgress = false

    package init(id: Int64, range: KeyRange) {
        self.id = id
        self.range = range
    }
}

/// Who hears the watches of one stream. Everything comes in the order in which it is true: whatever is told of a revision comes behind all
/// events before it.
package protocol RevisionWatchSink: AnyObject {
    /// False while the client does not take what it was given: then no events come, and none are lost. `resume` says that it does again.
    var takesEvents: Bool { get }
    func created(watch: Int64, revision: Int64)
    /// All events of some revisions that the watch asked for; no revision is parted.
    func events(_ events: [SharedRevisionEvent], watch: Int64, revision: Int64)
    /// Every watch of the stream, or the one that wants to know, has been given everything up to `revision`.
    func progress(watch: Int64?, revision: Int64)
    /// `compacted`: the watch asked for events that are gone, the oldest that is there being that one.
    func cancelled(watch: Int64, compacted: Int64?, revision: Int64)
    /// What came in this turn is complete: time to flush.
    func flush()
    /// The server stops, or has no leader: the end of the stream.
    func ended(_ reason: Unavailable)
}

/// An event on its way to any number of watches, encoded once for each form in which it is wanted. Confined to the replica's loop.
package final class SharedRevisionEvent {
    package let event: RevisionEvent
    /// What the client API made of it, with and without the previous state; nobody else looks inside.
    package var encoded: (plain: ByteBuffer?, withPrevious: ByteBuffer?)

    package init(_ event: RevisionEvent) { self.event = event }
}
