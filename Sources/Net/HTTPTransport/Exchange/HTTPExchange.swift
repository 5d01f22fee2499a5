import NIOCore

/// Handles requests. Called on the listener's event loop.
package protocol HTTPResponder: AnyObject {
    /// Must produce exactly one response on `exchange`, now or later.
    func respond(to request: HTTPRequest, on exchange: HTTPExchange)
    /// The user whom the head of a request is already known to authenticate, and to whom its body is charged.
    func knownUser(of request: HTTPRequest) -> [UInt8]?
}

extension HTTPResponder {
    package func knownUser(of request: HTTPRequest) -> [UInt8]? { nil }
}

/// One request and its response, over HTTP/1.1 or HTTP/2.
///
/// The exchange collects the body within the memory budget, and then passes the request to the responder. Once the
/// response is complete or the client has gone, all methods do nothing. Confined to the listener's event loop.
package final class HTTPExchange {
    private enum State {
        /// The body is arriving, or waits for memory. The responder has not seen the request yet.
        case receiving(PartialRequest)
        /// The responder has the request. A GET is kept, so that its response need not be kept while it waits for
        /// memory.
        case responding(repeatable: HTTPRequest?)
        /// The head of the response is written.
        case streaming(hasLength: Bool)
        case closed
    }

    private let listener: Listener
    private let carrier: any HTTPCarrier
    private let isHead: Bool
    private var state = State.closed
    private var commonFields: HTTPFieldList = []
    private var closeHandler: (() -> Void)?
    private var inputClosedHandler: (() -> Void)?
    /// The memory of the request in service, as far as it has no reservation and is not part of the carrier's fixed
    /// cost.
    private var requestBytes = 0
    /// See `chargeInput`.
    private(set) var responderBytes = 0

    private static let overloadedBody = ByteBuffer(
        string: "503 Service Unavailable: too many unread responses are buffered for clients")

    /// The carrier keeps the exchange, and then calls `begin` with the request.
    package init(for verb: HTTPVerb, over carrier: any HTTPCarrier, on listener: Listener) {
        self.listener = listener
        self.carrier = carrier
        isHead = verb == .head
    }

    // MARK: For the responder

    /// False once the response is complete or the client has disconnected.
    package var isOpen: Bool {
        switch state {
        case .responding, .streaming: true
        case .receiving, .closed: false
        }
    }

    package var eventLoop: any EventLoop { listener.loop }

    /// The request's memory. The next request of the connection uses it too, so it may be changed only while `isOpen`.
    package var account: MemoryAccount { carrier.account }

    /// See `onInputClosed`.
    package var isInputClosed: Bool { carrier.isInputClosed }

    /// Responder state that persists across the requests of an HTTP/1.1 connection, and is released with it.
    package var responderState: AnyObject? {
        get { carrier.responderState }
        set { if isOpen { carrier.responderState = newValue } }
    }

    /// Sets header fields, such as those of CORS, that any response to this request carries.
    package func setCommonFields(_ fields: HTTPFieldList) {
        if isOpen { commonFields = fields }
    }

    /// Sends a complete response. While memory is short, a large one without a reservation may be discarded: a GET is
    /// then passed to the responder again later, and another request gets a 503.
    ///
    /// - Parameters:
    ///   - type: Nil omits `Content-Type`.
    ///   - body: For a HEAD request, only its length is sent.
    ///   - fields: Their values must not contain line breaks.
    ///   - sent: Called once the socket has accepted the body, or never will. It must not call back into the transport.
    package func respond(
        _ status: HTTPStatus, _ type: HTTPContentType?, body: ByteBuffer = ByteBuffer(), fields: HTTPFieldList = [],
        sent: (() -> Void)? = nil
    ) {
        guard case .responding(let repeatable) = state, admitResponse(bytes: body.readableBytes, orRepeat: repeatable)
        else {
            sent?()
            return
        }
        let length = status.hasNoBody ? nil : UInt64(body.readableBytes)
        carrier.write(makeHead(status, type, fields, length), body: isHead ? ByteBuffer() : body, sent: sent)
        complete()
    }

    /// Like `respond`, for a request whose remaining input cannot be trusted. An HTTP/1.1 connection closes afterwards.
    package func respondAndClose(_ status: HTTPStatus, _ type: HTTPContentType?, body: ByteBuffer) {
        guard isOpen else { return }
        carrier.discardInput()
        respond(status, type, body: body)
    }

    /// Starts a streamed response by writing its head. `onClose` fires if the client disconnects before the stream
    /// ends.
    ///
    /// - Parameters:
    ///   - type: Nil if `fields` has the content type.
    ///   - contentLength: The body length, if known. The body must then be written with `send`, not `push`.
    package func startStream(
        _ status: HTTPStatus, _ type: HTTPContentType?, contentLength: UInt64? = nil, fields: HTTPFieldList = []
    ) {
        guard case .responding(let repeatable) = state else { return }
        // A stream may never end, so it must not hold a reservation.
        account.release(.request)
        if repeatable != nil { account.release(.response) }
        state = .streaming(hasLength: contentLength != nil)
        carrier.startStream(makeHead(status, type, fields, contentLength), hasBody: !isHead && !status.hasNoBody)
        if isInputClosed { handleInputClosed() }
    }

    /// Adds a chunk to the stream. It is sent with the next `flush` or `endStream`. Many streams may share one large
    /// chunk.
    ///
    /// - Returns: False if the client has left too many bytes unread (`HTTPServerLimits.maxUnsentStreamBytes`). The
    ///   exchange is then aborted, so that the client does not miss data silently.
    @discardableResult
    package func push(_ chunk: ByteBuffer) -> Bool {
        guard case .streaming = state else { return false }
        if isHead { return true }
        if carrier.hasBacklog(beyond: listener.limits.maxUnsentStreamBytes) {
            carrier.abort()
            return false
        }
        let isShared = chunk.capacity > MemoryAccount.smallResponseBytes
        guard let piece = isShared ? account.share(chunk) : OutputPiece(chunk) else {
            carrier.evict()
            return false
        }
        carrier.write([piece], sent: nil)
        return true
    }

    /// Writes and flushes a non-empty part of the body. `sent` receives true once the socket has accepted it, or false
    /// if the client has gone. Waiting for `sent` before the next part provides backpressure.
    package func send(_ data: ByteBuffer, sent: @escaping @Sendable (Bool) -> Void) {
        send([OutputPiece(data)], sent: sent)
    }

    /// The same for a part that consists of several pieces.
    package func send(_ data: [OutputPiece], sent: @escaping @Sendable (Bool) -> Void) {
        guard case .streaming = state else { return sent(false) }
        carrier.write(data, sent: sent)
        carrier.flush()
    }

    package func flush() {
        if isOpen { carrier.flush() }
    }

    package func endStream() {
        if case .streaming = state { complete() }
    }

    /// Closes the connection, or resets the HTTP/2 stream, and discards unsent output.
    package func abort() {
        if isOpen { carrier.abort() }
    }

    /// Calls `body` once, in a later event-loop tick, if the client goes before the response is complete.
    package func onClose(_ body: @escaping () -> Void) {
        if isOpen { closeHandler = body }
    }

    /// Calls `body` once if the client half-closes, or already has, before the response is complete. Most such clients
    /// have gone, though some still read, so work that has not started yet may be skipped.
    package func onInputClosed(_ body: @escaping () -> Void) {
        guard isOpen else { return }
        inputClosedHandler = body
        if isInputClosed { schedule(inputClosedHandler.take()) }
    }

    /// Charges input that the responder holds; negative to release. The end of the exchange releases the rest.
    package func chargeInput(_ bytes: Int) {
        guard isOpen, bytes != 0 else { return }
        responderBytes += bytes
        carrier.updateMemoryCharge(exactly: false)
    }

    /// Upgrades to another protocol (RFC 9110 §7.8), which lasts until `endStream` or `abort` closes the connection.
    ///
    /// - Parameters:
    ///   - fields: Those of the 101 response, including `Upgrade` and `Connection`.
    ///   - handlers: Added to the pipeline. They receive input only while the client reads their output.
    package func switchProtocols(fields: HTTPFieldList, handlers: [any ChannelHandler]) {
        guard case .responding = state else { return }
        // HTTP/2 has no upgrade.
        guard let connection = carrier as? HTTP1Connection else { return carrier.abort() }
        account.release(.request)
        state = .streaming(hasLength: false)
        connection.switchProtocols(fields: fields, handlers: handlers)
    }

    /// Stops or resumes the delivery of bytes to the handlers of `switchProtocols`.
    package func setInputPaused(_ isPaused: Bool) {
        if isOpen { (carrier as? HTTP1Connection)?.setInputPaused(isPaused) }
    }

    // MARK: For the carrier

    /// Whether the exchange takes more of the body now. If not, the client should be made to wait, as on a slow
    /// network.
    package var wantsBody: Bool {
        if case .receiving = state { !account.isWaiting(for: .request) } else { false }
    }

    /// Whether the client has taken longer than `HTTPServerLimits.bodyTimeoutSeconds` to send the body.
    package var isBodyOverdue: Bool {
        if wantsBody, case .receiving(let partial) = state { listener.second > partial.deadline } else { false }
    }

    /// The memory of the request that no reservation covers.
    package var inputBytes: Int {
        guard case .receiving(let partial) = state else { return requestBytes + responderBytes }
        return partial.request.headBytes + (account[.request] > 0 ? 0 : partial.request.body.allocatedBytes)
    }

    package func begin(_ head: HTTPRequest, body length: BodyLength) {
        var request = head
        // Any web page can make a browser present the user's certificate.
        if request.isEncrypted, request.isFromWebPage { request.connectionCommonName = [] }
        guard length != .none else { return dispatch(request) }
        let partial = PartialRequest(
            request, length: length, maxBytes: listener.limits.maxBodyBytes(of: request), deadline: bodyDeadline)
        state = .receiving(partial)
        if partial.isAnnouncedTooLarge { dispatchTooLarge(request) }
    }

    package func receiveBody(_ part: ByteBuffer) {
        guard case .receiving(let partial) = state else { return }
        guard partial.append(part) else { return dispatchTooLarge(partial.request) }
        reserveMemory(for: partial)
    }

    package func endBody() {
        guard case .receiving(let partial) = state else { return }
        partial.request.bodyState = .complete
        dispatchIfAdmitted(partial)
    }

    /// A client that half-closes after its request still gets the response. A watcher that does so counts as
    /// disconnected.
    func handleInputClosed() {
        switch state {
        case .responding: schedule(inputClosedHandler.take())
        case .streaming(hasLength: false): carrier.abort()
        case .streaming, .receiving, .closed: break
        }
    }

    /// Ends the exchange of a client that has gone. The carrier closes the account.
    package func cancel() {
        let handler = closeHandler
        close()
        schedule(handler)
    }

    // MARK: The request

    private var bodyDeadline: Int { listener.second + listener.limits.bodyTimeoutSeconds }

    private func reserveMemory(for partial: PartialRequest) {
        let received = partial.request.body.readableBytes
        // A client that only announces a body holds nothing.
        guard received > HTTPServerLimits.maxUnchargedRequestBytes, !account.isWaiting(for: .request),
            received * MemoryAccount.requestCopies > account[.request]
        else { return }
        if account[.request] == 0, let user = listener.responder.knownUser(of: partial.request) {
            account.identify(as: user)
        }
        let isReserved = account.reserve(.request, partial.expectedBytes * MemoryAccount.requestCopies) { [self] in
            guard case .receiving = state else { return }
            partial.deadline = bodyDeadline
            partial.allocateAnnouncedBytes()
            // More of a body of unknown length may have arrived meanwhile.
            reserveMemory(for: partial)
            dispatchIfAdmitted(partial)
            carrier.resumeInput()
        }
        if isReserved { partial.allocateAnnouncedBytes() }
    }

    private func dispatchIfAdmitted(_ partial: PartialRequest) {
        if partial.request.bodyState == .complete, !account.isWaiting(for: .request) { dispatch(partial.request) }
    }

    private func dispatchTooLarge(_ partial: HTTPRequest) {
        var request = partial
        request.body = ByteBuffer()
        request.bodyState = .tooLarge
        account.release(.request)
        carrier.discardInput()
        dispatch(request)
    }

    private func dispatch(_ request: HTTPRequest) {
        let bytes = request.headBytes + (account[.request] > 0 ? 0 : request.body.readableBytes)
        requestBytes = bytes > carrier.maxUnchargedRequestBytes ? bytes : 0
        state = .responding(repeatable: request.verb == .get ? request : nil)
        listener.requestsTotal &+= 1
        listener.responder.respond(to: request, on: self)
    }

    // MARK: The response

    /// Returns false if a large response has no room. The exchange has then ended.
    private func admitResponse(bytes: Int, orRepeat request: HTTPRequest?) -> Bool {
        if isHead || bytes <= max(MemoryAccount.smallResponseBytes, account[.response] / 4 * 5) { return true }
        guard let request else {
            if account.charge(.response, bytes) { return true }
            account.budget.recordEviction()
            respondAndClose(.serviceUnavailable, .text, body: Self.overloadedBody)
            return false
        }
        // The responder may still hold this exchange, and must not be able to answer the repeated request with it.
        let successor = HTTPExchange(for: .get, over: carrier, on: listener)
        let isReserved = account.reserve(.response, bytes) { [listener] in
            listener.responder.respond(to: request, on: successor)
        }
        if isReserved { return true }
        successor.state = state
        successor.requestBytes = requestBytes
        close()
        carrier.replaceExchange(with: successor)
        return false
    }

    private func makeHead(_ status: HTTPStatus, _ type: HTTPContentType?, _ own: HTTPFieldList, _ length: UInt64?)
        -> ResponseHead
    {
        var fields = HTTPFieldList()
        fields.reserveCapacity(commonFields.count + own.count + 2)
        fields += commonFields
        if let type { fields.append(("Content-Type", type.text)) }
        fields += own
        fields.append(("Date", listener.date))
        return ResponseHead(status: status, fields: fields, contentLength: length)
    }

    private func complete() {
        // Writing may have ended the exchange.
        guard isOpen else { return }
        let wasCharged = inputBytes + account[.response] > 0
        close()
        // The unsent response is charged while its reservation still makes it tolerable.
        if wasCharged { carrier.updateMemoryCharge(exactly: true) }
        account.release(.request)
        account.release(.response)
        account.release(.watches)
        account.returnCredit()
        carrier.endResponse()
    }

    private func close() {
        state = .closed
        closeHandler = nil
        inputClosedHandler = nil
        requestBytes = 0
        responderBytes = 0
    }

    /// Runs a callback of the responder in a later event-loop tick. A write can close the connection at once, and the
    /// callback must not re-enter the writer.
    private func schedule(_ callback: (() -> Void)?) {
        if let callback { eventLoop.assumeIsolated().execute(callback) }
    }
}
