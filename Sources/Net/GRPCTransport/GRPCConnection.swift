import Fairness
import HTTPTransport
import NIOCore

/// One HTTP/2 server connection (RFC 9113), implementing the subset that gRPC needs.
///
/// A call has no channel, task or timer of its own: a unary call costs one header decode, one object and its share of a write.
/// `+Frames` parses input, `+Calls` manages calls and `+Sending` writes output. The responder is called only while the
/// connection's state is consistent. Confined to the event loop.
final class GRPCConnection: ChannelDuplexHandler, EvictableConnection {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    let server: GRPCServer
    let socket: AcceptedSocket
    /// See `GRPCCall.responderState`.
    var responderState: AnyObject?
    var remoteAddress: SocketAddress?
    var context: ChannelHandlerContext?

    // Input.
    var input = ByteBuffer()
    var headerDecoder = HeaderDecoder()
    /// A header block that awaits CONTINUATION frames, with its stream, flags and frame count.
    var partialHeaderBlock: (stream: UInt32, flags: UInt8, frames: Int, block: ByteBuffer)?
    var hasSettings = false
    /// Bytes received since the last WINDOW_UPDATE for the connection.
    var receivedBytes = 0
    /// The calls that wait for a turn, and whether this connection is in the server's `waitingConnections`.
    let waitingCalls = WorkQueue<GRPCCall>()
    var isWaitingForTurn = false
    /// The rest of `GRPCLimits.freeMessagesPerRead`.
    var freeMessages = GRPCLimits.freeMessagesPerRead
    private var isReading = false
    private var isReadDeferred = false

    // Calls.
    var calls: [UInt32: GRPCCall] = [:]
    /// The most recent call, cached because the next DATA frame is usually for it.
    var latestCall: GRPCCall?
    /// The highest stream that the client has opened, including those that are ignored while draining.
    var lastStream: UInt32 = 0
    /// The last stream that GOAWAY reports. It must not increase after the first GOAWAY (RFC 9113 §6.8).
    var lastProcessedStream: UInt32 = 0
    /// Includes cancelled calls that the responder still holds.
    var liveCallCount = 0
    var callsWithDeadline = 0
    /// Whether the connection sends even while the server is not serving.
    private var isExempt = false
    /// The streams after this one were opened within the last 100 ms.
    private(set) var settled = (stream: UInt32(0), time: NIODeadline.distantPast)
    /// Plain HTTP requests since the last flush.
    var burstRequests = 0

    // Output.
    var out = ByteBuffer()
    var headerWriter = HPACKWriter()
    /// Flow-control windows for sending: that of the connection, and the initial one of a new stream.
    var sendWindow = 65_535
    var initialStreamWindow = 65_535
    let memory: ConnectionMemory
    /// For the connection's own buffers, as opposed to those of its calls.
    let account: MemoryAccount
    /// The last write, if it has filled the socket.
    private var blockedBytes = 0 { didSet { server.blockedBytes += blockedBytes - oldValue } }
    /// Calls with unsent bytes and an open window.
    let sendableCalls = WorkQueue<GRPCCall>()
    /// Calls that have become writable and have not been notified yet.
    var newlyWritable: [GRPCCall] = []
    /// Whether the server is serving and the channel is writable.
    var isSocketWritable = true
    private var isFlushing = false
    private var isFlushScheduled = false
    private var stalledSince: Int?

    /// No new calls are accepted, and the connection closes after the last one.
    private(set) var isDraining = false
    private(set) var isClosing = false
    /// Frames received in the current second that did no useful work. `sentFrames` counts those sent.
    private var overheadFrames = 0
    private var secondsClosing = 0
    /// Seconds since the last input from the client.
    private var silentSeconds = 0
    var sentFrames = 0
    private var lastPing: NIODeadline?
    /// Pings that came too early since the client was last sent a response.
    private var earlyPings = 0

    /// Time allowed for sending the last bytes of a closing connection.
    private static let closeTimeoutSeconds = 5
    /// While clients are rejected: the time from the preface to a probe's request. It needs no round trip, and delays a failover.
    private static let firstRequestTimeout = TimeAmount.milliseconds(200)

    init(server: GRPCServer, socket: AcceptedSocket, channel: any Channel) {
        self.server = server
        self.socket = socket
        memory = ConnectionMemory(server.budget, of: channel, commonName: socket.commonName)
        account = MemoryAccount(memory)
        headerDecoder.maxListBytes = server.limits.maxHeaderListBytes
    }

    private var isServing: Bool { server.isServing || isExempt }

    func exempt() {
        if !exchange(&isExempt, with: true) { updateWritability() }
    }

