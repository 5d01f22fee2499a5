import NIOCore

/// One HTTP/1.1 server connection (RFC 9112). It carries one `HTTPExchange` at a time.
///
/// Pipelined requests wait in `input`, also while earlier responses are unread, and above a limit the socket is no
/// longer read. Confined to the listener's event loop.
final class HTTP1Connection: ChannelDuplexHandler, ConnectionListElement, HTTPCarrier {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// A deadline is the `Listener.second` after which the connection times out.
    private enum State {
        /// The head of the next request is awaited, or is arriving.
        case idle(deadline: Int)
        case serving(HTTPExchange)
        /// The handlers of another protocol get the input, unless they have paused it.
        case upgraded(HTTPExchange, isPaused: Bool)
        /// The last response is written. Input is discarded until the client closes.
        case lingering(deadline: Int)
        case closed
    }

    /// The step that follows the response in progress.
    private enum Sequel {
        case nextRequest
        case close
        /// The client may still be sending. Closing with unread input would send a reset, which can destroy the
        /// response.
        case linger
    }

    let account: MemoryAccount
    let decoder: RequestDecoder
    var position = 0
    var responderState: AnyObject?
    private(set) var isInputClosed = false
    /// Whether an earlier request on this connection has got its response.
    private(set) var isReused = false

    private let listener: Listener
    private let writer: ResponseWriter
    /// Nil for a plaintext connection.
    private let tlsSession: TLSSessionInfo?
    private var context: ChannelHandlerContext?
    private var remoteAddress: [UInt8] = []
    private var state: State
    private var sequel = Sequel.nextRequest
    private var input = ByteBuffer()
    /// The start of the connection, or the last time at which all its requests had been answered.
    private var lastUse = NIODeadline.now()
    private var isProcessing = false
    /// Whether the connection is queued in the listener's `FairScheduler`.
    private var isAwaitingTimeSlice = false
    private var isReadDeferred = false

    /// Bounds the work and the output that the handlers of another protocol produce between two checks for
    /// backpressure.
    private static let maxForwardBytes = 4 << 10

    init(listener: Listener, account: MemoryAccount, tlsSession: TLSSessionInfo?, tlsWriteBuffer: TLSWriteBuffer?) {
        self.listener = listener
        self.account = account
        self.tlsSession = tlsSession
        writer = ResponseWriter(account: account, tlsWriteBuffer: tlsWriteBuffer)
        decoder = RequestDecoder(
            maxHeadBytes: listener.limits.maxHeadBytes, maxHeadFields: listener.limits.maxHeadFields)
        state = .idle(deadline: listener.second + listener.limits.headTimeoutSeconds)
    }

    var maxUnchargedRequestBytes: Int { HTTPServerLimits.maxUnchargedRequestBytes }

    var idleSince: NIODeadline? {
        if tlsSession?.hasCertificate == true || account.connection.hasUser { return nil }
        let isTransferring = writer.needsFlush || (unsentBytes > 0 || account[.request] > 0) && !account.isStalled
        let isClientsTurn = currentExchange?.wantsBody ?? true
        return listener.limits.isMetricsPort || isClientsTurn && !isTransferring ? lastUse : nil
    }

    private var currentExchange: HTTPExchange? {
        switch state {
        case .serving(let exchange), .upgraded(let exchange, _): exchange
        case .idle, .lingering, .closed: nil
        }
    }

    private var isIdle: Bool { if case .idle = state { true } else { false } }
    private var unsentBytes: Int { writer.pendingWrites.unsentBytes }
    /// An evicted connection is about to be closed, and takes no more output.
    private var isEvicted: Bool { writer.context == nil }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        writer.context = context
        // On a port with two protocols, this handler is added only after the first bytes have arrived.
        if context.channel.isActive { remoteAddress = ClientAddress.text(context.remoteAddress) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        // This also covers a channel that never became active.
        tearDown()
        self.context = nil
    }

    func channelActive(context: ChannelHandlerContext) {
        remoteAddress = ClientAddress.text(context.remoteAddress)
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        tearDown()
        context.fireChannelInactive()
    }

    private func tearDown() {
        let exchange = currentExchange
        state = .closed
        input = ByteBuffer()
        writer.close(second: listener.second)
        account.close()
        listener.remove(self)
        exchange?.cancel()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let received = unwrapInboundIn(data)
        // Sending does not make up for not reading.
        if unsentBytes == 0 { account.recordTransfer(received.readableBytes) }
        guard isIdle || currentExchange != nil else { return }
        if input.readableBytes == 0 { input = received } else { input.writeImmutableBuffer(received) }
        process()
    }

