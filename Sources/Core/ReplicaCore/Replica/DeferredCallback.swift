import MVCC

/// A call to a client or a peer connection that is deferred until the current update of the replica ends.
///
/// The callee may re-enter the replica immediately, for example by closing a channel, cancelling a watch or proposing a write.
enum DeferredCallback {
    /// The final callback for a one-shot watcher.
    case event(V2Watcher, SharedEvent, isTwice: Bool)
    case flush(V2Watcher)
    case started(V2Watcher, index: UInt64)
    case cleared(V2Watcher, oldest: UInt64, index: UInt64)
    case ended(V2Watcher)
    case unavailable(V2Watcher, Unavailable)
    case proposal(Reply<ProposalResult>)
    case read(Reply<ReadResult>)
    case v3Write(Reply<MVCCResult<MVCCOutcome>>)
    case v3Read(Reply<MVCCResult<OperationResult>>)
    case barrier(Reply<Unavailable?>)
    case admin(Reply<ProposalTracker.AdminOutcome>)
    /// Newly applied events. If the stream does not accept them, the watcher becomes unsynced.
    case v3Events(V3Watcher, [SharedMVCCEvent], revision: Int64)
    /// Events from the history, for a watcher that is or was unsynced.
    case v3History(V3Watcher, [SharedMVCCEvent], revision: Int64)
    /// A progress notification for one watcher, or for the whole stream if `watch` is nil. If a watcher has become unsynced
    /// meanwhile, the stream's notification waits until it has caught up.
    case progress(MVCCWatchStream, watch: Int64?, revision: Int64)
    case flushV3(MVCCWatchStream)
    /// Requests the next chunk of history for the stream's unsynced watchers, if the stream accepts events.
    case catchUp(MVCCWatchStream)
    /// Any infrequent callback.
    case other(() -> Void)
}

/// A result and its completion handler. Not a tuple, because copying a tuple makes the runtime look up its type metadata each
/// time.
struct Reply<Result> {
    private let completion: (Result) -> Void
    private let result: Result
    let timing: RequestTiming?

    init(_ completion: @escaping (Result) -> Void, _ result: Result, _ timing: RequestTiming? = nil) {
        self.timing = timing
        self.completion = completion
        self.result = result
    }

    func complete() { completion(result) }
}
