import NIOCore
import NIOHTTP1
import NIOPosix
import NIOTLS
import TLS

extension HTTPClient {
    /// Opens a connection that the caller manages itself, for example to send several requests.
    ///
    /// - Parameters:
    ///   - timeout: Limits the time until requests can be sent, including the TLS handshake.
    ///   - isHTTP2: Asks for HTTP/2 in ALPN, and leaves out the HTTP/1.1 encoder and decoder.
    ///   - options: Adds the caller's channel options.
    ///   - initialize: Adds the caller's handlers after the HTTP request encoder and response decoder.
    /// - Returns: The channel, or an error that `HTTPClientError(dialling:to:)` can convert.
    package func dial(
        _ url: HTTPURL, timeout: TimeAmount, isHTTP2: Bool = false,
        options: (ClientBootstrap) -> ClientBootstrap,
        initialize: @escaping @Sendable (any Channel) throws -> Void
    ) -> EventLoopFuture<any Channel> {
        let tls = tls
        let deadline = NIODeadline.now() + timeout
        let handshakeDone = url.isEncrypted ? eventLoop.makePromise(of: Void.self) : nil
        let bootstrap = options(ClientBootstrap(group: eventLoop).connectTimeout(timeout)).channelInitializer {
            channel in
            channel.eventLoop.makeCompletedFuture {
                let pipeline = channel.pipeline.syncOperations
                if let handshakeDone {
                    try tls.addClientHandlers(
                        to: pipeline, host: serverName ?? url.serverName, protocols: isHTTP2 ? ["h2"] : [])
                    try pipeline.addHandler(TLSHandshakeWaiter(handshakeDone, until: deadline))
                }
                if !isHTTP2 { try pipeline.addHTTPClientHandlers() }
                try initialize(channel)
            }
        }
        let connected =
            switch url.address {
            case .host(let host, let port):
                (localAddress.map(bootstrap.bind) ?? bootstrap)
                    .channelOption(.tcpOption(.tcp_nodelay), value: 1).resolver(HostAddresses(host, on: eventLoop))
                    .connect(host: host, port: port)
            case .unixSocket(let path): bootstrap.connect(unixDomainSocketPath: path)
            }
        guard let handshakeDone else { return connected }
        connected.whenFailure { handshakeDone.fail($0) }
        return connected.flatMap { channel in handshakeDone.futureResult.map { channel } }
    }
}

/// Completes a promise when the TLS handshake of an outbound connection ends, and closes the connection on timeout.
private final class TLSHandshakeWaiter: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let handshakeDone: EventLoopPromise<Void>
    private let deadline: NIODeadline
    private var timer: Scheduled<Void>?

    init(_ handshakeDone: EventLoopPromise<Void>, until deadline: NIODeadline) {
        self.handshakeDone = handshakeDone
        self.deadline = deadline
    }

    func channelActive(context: ChannelHandlerContext) {
        let handshakeDone = handshakeDone
        let channel = context.channel
        timer = context.eventLoop.scheduleTask(deadline: deadline) {
            handshakeDone.fail(ChannelError.connectTimeout(.zero))
            channel.close(promise: nil)
        }
        context.fireChannelActive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted = event as? TLSUserEvent {
            timer?.cancel()
            handshakeDone.succeed()
        }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // A promise completes only once, so only the first error before the end of the handshake is reported.
        handshakeDone.fail(error)
        context.fireErrorCaught(error)
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer?.cancel()
        handshakeDone.fail(ChannelError.eof)
        context.fireChannelInactive()
    }
}

extension HTTPClientError {
    /// Converts an error of `HTTPClient.dial`.
    package init(dialling error: any Error, to url: HTTPURL) {
        if let reason = TLSErrorText.text(error) {
            self = .handshakeFailed(address: url.address.description, reason: reason)
        } else {
            self.init(connecting: error, to: url.address, limitedBy: .connect)
        }
    }

    /// Converts the connect error of a non-HTTP connection, with the same wording.
    package init(dialling error: any Error, host: String, port: Int) {
        self.init(connecting: error, to: .host(host, port: port), limitedBy: .connect)
    }
}
