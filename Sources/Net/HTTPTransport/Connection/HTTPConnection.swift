import NIOCore

/// One HTTP/1.1 server connection (RFC 9112): parses requests, passes them to the responder and writes the responses.
///
/// Requests are served one at a time. Pipelined requests wait in `input`, also while earlier responses are unread, and above a
/// limit the socket is no longer read. `HTTPConnection+Memory.swift` charges the buffers to the memory budget. Confined to the
/// listener's event loop.
///
/// A request over HTTP/2 gets an instance of its own (`Listener.adoptStream`), so that both versions share one parser and one set
/// of limits.
final class HTTPConnection: ChannelDuplexHandler, ConnectionListElement {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    enum Phase {
        case head
        /// The head has been parsed and the body is arriving.
        case body(ParsedHead, BodyReader)
        /// The request has been passed to the responder.
        case responding
        /// The head of a streamed response has been written.
        case streaming
        /// The last response has been written; input is discarded until the client closes.
        case lingering
        case closed
    }

    enum BodyReader {
        case bytes(remaining: Int)
        case chunked(ChunkedBody)
    }

    let listener: Listener
    var position = 0
    /// The start of the connection, or the last time at which all its requests had been answered.
    var lastUse = NIODeadline.now()
    /// The `Listener.second` after which the connection times out; `Int.max` while the client waits for the server.
    var deadline = Int.max

    var phase = Phase.head
    var input = ByteBuffer()
    var body = ByteBuffer()
    var parser: HeadParser

    /// Incremented for each request. An exchange with an older generation has ended.
    var generation: UInt64 = 0
    /// Whether an earlier request on this connection has got its response.
    var isReused = false
    var commonFields = ByteBuffer()
    /// See `HTTPExchange.responderState`.
    var responderState: AnyObject?
    var onClose: (() -> Void)?
    var onInputClosed: (() -> Void)?
    /// Properties of the current request that affect its response.
    var isHead = false
    var isHTTP10 = false
    var isKeepAlive = true
    /// Whether the client may still send request bytes that will be discarded.
    var hasUnreadInput = false
    var streamIsChunked = false
    /// The handlers of another protocol get the input, unless they have paused it.
    var isUpgraded = false
    var isInputPaused = false
    /// A stream with a `Content-Length` is sent in full to a client that has half-closed. Any other stream ends on a half-close.
    var streamHasContentLength = false

    /// Whether `TCP_NOTSENT_LOWAT` limits the kernel's unsent bytes to `maxKernelUnsentBytes`.
    private var isNotSentLowWaterSet = false

    var context: ChannelHandlerContext?
    var remoteAddress: [UInt8] = []
    var isProcessing = false
    var needsFlush = false
    /// The socket's file descriptor for direct writes; negative until it is known.
    var descriptor: CInt = -1
    /// A stream chunk that will be written directly to the socket at the next flush.
    var pendingChunk: ByteBuffer?
    /// Whether the channel may still hold unsent parts of the stream; `unflushedBytes` is their upper bound.
    var mayHaveUnsentParts = false
    var unflushedBytes = 0
    var isReadDeferred = false
    var isInputClosed = false
    /// Whether the connection is queued in the listener's `FairScheduler`.
    var isAwaitingTimeSlice = false
    /// The request in service, if it is a GET. It can be served again, so its response need not be kept while it waits for memory.
    var repeatableRequest: HTTPRequest?
    let account: MemoryAccount
    var pendingWrites: PendingWrites
    /// The memory of the current request, as far as it has no reservation; zero for a small one in service.
    var requestBytes = 0
    /// See `HTTPExchange.chargeInput`.
    var responderBytes = 0
    /// Whether the connection is about to be closed for its memory, and takes no more output.
    var isEvicted = false
    /// Nil for a plaintext connection.
    private(set) var tlsSession: TLSSessionInfo?
    private var tlsWriteBuffer: TLSWriteBuffer?
    /// The HTTP/2 connection of which the channel is one stream; nil for HTTP/1.1.
    let carrier: AcceptedSocket?
    let isHTTP2: Bool

    init(listener: Listener, account: MemoryAccount, carrier: AcceptedSocket? = nil) {
        self.listener = listener
        self.carrier = carrier
        isHTTP2 = carrier != nil
        self.account = account
        pendingWrites = PendingWrites(account: account)
        parser = HeadParser(maxBytes: listener.limits.maxHeadBytes, maxFields: listener.limits.maxHeadFields)
    }

    var eventLoop: any EventLoop { listener.loop }

    var isResponding: Bool {
        switch phase {
        case .responding, .streaming: true
        case .head, .body, .lingering, .closed: false
        }
    }

    var idleSince: NIODeadline? {
        if tlsSession?.hasCertificate == true || account.connection.hasUser { return nil }
        let isTransferring = (pendingWrites.unsentBytes > 0 || account[.request] > 0) && !account.isStalled
        return listener.limits.isMetricsPort || deadline != .max && !isTransferring ? lastUse : nil
    }

    /// Must be called before the handler is added to its pipeline.
    func attachTLS(_ tlsSession: TLSSessionInfo, _ writer: TLSWriteBuffer) {
        self.tlsSession = tlsSession
        tlsWriteBuffer = writer
    }

    /// False from the time unsent output exceeds the high watermark until all of it is sent.
    var isWritable: Bool { context.map { $0.channel.isWritable && tlsWriteBuffer?.isWritable ?? true } ?? true }

