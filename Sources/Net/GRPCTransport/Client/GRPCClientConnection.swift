import HTTPTransport
import NIOCore

/// An HTTP/2 connection of `GRPCClient`, with prior knowledge. It carries one call at a time, so it needs no scheduling
/// of streams, and closing it cancels that call. Confined to the event loop.
package final class GRPCClientConnection: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer
    private typealias Failure = GRPCClient.Failure

    /// TCP provides the backpressure, so the window only has to be large enough not to slow a download.
    private static let receiveWindow = 16 << 20
    private static let maxHeaderBytes = 64 << 10
    /// Shorter than the time after which load balancers silently drop an idle connection.
    private static let idleTimeout = TimeAmount.seconds(30)

    private enum State {
        case idle
        case awaitingHead(StreamID)
        case inBody(StreamID)
    }

    let server: HTTPURL
    /// Nil once the connection is closed.
    private var context: ChannelHandlerContext?
    private var state = State.idle
    private var hasSettings = false
    /// Completed by the server's SETTINGS.
    private var readiness: EventLoopPromise<Void>?
    private var call: GRPCClientCall?
    private let keepAlive: GRPCClient.KeepAlive?
    /// Runs only during a call, because a server takes pings on an idle connection for abuse.
    private var pingTimer: Scheduled<Void>?
    private var silentSince = NIODeadline.distantPast
    private var isPingUnanswered = false
    /// The call's deadline, or the idle timeout.
    private var timer: Scheduled<Void>?
    /// Whether the server takes no call after the current one.
    private var hasGoAway = false
    private let session: HTTP2Session

    var isOpen: Bool { context != nil }
    var isIdle: Bool { isOpen && call == nil && readiness == nil }

    package init(to server: HTTPURL, keepAlive: GRPCClient.KeepAlive? = nil) {
        self.server = server
        self.keepAlive = keepAlive
        let settings = HTTP2Session.Settings(
            streamWindow: Self.receiveWindow, connectionWindow: Self.receiveWindow,
            maxHeaderListBytes: Self.maxHeaderBytes)
        session = HTTP2Session(.client, settings)
    }

    /// The stream of the current call, once it is sent.
    private var stream: StreamID? {
        switch state {
        case .idle: nil
        case .awaitingHead(let stream), .inBody(let stream): stream
        }
    }

    private var hasHead: Bool { if case .inBody = state { true } else { false } }

    package func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    package func begin(_ call: GRPCClientCall, until deadline: NIODeadline) {
        self.call = call
        call.connection = self
        scheduleClose(at: deadline)
        noteLiveness()
        checkLiveness()
        send()
    }

    /// Sends the preface, and succeeds when the server has answered with its SETTINGS.
    func awaitSettings(until deadline: NIODeadline, on loop: any EventLoop) -> EventLoopFuture<Void> {
        guard isOpen else { return loop.makeFailedFuture(unprocessed("EOF")) }
        if hasSettings { return loop.makeSucceededVoidFuture() }
        let promise = readiness ?? loop.makePromise(of: Void.self)
        readiness = promise
        scheduleClose(at: deadline)
        send()
        return promise.futureResult
    }

    func closeIfUnused() {
        if call == nil { close(CancellationError()) }
    }

    /// Closes the connection, and fails its call with the error.
    func close(_ error: any Error) {
        timer.take()?.cancel()
        pingTimer.take()?.cancel()
        readiness.take()?.fail(error)
        call.take()?.end(.failure(error))
        context.take()?.close(promise: nil)
    }

    private func scheduleClose(at deadline: NIODeadline) {
        timer?.cancel()
        timer = context?.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
            self.close(HTTPClientError.timedOut(.total, address: self.server.hostHeader))
        }
    }

    /// The error for a call that the server has not processed, and that is therefore safe to repeat.
    private func unprocessed(_ reason: String) -> HTTPClientError {
        .connectFailed(address: server.address.description, reason: reason)
    }

    // MARK: Pings

    private func noteLiveness() {
        silentSince = context?.eventLoop.now ?? silentSince
        isPingUnanswered = false
    }

    /// Pings a silent server, or gives it up if it has ignored the ping.
    private func checkLiveness() {
        pingTimer.take()?.cancel()
        guard let keepAlive, let call, let loop = context?.eventLoop else { return }
        // While the consumer lags, nothing is read, so the silence is not the server's.
        if !call.wantsInput { noteLiveness() }
        if isPingUnanswered {
            return handleLoss(.connectionBroken(reason: "keepalive ping failed to receive ACK within timeout"))
        }
        isPingUnanswered = loop.now >= silentSince + keepAlive.interval
        let next = isPingUnanswered ? loop.now + keepAlive.timeout : silentSince + keepAlive.interval
        pingTimer = loop.assumeIsolated().scheduleTask(deadline: next) { self.checkLiveness() }
        guard isPingUnanswered else { return }
        session.sendPing()
        send()
    }

    // MARK: Sending

    /// Writes the pending frames, and as much of the request as flow control allows.
    private func send() {
        if let call, stream == nil, hasSettings || call.isIdempotent {
            guard let stream = session.sendRequest(call.fields, body: call.body) else {
                return close(unprocessed("the connection takes no more calls"))
            }
            state = .awaitingHead(stream)
        }
        let output = session.takeOutput(into: ByteBuffer(), maxBytes: .max)
        if output.readableBytes > 0 { context?.writeAndFlush(wrapOutboundOut(output), promise: nil) }
    }

    // MARK: Receiving

    package func read(context: ChannelHandlerContext) { readIfWanted() }

    func readIfWanted() {
        if call?.wantsInput ?? true { context?.read() }
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard isOpen else { return }
        noteLiveness()
        session.receive(unwrapInboundIn(data))
        do {
            try handleEvents()
            send()
            // Sending can close a stream too.
            try handleEvents()
            if session.hasEnded { throw hasSettings ? Failure.invalidResponse : .unsupported }
        } catch {
            close(error)
        }
    }

    package func channelInactive(context: ChannelHandlerContext) { handleLoss(.closedEarly(headReceived: hasHead)) }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        handleLoss(HTTPClientError(reading: error, headReceived: hasHead))
    }

    /// A call that is not idempotent is sent only after the server's SETTINGS.
    private func handleLoss(_ error: HTTPClientError) { close(hasSettings ? error : unprocessed("\(error)")) }

    private func handleEvents() throws {
        while isOpen, let event = session.events.popFirst() {
            switch event {
            case .settings(isAcknowledgement: false):
                hasSettings = true
                guard let readiness = readiness.take() else { break }
                scheduleClose(at: .now() + Self.idleTimeout)
                readiness.succeed()
            case .goAway(let lastStream):
                // The server still finishes the streams up to the one that it names (RFC 9113 §6.8).
                hasGoAway = true
                guard let stream, stream <= lastStream else {
                    throw unprocessed("the server is closing the connection")
                }
            case .headers(let id, let block) where id == stream:
                try handleHeaders(block, of: id)
            case .data(let id, let bytes) where id == stream:
                guard hasHead else { throw Failure.invalidResponse }
                call?.receive(bytes)
            case .endOfData(let id) where id == stream:
                throw HTTPClientError.closedEarly(headReceived: true)
            case .closed(let id, let code) where id == stream:
                throw code == .refusedStream
                    ? unprocessed("the server rejected the stream")
                    : .connectionBroken(reason: "the server reset the stream")
            case .settings, .headers, .data, .endOfData, .closed, .sent, .ping:
                break
            }
        }
    }

    private func handleHeaders(_ block: HeaderBlock, of stream: StreamID) throws(Failure) {
        let fields = block.fields
        func field(_ name: String) -> String { fields.first { $0.name == name }?.value ?? "" }
        if !hasHead, case let status = Int(field(":status")) ?? 0, status != 200 {
            // A proxy cannot reach its server, which gRPC reports as UNAVAILABLE.
            throw (502...504).contains(status)
                ? .status(code: GRPCStatus.Code.unavailable.rawValue, message: "a proxy returned HTTP \(status)")
                : .httpStatus(status)
        }
        state = .inBody(stream)
        guard block.endsStream else { return }
        guard let code = Int(field("grpc-status")), let call = call.take() else { throw .invalidResponse }
        // A stream whose request has not ended would stay open.
        let isReusable = call.body.ending != nil && call.body.unsentBytes == 0 && !hasGoAway
        state = .idle
        pingTimer.take()?.cancel()
        if isReusable { scheduleClose(at: .now() + Self.idleTimeout) } else { close(CancellationError()) }
        call.end(code == 0 ? .success(()) : .failure(Failure.status(code: code, message: field("grpc-message"))))
    }
}
