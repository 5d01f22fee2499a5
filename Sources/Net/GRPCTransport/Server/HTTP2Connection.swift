import HTTPTransport
import NIOCore

/// One HTTP/2 server connection. It moves bytes between the socket and its `HTTP2Session`, and gives each stream to a
/// `GRPCCall` or a `PlainStream`.
///
/// A stream has no channel, task or timer of its own. Confined to the event loop.
final class HTTP2Connection: ChannelDuplexHandler, EvictableConnection {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum State: Equatable {
        case open
        /// GOAWAY is sent. New streams are ignored, and the connection closes after the last one.
        case draining
        /// The last bytes are on their way, since that `GRPCServer.second`.
        case closing(since: Int)
    }

    /// When the output is passed to the socket next.
    private enum Flush {
        case none
        case afterRead
        case afterTick
    }

    let server: GRPCServer
    let socket: AcceptedSocket
    let session: HTTP2Session
    let memory: ConnectionMemory
    /// See `GRPCCall.responderState`.
    var responderState: AnyObject?
    /// Includes the streams of cancelled calls that the responder still holds.
    var liveStreamCount = 0
    private(set) var remoteAddress: SocketAddress?

    private var context: ChannelHandlerContext?
    private var state = State.open
    /// For the connection's own buffers, as opposed to those of its streams.
    private let account: MemoryAccount
    private var streams: [StreamID: HTTP2Stream] = [:]
    private var callsWithDeadline = 0
    private var windowUpdates: [HTTP2Stream] = []
    /// The last stream that the client has opened, and the last one that was not ignored.
    private var lastStream: StreamID = 0
    private var lastProcessedStream: StreamID = 0
    private var lastInput = NIODeadline.distantPast
    private var pings: PingTracker
    private var resetFilter = EarlyResetFilter()
    /// Whether the connection sends even while the server is not serving.
    private var isExempt = false
    private var nextFlush = Flush.none
    private var isWriting = false
    private var isReadDeferred = false
    /// The last write, if it has filled the socket.
    private var blockedBytes = 0 { didSet { server.blockedBytes += blockedBytes - oldValue } }
    /// The `GRPCServer.second` since which the socket has been full.
    private var stalledSince: Int?

    /// Time allowed for sending the last bytes of a closing connection.
    private static let closeTimeoutSeconds = 5
    /// While clients are rejected: the time from the preface to a probe's request. It needs no round trip, and delays a
    /// failover.
    private static let firstRequestTimeout = TimeAmount.milliseconds(200)
    /// With more unsent frames, a client that does not read is not read from either. Its requests would only produce
    /// more.
    private static let maxQueuedFrames = 256
    /// The approximate memory of such a frame.
    private static let queuedFrameBytes = 256
    /// The input that is decoded before its streams are admitted. HPACK can expand it 2,000 times.
    private static let maxSliceBytes = 4 << 10

    init(server: GRPCServer, socket: AcceptedSocket, channel: any Channel) {
        self.server = server
        self.socket = socket
        memory = ConnectionMemory(server.budget, of: channel, commonName: socket.commonName)
        account = MemoryAccount(memory)
        pings = PingTracker(server.limits)
        let settings = HTTP2Session.Settings(
            streamWindow: server.firstWindow, connectionWindow: GRPCLimits.connectionWindow,
            maxHeaderListBytes: server.limits.maxHeaderListBytes, maxConcurrentStreams: server.limits.announcedMaxCalls)
        session = HTTP2Session(.server, settings)
    }

    var idleSince: NIODeadline? { streams.isEmpty && blockedBytes == 0 && !memory.hasUser ? lastInput : nil }