    /// Deferring a read fills the kernel's receive buffer, which applies backpressure to the client.
    func read(context: ChannelHandlerContext) {
        if shouldDeferRead { isReadDeferred = true } else { context.read() }
    }

    /// Receives the writes of an upgraded protocol's handlers.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        writer.write(OutputPiece(unwrapOutboundIn(data)), promise: promise)
    }

    func flush(context: ChannelHandlerContext) { flush() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .some(.inputClosed) = event as? ChannelEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        isInputClosed = true
        if case .lingering = state { return close() }
        currentExchange?.handleInputClosed()
        process()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if writer.isWritable {
            updateMemoryCharge(exactly: false)
            // Sending a large response may have outlasted the deadline that was set when it was written.
            let earliest = listener.second + listener.limits.writeTimeoutSeconds
            switch state {
            case .idle(let deadline): state = .idle(deadline: max(deadline, earliest))
            case .lingering(let deadline): state = .lingering(deadline: max(deadline, earliest))
            case .serving, .upgraded, .closed: break
            }
            processSoonIfNeeded()
        }
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { close() }

    // MARK: Requests

    /// Processes as much input as possible. Responses produced along the way are sent in one flush.
    private func process() {
        if isProcessing { return }
        isProcessing = true
        let sliceEnd = NIODeadline.now() + FairScheduler.timeSlice
        while !isEvicted, !isAwaitingTimeSlice, !isBlockedOnWrites, advance() {
            // Pipelined requests can be a lot of work, so yield to other connections when the time slice ends.
            if input.readableBytes > 0, isIdle || isUpgraded, NIODeadline.now() >= sliceEnd {
                isAwaitingTimeSlice = true
                listener.scheduler.add(self)
            }
        }
        isProcessing = false
        if isInputClosed, !isAwaitingTimeSlice { closeAfterEndOfInput() }
        if writer.needsFlush { flushAfterOtherReads() }
        updateMemoryCharge(exactly: false)
        if input.readableBytes == 0 {
            // Release the read buffer, so that an idle connection or watcher holds none.
            input = ByteBuffer()
        } else if input.readerIndex > HTTPServerLimits.maxPipelinedBytes {
            input.discardReadBytes()
        }
        if isReadDeferred, !shouldDeferRead {
            isReadDeferred = false
            context?.read()
        }
    }

    /// Lets the loop serve its other ready connections first, so that it makes their system calls together. At 64
    /// connections, that raises the rate of cached v2 GETs by almost half. A backlog must be charged at once.
    private func flushAfterOtherReads() {
        guard writer.isWritable else { return flush() }
        listener.loop.assumeIsolated().execute { [self] in if writer.needsFlush { flush() } }
    }

    /// Defers `process` to a later event-loop tick. The caller may be sending many responses, and the next request of
    /// this connection must not re-enter the responder.
    private func processSoonIfNeeded() {
        guard input.readableBytes > 0 || isReadDeferred || isInputClosed else { return }
        listener.loop.assumeIsolated().execute(process)
    }

    /// Called by the `FairScheduler`.
    func resumeProcessing() {
        isAwaitingTimeSlice = false
        process()
    }

    func resumeInput() { process() }

    func replaceExchange(with successor: HTTPExchange) { state = .serving(successor) }

    func discardInput() { sequel = .linger }

    /// Performs one step. Returns false if the buffered input allows no more progress.
    private func advance() -> Bool {
        guard let context else { return false }
        switch state {
        case .idle(let deadline):
            if decodeNextPart(context) { return true }
            // The time for a head runs from its first byte.
            guard isIdle, input.readableBytes > 0 else { return false }
            state = .idle(deadline: min(deadline, listener.second + listener.limits.headTimeoutSeconds))
            return false
        case .serving(let exchange):
            return exchange.wantsBody && decodeNextPart(context)
        case .upgraded(_, let isPaused):
            let count = min(input.readableBytes, Self.maxForwardBytes)
            guard !isPaused, count > 0, writer.isWritable, let bytes = input.readSlice(length: count) else {
                return false
            }
            context.fireChannelRead(wrapInboundOut(bytes))
            return true
        case .lingering, .closed:
            return false
        }
    }

    private func decodeNextPart(_ context: ChannelHandlerContext) -> Bool {
        do {
            switch try decoder.next(from: &input, context: context) {
            case .head(let head): beginExchange(head)
            case .body(let bytes): currentExchange?.receiveBody(bytes)
            case .end: currentExchange?.endBody()
            case nil: return false
            }
        } catch {
            reject(error)
        }
        return true
    }

    private func beginExchange(_ head: RequestHead) {
        account.identify(as: nil)
        writer.isHTTP10 = head.isHTTP10
        sequel = head.isKeepAlive && !listener.isDraining ? .nextRequest : .close
        var request = head.request
        request.remoteAddress = remoteAddress
        request.isEncrypted = tlsSession != nil
        request.connectionCommonName = tlsSession?.commonName ?? []
        let exchange = HTTPExchange(for: request.verb, over: self, on: listener)
        state = .serving(exchange)
        exchange.begin(request, body: head.bodyLength)
        if head.expectsContinue, exchange.wantsBody, input.readableBytes == 0 { writer.writeInterim(.continue) }
    }

    /// Sends an error response and closes the connection. The texts are those of Go's HTTP server.
    private func reject(_ error: HTTPRequestError) {
        let status: HTTPStatus =
            switch error {
            case .malformed: .badRequest
            case .headTooLarge: .requestHeaderFieldsTooLarge
            case .unsupportedTransferCoding: .notImplemented
            case .unsupportedExpectation: .expectationFailed
            }
        let detail = error == .unsupportedTransferCoding ? ": unsupported transfer encoding" : ""
        let body = ByteBuffer(string: "\(status.code) \(status.name)\(detail)")
        let fields = [("Content-Type", HTTPContentType.text.text), ("Date", listener.date)]
        let head = ResponseHead(status: status, fields: fields, contentLength: UInt64(body.readableBytes))
        // The responder has not seen a request whose body is malformed.
        currentExchange?.cancel()
        account.release(.request)
        sequel = .linger
        writer.isHTTP10 = false
        writer.write(head, body: body, isKeepAlive: false, sent: nil)
        closeAfterFlush()
    }

    /// Handles a half-closed connection whose remaining input cannot be processed any further.
    private func closeAfterEndOfInput() {
        if isIdle, !isBlockedOnWrites { closeAfterFlush() }
        if currentExchange?.wantsBody == true { close() }
    }

    // MARK: Responses

    func write(_ head: ResponseHead, body: ByteBuffer, sent: (() -> Void)?) {
        closeAfterLastRequest()
        writer.write(head, body: body, isKeepAlive: sequel == .nextRequest, sent: sent)
    }

    func startStream(_ head: ResponseHead, hasBody: Bool) {
        closeAfterLastRequest()
        let isOpenEnded = hasBody && head.contentLength == nil
        // HTTP/1.0 has no chunks, so only closing the connection ends such a body.
        if isOpenEnded, writer.isHTTP10, sequel == .nextRequest { sequel = .close }
        writer.startStream(head, isChunked: isOpenEnded && !writer.isHTTP10, isKeepAlive: sequel == .nextRequest)
    }

    private func closeAfterLastRequest() {
        if isInputClosed, input.readableBytes == 0 { sequel = .close }
    }

    func write(_ pieces: [OutputPiece], sent: (@Sendable (Bool) -> Void)?) { writer.writeBody(pieces, sent: sent) }

    func flush() {
        writer.flush()
        updateMemoryCharge(exactly: false)
    }

    func hasBacklog(beyond bytes: Int) -> Bool {
        guard writer.pendingWrites.maxUnsentBytes > bytes else { return false }
        // A single burst may exceed the limit, so only bytes that the socket does not accept count.
        writer.flush()
        updateMemoryCharge(exactly: true)
        return unsentBytes > bytes
    }

    /// Continues with the next request, or closes the connection.
    func endResponse() {
        guard currentExchange != nil else { return }
        writer.endResponse()
        isReused = true
        guard sequel == .nextRequest else { return closeAfterFlush() }
        state = .idle(deadline: listener.second + listener.limits.idleTimeoutSeconds)
        if input.readableBytes == 0 { lastUse = .now() }
        if isProcessing { return }
        flush()
        processSoonIfNeeded()
    }

    // MARK: Upgrades

    private var isUpgraded: Bool { if case .upgraded = state { true } else { false } }

    func switchProtocols(fields: HTTPFieldList, handlers: [any ChannelHandler]) {
        guard case .serving(let exchange) = state, let context, !isInputClosed else { return close() }
        state = .upgraded(exchange, isPaused: false)
        sequel = .linger
        do { try context.pipeline.syncOperations.addHandlers(handlers) } catch { return close() }
        writer.isHTTP10 = false
        writer.writeInterim(.switchingProtocols, fields: fields)
        flush()
        processSoonIfNeeded()
    }

    func setInputPaused(_ isPaused: Bool) {
        guard case .upgraded(let exchange, let wasPaused) = state, isPaused != wasPaused else { return }
        state = .upgraded(exchange, isPaused: isPaused)
        if !isPaused { processSoonIfNeeded() }
    }

    // MARK: Backpressure and memory

    /// Whether unsent output has exceeded the high watermark. The next request then waits until all of it is sent,
    /// because only then does the channel become writable again.
    private var isBlockedOnWrites: Bool {
        guard isIdle, !writer.isWritable else { return false }
        // The backlog may consist only of writes that have not been flushed yet.
        if writer.needsFlush { flush() }
        return !writer.isWritable
    }

    /// Whether to stop reading from the socket, because enough input is buffered or a body is waiting for memory.
    private var shouldDeferRead: Bool {
        if account.isWaiting(for: .request) { return true }
        if currentExchange?.isOpen == true || isAwaitingTimeSlice {
            return input.readableBytes > account.connection.allowance
        }
        return input.readableBytes > 0 && isBlockedOnWrites
    }

    /// Whether the client has to read a response, or to send the rest of a request.
    private var isWaitingForClient: Bool {
        if unsentBytes > 0 { return true }
        if isAwaitingTimeSlice { return false }
        return switch state {
        case .idle: input.readableBytes > 0
        case .serving(let exchange): exchange.wantsBody
        case .upgraded(let exchange, let isPaused): !isPaused && exchange.responderBytes > 0
        case .lingering, .closed: false
        }
    }

    func updateMemoryCharge(exactly: Bool) {
        if isEvicted { return }
        writer.updatePendingWrites(exactly: exactly, second: listener.second)
        let bytes = (currentExchange?.inputBytes ?? 0) + (input.readableBytes > 0 ? input.storageCapacity : 0)
        // A body that waits in its socket costs no more than the reads that brought its head.
        let isBounded = account.isWaiting(for: .request) && bytes <= 2 * HTTPServerLimits.maxPipelinedBytes
        if !account.charge(.input, bytes), !isBounded { evict() }
        if !account.charge(.output, writer.pendingWrites.allocatedBytes) { evict() }
    }

    /// The connection closes in a later tick, because the caller may be in the middle of a response.
    func evict() {
        if isEvicted { return }
        writer.context = nil
        listener.budget.recordEviction()
        listener.loop.assumeIsolated().execute(closeImmediately)
    }

    // MARK: Closing

    /// Called once a second.
    func checkDeadline() {
        updateMemoryCharge(exactly: true)
        if account.blocksOthers(isWaitingForClient: isWaitingForClient) { return evict() }
        let hasUnsent = unsentBytes > 0
        if hasUnsent, listener.second - writer.pendingWrites.lastProgress > listener.limits.writeTimeoutSeconds {
            return close()
        }
        switch state {
        // Between requests and before closing, the deadline applies only once the socket has accepted all output.
        case .idle(let deadline), .lingering(let deadline): if !hasUnsent, listener.second > deadline { close() }
        case .serving(let exchange): if exchange.isBodyOverdue { close() }
        case .upgraded, .closed: break
        }
    }

    /// Graceful shutdown: closes an idle connection now, and a busy one after its response.
    func drain() {
        if isIdle, input.readableBytes == 0 {
            closeAfterFlush()
        } else if sequel == .nextRequest {
            sequel = .close
        }
    }

    /// Closes once all output is sent. If the client may still be sending, it gets time to read the response first.
    private func closeAfterFlush() {
        state = .lingering(deadline: listener.second + listener.limits.writeTimeoutSeconds)
        input = ByteBuffer()
        let mode: CloseMode = sequel == .linger && !isInputClosed ? .output : .all
        writer.write(OutputPiece(ByteBuffer())) { [self] _ in
            guard case .lingering = state else { return }
            state = .lingering(deadline: listener.second + HTTPServerLimits.lingerSeconds)
            context?.close(mode: mode, promise: nil)
        }
        flush()
    }

    /// Closes the connection. In the middle of a response no close_notify is sent, so that the client can detect the
    /// truncation.
    func close() {
        if writer.needsFlush { flush() }
        guard tlsSession != nil, isIdle, unsentBytes == 0 else { return closeImmediately() }
        state = .lingering(deadline: listener.second + HTTPServerLimits.lingerSeconds)
        context?.close(promise: nil)
    }

    func abort() { closeImmediately() }

    /// Closes without close_notify, to free the connection slot or its memory at once.
    func closeImmediately() { (tlsSession?.socket ?? context)?.close(promise: nil) }
}