    var idleSince: NIODeadline? { calls.isEmpty && blockedBytes == 0 && !memory.hasUser ? settled.time : nil }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        remoteAddress = context.remoteAddress
        // Fails for a Unix domain socket.
        try? context.channel.syncOptions?.setOption(.tcpOption(.notSentLowWater), value: HTTPServerLimits.maxKernelUnsentBytes)
        isSocketWritable = isServing
        writeSettings()
        flushSoon()
        guard server.exemptPaths != nil else { return }
        server.loop.assumeIsolated().scheduleTask(in: Self.firstRequestTimeout) { [self] in
            if !isServing, !isClosing { socket.close() }
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        tearDown()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isClosing { return }
        silentSeconds = 0
        let buffer = unwrapInboundIn(data)
        if isSocketWritable { account.recordTransfer(buffer.readableBytes) }
        if input.readableBytes == 0 { input = buffer } else { withInput { $0.writeImmutableBuffer(buffer) } }
        if case let now = server.loop.now, now > settled.time + .milliseconds(100) { settled = (lastStream, now) }
        isReading = true
        readFrames()
        // Release the read buffer.
        if input.readableBytes == 0 { input = ByteBuffer() } else { withInput { $0.discardReadBytes() } }
        if input.isMostlyUnused { input = ByteBuffer(bytes: input.readableBytesView) }
    }

    /// Like `write`, but for `input`.
    @discardableResult
    func withInput<Value>(_ body: (inout ByteBuffer) -> Value) -> Value {
        var bytes = ByteBuffer()
        swap(&bytes, &input)
        defer { input = bytes }
        return body(&bytes)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if !isWaitingForTurn { freeMessages = GRPCLimits.freeMessagesPerRead }
        // The end of the input gets here too, and an unoptimized SwiftNIO asserts if a failed write then closes the channel.
        if exchange(&isReading, with: false) { flush() }
        context.fireChannelReadComplete()
    }

