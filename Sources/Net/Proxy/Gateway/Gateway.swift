import HTTPTransport
import Logging
import NIOCore
import NIOPosix

/// A TCP proxy that forwards each connection to one of several endpoints without inspecting the traffic. Confined to
/// its event loop, except for `init`.
package final class Gateway {
    package struct Configuration: Sendable {
        /// Must not be empty.
        package var endpoints: [(host: String, port: Int)] = []
        /// The delay before an unreachable endpoint is retried.
        package var retryDelay = TimeAmount.seconds(60)
        /// The maximum number of client connections. Each also needs a connection to an endpoint.
        package var maxConnections = 8192

        package init() {}
    }

    /// The timeout for connecting to an endpoint.
    private static let dialTimeout = TimeAmount.seconds(5)
    /// The most that is read from one side before the other has accepted the previous chunk.
    private static let chunkBytes = 64 << 10

    private let configuration: Configuration
    private let remotes: GatewayRemotes
    private let log: Logger
    private let loop: any EventLoop
    private var listener: (any Channel)?
    private var clients: [ObjectIdentifier: any Channel] = [:]
    private var timer: RepeatedTask?
    private var hasLoggedLimit = false

    package init(_ configuration: Configuration, log: Logger, loop: any EventLoop) {
        self.configuration = configuration
        self.log = log
        self.loop = loop
        remotes = GatewayRemotes(
            configuration.endpoints.map { .init(host: $0.host, port: $0.port) }, retryDelay: configuration.retryDelay,
            log: log)
    }

    /// Starts accepting connections. Fails with the system's `IOError`.
    ///
    /// - Returns: The bound port.
    package func listen(host: String, port: Int) -> EventLoopFuture<Int> {
        let gateway = NIOLoopBound(self, eventLoop: loop)
        let make = { @Sendable [loop] in
            ServerBootstrap(group: loop, childGroup: loop)
                .serverChannelOption(.backlog, value: 1024)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.allowRemoteHalfClosure, value: true)
                .childChannelOption(.autoRead, value: false)
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                .childChannelOption(.socketOption(.so_keepalive), value: 1)
                .childChannelOption(.maxMessagesPerRead, value: 1)
                .childChannelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: Self.chunkBytes))
                .childChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture { try gateway.value.accept(channel) }
                }
        }
        let bound =
            host.isEmpty
            ? ServerBootstrap.bindDualStack(port: port, on: loop, make) : make().bind(toHost: host, port: port)
        return bound.map { [retryDelay = configuration.retryDelay] channel in
            gateway.value.listener = channel
            gateway.value.timer = channel.eventLoop.repeatTask(every: retryDelay, gateway.value.probeInactiveRemotes)
            return channel.localAddress?.port ?? 0
        }
    }

    package func close() {
        timer?.cancel()
        listener?.close(promise: nil)
        for client in clients.values { client.close(promise: nil) }
    }

    private func accept(_ client: any Channel) throws {
        guard clients.count < configuration.maxConnections else {
            if !hasLoggedLimit {
                log.warning("reached the limit of \(clients.count) connections; no more are accepted until some close")
            }
            hasLoggedLimit = true
            throw ChannelError.operationUnsupported
        }
        hasLoggedLimit = false
        let side = GatewaySide(onActive: connect)
        try client.pipeline.syncOperations.addHandler(side)
        clients[ObjectIdentifier(client)] = client
        client.closeFuture.assumeIsolated().whenComplete { _ in self.clients[ObjectIdentifier(client)] = nil }
    }

    private func connect(_ client: any Channel, _ side: GatewaySide) {
        guard client.isActive else { return }
        guard let remote = remotes.pick() else { return client.close(promise: nil) }
        let other = GatewaySide()
        dial(remote, other).assumeIsolated().whenComplete { [self] result in
            switch result {
            case .success(let channel):
                guard client.isActive else { return channel.close(promise: nil) }
                // Longer than a server's timeout for a client that does not read, so that the server decides first.
                client.limitPeerUnresponsiveness(to: 120)
                channel.limitPeerUnresponsiveness(to: 120)
                side.join(other)
            case .failure(let error):
                remotes.deactivate(remote, because: Self.text(error, remote))
                connect(client, side)
            }
        }
    }

    private func dial(_ remote: GatewayRemotes.Remote, _ side: GatewaySide?) -> EventLoopFuture<any Channel> {
        let bound = NIOLoopBound(side, eventLoop: loop)
        return ClientBootstrap(group: loop).connectTimeout(Self.dialTimeout)
            .channelOption(.allowRemoteHalfClosure, value: true)
            .channelOption(.autoRead, value: false)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.maxMessagesPerRead, value: 1)
            .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: Self.chunkBytes))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let side = bound.value { try channel.pipeline.syncOperations.addHandler(side) }
                }
            }
            .resolver(HostAddresses(remote.host, on: loop))
            .connect(host: remote.host, port: remote.port)
    }

    private static func text(_ error: any Error, _ remote: GatewayRemotes.Remote) -> String {
        HTTPClientError(dialling: error, host: remote.host, port: remote.port).description
    }

    /// Reactivates the endpoints that respond.
    private func probeInactiveRemotes() {
        for remote in remotes.inactive {
            dial(remote, nil).assumeIsolated().whenComplete { [self] result in
                switch result {
                case .success(let channel):
                    channel.close(promise: nil)
                    remotes.activate(remote)
                case .failure(let error):
                    log.warning(
                        "failed to activate endpoint [\(remote.text)] due to \(Self.text(error, remote)) (stay inactive)"
                    )
                }
            }
        }
    }
}

