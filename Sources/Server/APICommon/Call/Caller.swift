import Auth
import Background
import Codec
import HTTPTransport
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// The completion of a unary call: an encoded response or an error.
package typealias UnaryCompletion = (Result<ByteBuffer, V3Error>) -> Void

/// The client of one call of either API: its credentials, and whether it has cancelled the call.
package final class Caller {
    package let address: [UInt8]
    /// The common name of the verified client certificate; empty if there is none.
    package let commonName: [UInt8]
    let bearer: BearerToken?
    /// The gRPC `token` metadata or HTTP `Authorization` header as sent; empty if there is none.
    package var token: [UInt8] { bearer?.header ?? [] }
    /// Whether the call must fail if this member has no leader (`hasleader`).
    package let requiresLeader: Bool
    /// The `client-api-version` metadata, such as `3.6`, which etcd's Go client sends with every call.
    package var apiVersion: String?

    package struct Identity {
        package let user: AuthName
        /// The password hash at authentication. The identity is invalid once the user's hash differs.
        package let password: AuthName?
        /// The auth revision in a signed token; nil for other credentials.
        package var revision: UInt64?
    }

    /// The v3 user as of the last authorization; nil without credentials or while authentication is off.
    package var identity: Identity? { didSet { if let identity { account?.identify(as: identity.user) } } }
    /// The authenticated v2 user; set only for calls that a v2 user may make.
    package var v2Identity: Identity? { didSet { if let v2Identity { account?.identify(as: v2Identity.user) } } }
    /// Nil once the call has its response.
    package var account: MemoryAccount?
    /// The memory that each byte of a response needs until it is in the transport's format.
    package var responseCopies = 1
    /// See `MemoryAccount.turn`.
    package var turn: [UInt8] { account?.turn ?? address }

    package private(set) var isCancelled = false
    private var cancelHandler: (() -> Void)?
    /// Withdraws each wait that is in progress, by its number.
    private var waits: [Int: () -> Void] = [:]
    private var lastWait = 0
    /// Nil for gRPC.
    private var exchange: HTTPExchange?
    /// Undoes the call's effects if it is cancelled. Runs after the `onCancel` handler.
    package var undoOnCancel: (() -> Void)?

    package convenience init(
        address: [UInt8], commonName: [UInt8] = [], token: [UInt8] = [], requiresLeader: Bool = false
    ) {
        self.init(
            address: address, commonName: commonName, bearer: BearerToken(header: token), requiresLeader: requiresLeader
        )
    }

    package init(address: [UInt8], commonName: [UInt8], bearer: BearerToken?, requiresLeader: Bool) {
        self.address = address
        self.commonName = commonName
        self.bearer = bearer
        self.requiresLeader = requiresLeader
    }

    /// Whether the client knows errors as etcd 3.6 and later return them. Go clients compare the code as well as the
    /// message.
    package var expects36Errors: Bool { apiVersion.flatMap { ClusterVersion($0) }.map { $0 >= .etcd36 } ?? false }

    /// The `client` field of a log entry. Never empty, because that denotes the cluster itself.
    package var client: [UInt8] {
        Requester(
            user: (identity ?? v2Identity)?.user, address: address.isEmpty ? [UInt8(ascii: "@")] : address,
            commonName: commonName
        ).client
    }

    /// Held by a JSON call until it ends, if their number is limited.
    package var slot: FairSemaphore.Permit?

    package func makeCursor(_ operation: Operation) -> ReadCursor {
        ReadCursor(operation, client: turn, isNewRequest: true)
    }

    package var trace = RequestTrace()
    /// The metrics that the call is counted in, until it ends.
    private var metrics: CallMetrics?
    /// Exists while the transport is given the response. A transport that needs time to send it takes the report and
    /// finishes it.
    package var report: RequestReport?

    /// A smaller response is sent at once.
    static let maxPromptResponseBytes = 32 << 10

    package func recordStart(_ metrics: CallMetrics) {
        self.metrics = metrics
        metrics.begin(apiVersion: apiVersion)
    }

    package func recordReceived(_ message: ByteBuffer) {
        metrics?.counts.messagesReceived &+= 1
        trace.requestBytes &+= message.readableBytes
    }

    package func recordSent(_ message: ByteBuffer) {
        metrics?.counts.messagesSent &+= 1
        trace.responseBytes &+= message.readableBytes
    }

    /// Records the end of a stream or a cancellation. Only the first end of a call has an effect.
    package func recordEnd(_ error: V3Error?) { end(error)?.finish() }

    /// Records the end of a unary call, and passes its result to the transport.
    package func complete(_ result: Result<ByteBuffer, V3Error>, _ completion: UnaryCompletion) {
        switch result {
        case .success(let response):
            recordSent(response)
            report = end(nil)
            report?.response = response
        case .failure(let error): report = end(error)
        }
        // The call lasts until the client has read the response, and the memory budget no longer counts its request.
        trace.operation = nil
        completion(result)
        report.take()?.finish()
    }

    /// - Returns: Nil unless the call is slow or may become so.
    private func end(_ error: V3Error?) -> RequestReport? {
        guard let metrics = metrics.take() else { return nil }
        let now = WallClock.monotonic
        let log = metrics.shared.slowRequests
        metrics.end(error?.code ?? .ok, trace, at: now)
        // Of the streams, only a range is a request that can be slow.
        guard !metrics.counts.isStream || trace.operation != nil,
            trace.responseBytes > Self.maxPromptResponseBytes || log.isSlow(trace, at: now)
        else { return nil }
        let user = (identity ?? v2Identity)?.user
        let report = RequestReport(
            method: metrics.counts.path, trace, ready: now, address: address, user: user, log: log)
        report.error = error?.message
        // A cancelled call was in the middle of a step.
        report.hasStages = !isCancelled && (metrics.counts.requestType != nil || trace.operation != nil)
        return report
    }

    /// Calls `body` once if the caller cancels before its response, or has already done so. Each step of a call
    /// replaces the previous handler.
    package func onCancel(_ body: @escaping () -> Void) {
        if isCancelled { body() } else { cancelHandler = body }
    }

    /// Calls `body` when this member has applied everything that was acknowledged, or has failed to; never if the
    /// caller cancels first.
    ///
    /// The wait is withdrawn on cancellation. Without a quorum it lasts for seconds, and `body` retains the request,
    /// which the memory budget no longer counts once its stream is reset.
    package func catchUp(_ replica: any ReplicaBackend, _ body: @escaping (Unavailable?) -> Void) {
        if isCancelled { return }
        lastWait += 1
        let number = lastWait
        var isFinished = false
        let token = replica.waitForReadIndex { [self] reason in
            isFinished = true
            trace.add(replica.takeTiming())
            waits[number] = nil
            body(reason)
        }
        if !isFinished { waits[number] = { replica.withdraw(token) } }
    }

    /// See `MemoryAccount.reserve`.
    package func reserve(_ use: MemoryAccount.Use, _ bytes: Int, orLater resume: (() -> Void)? = nil) -> Bool {
        account?.reserve(use, bytes, orLater: resume) ?? true
    }

    /// Admits state that lasts for as long as the client likes. Returns false if it is beyond the caller's share.
    package func keep(_ bytes: Int) -> Bool { reserve(.watches, (account?[.watches] ?? 0) + bytes) }

    /// Undoes `keep`. The end of the call does so too.
    package func drop(_ bytes: Int) { if let account { account.charge(.watches, max(0, account[.watches] - bytes)) } }

    /// Returns the `admit` of one `KVBackend.readAll`. Only very long keys make its cursor large enough to count.
    package func makeCursorAdmission() -> (Int) -> Bool {
        var keptBytes = 0
        return { [self] bytes in
            drop(Swift.exchange(&keptBytes, with: 0))
            guard bytes > MemoryAccount.smallResponseBytes else { return true }
            guard keep(bytes) else { return false }
            keptBytes = bytes
            return true
        }
    }

    /// For a call that may last for any time: its request becomes state, so that nobody waits for it.
    package func keepRequest() -> Bool {
        account?.release(.request)
        return keep(1024 + 4 * trace.requestBytes)
    }

    /// Cancels the call when the client of `exchange` disconnects.
    package func follow(_ exchange: HTTPExchange) {
        account = exchange.account
        self.exchange = exchange
        exchange.onClose { self.cancel() }
    }

    /// An HTTP client that has disconnected looks like one that has only half-closed. After this time in a queue it
    /// counts as gone.
    private static let maxHalfClosedWait = TimeAmount.seconds(2)

    /// Calls `body` now or when it is this caller's turn; never if it cancels first. The turn lasts until the permit is
    /// released.
    ///
    /// - Returns: The wait, if there is one. Ending it gives up the place in the queue.
    @discardableResult
    package func waitForTurn(
        at semaphore: FairSemaphore, on loop: any EventLoop, _ body: @escaping (FairSemaphore.Permit) -> Void
    )
        -> Int?
    {
        if isCancelled { return nil }
        var wait: Int?
        let permit = semaphore.acquire(from: turn, on: loop) { [self, start = loop.now] permit in
            endWait(wait)
            if let exchange, exchange.isInputClosed, loop.now - start > Self.maxHalfClosedWait {
                return exchange.abort()
            }
            body(permit)
        }
        if permit.isGranted { body(permit) } else { wait = beginWait { extendLifetime(permit) } }
        return wait
    }

    /// Calls `withdraw` if the caller cancels before `endWait`.
    package func beginWait(_ withdraw: @escaping () -> Void) -> Int {
        lastWait += 1
        waits[lastWait] = withdraw
        return lastWait
    }

    package func endWait(_ number: Int?) { if let number { _ = waits.removeValue(forKey: number) } }

    /// Drops the cancellation handlers and the account once the call has its response.
    package func clearCancelHandlers() {
        cancelHandler = nil
        undoOnCancel = nil
        account = nil
    }

    package func cancel() {
        slot = nil
        if isCancelled { return }
        isCancelled = true
        recordEnd(V3Error.cancelled)
        let handler = cancelHandler
        let undo = undoOnCancel
        let withdrawals = waits
        clearCancelHandlers()
        waits = [:]
        for withdraw in withdrawals.values { withdraw() }
        handler?()
        undo?()
    }
}