    /// Stops reading from a client that does not read its responses, because further requests would only produce more.
    func read(context: ChannelHandlerContext) {
        if !isSocketWritable, out.readableBytes > GRPCLimits.writeBytes { isReadDeferred = true } else { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        updateWritability()
        context.fireChannelWritabilityChanged()
    }

    /// Resumes writing if possible. Any moment of writability resets the stall timer, because a client that reads at full speed
    /// may never be writable at a tick.
    func updateWritability() {
        isSocketWritable = isServing && context?.channel.isWritable ?? false
        if isSocketWritable { (stalledSince, blockedBytes) = (nil, 0) }
        if isSocketWritable, !isFlushing { flushSoon() }
    }

    func channelInactive(context: ChannelHandlerContext) {
        tearDown()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { socket.close() }

    private func tearDown() {
        isClosing = true
        server.remove(self)
        for call in Array(calls.values) { cancel(call) }
        latestCall = nil
        sendableCalls.removeAll()
        waitingCalls.removeAll()
        (newlyWritable, blockedBytes) = ([], 0)
        (input, out, partialHeaderBlock) = (ByteBuffer(), ByteBuffer(), nil)
        account.close()
    }

    // MARK: Memory

    /// Charges a partial frame, a partial header block, and frames that the socket has not accepted.
    private func updateCharge() {
        let bytes = input.readableBytes + (partialHeaderBlock?.block.storageCapacity ?? 0) + out.readableBytes + blockedBytes
        // Any client needs a frame in each direction.
        if !account.charge(.input, bytes), bytes - blockedBytes > 2 * GRPCLimits.maxFrameBytes { evict() }
    }

    private func evict() {
        server.budget.recordEviction()
        socket.close()
    }

    private func evictStalledCalls() {
        guard isServing else { return }
        // The listener judges a plain HTTP request.
        let stalled = calls.values.filter {
            $0.plainRequest == nil && $0.account.blocksOthers(isWaitingForClient: $0.isWaitingForClient)
        }
        for call in stalled { evict(call) }
        if account.blocksOthers(isWaitingForClient: account[.input] > 0) { evict() }
    }

    // MARK: Writing

    /// Flushes at the end of the current read, or else of the event-loop tick.
    func flushSoon() {
        if isReading || isFlushScheduled { return }
        isFlushScheduled = true
        server.flushSoon(self)
    }

    /// Must not be called from within the responder.
    func flush() {
        isFlushScheduled = false
        guard !isFlushing, !isClosing, let context else { return }
        burstRequests = 0
        writeOutput()
        if isReadDeferred, isSocketWritable {
            isReadDeferred = false
            context.read()
        }
        notifyNewlyWritable()
        updateCharge()
        if isDraining, !isClosing, calls.isEmpty, out.readableBytes == 0 {
            isClosing = true
            closeAfter(ByteBuffer())
        }
    }

    /// Passes queued output to the socket. Unlike `flush`, it runs no callbacks.
    func writeOutput() {
        guard !isFlushing, !isClosing, let context else { return }
        isFlushing = true
        var remainingBytes = GRPCLimits.maxBytesPerTick
        let isShort = server.blockedBytes > server.budget.baseBytes / 16
        let maxBytes =
            isShort ? GRPCLimits.shortWriteBytes : socket.isEncrypted ? GRPCLimits.tlsWriteBytes : GRPCLimits.writeBytes
        while isSocketWritable {
            fillOutput(until: maxBytes)
            if out.readableBytes == 0 { break }
            remainingBytes -= out.readableBytes
            let written = exchange(&out, with: ByteBuffer())
            account.recordTransfer(written.readableBytes)
            context.writeAndFlush(wrapOutboundOut(isShort ? ByteBuffer(bytes: written.readableBytesView) : written), promise: nil)
            if !isSocketWritable, !isClosing { blockedBytes = isShort ? written.readableBytes : written.storageCapacity }
            server.recycleBuffer(written)
            if remainingBytes <= 0 {
                flushSoon()
                break
            }
        }
        isFlushing = false
    }

    /// Requests come first: a busy watch could otherwise keep its own cancellation waiting.
    private func notifyNewlyWritable() {
        guard !newlyWritable.isEmpty else { return }
        for call in exchange(&newlyWritable, with: []) where !call.isClosed {
            if let plainRequest = call.plainRequest {
                plainRequest.reportProgress()
                continue
            }
            if call.hasUndelivered { resumeInput(of: call) }
            if !call.isClosed, call.isWritable { call.onWritable?() }
        }
    }

    // MARK: Closing

    /// Handles a connection error: sends GOAWAY, ignores further input and closes.
    func fail(_ error: FrameErrorCode, _ text: StaticString = "") {
        if isClosing { return }
        isClosing = true
        writeGoAway(error, text)
        closeAfter(exchange(&out, with: ByteBuffer()))
    }

    private func closeAfter(_ last: ByteBuffer) {
        guard let context else { return }
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolated().whenComplete { _ in self.context?.close(promise: nil) }
        context.writeAndFlush(wrapOutboundOut(last), promise: promise)
    }

    /// Graceful shutdown: sends GOAWAY, so that the client retries later calls elsewhere.
    func drain() {
        if isDraining || isClosing { return }
        isDraining = true
        writeGoAway(.none, "")
        flushSoon()
    }

    /// Like `drain`, but also ends the streams, which would keep the connection open.
    func dismiss() {
        guard isServing else { return socket.close() }
        exempt()
        drain()
        for call in Array(calls.values) where !call.isUnary && call.plainRequest == nil && !call.isClosed {
            abort(call, 14, "transport is closing")
        }
    }

    /// Counts a frame that costs work but makes no progress, as a defense against floods.
    ///
    /// - Returns: False if the limit is exceeded; the connection is then closing.
    func countOverheadFrame(times: Int = 1) -> Bool {
        if times == 0 { return true }
        overheadFrames += times
        if overheadFrames <= server.limits.maxOverheadFrames + 4 * sentFrames { return true }
        fail(.enhanceYourCalm, "too_many_pings")
        return false
    }

    /// Enforces `GRPCLimits.minPingNanoseconds`. As in gRPC's keepalive specification, two early pings are tolerated.
    ///
    /// - Returns: False if the connection is closing.
    func countPing() -> Bool {
        guard server.limits.minPingNanoseconds > 0 else { return true }
        let now = NIODeadline.now()
        defer { lastPing = now }
        if sentFrames > 0 {
            earlyPings = 0
        } else if let lastPing, (now - lastPing).nanoseconds < server.limits.minPingNanoseconds {
            earlyPings += 1
        }
        if earlyPings > 2 { fail(.enhanceYourCalm, "too_many_pings") }
        return earlyPings <= 2
    }

    /// Called once a second.
    func tick() {
        if sentFrames > 0 { earlyPings = 0 }
        (overheadFrames, sentFrames) = (0, 0)
        if isClosing {
            secondsClosing += 1
            if secondsClosing > Self.closeTimeoutSeconds { socket.close() }
        } else if isSocketWritable || !isServing {
            stalledSince = nil
        } else if let stalledSince {
            if server.second - stalledSince > server.limits.writeTimeoutSeconds { socket.close() }
        } else {
            stalledSince = server.second
        }
        evictStalledCalls()
        releaseCancelledCalls()
        keepAlive()
    }

    /// A cancelled call is no longer charged, but a queue that the client keeps blocked would retain it and its headers.
    private func releaseCancelledCalls() {
        sendableCalls.removeAll(where: \.isClosed)
        waitingCalls.removeAll(where: \.isClosed)
    }

    /// Detects a hung client with PINGs. Its kernel keeps TCP alive, so it would otherwise keep its connection, watches and
    /// position in a lock queue.
    private func keepAlive() {
        let (interval, timeout) = (server.limits.keepAliveSeconds, server.limits.keepAliveTimeoutSeconds)
        // A PING would not reach a client that reads nothing; `writeTimeoutSeconds` covers that case.
        guard interval > 0, timeout > 0, isSocketWritable, !isClosing else {
            silentSeconds = 0
            return
        }
        defer { silentSeconds += 1 }
        if silentSeconds - interval >= timeout { return socket.close() }
        guard silentSeconds == interval else { return }
        write { out in
            out.writeFrameHeader(8, FrameType.ping)
            out.writeInteger(UInt64(0))
        }
        flushSoon()
    }
}