/// One side of a forwarded connection. Reads a chunk, writes it to the other side, and reads again once that write
/// completes. Confined to the event loop.
final class GatewaySide: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var context: ChannelHandlerContext?
    private weak var other: GatewaySide?
    private var isJoined = false
    private var isInputClosed = false
    /// Bytes received before the other side was connected. On a half-close, NIO delivers all pending bytes even without
    /// a read request. The socket buffer bounds their size.
    private var earlyBytes = ByteBuffer()
    private let onActive: (any Channel, GatewaySide) -> Void

    /// - Parameter onActive: Called when the connection becomes active.
    init(onActive: @escaping (any Channel, GatewaySide) -> Void = { _, _ in }) { self.onActive = onActive }

    /// Starts forwarding in both directions.
    func join(_ other: GatewaySide) {
        self.other = other
        other.other = self
        isJoined = true
        other.isJoined = true
        if earlyBytes.readableBytes > 0 { other.forward(earlyBytes, from: self) } else { read() }
        earlyBytes = ByteBuffer()
        if isInputClosed { other.closeOutput() }
        other.read()
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelActive(context: ChannelHandlerContext) { onActive(context.channel, self) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if let other { return other.forward(bytes, from: self) }
        if isJoined { context.close(promise: nil) } else { earlyBytes.writeBuffer(&bytes) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .some(.inputClosed) = event as? ChannelEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        isInputClosed = true
        // Pending writes are flushed before the half-close.
        other?.closeOutput()
    }

    func channelInactive(context: ChannelHandlerContext) { other.take()?.handlePeerClosed() }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func read() { context?.read() }

    private func forward(_ bytes: ByteBuffer, from side: GatewaySide) {
        guard let context else { return }
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolated().whenSuccess { side.read() }
        context.writeAndFlush(wrapOutboundOut(bytes), promise: promise)
    }

    /// Propagates the other side's half-close. This side may still send.
    private func closeOutput() {
        guard let context else { return }
        let channel = context.channel
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).assumeIsolated().whenComplete { _ in
            channel.close(mode: self.isInputClosed ? .all : .output, promise: nil)
        }
    }

    private func handlePeerClosed() {
        other = nil
        guard let context else { return }
        // Flush pending writes before closing.
        let channel = context.channel
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).whenComplete { _ in channel.close(promise: nil) }
    }
}