    /// Bytes that the socket has not accepted yet. The query fails only for a closed channel, which counts as zero.
    var currentUnsentBytes: Int {
        guard let channel = context?.channel else { return 0 }
        return ((try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0) + (tlsWriteBuffer?.queuedBytes ?? 0)
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        deadline = listener.second + listener.limits.headTimeoutSeconds
        // On a port with two protocols, this handler is added only after the first bytes have arrived.
        if context.channel.isActive { remoteAddress = ClientAddress.text(context.remoteAddress) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        // This also covers a channel that never became active.
        listener.remove(self)
        closeAccount()
        self.context = nil
    }

    private func closeAccount() {
        pendingWrites.update(unsent: 0, second: listener.second)
        account.close()
    }

    func channelActive(context: ChannelHandlerContext) {
        remoteAddress = ClientAddress.text(context.remoteAddress)
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var received = unwrapInboundIn(data)
        // Sending does not make up for not reading.
        if pendingWrites.unsentBytes == 0 { account.recordTransfer(received.readableBytes) }
        switch phase {
        case .lingering, .closed: return
        case .head, .body, .responding, .streaming: break
        }
        if input.readableBytes == 0 {
            input = received
        } else {
            withInput { $0.writeBuffer(&received) }
        }
        process()
    }

    /// Mutates `input` through a local variable. An `inout` access to a class property that spans a call needs a runtime
    /// exclusivity check, and there would be dozens per request.
    @discardableResult
    func withInput<Value>(_ body: (inout ByteBuffer) -> Value) -> Value {
        var bytes = ByteBuffer()
        swap(&bytes, &input)
        defer { input = bytes }
        return body(&bytes)
    }

    /// Deferring a read fills the kernel's receive buffer, which applies backpressure to the client.
    func read(context: ChannelHandlerContext) {
        if shouldDeferRead { isReadDeferred = true } else { context.read() }
    }

    /// Receives the writes of an upgraded protocol's handlers.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        needsFlush = true
        enqueueWrite(unwrapOutboundIn(data), to: context, promise: promise)
    }

    func flush(context: ChannelHandlerContext) { flush() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .some(.inputClosed) = event as? ChannelEvent else {
            context.fireUserInboundEventTriggered(event)
            return
        }
        isInputClosed = true
        // A client that half-closes after its requests still gets the responses. A watcher that does so is treated as
        // disconnected.
        switch phase {
        case .responding:
            if input.readableBytes == 0 { isKeepAlive = false }
            notifyInputClosed()
        case .head, .body: process()
        case .streaming where streamHasContentLength: break
        case .streaming, .lingering, .closed: close()
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if isWritable {
            updateMemoryCharge()
            // Sending a large response may have outlasted the deadline that was set when it was written.
            if deadline != Int.max { deadline = max(deadline, listener.second + listener.limits.writeTimeoutSeconds) }
            if case .head = phase, input.readableBytes > 0 || isReadDeferred || isInputClosed { processSoon() }
            if isUpgraded, input.readableBytes > 0 { processSoon() }
        }
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { close() }

    func channelInactive(context: ChannelHandlerContext) {
        phase = .closed
        generation &+= 1
        input = ByteBuffer()
        body = ByteBuffer()
        pendingChunk = nil
        closeAccount()
        listener.remove(self)
        onInputClosed = nil
        scheduleCallback(onClose.take())
        context.fireChannelInactive()
    }

    func notifyInputClosed() { scheduleCallback(onInputClosed.take()) }

    /// Runs the responder's callback in a later event-loop tick. A write can close the connection synchronously, and the callback
    /// must not re-enter the writer.
    private func scheduleCallback(_ callback: (() -> Void)?) {
        if let callback { eventLoop.assumeIsolated().execute(callback) }
    }

    /// Closes the connection. In the middle of a response no close_notify is sent, so that the client can detect the truncation.
    func close() {
        guard tlsSession != nil, case .head = phase, pendingWrites.unsentBytes == 0 else { return closeImmediately() }
        phase = .lingering
        deadline = listener.second + HTTPServerLimits.lingerSeconds
        context?.close(promise: nil)
    }

    /// - Parameter length: Nil for a stream, which may fill the kernel's whole send buffer.
    func updateNotSentLowWater(forResponseLength length: UInt64?) {
        let mustLimit = length.map { $0 > HTTPServerLimits.maxKernelUnsentBytes || isNotSentLowWaterSet } ?? false
        guard mustLimit != isNotSentLowWaterSet else { return }
        isNotSentLowWaterSet = mustLimit
        // Fails for a Unix domain socket. 0 restores the kernel's default.
        try? context?.channel.syncOptions?.setOption(
            .tcpOption(.notSentLowWater), value: mustLimit ? HTTPServerLimits.maxKernelUnsentBytes : 0)
    }

    /// Closes without close_notify, to free the connection slot or its memory at once.
    func closeImmediately() { (tlsSession?.socket ?? context)?.close(promise: nil) }

    /// Called once a second.
    func checkDeadline() {
        updateMemoryCharge(exactly: true)
        if account.blocksOthers(isWaitingForClient: isWaitingForClient) { return evict() }
        let hasUnsent = pendingWrites.unsentBytes > 0
        if hasUnsent, listener.second - pendingWrites.lastProgress > listener.limits.writeTimeoutSeconds { return close() }
        // Between requests and before closing, the deadline applies only once the socket has accepted all output.
        if !hasUnsent || isReceivingBody, listener.second > deadline { close() }
    }

    var isReceivingBody: Bool {
        if case .body = phase { true } else { false }
    }

    /// Graceful shutdown: closes an idle connection now, and a busy one after its response.
    func drain() {
        if case .head = phase, input.readableBytes == 0 { closeAfterFlush() } else { isKeepAlive = false }
    }
}
