import MVCC

/// The result of a v3 request, with the store's revision at that time for the response header.
package enum MVCCResult<Value: Sendable>: Sendable {
    case done(Value, revision: Int64)
    case rejected(MVCCError, revision: Int64)
    /// The caller had lost the permission by the time the entry was applied.
    case denied
    case unavailable(Unavailable)

    package init(_ result: Result<Value, MVCCError>, revision: Int64) {
        switch result {
        case .success(let value): self = .done(value, revision: revision)
        case .failure(let error): self = .rejected(error, revision: revision)
        }
    }

    /// Returns nil if `transform` does.
    package func compactMap<Other>(_ transform: (Value) -> Other?) -> MVCCResult<Other>? {
        switch self {
        case .done(let value, let revision): transform(value).map { .done($0, revision: revision) }
        case .rejected(let error, let revision): .rejected(error, revision: revision)
        case .denied: .denied
        case .unavailable(let reason): .unavailable(reason)
        }
    }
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

/// The receiver of one watch stream. Calls are ordered: any call that reports a revision comes after all earlier
/// events.
package protocol MVCCWatchSink: AnyObject {
    /// Backpressure: while this is false, no events are sent and none are lost. Call `resume` when it becomes true
    /// again.
    var acceptsEvents: Bool { get }
    /// Like `acceptsEvents`, for a sender that can take these events back. If it returns true, `events` must follow.
    func admits(_ events: [SharedMVCCEvent], watch: Int64) -> Bool
    func created(watch: Int64, revision: Int64)
    /// Delivers the matching events of one or more revisions. A revision is never split.
    ///
    /// - Parameter revision: The member's revision if the events are from the history. Nil if they have just been
    ///   applied; each revision then gets a response of its own, as in etcd.
    func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?)
    /// Delivers one piece of a large revision, which the client must not see before `endHolding`.
    func hold(_ events: [SharedMVCCEvent], watch: Int64)
    /// Sends the held events as `events` would at `revision`, or discards them if that is nil.
    func endHolding(watch: Int64, sendingAt revision: Int64?)
    /// All events up to `revision` have been sent to `watch`, or to every watch of the stream if it is nil.
    func progress(watch: Int64?, revision: Int64)
    /// `compacted` is the compaction revision if the watch needed events that have been compacted.
    func cancelled(watch: Int64, compacted: Int64?, revision: Int64)
    /// The current batch of calls is complete, and the sink should flush.
    func flush()
    /// The server is stopping or has no leader. This ends the stream.
    func ended(_ reason: Unavailable)
}

/// An event shared by any number of watches, and encoded once for each form that is needed. Confined to the replica's
/// event loop.
package final class SharedMVCCEvent {
    package let event: MVCCEvent
    /// The client API's encodings of the event, without and with the previous value; opaque to this module.
    package var encoded: (plain: (any EncodedBytes)?, withPrevious: (any EncodedBytes)?)

    package init(_ event: MVCCEvent) { self.event = event }
}

extension MVCCWatchSink {
    package func admits(_ events: [SharedMVCCEvent], watch: Int64) -> Bool { acceptsEvents }
}

extension MVCCWatch {
    /// Equal for watches that get the same events in the same form.
    package var selection: [[UInt8]] {
        [range.start, range.rangeEnd, [wantsPrevious, withoutPuts, withoutDeletions].map { $0 ? 1 : 0 }]
    }
}
