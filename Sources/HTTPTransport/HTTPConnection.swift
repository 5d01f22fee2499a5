import NIOCore

/// One client connection: bytes in, requests to the responder, answers out (RFC 9112).
///
/// The only handler of its channel. Requests are answered one at a time; what a pipelining client has sent ahead waits
/// in `input`, also while answers before it are not taken, and beyond a bound the socket is read no more. `+Memory`
/// charges it to the memory budget. Confined to the listener's loop.
final class HTTPConnection: ChannelDuplexHandler, Listed {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    enum Phase {
        case head
        /// The head is understood, `body` is arriving.
        case body(ParsedHead, BodyReader)
        /// The responder has the request.
        case answering
        /// The head of a stream is sent.
        case streaming
        /// The last answer is sent: input is thrown away until the client closes.
        case lingering
        case closed
    }

    enum BodyReader {
        case bytes(remaining: Int)
        case chunked(ChunkedBody)
    }

    let listener: Listener
    var position = 0
    var number: UInt64 = 0
    var deadline = Int.max

    var phase = Phase.head
    var input = ByteBuffer()
    var body = ByteBuffer()
    var parser: HeadParser

    /// Counts requests; an exchange with an older number is over.
    var generation: UInt64 = 0
    var commonFields = ByteBuffer()
    /// The responder's.
    var memory: AnyObject?
    var onClose: (() -> Void)?
    var onInputClosed: (() -> Void)?
    /// What the answer must know of its request.
    var isHead = false
    var isHTTP10 = false
    var isKeepAlive = true
    /// True when bytes of the request are still to come that nobody will use.
    var leavesInput = false
    var streamIsChunked = false
    /// The handlers of another protocol get the input, unless they have paused it.
    var isUpgraded = false
    var isInputPaused = false
    /// The stream has a length, and is sent whole to who has ended its side; of any other nobody waits for more.
    var hasLength = false

    /// The system takes no more than `notSentBytesMax`.
    private var isSystemLimited = false

    var context: ChannelHandlerContext?
    var remoteAddress: [UInt8] = []
    var isProcessing = false
    var needsFlush = false
    /// The socket of a stream, for `HTTPConnection+Streams`; negative before there is one.
    var descriptor: CInt = -1
    /// A chunk of a stream that waits for the flush outside of the channel.
    var heldChunk: ByteBuffer?
    /// The channel was given parts of the stream, and may not have sent all of them yet: at most so many bytes.
    var mayHaveUnsentParts = false
    var unflushedBytes = 0
    var isReadHeld = false
    var isInputClosed = false
    /// In the listener's `turns`.
    var waitsForTurn = false
    /// For a large body in service, with the listener's second in which it was granted.
    var bodyReservation: (reservation: MemoryReservation, since: Int)?
    var isWaitingForPlace = false
    /// The listener's second in which bytes last came.
    private(set) var lastReceived = 0
    /// A large body is announced and none of it has come.
    var placeWanted: Int?
    let account: MemoryAccount
    var pendingWrites: PendingWrites
    /// The memory of the request that is arriving or in service; zero for a small one in service.
    var requestBytes = (head: 0, body: 0)
    /// See `HTTPExchange.chargeBuffered`.
    var responderCharge = (buffered: 0, state: 0)
    /// Nil in clear.
    private(set) var encryption: Encryption?
    private var sealedWriter: SealedWriter?

    init(listener: Listener) {
        self.listener = listener
        account = MemoryAccount(budget: listener.budget)
        pendingWrites = PendingWrites(account: account)
        parser = HeadParser(bytesMax: listener.limits.headBytesMax, fieldsMax: listener.limits.headFieldsMax)
    }

    var eventLoop: any EventLoop { listener.loop }

    var isAnswering: Bool {
        switch phase {
        case .answering, .streaming: true
        case .head, .body, .lingering, .closed: false
        }
    }

    /// Before it comes into its channel.
    func encrypt(_ encryption: Encryption, _ writer: SealedWriter) {
        self.encryption = encryption
        sealedWriter = writer
    }

    /// False from the moment when more than a little is unsent until all of it is gone.
    var isWritable: Bool { context.map { $0.channel.isWritable && sealedWriter?.isWritable ?? true } ?? true }

