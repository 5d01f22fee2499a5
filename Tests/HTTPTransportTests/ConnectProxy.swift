import NIOConcurrencyHelpers
import NIOCore
import NIOPosix

/// An HTTP proxy that supports only CONNECT.
final class ConnectProxy: Sendable {
    let port: Int
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let lines = NIOLockedValueBox<[String]>([])

    var requestLines: [String] { lines.withLockedValue { $0 } }

    /// - Parameter rejection: A complete response to send to every request; nil opens the requested tunnel.
    init(rejection: String? = nil) throws {
        let loop = group.next()
        let lines = lines
        let channel = try ServerBootstrap(group: loop, childGroup: loop)
            .childChannelInitializer { downstream in
                downstream.eventLoop.makeCompletedFuture {
                    try downstream.pipeline.syncOperations.addHandler(
                        ConnectHandler(rejection) { line in lines.withLockedValue { $0.append(line) } })
                }
            }
            .bind(host: "127.0.0.1", port: 0).wait()
        port = channel.localAddress?.port ?? 0
    }

    deinit { group.shutdownGracefully { _ in } }

    private final class ConnectHandler: ChannelInboundHandler, RemovableChannelHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        private let rejection: String?
        private let onRequestLine: (String) -> Void
        private var head = ByteBuffer()

        init(_ rejection: String?, _ onRequestLine: @escaping (String) -> Void) {
            self.rejection = rejection
            self.onRequestLine = onRequestLine
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            var received = unwrapInboundIn(data)
            head.writeBuffer(&received)
            let text = String(buffer: head)
            guard text.hasSuffix("\r\n\r\n") else { return }
            onRequestLine(String(text.prefix { $0 != "\r\n" }))
            if let rejection {
                context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: rejection)), promise: nil)
                return context.close(promise: nil)
            }
            let target = text.split(separator: " ")[1].split(separator: ":")
            let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
            ClientBootstrap(group: context.eventLoop).connect(host: String(target[0]), port: Int(target[1]) ?? 0)
                .whenComplete {
                    result in
                    let (handler, context) = bound.value
                    guard let upstream = try? result.get() else { return context.close(promise: nil) }
                    let downstreamEnd = TunnelEnd()
                    let upstreamEnd = TunnelEnd()
                    downstreamEnd.other = upstreamEnd
                    upstreamEnd.other = downstreamEnd
                    do {
                        try context.pipeline.syncOperations.addHandler(downstreamEnd)
                        try upstream.pipeline.syncOperations.addHandler(upstreamEnd)
                    } catch {
                        return context.close(promise: nil)
                    }
                    context.writeAndFlush(
                        handler.wrapOutboundOut(ByteBuffer(string: "HTTP/1.1 200 Connection established\r\n\r\n")),
                        promise: nil)
                    context.pipeline.syncOperations.removeHandler(handler, promise: nil)
                }
        }
    }
}
