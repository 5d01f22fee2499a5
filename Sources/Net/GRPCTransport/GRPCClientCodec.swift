import HTTPTransport
import NIOCore
import NIOHTTP1

/// Lets `HTTPClient` make one gRPC call: sends its request as the only stream of an HTTP/2 connection, with prior knowledge.
///
/// The response body is the server's length-prefixed messages. As in gRPC-Web, the call's status follows them as one more message
/// with the flag `statusFlag`. Its text is the code, a space, and the percent-encoded `grpc-message`.
final class GRPCClientCodec: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = HTTPClientResponsePart
    typealias OutboundIn = HTTPClientRequestPart
    typealias OutboundOut = ByteBuffer

    static let statusFlag: UInt8 = 0x80
    /// The HTTP status that stands for a server without HTTP/2. No part of the request has been sent to it.
    static let unsupportedStatus = HTTPResponseStatus.httpVersionNotSupported

    private static let stream: UInt32 = 1
    /// HTTP/2's initial values (RFC 9113 §6.5.2).
    private static let maxFrameBytes = 16384
    private static let initialWindow = 65535
    /// TCP provides the backpressure, so the window only has to be large enough not to slow a download.
    private static let receiveWindow = 16 << 20
    private static let maxHeaderBytes = 64 << 10

    private enum State {
        case awaitingSettings, awaitingHead, inBody, finished
    }

    private let scheme: String
    private var state = State.awaitingSettings
    private var (input, output, headerBlock, body) = (ByteBuffer(), ByteBuffer(), ByteBuffer(), ByteBuffer())
    private var unsentFields: [PlainField] = []
    private var (isRequestComplete, isRequestSent, endsWithHeaders) = (false, false, false)
    /// The bytes that flow control allows are the smaller of these, less `sentBytes`.
    private var (connectionCredit, streamCredit, streamWindow) = (initialWindow, 0, initialWindow)
    private var (sentBytes, unacknowledgedBytes) = (0, 0)
    private var decoder = HeaderDecoder()

    init(isEncrypted: Bool) {
        scheme = isEncrypted ? "https" : "http"
        decoder.maxListBytes = Self.maxHeaderBytes
        output.writeString("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        output.writeFrameHeader(12, FrameType.settings)
        output.writeMultipleIntegers(
            FrameSetting.enablePush, 0 as UInt32, FrameSetting.initialWindowSize, UInt32(Self.receiveWindow))
        writeWindowUpdate(Self.receiveWindow, stream: 0)
    }

    // MARK: Sending

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        switch unwrapOutboundIn(data) {
        case .head(let head):
            let authority = head.headers.first(name: "Host") ?? ""
            unsentFields = [
                (":method", "POST"), (":scheme", scheme), (":authority", authority), (":path", head.uri), ("te", "trailers"),
            ]
            for (name, value) in head.headers where !["Host", "Connection", "Content-Length"].contains(name) {
                unsentFields.append((name.lowercased(), value))
            }
        case .body(.byteBuffer(let bytes)): body.writeImmutableBuffer(bytes)
        case .body(.fileRegion): break
        case .end:
            isRequestComplete = true
            send(context)
        }
        promise?.succeed()
    }

    private func send(_ context: ChannelHandlerContext) {
        if state != .awaitingSettings, isRequestComplete { writeRequest() }
        guard output.readableBytes > 0 else { return }
        let bytes = output
        output = ByteBuffer()
        context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    /// Writes as much of the request as flow control allows.
    private func writeRequest() {
        var (writer, block) = (HPACKWriter(), ByteBuffer())
        writer.write(unsentFields, into: &block)
        unsentFields = []
        var type = FrameType.headers
        while block.readableBytes > 0, let part = block.readSlice(length: min(block.readableBytes, Self.maxFrameBytes)) {
            writeFrame(type, block.readableBytes == 0 ? FrameFlag.endHeaders : 0, Self.stream, part)
            type = FrameType.continuation
        }
        while !isRequestSent {
            let allowed = min(min(connectionCredit, streamWindow + streamCredit) - sentBytes, Self.maxFrameBytes)
            guard allowed > 0, let part = body.readSlice(length: min(body.readableBytes, allowed)) else { return }
            sentBytes += part.readableBytes
            isRequestSent = body.readableBytes == 0
            writeFrame(FrameType.data, isRequestSent ? FrameFlag.endStream : 0, Self.stream, part)
        }
    }

    private func writeFrame(_ type: UInt8, _ flags: UInt8, _ stream: UInt32, _ payload: ByteBuffer) {
        output.writeFrameHeader(payload.readableBytes, type, flags, stream)
        output.writeImmutableBuffer(payload)
    }

    private func writeWindowUpdate(_ bytes: Int, stream: UInt32) {
        writeFrame(FrameType.windowUpdate, 0, stream, ByteBuffer(integer: UInt32(bytes)))
    }

    // MARK: Receiving

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard state != .finished else { return }
        input.writeImmutableBuffer(unwrapInboundIn(data))
        do throws(HTTPClientError) {
            while state != .finished, let header = FrameHeader(input) {
                guard state != .awaitingSettings || header.type == FrameType.settings else { return reportUnsupported(context) }
                guard header.length <= Self.maxFrameBytes else { throw .malformed(reason: "an HTTP/2 frame is too long") }
                guard let payload = input.readPayload(of: header) else { break }
                try handle(header, payload, context)
            }
            input.discardReadBytes()
            send(context)
        } catch {
            state = .finished
            context.fireErrorCaught(error)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if state == .awaitingSettings { reportUnsupported(context) }
        context.fireChannelInactive()
    }

    private func reportUnsupported(_ context: ChannelHandlerContext) {
        state = .finished
        context.fireChannelRead(wrapInboundOut(.head(HTTPResponseHead(version: .http1_1, status: Self.unsupportedStatus))))
        context.fireChannelRead(wrapInboundOut(.end(nil)))
        context.fireChannelReadComplete()
    }

    private func handle(_ header: FrameHeader, _ frame: ByteBuffer, _ context: ChannelHandlerContext) throws(HTTPClientError) {
        var payload = frame
        let isAcknowledgement = header.has(FrameFlag.endStream)
        switch header.type {
        case FrameType.settings where !isAcknowledgement:
            while let (name, value) = payload.readMultipleIntegers(as: (UInt16, UInt32).self) {
                if name == FrameSetting.initialWindowSize { streamWindow = Int(value) }
            }
            writeFrame(FrameType.settings, FrameFlag.endStream, 0, ByteBuffer())
            if state == .awaitingSettings { state = .awaitingHead }
        case FrameType.ping where !isAcknowledgement: writeFrame(FrameType.ping, FrameFlag.endStream, 0, payload)
        case FrameType.windowUpdate:
            let bytes = Int(payload.readInteger(as: UInt32.self) ?? 0)
            // Bounded, so that no number of updates overflows the sum.
            if header.stream == 0 {
                connectionCredit = min(connectionCredit + bytes, 1 << 40)
            } else {
                streamCredit = min(streamCredit + bytes, 1 << 40)
            }
        case FrameType.reset: throw .connectionBroken(reason: "the server reset the stream")
        case FrameType.headers, FrameType.continuation:
            if header.type == FrameType.headers { endsWithHeaders = header.has(FrameFlag.endStream) }
            headerBlock.writeImmutableBuffer(try Self.content(of: payload, header))
            guard headerBlock.readableBytes <= Self.maxHeaderBytes else { throw .malformed(reason: "the headers are too long") }
            if header.has(FrameFlag.endHeaders) { try handleHeaders(context) }
        case FrameType.data:
            guard state == .inBody else { throw .malformed(reason: "HTTP/2 data precedes the headers") }
            unacknowledgedBytes += header.length
            if unacknowledgedBytes > Self.receiveWindow / 2 {
                for stream in [0, Self.stream] { writeWindowUpdate(unacknowledgedBytes, stream: stream) }
                unacknowledgedBytes = 0
            }
            context.fireChannelRead(wrapInboundOut(.body(try Self.content(of: payload, header))))
            if header.has(FrameFlag.endStream) { throw .closedEarly(headReceived: true) }
        // After GOAWAY the server either finishes the call or closes the connection.
        default: break
        }
    }

    private func handleHeaders(_ context: ChannelHandlerContext) throws(HTTPClientError) {
        var ignored = RequestHeaders()
        let block = Array(headerBlock.readableBytesView)
        headerBlock.clear()
        decoder.discardFields()
        do { try decoder.decode(block.span, into: &ignored) } catch { throw .malformed(reason: "invalid HPACK") }
        func field(_ name: String) -> String? { decoder.fields.first { $0.name == name }?.value }
        if state == .awaitingHead {
            state = .inBody
            let status = HTTPResponseStatus(statusCode: field(":status").flatMap { UInt16($0) }.map(Int.init) ?? 0)
            context.fireChannelRead(wrapInboundOut(.head(HTTPResponseHead(version: .http2, status: status))))
        }
        guard endsWithHeaders else { return }
        state = .finished
        let text = "\(field("grpc-status") ?? "") \(field("grpc-message") ?? "")"
        var message = ByteBuffer()
        message.writeMultipleIntegers(Self.statusFlag, UInt32(text.utf8.count))
        message.writeString(text)
        context.fireChannelRead(wrapInboundOut(.body(message)))
        context.fireChannelRead(wrapInboundOut(.end(nil)))
    }

    /// The payload without its padding and priority.
    private static func content(of frame: ByteBuffer, _ header: FrameHeader) throws(HTTPClientError) -> ByteBuffer {
        guard header.type != FrameType.continuation else { return frame }
        var payload = frame
        let padding = header.has(FrameFlag.padded) ? Int(payload.readInteger(as: UInt8.self) ?? .max) : 0
        let skipped = header.type == FrameType.headers && header.has(FrameFlag.priority) ? 5 : 0
        guard let content = payload.getSlice(at: payload.readerIndex + skipped, length: payload.readableBytes - skipped - padding)
        else { throw .malformed(reason: "an HTTP/2 frame is shorter than its padding") }
        return content
    }
}
