import Fairness
import HTTPTransport
import NIOCore

/// Presents one HTTP/2 stream to the listener as a connection with one HTTP/1.1 request (`Listener.adoptStream`).
///
/// The stream's flow-control windows take the place of the socket's buffers, so the listener's backpressure, timeouts and memory
/// accounting apply to each stream separately.
///
/// `@unchecked Sendable`: `Channel` requires it. The channel is never passed on, and only its event loop uses it.
final class PlainRequestChannel: Channel, ChannelCore, @unchecked Sendable {
    let eventLoop: any EventLoop
    let remoteAddress: SocketAddress?
    private(set) lazy var pipeline = ChannelPipeline(channel: self)
    /// False from the time unsent bytes exceed the high watermark until all are sent, as for the listener's sockets.
    private(set) var isWritable = true
    /// Whether the listener has asked for more of the body. Until it does, the stream gets no WINDOW_UPDATE.
    private(set) var wantsInput = true

    /// Nil once the channel is closed.
    private var call: GRPCCall?
    private var request: PlainRequest
    private var hasSentHead = false
    private var bodyBytes = 0
    /// The promises of unsent writes, each with the value of `bodyBytes` after its write.
    private let promises = WorkQueue<(end: Int, promise: EventLoopPromise<Void>)>()
    private let closePromise: EventLoopPromise<Void>

    init(_ call: GRPCCall, _ request: PlainRequest) {
        self.call = call
        self.request = request
        eventLoop = call.eventLoop
        remoteAddress = call.remoteAddress
        closePromise = eventLoop.makePromise()
    }

    // MARK: Events of the stream

    func start(on listener: Listener, mustYield: Bool) {
        guard let call else { return }
        do {
            try listener.adoptStream(
                self, of: call.connection.socket, account: call.account, mustYield: mustYield)
        } catch {
            return abort(.refusedStream)
        }
        call.onInputEnd = { [self] in
            if let end = request.endOfBody { deliver(end) } else { abort(.protocolError) }
        }
        call.onEnd = { [self] in abort(.cancel) }
        deliver(request.takeHead())
    }

    func receive(_ content: ByteBuffer) {
        guard content.readableBytes > 0 else { return }
        if let bytes = request.translate(content) { deliver(bytes) } else { abort(.protocolError) }
    }

    private func deliver(_ bytes: ByteBuffer) {
        guard isActive, bytes.readableBytes > 0 else { return }
        wantsInput = false
        pipeline.syncOperations.fireChannelRead(NIOAny(bytes))
        if isActive { pipeline.read() }
    }

    /// Completes the writes that flow control has let through.
    func reportProgress() {
        while let call, !call.isClosed, let first = promises.first, first.end <= bodyBytes - call.unsentBytes {
            promises.popFirst()
            first.promise.succeed()
        }
        guard let call, !call.isClosed, !isWritable, call.unsentBytes == 0 else { return }
        isWritable = true
        pipeline.syncOperations.fireChannelWritabilityChanged()
    }

    /// Closes the channel, and resets the stream unless it has ended.
    private func abort(_ error: FrameErrorCode) {
        guard let call = call.take() else { return }
        if !call.isClosed {
            call.onEnd = nil
            call.connection.reset(call, error)
        }
        while let first = promises.popFirst() { first.promise.fail(ChannelError.ioOnClosedChannel) }
        pipeline.syncOperations.fireChannelInactive()
        closePromise.succeed()
        // The handler may be in the middle of a call.
        eventLoop.execute { self.removeHandlers(pipeline: self.pipeline) }
    }

    // MARK: Operations of the listener

    /// A response head always arrives whole, at the start of a write.
    func write0(_ data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard let call, !call.isClosed else {
            promise?.fail(ChannelError.ioOnClosedChannel)
            return
        }
        var bytes = unwrapData(data, as: ByteBuffer.self)
        if !hasSentHead {
            guard let head = PlainResponseHead(readingFrom: &bytes) else {
                abort(.internalError)
                promise?.fail(ChannelError.ioOnClosedChannel)
                return
            }
            hasSentHead = !head.isInterim
            call.connection.writeHead(head.fields, of: call)
        }
        bodyBytes += bytes.readableBytes
        if let promise { promises.append((bodyBytes, promise)) }
        call.connection.sendBody(bytes, for: call)
        if call.unsentBytes > GRPCLimits.writeLowWatermark { isWritable = false }
    }

    /// Output normally leaves at the end of the event-loop tick. A burst leaves now, because the listener judges a client by the
    /// bytes that remain after a flush.
    func flush0() {
        if let call, call.unsentBytes > GRPCLimits.writeHighWatermark { call.connection.writeOutput() }
        reportProgress()
    }

    func read0() {
        wantsInput = true
        if let call, !call.isClosed { call.connection.replenishWindow(call) }
    }

    func close0(error: any Error, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if mode == .output, hasSentHead, let call, !call.isClosed, call.unsentBytes == 0 {
            call.connection.finishPlainResponse(of: call)
        }
        abort(.cancel)
        promise?.succeed()
    }

    private struct Options: NIOSynchronousChannelOptions {
        let unsentBytes: Int

        func setOption<Option: ChannelOption>(_ option: Option, value: Option.Value) throws {
            throw ChannelError.operationUnsupported
        }

        func getOption<Option: ChannelOption>(_ option: Option) throws -> Option.Value {
            guard option is ChannelOptions.Types.BufferedWritableBytesOption, let value = unsentBytes as? Option.Value else {
                throw ChannelError.operationUnsupported
            }
            return value
        }
    }

    var syncOptions: (any NIOSynchronousChannelOptions)? { Options(unsentBytes: call?.unsentBytes ?? 0) }
    var isActive: Bool { call != nil }

    func remoteAddress0() throws -> SocketAddress {
        guard let remoteAddress else { throw ChannelError.operationUnsupported }
        return remoteAddress
    }

    // MARK: The remaining requirements of `Channel`

    var allocator: ByteBufferAllocator { ByteBufferAllocator() }
    var closeFuture: EventLoopFuture<Void> { closePromise.futureResult }
    var localAddress: SocketAddress? { nil }
    var parent: (any Channel)? { nil }
    // swift-format-ignore: NoLeadingUnderscores
    var _channelCore: any ChannelCore { self }

    func setOption<Option: ChannelOption>(_ option: Option, value: Option.Value) -> EventLoopFuture<Void> {
        eventLoop.makeFailedFuture(ChannelError.operationUnsupported)
    }

    func getOption<Option: ChannelOption>(_ option: Option) -> EventLoopFuture<Option.Value> {
        eventLoop.makeFailedFuture(ChannelError.operationUnsupported)
    }

    func localAddress0() throws -> SocketAddress { throw ChannelError.operationUnsupported }
    func register0(promise: EventLoopPromise<Void>?) { reject(promise) }
    func bind0(to: SocketAddress, promise: EventLoopPromise<Void>?) { reject(promise) }
    func connect0(to: SocketAddress, promise: EventLoopPromise<Void>?) { reject(promise) }
    func triggerUserOutboundEvent0(_ event: Any, promise: EventLoopPromise<Void>?) { reject(promise) }
    func channelRead0(_ data: NIOAny) {}
    func errorCaught0(error: any Error) { abort(.internalError) }

    private func reject(_ promise: EventLoopPromise<Void>?) { promise?.fail(ChannelError.operationUnsupported) }
}
