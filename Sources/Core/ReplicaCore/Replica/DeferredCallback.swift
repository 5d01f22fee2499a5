import MVCC

/// A call to a client or a peer connection that is deferred until the current update of the replica ends.
///
/// The callee may re-enter the replica immediately, for example by closing a channel, cancelling a watch or proposing a
/// write.
enum DeferredCallback {
    case proposal(Reply<ProposalResult>)
    case read(Reply<ReadResult>)
    case v3Write(Reply<MVCCResult<MVCCOutcome>>)
    case barrier(Reply<Unavailable?>)
    case admin(Reply<ProposalTracker.AdminOutcome>)
    /// Any infrequent callback.
    case other(() -> Void)
}

/// A result and its completion handler. Not a tuple, because copying a tuple makes the runtime look up its type
/// metadata each time.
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
