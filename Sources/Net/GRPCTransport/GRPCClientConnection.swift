import HTTPTransport
import NIOCore

/// An HTTP/2 connection of `GRPCClient`, with prior knowledge. It carries one call at a time, so it needs no scheduling of
/// streams, and closing it cancels that call. Confined to the event loop.
package final class GRPCClientConnection: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer
    private typealias Failure = GRPCClient.Failure

    /// HTTP/2's initial values (RFC 9113 §6.5.2).
    private static let maxFrameBytes = 16384
    private static let initialWindow = 65535
    /// TCP provides the backpressure, so the window only has to be large enough not to slow a download.
    private static let receiveWindow = 16 << 20
    private static let maxHeaderBytes = 64 << 10
    /// Shorter than the time after which load balancers silently drop an idle connection.
    private static let idleTimeout = TimeAmount.seconds(30)

    private enum State {
        case idle, awaitingHead, inBody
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
    /// The stream of the current or next call, and the last one that the server accepts.
    private var (stream, lastStream): (UInt32, UInt32) = (1, 0x7fff_ffff)
    private var (input, output, headerBlock) = (ByteBuffer(), ByteBuffer(), ByteBuffer())
    private var endsWithHeaders = false
    /// Flow control. The stream's credit is relative to `streamWindow`, which the server can change at any time.
    private var (connectionCredit, streamCredit, streamWindow) = (initialWindow, 0, initialWindow)
    private var unacknowledgedBytes = 0
    private var (encoder, decoder) = (HPACKWriter(), HeaderDecoder())

    var isOpen: Bool { context != nil }
    var isIdle: Bool { isOpen && call == nil && readiness == nil }

    package init(to server: HTTPURL, keepAlive: GRPCClient.KeepAlive? = nil) {
        self.server = server
        self.keepAlive = keepAlive
        decoder.maxListBytes = Self.maxHeaderBytes
        output.writeString("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        output.writeFrameHeader(12, FrameType.settings)
        output.writeMultipleIntegers(
            FrameSetting.enablePush, 0 as UInt32, FrameSetting.initialWindowSize, UInt32(Self.receiveWindow))
        output.writeWindowUpdate(Self.receiveWindow, stream: 0)
    }

    package func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    package func begin(_ call: GRPCClientCall, until deadline: NIODeadline) {
        (self.call, call.connection) = (call, self)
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
        writeFrame(FrameType.ping, 0, 0, ByteBuffer(integer: 0 as UInt64))
        send()
    }

    // MARK: Sending

    /// Writes the pending frames, and as much of the request as flow control allows.
    private func send() {
        if let call, hasSettings || call.isIdempotent {
            if state == .idle { writeHeaders(of: call) }
            writeBody(of: call)
        }
        guard output.readableBytes > 0 else { return }
        context?.writeAndFlush(wrapOutboundOut(exchange(&output, with: ByteBuffer())), promise: nil)
    }

    private func writeHeaders(of call: GRPCClientCall) {
        (state, streamCredit) = (.awaitingHead, 0)
        var block = ByteBuffer()
        encoder.write(call.fields, into: &block)
        var type = FrameType.headers
        while block.readableBytes > 0, let part = block.readSlice(length: min(block.readableBytes, Self.maxFrameBytes)) {
            writeFrame(type, block.readableBytes == 0 ? FrameFlag.endHeaders : 0, stream, part)
            type = FrameType.continuation
        }
    }

    private func writeBody(of call: GRPCClientCall) {
        while true {
            let count = min(connectionCredit, streamWindow + streamCredit, Self.maxFrameBytes, call.unsent.readableBytes)
            guard count > 0, let part = call.unsent.readSlice(length: count) else { return }
            connectionCredit -= count
            streamCredit -= count
            writeFrame(FrameType.data, call.halfCloses && call.unsent.readableBytes == 0 ? FrameFlag.endStream : 0, stream, part)
        }
    }

    private func writeFrame(_ type: UInt8, _ flags: UInt8, _ stream: UInt32, _ payload: ByteBuffer) {
        output.writeFrameHeader(payload.readableBytes, type, flags, stream)
        output.writeImmutableBuffer(payload)
    }

    // MARK: Receiving

    package func read(context: ChannelHandlerContext) { readIfWanted() }

    func readIfWanted() {
        if call?.wantsInput ?? true { context?.read() }
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard isOpen else { return }
        noteLiveness()
        input.writeImmutableBuffer(unwrapInboundIn(data))
        do {
            while isOpen, let header = FrameHeader(input) {
                guard hasSettings || header.type == FrameType.settings else { throw Failure.unsupported }
                guard header.length <= Self.maxFrameBytes else { throw Failure.invalidResponse }
                guard let payload = input.readPayload(of: header) else { break }
                try handle(header, payload)
            }
            input.discardReadBytes()
            send()
        } catch {
            close(error)
        }
    }

    package func channelInactive(context: ChannelHandlerContext) { handleLoss(.closedEarly(headReceived: state == .inBody)) }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        handleLoss(HTTPClientError(reading: error, headReceived: state == .inBody))
    }

    private func handleLoss(_ error: HTTPClientError) { close(hasSettings ? error : unprocessed("\(error)")) }

    private func handle(_ header: FrameHeader, _ frame: ByteBuffer) throws {
        var payload = frame
        let isAcknowledgement = header.has(FrameFlag.endStream)
        switch header.type {
        case FrameType.settings where !isAcknowledgement:
            while let (name, value) = payload.readMultipleIntegers(as: (UInt16, UInt32).self) {
                if name == FrameSetting.initialWindowSize { streamWindow = Int(value) }
                if name == FrameSetting.headerTableSize { encoder.limitTable(to: Int(value)) }
            }
            writeFrame(FrameType.settings, FrameFlag.endStream, 0, ByteBuffer())
            hasSettings = true
            if let readiness = readiness.take() {
                scheduleClose(at: .now() + Self.idleTimeout)
                readiness.succeed()
            }
        case FrameType.ping where !isAcknowledgement: writeFrame(FrameType.ping, FrameFlag.endStream, 0, payload)
        case FrameType.windowUpdate:
            let bytes = Int(payload.readInteger(as: UInt32.self) ?? 0)
            // Bounded, so that no number of updates overflows the sum.
            if header.stream == 0 {
                connectionCredit = min(connectionCredit + bytes, 1 << 40)
            } else if header.stream == stream {
                streamCredit = min(streamCredit + bytes, 1 << 40)
            }
        case FrameType.reset where header.stream == stream:
            let isRefused = payload.readInteger() == FrameErrorCode.refusedStream.rawValue
            throw isRefused
                ? unprocessed("the server rejected the stream") : .connectionBroken(reason: "the server reset the stream")
        case FrameType.goAway:
            // The server still finishes the streams up to the one that it names (RFC 9113 §6.8).
            lastStream = min(payload.readInteger() ?? 0, stream)
            if state == .idle || lastStream < stream { throw unprocessed("the server is closing the connection") }
        case FrameType.headers, FrameType.continuation:
            if header.type == FrameType.headers { endsWithHeaders = header.has(FrameFlag.endStream) }
            headerBlock.writeImmutableBuffer(try Self.content(of: payload, header))
            guard header.stream == stream, state != .idle, headerBlock.readableBytes <= Self.maxHeaderBytes else {
                throw Failure.invalidResponse
            }
            if header.has(FrameFlag.endHeaders) { try handleHeaders() }
        case FrameType.data:
            guard header.stream == stream, state == .inBody else { throw Failure.invalidResponse }
            unacknowledgedBytes += header.length
            if unacknowledgedBytes > Self.receiveWindow / 2 {
                for stream in [0, stream] { output.writeWindowUpdate(unacknowledgedBytes, stream: stream) }
                unacknowledgedBytes = 0
            }
            call?.receive(try Self.content(of: payload, header))
            if header.has(FrameFlag.endStream) { throw HTTPClientError.closedEarly(headReceived: true) }
        default: break
        }
    }

    private func handleHeaders() throws(Failure) {
        var ignored = RequestHeaders()
        let block = Array(headerBlock.readableBytesView)
        headerBlock.clear()
        decoder.discardFields()
        do { try decoder.decode(block.span, into: &ignored) } catch { throw .invalidResponse }
        func field(_ name: String) -> String { decoder.fields.first { $0.name == name }?.value ?? "" }
        if state == .awaitingHead, case let status = Int(field(":status")) ?? 0, status != 200 {
            // A proxy cannot reach its server, which gRPC reports as UNAVAILABLE.
            throw (502...504).contains(status)
                ? .status(code: 14, message: "a proxy returned HTTP \(status)") : .httpStatus(status)
        }
        state = .inBody
        guard endsWithHeaders else { return }
        guard let code = Int(field("grpc-status")), let call = call.take() else { throw .invalidResponse }
        call.end(code == 0 ? .success(()) : .failure(Failure.status(code: code, message: field("grpc-message"))))
        // A stream whose request has not ended would stay open.
        guard call.halfCloses, call.unsent.readableBytes == 0, stream < lastStream else { return close(CancellationError()) }
        (state, stream) = (.idle, stream + 2)
        pingTimer.take()?.cancel()
        scheduleClose(at: .now() + Self.idleTimeout)
    }

    /// The payload without its padding and priority.
    private static func content(of frame: ByteBuffer, _ header: FrameHeader) throws(Failure) -> ByteBuffer {
        guard header.type != FrameType.continuation else { return frame }
        var payload = frame
        let padding = header.has(FrameFlag.padded) ? Int(payload.readInteger(as: UInt8.self) ?? .max) : 0
        let skipped = header.type == FrameType.headers && header.has(FrameFlag.priority) ? 5 : 0
        guard let content = payload.getSlice(at: payload.readerIndex + skipped, length: payload.readableBytes - skipped - padding)
        else { throw .invalidResponse }
        return content
    }
}
