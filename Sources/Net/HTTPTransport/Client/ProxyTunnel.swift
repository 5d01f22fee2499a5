import NIOCore

/// Opens a CONNECT tunnel through an HTTP proxy (RFC 9110 §9.3.6). It must be the first handler: it withholds
/// `channelActive` until the tunnel is open, and then removes itself.
final class ProxyTunnel: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// Size limit of the proxy's response head.
    private static let maxResponseBytes = 16 << 10

    private let target: HTTPURL.Address
    private let proxy: HTTPURL.Address
    private let deadline: NIODeadline
    private var response = ByteBuffer()
    private var timer: Scheduled<Void>?
    private var isFinished = false

    /// - Parameter deadline: The time by which the tunnel must be open.
    init(to target: HTTPURL.Address, via proxy: HTTPURL.Address, until deadline: NIODeadline) {
        self.target = target
        self.proxy = proxy
        self.deadline = deadline
    }

    func channelActive(context: ChannelHandlerContext) {
        timer = context.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
            self.fail(.timedOut(.connect, address: self.proxy.description), context)
        }
        let request = "CONNECT \(target) HTTP/1.1\r\nHost: \(target)\r\n\r\n"
        context.writeAndFlush(wrapOutboundOut(context.channel.allocator.buffer(string: request)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isFinished else { return context.fireChannelRead(data) }
        response.writeImmutableBuffer(unwrapInboundIn(data))
        guard let end = response.readableBytesView.firstRange(of: "\r\n\r\n".utf8)?.upperBound else {
            if response.readableBytes > Self.maxResponseBytes { failTunnel("response head too large", context) }
            return
        }
        let line = String(decoding: response.readableBytesView.prefix { $0 != UInt8(ascii: "\r") }, as: UTF8.self)
        let statusLineParts = line.split(separator: " ", maxSplits: 2)
        guard statusLineParts.count >= 2, statusLineParts[0].hasPrefix("HTTP/1."),
            let status = UInt16(statusLineParts[1])
        else {
            return failTunnel("malformed HTTP response", context)
        }
        guard (200..<300).contains(status) else {
            return failTunnel(statusLineParts.dropFirst().joined(separator: " "), context)
        }
        isFinished = true
        timer?.cancel()
        response.moveReaderIndex(to: end)
        context.fireChannelActive()
        if response.readableBytes > 0 {
            context.fireChannelRead(wrapInboundOut(response))
            context.fireChannelReadComplete()
        }
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        if !isFinished { failTunnel("EOF", context) }
        context.fireChannelInactive()
    }

    private func failTunnel(_ reason: String, _ context: ChannelHandlerContext) {
        fail(
            .connectFailed(address: target.description, reason: "the proxy \(proxy) did not open a tunnel: \(reason)"),
            context)
    }

    private func fail(_ error: HTTPClientError, _ context: ChannelHandlerContext) {
        guard !isFinished else { return }
        isFinished = true
        timer?.cancel()
        context.fireErrorCaught(error)
        context.close(promise: nil)
    }
}
