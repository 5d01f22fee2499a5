import Auth
import MVCC
import ReplicaCore

/// The replica's interface for the v3 KV, Lease and Watch services.
///
/// Confined to one event loop, like `ReplicaBackend`: each completion handler runs on it exactly once, possibly before
/// the call returns.
package protocol KVBackend: AnyObject {
    /// The latest revision applied on this member, and the compaction revision.
    var revisions: (current: Int64, compacted: Int64) { get }

    /// Proposes a write, and completes when it is applied on this member.
    ///
    /// - Parameter client: The caller, encoded by `Requester`.
    /// - Returns: A token for `withdraw`.
    @discardableResult
    func propose(_ command: MVCCCommand, client: [UInt8], completion: @escaping (MVCCResult<MVCCOutcome>) -> Void)
        -> RequestToken

    /// Runs the next step of `cursor`. Unless `isSerializable` is set, it waits for ReadIndex first.
    @discardableResult
    func read(_ cursor: ReadCursor, isSerializable: Bool, completion: @escaping (MVCCResult<ReadPage>) -> Void)
        -> RequestToken

    /// Completes when everything that was committed before the call is applied on this member, or with the reason why
    /// that cannot be confirmed.
    @discardableResult
    func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken

    /// Withdraws a request whose client has disconnected. Its completion handler is not called.
    ///
    /// A write that has been neither appended nor forwarded is dropped; any other may still be applied. Does nothing
    /// if the request has already completed.
    func withdraw(_ token: RequestToken)

    /// The leases as applied on this member, ordered by expiry time on the leader and by ID elsewhere.
    func listLeases(completion: @escaping (@escaping LeaseList) -> Void)
    /// Renews a lease. Any member may be called; the result comes from a confirmed leader, and is nil if the lease does
    /// not exist.
    func keepAlive(lease: Int64, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void)
    /// The result is nil if the lease does not exist.
    func timeToLive(
        lease: Int64, keys: LeaseKeyQuery.Selection?, completion: @escaping (Result<LeaseTime?, Unavailable>) -> Void)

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

extension KVBackend {
    /// Runs all steps of a read whose result is small.
    ///
    /// - Parameter onStep: Receives the token of each step that is pending.
    /// - Parameter admit: Gets `ReadPage.cursorBytes` after each step. If it returns false, the read fails.
    package func readAll(
        _ cursor: ReadCursor, isSerializable: Bool, admit: ((Int) -> Bool)?,
        onStep: @escaping (RequestToken) -> Void = { _ in },
        completion: @escaping (MVCCResult<OperationResult>) -> Void
    ) {
        var assembler = ResultAssembler()
        func step(isSerializable: Bool) {
            let token = read(cursor, isSerializable: isSerializable) { result in
                if case .done(let page, _) = result, admit?(page.cursorBytes) == false {
                    return completion(.unavailable(.overloaded))
                }
                if let whole = result.compactMap({ assembler.add($0) }) {
                    completion(whole)
                } else {
                    step(isSerializable: true)
                }
            }
            if token != .completed { onStep(token) }
        }
        step(isSerializable: isSerializable)
    }
}