    /// Bytes that the socket has not taken; none when the channel is closed, which is all that can fail here.
    var unsentNow: Int {
        guard let channel = context?.channel else { return 0 }
        return ((try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0) + (sealedWriter?.bytes ?? 0)
    }

    // Events of the channel.

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        listener.budget.register(account) { [weak self] in self?.closeAtOnce() }
        deadline = listener.second + listener.limits.headSecondsMax
        // On a port with two protocols this handler comes when the first bytes do.
        if context.channel.isActive { noteRemoteAddress(context) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        // Also the end of a channel that never became active.
        listener.remove(self)
        closeAccount()
        self.context = nil
    }

    private func closeAccount() {
        leavePlace()
        pendingWrites.update(unsent: 0, second: listener.second)
        account.close()
    }

    func channelActive(context: ChannelHandlerContext) {
        noteRemoteAddress(context)
        context.fireChannelActive()
    }

    private func noteRemoteAddress(_ context: ChannelHandlerContext) {
        remoteAddress = ClientAddress.text(context.remoteAddress)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var arrived = unwrapInboundIn(data)
        account.recordTransfer(arrived.readableBytes)
        lastReceived = listener.second
        switch phase {
        case .lingering, .closed: return
        case .head, .body, .answering, .streaming: break
        }
        if input.readableBytes == 0 {
            input = arrived
        } else {
            withInput { $0.writeBuffer(&arrived) }
        }
        process()
    }

    /// Changes `input` outside of this object. Where some access to a property lasts for a call, the program checks each one, every time; there
    /// are dozens a request.
    @discardableResult
    func withInput<Value>(_ body: (inout ByteBuffer) -> Value) -> Value {
        var bytes = ByteBuffer()
        swap(&bytes, &input)
        defer { input = bytes }
        return body(&bytes)
    }

    /// Holding back a read makes the kernel's buffer, and then the client, wait.
    func read(context: ChannelHandlerContext) {
        if mustHoldRead { isReadHeld = true } else { context.read() }
    }

    /// From the handlers of another protocol.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        needsFlush = true
        give(unwrapOutboundIn(data), to: context, promise: promise)
    }

    func flush(context: ChannelHandlerContext) { flush() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .some(.inputClosed) = event as? ChannelEvent else {
            context.fireUserInboundEventTriggered(event)
            return
        }
        isInputClosed = true
        // A client that has sent its requests and shut its side down still gets the answers; a watcher is taken for gone.
        switch phase {
        case .answering:
            if input.readableBytes == 0 { isKeepAlive = false }
            tellInputClosed()
        case .head, .body: process()
        case .streaming where hasLength: break
        case .streaming, .lingering, .closed: close()
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if isWritable {
            noteHeld()
            // A long answer may have taken longer than the deadline set when it was written.
            if deadline != Int.max { deadline = max(deadline, listener.second + listener.limits.writeSecondsMax) }
            if case .head = phase, input.readableBytes > 0 || isReadHeld || isInputClosed { processSoon() }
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
        heldChunk = nil
        closeAccount()
        listener.remove(self)
        onInputClosed = nil
        let told = onClose
        onClose = nil
        tell(told)
        context.fireChannelInactive()
    }

    func tellInputClosed() {
        let told = onInputClosed
        onInputClosed = nil
        tell(told)
    }

    /// Tells the responder in a turn of its own: a connection also ends in the middle of a write, and who writes may be in the middle of
    /// something that must not change meanwhile.
    private func tell(_ told: (() -> Void)?) {
        guard let told else { return }
        let bound = NIOLoopBound(told, eventLoop: eventLoop)
        eventLoop.execute { bound.value() }
    }

    /// Who is in the middle of an answer gets no farewell: without one it knows that this is not its end.
    func close() {
        guard let encryption else {
            context?.close(promise: nil)
            return
        }
        guard case .head = phase, pendingWrites.unsentBytes == 0 else { return encryption.socket.close() }
        phase = .lingering
        deadline = listener.second + HTTPServerLimits.lingerSeconds
        context?.close(promise: nil)
    }

    /// - Parameter length: nil: of a stream, which may be as far ahead of its client as the system allows.
    func limitSystem(forAnswerOf length: UInt64?) {
        let mustLimit = length.map { $0 > HTTPServerLimits.notSentBytesMax || isSystemLimited } ?? false
        guard mustLimit != isSystemLimited else { return }
        isSystemLimited = mustLimit
        // Not for a unix socket. 0 is what the system does by itself.
        try? context?.channel.syncOptions?.setOption(.tcpOption(.notSentLowWater), value: mustLimit ? HTTPServerLimits.notSentBytesMax : 0)
    }

    /// Without a farewell: somebody needs its place.
    func closeAtOnce() { if let encryption { encryption.socket.close() } else { context?.close(promise: nil) } }

    /// Called once a second.
    func checkDeadline() {
        noteHeld(exactly: true)
        yieldPlaceIfSlow()
        let hasUnsent = pendingWrites.unsentBytes > 0
        if hasUnsent, listener.second - pendingWrites.lastProgress > listener.limits.writeSecondsMax { return close() }
        // Between requests and at the end, time counts from the last byte taken.
        if !hasUnsent || isReceivingBody, listener.second > deadline { close() }
    }

    var isReceivingBody: Bool {
        if case .body = phase { true } else { false }
    }

    /// The listener is going: idle connections close now, others after their answer.
    func drain() {
        if case .head = phase, input.readableBytes == 0 { endAfterSending() } else { isKeepAlive = false }
    }
}