    private var isServing: Bool { server.isServing || isExempt }
    private var isClosing: Bool { if case .closing = state { true } else { false } }
    private var isWritable: Bool { isServing && !isClosing && context?.channel.isWritable == true }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        remoteAddress = context.remoteAddress
        // Fails for a Unix domain socket.
        try? context.channel.syncOptions?.setOption(
            .tcpOption(.notSentLowWater), value: HTTPServerLimits.maxKernelUnsentBytes)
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
        var bytes = unwrapInboundIn(data)
        lastInput = server.loop.now
        pings.recordInput()
        if isWritable { account.recordTransfer(bytes.readableBytes) }
        nextFlush = .afterRead
        resetFilter.apply(to: &bytes)
        while !isClosing, let slice = bytes.readSlice(length: min(bytes.readableBytes, Self.maxSliceBytes)),
            slice.readableBytes > 0
        {
            session.receive(slice)
            handleEvents()
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        // The end of the input gets here too, and an unoptimized SwiftNIO asserts if a failed write then closes the
        // channel.
        if nextFlush == .afterRead { flush() }
        context.fireChannelReadComplete()
    }

    func read(context: ChannelHandlerContext) {
        if !isWritable, session.queuedFrameCount > Self.maxQueuedFrames {
            isReadDeferred = true
        } else {
            context.read()
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        resumeWriting()
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        tearDown()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { socket.close() }

    private func tearDown() {
        state = .closing(since: server.second)
        server.remove(self)
        for stream in Array(streams.values) { stream.close(isComplete: false) }
        session.events.removeAll()
        windowUpdates = []
        blockedBytes = 0
        account.close()
    }

    // MARK: Streams

    private func handleEvents() {
        while !isClosing, let event = session.events.popFirst() {
            switch event {
            case .headers(let id, let block) where id > lastStream:
                lastStream = id
                openStream(id, block)
            case .headers(let id, let trailers):
                if trailers.endsStream {
                    streams[id]?.handler?.receiveEnd()
                } else {
                    streams[id]?.reset(.protocolError)
                }
            case .data(let id, let bytes):
                guard let stream = streams[id] else { break }
                stream.handler?.receive(bytes)
                updateWindowSoon(of: stream)
            case .endOfData(let id): streams[id]?.handler?.receiveEnd()
            case .sent(let id, let bytes):
                pings.recordResponse()
                streams[id]?.handleSent(bytes: bytes)
            case .closed(let id, _): streams[id]?.close(isComplete: false)
            // The windows of the streams that the client has opened so far shrink only now.
            case .settings(isAcknowledgement: true): for stream in streams.values { updateWindowSoon(of: stream) }
            case .ping: if !pings.admitPing(at: server.loop.now) { close(.enhanceYourCalm, reason: "too_many_pings") }
            case .settings, .goAway: break
            }
        }
    }

    private func openStream(_ id: StreamID, _ block: HeaderBlock) {
        // After GOAWAY the client knows that later streams were not processed, and retries them elsewhere.
        guard state == .open else { return }
        let head = StreamHead(block, usualPath: server.lastPath)
        defer { if server.exemptPaths != nil { drain() } }
        if let paths = server.exemptPaths {
            exempt()
            if let head, head.isGRPC, !paths.contains(head.path) { return }
        }
        lastProcessedStream = id
        guard let head else { return session.reset(id, .protocolError) }
        guard liveStreamCount < server.limits.maxCalls else { return session.reset(id, .refusedStream) }
        if head.isGRPC {
            beginCall(id, head)
        } else if let listener = socket.listener {
            beginPlainRequest(id, PlainHead(head), on: listener)
        } else {
            reject(id, .unsupportedMediaType, GRPCStatus(.invalidArgument, "invalid gRPC request content-type"))
        }
    }

    private func beginCall(_ id: StreamID, _ head: StreamHead) {
        guard head.method == "POST" else {
            let text = "http2Server.operateHeaders parsed a :method field which should be POST"
            return reject(id, .methodNotAllowed, GRPCStatus(.internalError, text))
        }
        server.lastPath = head.path
        let metadata = CallMetadata(head)
        guard !metadata.hasMalformedTimeout else {
            return reject(id, .badRequest, GRPCStatus(.internalError, "malformed grpc-timeout"))
        }
        let call = GRPCCall(HTTP2Stream(id, of: self), path: head.path, metadata: metadata)
        if let user = server.responder.knownUser(of: call) {
            call.account.identify(as: user)
            account.identify(as: user)
        }
        guard admit(call.stream, for: call, bytes: GRPCLimits.callOverheadBytes + 2 * metadata.keptBytes) else {
            return
        }
        if let timeout = metadata.timeout {
            let deadline = NIODeadline.now() + timeout
            call.deadline = deadline
            callsWithDeadline += 1
            server.scheduleDeadline(deadline)
        }
        server.responder.begin(call)
        if !head.hasBody { call.receiveEnd() }
    }

    private func beginPlainRequest(_ id: StreamID, _ head: PlainHead, on listener: Listener) {
        exempt()
        guard !listener.isDraining else { return session.reset(id, .refusedStream) }
        let stream = HTTP2Stream(id, of: self)
        let plain = PlainStream(stream, on: listener)
        if admit(stream, for: plain, bytes: GRPCLimits.callOverheadBytes + head.bytes) { plain.begin(head) }
    }

    /// Answers a request that is no valid call, as grpc-go does.
    private func reject(_ id: StreamID, _ http: HTTPStatus, _ status: GRPCStatus) {
        session.sendHeaders(status.wholeResponse(http), on: id, endsStream: true)
    }

    /// Returns false if the stream is beyond its caller's share of the memory, and has been rejected.
    private func admit(_ stream: HTTP2Stream, for handler: any HTTP2StreamHandler, bytes: Int) -> Bool {
        guard stream.account.reserve(.call, bytes) else {
            server.budget.recordEviction()
            session.reset(stream.id, .refusedStream)
            return false
        }
        stream.handler = handler
        streams[stream.id] = stream
        return true
    }

    func remove(_ stream: HTTP2Stream) {
        streams[stream.id] = nil
        // A dictionary never shrinks by itself, and only the streams in it are charged.
        if streams.capacity > 512 + 8 * streams.count {
            streams = Dictionary(uniqueKeysWithValues: streams.lazy.map { ($0.key, $0.value) })
        }
        if state == .draining, streams.isEmpty { flushSoon() }
    }

    /// The window is computed at the next flush. Until then, the session may have counted data that the stream has not
    /// seen.
    func updateWindowSoon(of stream: HTTP2Stream) {
        guard stream.isOpen, !stream.isWindowUpdateScheduled else { return }
        stream.isWindowUpdateScheduled = true
        windowUpdates.append(stream)
        flushSoon()
    }

    private var calls: [GRPCCall] { streams.values.compactMap { $0.handler as? GRPCCall } }

    func removeDeadline(of call: GRPCCall) {
        if call.deadline.take() != nil { callsWithDeadline -= 1 }
    }

    /// Ends the calls whose deadline has passed.
    ///
    /// - Returns: The earliest deadline of the remaining calls.
    func expireCalls(_ now: NIODeadline) -> NIODeadline? {
        guard callsWithDeadline > 0 else { return nil }
        let calls = calls
        for call in calls where call.deadline ?? .distantFuture <= now {
            call.abort(GRPCStatus(.deadlineExceeded, "context deadline exceeded"), orReset: .cancel)
        }
        return calls.lazy.compactMap(\.deadline).min()
    }

    // MARK: Writing

    /// Notes that a stream has given the session a part of its response.
    func handleResponse() {
        pings.recordResponse()
        flushSoon()
    }

    /// Flushes at the end of the current read, or else of the event-loop tick.
    func flushSoon() {
        guard nextFlush == .none else { return }
        nextFlush = .afterTick
        server.flushSoon(self)
    }

    /// Any moment of writability resets the stall timer, because a client that reads at full speed may never be
    /// writable at a tick.
    func resumeWriting() {
        guard isWritable else { return }
        stalledSince = nil
        blockedBytes = 0
        if !isWriting { flushSoon() }
    }

    private func exempt() {
        if !exchange(&isExempt, with: true) { resumeWriting() }
    }

    /// Must not be called from within the responder.
    func flush() {
        nextFlush = .none
        guard !isWriting, !isClosing else { return }
        for stream in windowUpdates {
            stream.isWindowUpdateScheduled = false
            if let bytes = stream.handler?.wantedWindow, bytes > 0 { session.openWindow(of: stream.id, to: bytes) }
        }
        windowUpdates.removeAll(keepingCapacity: windowUpdates.count <= 64)
        writeToSocket()
        if isReadDeferred, isWritable {
            isReadDeferred = false
            context?.read()
        }
        handleEvents()
        updateMemoryCharge()
        if session.hasEnded || state == .draining && streams.isEmpty && !session.hasOutput { closeAfter(ByteBuffer()) }
    }

    /// Passes queued output to the socket. Unlike `flush`, it leaves the notification of the streams for later.
    func writeOutput() {
        guard !isWriting else { return }
        writeToSocket()
        flushSoon()
    }

    private func writeToSocket() {
        isWriting = true
        defer { isWriting = false }
        let isShort = server.blockedBytes > server.budget.baseBytes / 16
        let usualBytes = socket.isEncrypted ? GRPCLimits.tlsWriteBytes : GRPCLimits.writeBytes
        let maxBytes = isShort ? GRPCLimits.shortWriteBytes : usualBytes
        var remainingBytes = GRPCLimits.maxBytesPerTick
        while isWritable, session.hasOutput, let context {
            guard remainingBytes > 0 else { return flushSoon() }
            let output = session.takeOutput(into: server.takeBuffer(), maxBytes: maxBytes)
            defer { server.recycleBuffer(output) }
            guard output.readableBytes > 0 else { return }
            remainingBytes -= output.readableBytes
            account.recordTransfer(output.readableBytes)
            let written = isShort ? ByteBuffer(bytes: output.readableBytesView) : output
            context.writeAndFlush(wrapOutboundOut(written), promise: nil)
            if !isWritable, !isClosing { blockedBytes = written.storageCapacity }
        }
    }

    // MARK: Memory and timers

    /// Charges a partial header block, and the frames that the socket has not accepted.
    private func updateMemoryCharge() {
        let sessionBytes = session.partialBlockBytes + session.queuedFrameCount * Self.queuedFrameBytes
        // Any client needs a frame in each direction.
        if !account.charge(.input, sessionBytes + blockedBytes), sessionBytes > 32 << 10 { evict() }
    }

    private func evict() {
        server.budget.recordEviction()
        socket.close()
    }

    /// Called once a second.
    func tick() {
        if case .closing(let since) = state {
            if server.second - since > Self.closeTimeoutSeconds { socket.close() }
            return
        }
        stalledSince = isWritable || !isServing ? nil : stalledSince ?? server.second
        if let stalledSince, server.second - stalledSince > server.limits.writeTimeoutSeconds { return socket.close() }
        if isServing {
            for stream in Array(streams.values) { stream.handler?.tick() }
            if account.blocksOthers(isWaitingForClient: account[.input] > 0) { return evict() }
        }
        switch pings.tick(isWritable: isWritable) {
        case .none: break
        case .close: socket.close()
        case .sendPing:
            session.sendPing()
            flushSoon()
        }
    }

    // MARK: Closing

    /// Graceful shutdown: sends GOAWAY, so that the client retries later calls elsewhere.
    func drain() {
        guard state == .open else { return }
        state = .draining
        session.sendGoAway(lastStream: lastProcessedStream)
        flushSoon()
    }

    /// Like `drain`, but also ends the streaming calls, which would keep the connection open.
    func dismiss() {
        guard isServing else { return socket.close() }
        exempt()
        drain()
        for call in calls where !call.isUnary && !call.isClosed {
            call.abort(GRPCStatus(.unavailable, "transport is closing"))
        }
    }

    /// Ends the connection of a client that has broken a rule.
    private func close(_ code: HTTP2ErrorCode, reason: String) {
        session.sendGoAway(lastStream: lastProcessedStream, code, reason: reason)
        closeAfter(session.takeOutput(into: ByteBuffer(), maxBytes: GRPCLimits.writeBytes))
    }

    private func closeAfter(_ last: ByteBuffer) {
        guard !isClosing, let context else { return }
        state = .closing(since: server.second)
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolated().whenComplete { _ in self.context?.close(promise: nil) }
        context.writeAndFlush(wrapOutboundOut(last), promise: promise)
    }
}
