import HTTPTransport
import NIOCore
import NIOWebSocket

/// The server's end of a WebSocket (RFC 6455): reassembles messages, answers pings and writes frames with NIOWebSocket.
///
/// Pongs need no limit of their own, because the connection delivers no input while its client does not read.
/// Confined to the event loop.
final class WebSocketSession: ChannelInboundHandler {
    typealias InboundIn = WebSocketFrame
    typealias OutboundOut = WebSocketFrame

    /// Called with each whole text or binary message.
    var onMessage: ((ByteBuffer) -> Void)?
    /// Called when the client has sent a close frame or violated the protocol. The owner then calls `sendClose`.
    var onClose: (() -> Void)?

    private let exchange: HTTPExchange
    private let maxMessageBytes: Int
    private var context: ChannelHandlerContext?
    /// The fragments of a message so far. `NIOWebSocketFrameAggregator` would buffer them outside the memory budget.
    private var fragments: ByteBuffer?
    private var decoderBytes = 0
    private var chargedBytes = 0
    private var closeCode: WebSocketErrorCode?

    init(_ exchange: HTTPExchange, maxMessageBytes: Int) {
        self.exchange = exchange
        self.maxMessageBytes = maxMessageBytes
    }

    /// The pipeline for `HTTPExchange.switchProtocols`, which ends with this session.
    func makeHandlers() -> [any ChannelHandler] {
        let frames = WebSocketFrameDecoder(maxFrameSize: min(maxMessageBytes, Int(Int32.max)))
        let decoder = MeteredDecoder(frames: frames) { [weak self] bytes in
            self?.decoderBytes = bytes
            self?.updateCharge()
        }
        return [WebSocketFrameEncoder(), ByteToMessageHandler(decoder), self]
    }

    /// The header of a text frame  (RFC 6455 §5.2). NIOWebSocket takes only a payload in one piece.
    static func textHeader(length: Int) -> ByteBuffer {
        if length < 126 { return ByteBuffer(bytes: [0x81, UInt8(length)]) }
        var header = ByteBuffer(bytes: [0x81, length <= UInt16.max ? 126 : 127])
        if length <= UInt16.max { header.writeInteger(UInt16(length)) } else { header.writeInteger(UInt64(length)) }
        return header
    }

    func sendClose() {
        var data = ByteBuffer()
        if let closeCode { data.write(webSocketErrorCode: closeCode) }
        context?.write(wrapOutboundOut(WebSocketFrame(fin: true, opcode: .connectionClose, data: data)), promise: nil)
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        onMessage = nil
        onClose = nil
        fragments = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard exchange.isOpen else { return }
        let frame = unwrapInboundIn(data)
        // A client masks every frame, and no extension was negotiated.
        guard frame.maskKey != nil, !frame.rsv1, !frame.rsv2, !frame.rsv3 else { return fail(.protocolError) }
        switch frame.opcode {
        case .text, .binary, .continuation: append(frame)
        case .ping:
            context.write(
                wrapOutboundOut(WebSocketFrame(fin: true, opcode: .pong, data: frame.unmaskedData)), promise: nil)
        case .pong: break
        case .connectionClose: onClose?()
        default: fail(.protocolError)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(error as? NIOWebSocketError == .invalidFrameLength ? .messageTooLarge : .protocolError)
    }

    private func append(_ frame: WebSocketFrame) {
        guard (frame.opcode == .continuation) == (fragments != nil) else { return fail(.protocolError) }
        var message = fragments ?? ByteBuffer()
        fragments = nil
        guard message.readableBytes + frame.length <= maxMessageBytes else { return fail(.messageTooLarge) }
        message.writeImmutableBuffer(frame.unmaskedData)
        if frame.fin { onMessage?(message) } else { fragments = message }
    }

    private func updateCharge() {
        let bytes = decoderBytes + (fragments?.allocatedBytes ?? 0)
        let growth = bytes - chargedBytes
        chargedBytes = bytes
        exchange.chargeInput(growth)
    }

    private func fail(_ code: WebSocketErrorCode) {
        guard exchange.isOpen else { return }
        closeCode = code
        onClose?()
    }
}

/// Reports the size of the buffer in which a partial frame waits, which `ByteToMessageHandler` does not expose.
private struct MeteredDecoder: ByteToMessageDecoder {
    typealias InboundOut = WebSocketFrame

    let frames: WebSocketFrameDecoder
    let report: (Int) -> Void

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        let state = try frames.decode(context: context, buffer: &buffer)
        report(buffer.readableBytes == 0 ? 0 : buffer.storageCapacity)
        return state
    }

    func decodeLast(context: ChannelHandlerContext, buffer: inout ByteBuffer, seenEOF: Bool) -> DecodingState {
        .needMoreData
    }
}
